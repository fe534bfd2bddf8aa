//! What commands of the program need to ask any server at its client port, a beanstalkd too.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use bytes::BytesMut;

use beanpole_protocol::{Command, Reply, ReplyDecoder, TubeName};

/// How much is read at once, bytes.
const READ_BYTES: usize = 64 << 10;

/// A TCP connection or a Unix socket.
trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

/// A blocking connection to a client port.
pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    input: BytesMut,
    replies: ReplyDecoder,
}

impl Connection {
    /// Connects to HOST:PORT or unix:PATH. The connection, and each read and write, may take `limit`.
    pub(crate) fn open(address: &str, limit: Duration) -> io::Result<Self> {
        Ok(Self {
            stream: dial(address, limit)?,
            input: BytesMut::new(),
            replies: ReplyDecoder::default(),
        })
    }

    /// Sends commands together and waits for all replies.
    pub(crate) fn ask_all(&mut self, commands: &[Command]) -> io::Result<Vec<Reply>> {
        let mut output = BytesMut::new();
        commands.iter().for_each(|command| command.encode(&mut output));
        self.stream.write_all(&output)?;
        commands.iter().map(|_| self.reply()).collect()
    }

    fn reply(&mut self) -> io::Result<Reply> {
        loop {
            if let Some(reply) =
                self.replies.next_reply(&mut self.input).map_err(io::Error::other)?
            {
                return Ok(reply);
            }
            let length = self.input.len();
            self.input.resize(length + READ_BYTES, 0);
            let read = self.stream.read(&mut self.input[length..])?;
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

/// The names in a reply to `list-tubes`.
pub(crate) fn tube_names(yaml: &str) -> Vec<TubeName> {
    let names = yaml.lines().filter_map(|line| line.strip_prefix("- "));
    names.filter_map(|name| TubeName::new(name.trim_matches('"').as_bytes()).ok()).collect()
}

fn dial(address: &str, limit: Duration) -> io::Result<Box<dyn Stream>> {
    if let Some(path) = address.strip_prefix("unix:") {
        let stream = UnixStream::connect(path)?;
        stream.set_read_timeout(Some(limit))?;
        stream.set_write_timeout(Some(limit))?;
        return Ok(Box::new(stream));
    }
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for address in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, limit) {
            Ok(stream) => {
                stream.set_read_timeout(Some(limit))?;
                stream.set_write_timeout(Some(limit))?;
                stream.set_nodelay(true)?;
                return Ok(Box::new(stream));
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Keys and values of a YAML mapping.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fields(BTreeMap<String, String>);

impl Fields {
    /// Reads lines like `key: value`.
    pub(crate) fn read(yaml: &str) -> Self {
        let pairs = yaml.lines().filter_map(|line| line.split_once(": "));
        let text = |text: &str| text.trim().trim_matches('"').to_owned();
        Self(pairs.map(|(key, value)| (text(key), text(value))).collect())
    }

    /// Adds a value that the reply does not have.
    pub(crate) fn add(&mut self, key: &str, value: u64) {
        self.0.insert(key.to_owned(), value.to_string());
    }

    /// A value as text; empty if there is none.
    pub(crate) fn text(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    /// A value as a number; 0 if there is none.
    pub(crate) fn number(&self, key: &str) -> u64 {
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
