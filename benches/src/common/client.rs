//! A blocking client, to prepare a server and read its statistics. It is too slow for exact measurements.

use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use super::{
    socket::Socket,
    wire::{Reply, next_reply},
};

/// The longest wait for a reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
const READ_SIZE_BYTES: usize = 64 * 1024;

/// One connection.
pub(crate) struct Client {
    stream: Socket,
    received: Vec<u8>,
    consumed: usize,
}

impl Client {
    /// Connects, with Nagle's algorithm off.
    pub(crate) fn connect(address: SocketAddr) -> io::Result<Self> {
        Self::over(Socket::over(TcpStream::connect(address)?, None)?)
    }

    /// Uses an open connection.
    pub(crate) fn over(stream: Socket) -> io::Result<Self> {
        stream.tcp().set_read_timeout(Some(REPLY_TIMEOUT))?;
        Ok(Self { stream, received: Vec::new(), consumed: 0 })
    }

    /// Sends whole commands, one or many.
    pub(crate) fn send(&mut self, commands: &[u8]) -> io::Result<()> {
        self.stream.write_all(commands)
    }

    /// Waits for the next reply.
    pub(crate) fn receive(&mut self) -> io::Result<Reply<'_>> {
        while next_reply(&self.received[self.consumed..]).is_none() {
            self.fill()?;
        }
        let (reply, length) =
            next_reply(&self.received[self.consumed..]).expect("the loop above saw a whole reply");
        self.consumed += length;
        Ok(reply)
    }

    /// Whether `receive` would return at once.
    pub(crate) fn has_reply(&self) -> bool {
        next_reply(&self.received[self.consumed..]).is_some()
    }

    /// One field of `stats-tube default`.
    pub(crate) fn default_tube_stat(&mut self, field: &str) -> io::Result<u64> {
        self.stat("stats-tube default", field)
    }

    /// One field of the reply to `command`, which is without CR LF.
    pub(crate) fn stat(&mut self, command: &str, field: &str) -> io::Result<u64> {
        self.send(format!("{command}\r\n").as_bytes())?;
        let Reply::Ok(yaml) = self.receive()? else {
            let refused = format!("{command} was refused");
            return Err(io::Error::new(io::ErrorKind::InvalidData, refused));
        };
        let yaml = String::from_utf8_lossy(yaml);
        let value = yaml.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(": "));
        value.and_then(|value| value.parse().ok()).ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidData, format!("{command} has no {field}"))
        })
    }

    fn fill(&mut self) -> io::Result<()> {
        self.received.drain(..self.consumed);
        self.consumed = 0;
        let filled = self.received.len();
        self.received.resize(filled + READ_SIZE_BYTES, 0);
        let read = loop {
            match self.stream.read(&mut self.received[filled..]) {
                // The kernel does not resume a read with a timeout after a signal.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read,
            }
        };
        let count = read?;
        self.received.truncate(filled + count);
        if count == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the server hung up"));
        }
        Ok(())
    }
}
