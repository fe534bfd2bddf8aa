//! A plaintext connection over TCP or a Unix socket. Its `try_` calls do what can be done at once, and all calls
//! take a shared reference, so that replies can be written while a task waits for input.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BufMut;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{Interest, Ready};
use tokio::net::{TcpStream, UnixStream};

use crate::simulated::{Connection, world};

/// The most that one read takes, bytes.
pub const READ_BYTES_MAX: usize = 64 << 10;

/// The first byte of a TLS alert, which is how a TLS port answers plaintext.
pub const ALERT_BYTE: u8 = 0x15;

thread_local! {
    /// Where reads land first: an idle connection then needs no buffer of its own.
    static SCRATCH: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_BYTES_MAX].into());
}

/// A connected socket.
#[derive(Debug)]
pub enum Socket {
    /// Over TCP.
    Tcp(TcpStream),
    /// Over a Unix socket.
    Unix(UnixStream),
    /// In the simulation.
    Simulated(Box<dyn Connection>),
}

/// Appends to `buffer` what `read` reads: at most `bytes_max`, and at most [`READ_BYTES_MAX`].
///
/// # Errors
///
/// The error of `read`.
pub fn append_read(
    buffer: &mut impl BufMut,
    bytes_max: usize,
    read: impl FnOnce(&mut [u8]) -> io::Result<usize>,
) -> io::Result<usize> {
    SCRATCH.with_borrow_mut(|scratch| {
        let count = read(&mut scratch[..bytes_max.min(READ_BYTES_MAX)])?;
        buffer.put_slice(&scratch[..count]);
        Ok(count)
    })
}

impl Socket {
    /// Connects over TCP.
    ///
    /// # Errors
    ///
    /// The connection is refused, or there is no route.
    pub async fn connect(address: SocketAddr) -> io::Result<Self> {
        match world() {
            None => Self::without_delay(TcpStream::connect(address).await?),
            Some(world) => world.connect(address).await.map(Self::Simulated),
        }
    }

    /// Connects to a Unix socket.
    ///
    /// # Errors
    ///
    /// Nobody listens there, or its permissions forbid it.
    pub async fn connect_unix(path: &std::path::Path) -> io::Result<Self> {
        UnixStream::connect(path).await.map(Self::Unix)
    }

    /// Messages are small, and the other side waits for them.
    pub(crate) fn without_delay(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self::Tcp(stream))
    }

    /// For options of the kernel; `None` in the simulation.
    pub fn options(&self) -> Option<SockRef<'_>> {
        match self {
            Self::Tcp(socket) => Some(socket.into()),
            Self::Unix(socket) => Some(socket.into()),
            Self::Simulated(_) => None,
        }
    }

    /// Ends the connection when the other machine acknowledges nothing for `limit`. An idle connection is probed at
    /// `interval`.
    ///
    /// # Errors
    ///
    /// The error of the socket.
    pub fn limit_silence(&self, limit: Duration, interval: Duration) -> io::Result<()> {
        if let Self::Simulated(connection) = self {
            connection.limit_silence(limit);
        }
        let Some(socket) = self.options() else { return Ok(()) };
        socket.set_tcp_user_timeout(Some(limit))?;
        socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(interval).with_interval(interval))
    }

    /// The address of this side; `None` for a Unix socket.
    pub fn local_address(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(socket) => socket.local_addr().ok(),
            Self::Unix(_) => None,
            Self::Simulated(connection) => Some(connection.local_address()),
        }
    }

    /// The address of the other side; `None` for a Unix socket, and after a reset.
    pub fn peer_address(&self) -> Option<SocketAddr> {
        match self {
            // A dual-stack socket has IPv4 peers as mapped IPv6 addresses.
            Self::Tcp(socket) => {
                socket.peer_addr().ok().map(|it| SocketAddr::new(it.ip().to_canonical(), it.port()))
            }
            Self::Unix(_) => None,
            Self::Simulated(connection) => Some(connection.peer_address()),
        }
    }

    /// Whether the other side is on this machine.
    pub fn is_from_here(&self) -> bool {
        let ip = |address: Option<SocketAddr>| Some(address?.ip().to_canonical());
        let (here, there) = (ip(self.local_address()), ip(self.peer_address()));
        there.is_some_and(|it| it.is_loopback()) || there == here
    }

    /// The first byte that has arrived, which stays there; `None` at the end of the input.
    ///
    /// # Errors
    ///
    /// The error of the socket, or `Unsupported` for a Unix socket.
    pub async fn first_byte(&self) -> io::Result<Option<u8>> {
        match self {
            Self::Tcp(socket) => {
                let mut first = [0];
                Ok((socket.peek(&mut first).await? > 0).then_some(first[0]))
            }
            Self::Unix(_) => Err(io::ErrorKind::Unsupported.into()),
            Self::Simulated(connection) => {
                self.ready(Interest::READABLE).await?;
                connection.try_peek()
            }
        }
    }

    /// True if the next read would find the end of the input, or an error. This asks the kernel, which may know it
    /// before the runtime does.
    pub fn has_input_ended(&self) -> bool {
        let flags = RecvFlags::PEEK | RecvFlags::DONTWAIT;
        let peeked = match self {
            Self::Tcp(socket) => recv(socket, &mut [0_u8; 1], flags),
            Self::Unix(socket) => recv(socket, &mut [0_u8; 1], flags),
            Self::Simulated(connection) => {
                let mut context = Context::from_waker(Waker::noop());
                return connection.poll_ready(&mut context, Interest::PRIORITY).is_ready();
            }
        };
        !matches!(peeked, Ok((_, 1..)) | Err(Errno::AGAIN | Errno::INTR))
    }

    /// Reads without waiting. `Ok(0)` is the end of the input.
    ///
    /// A read that does not fill `buffer` has emptied the socket. tokio is told that it would block, so that
    /// the next wait does not begin with a read that finds nothing. That saves one system call in four for a
    /// client that sends one command at a time.
    ///
    /// # Errors
    ///
    /// `WouldBlock`, or the error of the socket.
    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut taken = None;
        let mut read = || {
            let count = match self {
                Self::Tcp(socket) => rustix::io::read(socket, &mut *buffer)?,
                Self::Unix(socket) => rustix::io::read(socket, &mut *buffer)?,
                Self::Simulated(connection) => connection.try_read(buffer)?,
            };
            taken = Some(count);
            match count > 0 && count < buffer.len() {
                true => Err(io::ErrorKind::WouldBlock.into()),
                false => Ok(count),
            }
        };
        let outcome = match self {
            Self::Tcp(socket) => socket.try_io(Interest::READABLE, read),
            Self::Unix(socket) => socket.try_io(Interest::READABLE, read),
            Self::Simulated(_) => read(),
        };
        taken.map_or(outcome, Ok)
    }

    /// Like [`Self::try_read`], to the end of `buffer`.
    ///
    /// # Errors
    ///
    /// `WouldBlock`, or the error of the socket.
    pub fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        // What is long goes straight to its place.
        if buffer.chunk_mut().len() > READ_BYTES_MAX {
            match self {
                Self::Tcp(socket) => return socket.try_read_buf(buffer),
                Self::Unix(socket) => return socket.try_read_buf(buffer),
                Self::Simulated(_) => {}
            }
        }
        let room = buffer.remaining_mut();
        append_read(buffer, room, |scratch| self.try_read(scratch))
    }

    /// Reads to the end of `buffer`. `Ok(0)` is the end of the input. Cancel-safe.
    ///
    /// # Errors
    ///
    /// The error of the socket.
    pub async fn read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        loop {
            match self.try_read_buf(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read,
            }
            self.ready(Interest::READABLE).await?;
        }
    }

    /// Writes all of `bytes`.
    ///
    /// # Errors
    ///
    /// The error of the socket.
    pub async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.try_write(bytes) {
                Ok(count) => bytes = &bytes[count..],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.ready(Interest::WRITABLE).await?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Ends the output, the input or both. After the first, the other side reads all of it and its end, even if some
    /// input stays unread.
    pub fn shutdown(&self, how: Shutdown) {
        if let Self::Simulated(connection) = self {
            connection.shutdown(how);
        }
        // It fails if the other side has already ended the connection.
        let _ = self.options().map(|socket| socket.shutdown(how));
    }

    /// Writes what the socket takes, without waiting.
    ///
    /// # Errors
    ///
    /// `WouldBlock`, or the error of the socket.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(socket) => socket.try_write(bytes),
            Self::Unix(socket) => socket.try_write(bytes),
            Self::Simulated(connection) => connection.try_write(bytes),
        }
    }

    /// Completes when the socket is ready for `interest`. Cancel-safe.
    ///
    /// # Errors
    ///
    /// The error of the socket, if `interest` includes errors: the other side is gone.
    pub async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        let ready = match self {
            Self::Tcp(socket) => socket.ready(interest).await?,
            Self::Unix(socket) => socket.ready(interest).await?,
            Self::Simulated(it) => poll_fn(|context| it.poll_ready(context, interest)).await?,
        };
        match ready.is_error() {
            true => Err(self.error()),
            false => Ok(ready),
        }
    }

    fn error(&self) -> io::Error {
        let error = self.options().and_then(|socket| socket.take_error().unwrap_or_else(Some));
        error.unwrap_or_else(|| io::ErrorKind::ConnectionReset.into())
    }

    /// Polls whether the socket is ready for a read, or else for a write.
    pub fn poll_ready(&self, context: &mut Context<'_>, reads: bool) -> Poll<io::Result<()>> {
        match (self, reads) {
            (Self::Tcp(socket), true) => socket.poll_read_ready(context),
            (Self::Tcp(socket), false) => socket.poll_write_ready(context),
            (Self::Unix(socket), true) => socket.poll_read_ready(context),
            (Self::Unix(socket), false) => socket.poll_write_ready(context),
            (Self::Simulated(connection), _) => {
                let interest = if reads { Interest::READABLE } else { Interest::WRITABLE };
                connection.poll_ready(context, interest).map_ok(drop)
            }
        }
    }
}

/// For TLS, which reads and writes by itself.
impl Read for &Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.try_read(buffer)
    }
}

impl Write for &Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.try_write(bytes)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Socket::Tcp(socket) => socket.try_write_vectored(parts),
            Socket::Unix(socket) => socket.try_write_vectored(parts),
            Socket::Simulated(connection) => connection
                .try_write(parts.iter().find(|part| !part.is_empty()).map_or(&[], |it| it)),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
