//! A blocking client that sends bytes and reads replies, without interpreting them.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use rustix::net::connect_unspec;

use crate::clock::now;

/// The longest wait for a reply that must come. It is long because tests share few cores. A correct server
/// never needs it.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// The longest time to connect.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);

/// One connection to a server.
#[derive(Debug)]
pub struct Client {
    stream: Stream,
    unread: Vec<u8>,
    /// Why nothing more can be received. `UnexpectedEof` if the server has closed the connection.
    ended: Option<io::ErrorKind>,
}

#[derive(Debug)]
enum Stream {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Client {
    /// Connects over TCP to a port of this machine, with TCP_NODELAY.
    pub fn tcp(port: u16) -> io::Result<Self> {
        Self::to(SocketAddr::from(([127, 0, 0, 1], port)))
    }

    /// Connects over TCP to any address. Gives up after two seconds, because a partitioned server does
    /// not answer.
    pub fn to(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, CONNECT_LIMIT)?;
        stream.set_nodelay(true)?;
        Ok(Self::over(Stream::Tcp(stream)))
    }

    /// Connects over a Unix socket.
    pub fn unix(path: &Path) -> io::Result<Self> {
        Ok(Self::over(Stream::Unix(UnixStream::connect(path)?)))
    }

    fn over(stream: Stream) -> Self {
        Self { stream, unread: Vec::new(), ended: None }
    }

    /// Sends `bytes` in one write.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.stream {
            Stream::Tcp(stream) => stream.write_all(bytes),
            Stream::Unix(stream) => stream.write_all(bytes),
        }
    }

    /// Closes the connection for sending. Replies can still be read.
    pub fn half_close(&mut self) -> io::Result<()> {
        match &self.stream {
            Stream::Tcp(stream) => stream.shutdown(Shutdown::Write),
            Stream::Unix(stream) => stream.shutdown(Shutdown::Write),
        }
    }

    /// Ends the connection with a reset, as the kernel does when a process ends before it has read all replies.
    ///
    /// # Errors
    ///
    /// Also on a Unix socket, which has no resets.
    pub fn reset(self) -> io::Result<()> {
        match &self.stream {
            Stream::Tcp(stream) => Ok(connect_unspec(stream)?),
            Stream::Unix(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Sets a timeout for sending.
    pub fn limit_sending(&mut self, timeout: Duration) -> io::Result<()> {
        match &self.stream {
            Stream::Tcp(stream) => stream.set_write_timeout(Some(timeout)),
            Stream::Unix(stream) => stream.set_write_timeout(Some(timeout)),
        }
    }

    /// The received bytes that were not taken.
    pub fn unread(&self) -> &[u8] {
        &self.unread
    }

    /// Takes the first `count` bytes that have been received.
    pub fn take(&mut self, count: usize) -> Vec<u8> {
        self.unread.drain(..count).collect()
    }

    /// Waits for more bytes. Returns false if none came within `timeout`, or the server has closed the
    /// connection.
    pub fn receive(&mut self, timeout: Duration) -> bool {
        if self.ended.is_some() {
            return false;
        }
        let deadline = now() + timeout;
        let mut buffer = [0; 16 * 1024];
        let ended = loop {
            match self.stream.read_within(deadline.saturating_duration_since(now()), &mut buffer) {
                Ok(0) => break io::ErrorKind::UnexpectedEof,
                Ok(count) => {
                    self.unread.extend_from_slice(&buffer[..count]);
                    return true;
                }
                // The kernel does not resume a read with a timeout after a signal. Another thread may have
                // caused a SIGCHLD, because its child has ended.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if is_timeout(&error) => return false,
                Err(error) => break error.kind(),
            }
        };
        self.ended = Some(ended);
        false
    }

    /// Waits until `count` bytes are unread.
    pub fn receive_at_least(&mut self, count: usize, timeout: Duration) -> bool {
        let deadline = now() + timeout;
        while self.unread.len() < count {
            if !self.receive(deadline.saturating_duration_since(now())) {
                return false;
            }
        }
        true
    }

    /// Waits for a line that ends in `end`, and takes it with its end.
    pub fn line(&mut self, end: &[u8], timeout: Duration) -> Option<Vec<u8>> {
        let deadline = now() + timeout;
        loop {
            if let Some(at) = self.unread.windows(end.len()).position(|window| window == end) {
                return Some(self.take(at + end.len()));
            }
            if !self.receive(deadline.saturating_duration_since(now())) {
                return None;
            }
        }
    }

    /// Waits for a complete reply, and takes it, including the body of `OK`, `FOUND` and `RESERVED`.
    pub fn reply(&mut self, timeout: Duration) -> Option<Vec<u8>> {
        let mut reply = self.line(b"\r\n", timeout)?;
        if let Some(body_size) = announced_body_size(&reply) {
            if !self.receive_at_least(body_size + 2, timeout) {
                return None;
            }
            reply.extend(self.take(body_size + 2));
        }
        Some(reply)
    }

    /// Sends `command`, a line without its end, and waits for the reply.
    pub fn ask(&mut self, command: &str) -> io::Result<String> {
        self.send(format!("{command}\r\n").as_bytes())?;
        self.reply_line()
    }

    /// Sends `command`.
    ///
    /// # Panics
    ///
    /// Unless the whole reply is `reply`.
    #[track_caller]
    pub fn expect(&mut self, command: &str, reply: &str) {
        let found = self.ask(command);
        assert_eq!(found.as_deref().ok(), Some(reply), "{command}: {found:?}");
    }

    /// Sends `command`, and returns the reply.
    ///
    /// # Panics
    ///
    /// Unless the reply begins with `prefix`.
    #[track_caller]
    pub fn expect_prefix(&mut self, command: &str, prefix: &str) -> String {
        match self.ask(command) {
            Ok(reply) if reply.starts_with(prefix) => reply,
            found => panic!("{command}: expected {prefix:?}, got {found:?}"),
        }
    }

    /// Waits for a reply that must come, and returns it without its line end.
    ///
    /// # Errors
    ///
    /// `TimedOut` if there is none; `UnexpectedEof` if the server has closed the connection.
    pub fn reply_line(&mut self) -> io::Result<String> {
        let reply = self.reply(PATIENCE);
        let reply = reply.ok_or(self.ended.unwrap_or(io::ErrorKind::TimedOut))?;
        Ok(String::from_utf8_lossy(&reply).trim_end_matches("\r\n").to_owned())
    }

    /// Puts a job with this body, and returns the reply without its line end.
    pub fn put(&mut self, arguments: &str, body: &[u8]) -> io::Result<String> {
        let mut bytes = format!("put {arguments} {}\r\n", body.len()).into_bytes();
        bytes.extend_from_slice(body);
        bytes.extend_from_slice(b"\r\n");
        self.send(&bytes)?;
        self.reply_line()
    }

    /// Waits for `duration`. Returns true if nothing came, and the server did not close the connection.
    pub fn is_silent_for(&mut self, duration: Duration) -> bool {
        self.unread.is_empty() && !self.receive(duration) && self.ended.is_none()
    }

    /// Whether the server closes the connection within `timeout`, with nothing left to read.
    pub fn is_closed_within(&mut self, timeout: Duration) -> bool {
        self.unread.is_empty() && !self.receive(timeout) && self.ended.is_some()
    }
}

impl Stream {
    /// Reads what has arrived, or arrives within `timeout`.
    fn read_within(&mut self, timeout: Duration, buffer: &mut [u8]) -> io::Result<usize> {
        // Zero would mean to wait for ever.
        let timeout = Some(timeout.max(Duration::from_millis(1)));
        match self {
            Self::Tcp(stream) => {
                stream.set_read_timeout(timeout)?;
                stream.read(buffer)
            }
            Self::Unix(stream) => {
                stream.set_read_timeout(timeout)?;
                stream.read(buffer)
            }
        }
    }
}

/// The length of the body after this line of a reply, without its line end. `None` if no body follows.
fn announced_body_size(line: &[u8]) -> Option<usize> {
    let line = str::from_utf8(line).ok()?.trim_end_matches("\r\n");
    let has_body = ["OK ", "FOUND ", "RESERVED "].iter().any(|word| line.starts_with(word));
    if has_body { line.rsplit(' ').next()?.parse().ok() } else { None }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}
