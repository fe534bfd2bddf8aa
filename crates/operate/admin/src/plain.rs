//! What commands of the program need to ask any server at its client port, a beanstalkd too.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;

use crate::race::HEAD_START;
use beanpole_protocol::{AUTHORIZED, Command, Credentials, DENIED, Reply, ReplyDecoder, TubeName};
use beanpole_system::connect_error::vagueness;
use beanpole_system::task;
use beanpole_tls::Tls;

/// How much is read at once, bytes.
const READ_BYTES: usize = 64 << 10;

/// A reply has a body without its end. beanstalkd serves such a job if it was killed while writing it to the binlog.
#[derive(Debug, thiserror::Error)]
#[error("an incomplete body for job {0}")]
pub struct DamagedJob(pub u64);

/// The id in the first line of a reply that has a job.
fn job_of(line: &[u8]) -> Option<u64> {
    let rest = line.strip_prefix(b"FOUND ").or_else(|| line.strip_prefix(b"RESERVED "))?;
    str::from_utf8(rest).ok()?.split(' ').next()?.parse().ok()
}

/// A TCP connection or a Unix socket.
trait Stream: Read + Write + Send {}

impl<S: Read + Write + Send> Stream for S {}

/// The client ports of one queue.
#[derive(Clone, Debug)]
pub struct ClientPorts {
    /// Names the queue in messages and journals. It does not change while members are down.
    pub name: String,
    /// Each is HOST:PORT or unix:PATH.
    pub addresses: Vec<String>,
    /// The token is part of this, so that it is never sent without TLS.
    pub tls: Option<(Arc<Tls>, Option<Credentials>)>,
}

impl ClientPorts {
    /// One port without TLS.
    pub fn plain(address: &str) -> Self {
        Self { name: address.to_owned(), addresses: vec![address.to_owned()], tls: None }
    }
}

/// A TLS connection, made blocking.
struct Encrypted {
    stream: beanpole_tls::Stream,
    runtime: Runtime,
    limit: Duration,
}

impl Encrypted {
    fn open(socket: TcpStream, address: &str, tls: &Tls, limit: Duration) -> io::Result<Self> {
        let runtime = task::runtime()?;
        socket.set_nonblocking(true)?;
        let stream = wait(&runtime, limit, async {
            let mut stream = tokio::net::TcpStream::from_std(socket)?.into();
            tls.dial(&mut stream, address).await.map(|()| stream)
        });
        let failed = |error| io::Error::other(format!("TLS handshake failed: {error}"));
        Ok(Self { stream: stream.map_err(failed)?, runtime, limit })
    }

    fn authenticate(&mut self, credentials: &Credentials) -> io::Result<()> {
        self.write_all(&credentials.line())?;
        let mut reply = [0; AUTHORIZED.len()];
        let (start, rest) = reply.split_at_mut(DENIED.len());
        self.read_exact(start)?;
        if AUTHORIZED.starts_with(start) {
            return self.read_exact(rest);
        }
        let why = match start == DENIED {
            true => "authentication failed: the token is wrong or revoked",
            false => "this server does not use tokens: leave out --token-file",
        };
        Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
    }
}

impl Read for Encrypted {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        wait(&self.runtime, self.limit, self.stream.read(buffer))
    }
}

impl Write for Encrypted {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        wait(&self.runtime, self.limit, async {
            let count = self.stream.write(bytes).await?;
            self.stream.flush().await.map(|()| count)
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn wait<T>(
    runtime: &Runtime,
    limit: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    task::block_on(runtime, async { tokio::time::timeout(limit, work).await? })
}

/// A blocking connection to a client port.
pub struct Connection {
    stream: Box<dyn Stream>,
    input: BytesMut,
    replies: ReplyDecoder,
}

impl Connection {
    /// Connects to the first port that accepts. Each attempt, and each read and write, may take `limit`.
    pub fn open(ports: &ClientPorts, limit: Duration) -> io::Result<Self> {
        Ok(Self {
            stream: dial_any(ports, limit)?,
            input: BytesMut::new(),
            replies: ReplyDecoder::default(),
        })
    }

    /// Sends commands together and waits for all replies.
    pub fn ask_all(&mut self, commands: &[Command]) -> io::Result<Vec<Reply>> {
        let mut output = BytesMut::new();
        commands.iter().for_each(|command| command.encode(&mut output));
        let written = self.stream.write_all(&output);
        let replies = written.and_then(|()| commands.iter().map(|_| self.reply()).collect());
        // This is how a socket reports its timeout.
        replies.map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
            _ => error,
        })
    }

    fn reply(&mut self) -> io::Result<Reply> {
        // The decoder's errors do not name the job.
        let mut job = None;
        loop {
            job = job.or_else(|| {
                Some(job_of(&self.input[..self.input.iter().position(|it| *it == b'\n')?]))
            });
            match (self.replies.next_reply(&mut self.input), job.flatten()) {
                (Ok(Some(reply)), _) => return Ok(reply),
                (Ok(None), _) => {}
                (Err(_), Some(id)) => return Err(io::Error::other(DamagedJob(id))),
                (Err(error), None) => return Err(io::Error::other(error)),
            }
            let length = self.input.len();
            self.input.resize(length + READ_BYTES, 0);
            let read = loop {
                match self.stream.read(&mut self.input[length..]) {
                    // A socket with a timeout is not restarted after a signal handler.
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    read => break read?,
                }
            };
            self.input.truncate(length + read);
            if read == 0 {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the server closed the connection",
                ));
            }
        }
    }
}

/// The first line of a reply, for a message.
pub fn reply_line(reply: &Reply) -> String {
    let mut line = BytesMut::new();
    reply.encode_line(&mut line);
    String::from_utf8_lossy(line.trim_ascii_end()).into_owned()
}

/// The names in a reply to `list-tubes`.
pub fn tube_names(yaml: &str) -> Vec<TubeName> {
    let names = yaml.lines().filter_map(|line| line.strip_prefix("- "));
    names.filter_map(|name| TubeName::new(name.trim_matches('"').as_bytes()).ok()).collect()
}

/// Races the addresses, because a frozen member accepts connections too. An attempt that loses ends within `limit`.
fn dial_any(ports: &ClientPorts, limit: Duration) -> io::Result<Box<dyn Stream>> {
    if let [address] = &ports.addresses[..] {
        return dial(address, ports, limit);
    }
    let (sender, results) = mpsc::channel();
    let mut dialled = Err(io::Error::other("no client address is known"));
    for address in ports.addresses.clone() {
        let (sender, ports) = (sender.clone(), ports.clone());
        std::thread::Builder::new()
            .spawn(move || drop(sender.send(dial(&address, &ports, limit))))?;
        dialled = results.recv_timeout(HEAD_START).unwrap_or(dialled);
        if dialled.is_ok() {
            return dialled;
        }
    }
    drop(sender);
    while dialled.is_err()
        && let Ok(next) = results.recv()
    {
        dialled = next;
    }
    dialled
}

fn dial(address: &str, ports: &ClientPorts, limit: Duration) -> io::Result<Box<dyn Stream>> {
    if let Some((tls, credentials)) = &ports.tls {
        let mut stream = Encrypted::open(dial_tcp(address, limit)?, address, tls, limit)?;
        credentials.iter().try_for_each(|credentials| stream.authenticate(credentials))?;
        return Ok(Box::new(stream));
    }
    if let Some(path) = address.strip_prefix("unix:") {
        let stream = UnixStream::connect(path)?;
        stream.set_read_timeout(Some(limit))?;
        stream.set_write_timeout(Some(limit))?;
        return Ok(Box::new(stream));
    }
    Ok(Box::new(dial_tcp(address, limit)?))
}

fn dial_tcp(address: &str, limit: Duration) -> io::Result<TcpStream> {
    let mut errors = Vec::new();
    for address in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, limit) {
            Ok(stream) => {
                stream.set_read_timeout(Some(limit))?;
                stream.set_write_timeout(Some(limit))?;
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            Err(error) => errors.push(error),
        }
    }
    let error = errors.into_iter().min_by_key(vagueness);
    Err(error.unwrap_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the name has no address")))
}

/// Keys and values of a YAML mapping.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields(BTreeMap<String, String>);

impl Fields {
    /// Reads lines like `key: value`.
    pub fn read(yaml: &str) -> Self {
        let pairs = yaml.lines().filter_map(|line| line.split_once(": "));
        let text = |text: &str| text.trim().trim_matches('"').to_owned();
        Self(pairs.map(|(key, value)| (text(key), text(value))).collect())
    }

    /// All values, with whole numbers as numbers, except for names.
    pub fn json(&self) -> serde_json::Value {
        let value = |key: &str, text: &str| match text.parse::<u64>() {
            Ok(number) if !["name", "id", "hostname"].contains(&key) => number.into(),
            _ => serde_json::Value::from(text),
        };
        self.0.iter().map(|(key, text)| (key, value(key, text))).collect()
    }

    /// Adds a value that the reply does not have.
    pub fn add(&mut self, key: &str, value: u64) {
        self.0.insert(key.to_owned(), value.to_string());
    }

    /// A value as text; empty if there is none.
    pub fn text(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    /// A value as a number; 0 if there is none.
    pub fn number(&self, key: &str) -> u64 {
        self.text(key).parse().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_read_with_quotes_and_without() {
        let fields = Fields::read("---\nname: \"mail\"\ncurrent-jobs-ready: 12\nversion: 1.12\n");
        assert_eq!((fields.text("name"), fields.number("current-jobs-ready")), ("mail", 12));
        assert_eq!((fields.number("version"), fields.text("pause")), (0, ""));
    }
}
