//! Clients on the simulated network: the host of the chaos workload, and a client for scripts.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use beanpole_chaos::workload::{Host, Wait, Wire};
use beanpole_system::net::Socket;
use beanpole_testbed::clock::Moment;
use tokio::io::Interest;

use crate::world::{self, timeout};

/// How long a script waits for anything: longer than any fault, and than the 45 s after which `replace` can be repeated.
pub const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Outside;

impl Host for Outside {
    fn now(&self) -> Moment {
        world::now()
    }

    fn sleep(&self, duration: Duration) -> Wait<'_, ()> {
        Box::pin(world::sleep(duration.as_millis() as u64))
    }

    fn connect(&self, address: SocketAddr, limit: Duration) -> Wait<'_, io::Result<Box<dyn Wire>>> {
        Box::pin(async move {
            let socket = timeout(limit, Socket::connect(address)).await??;
            Ok(Box::new(SocketWire(socket)) as _)
        })
    }
}

#[derive(Debug)]
struct SocketWire(Socket);

impl Read for SocketWire {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for SocketWire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Wire for SocketWire {
    fn wait(&self, reads: bool, limit: Duration) -> Wait<'_, io::Result<bool>> {
        let interest = if reads { Interest::READABLE } else { Interest::WRITABLE };
        Box::pin(async move { Ok(timeout(limit, self.0.ready(interest)).await.is_ok()) })
    }

    fn close(&self) {
        self.0.shutdown(Shutdown::Both);
    }
}

/// A connection for scripts. A failure of the connection is an [`io::Error`]; any other error is a wrong reply.
pub struct Client {
    socket: Socket,
    unread: Vec<u8>,
}

impl Client {
    pub async fn connect(address: SocketAddr) -> Result<Self> {
        let socket =
            timeout(PATIENCE, Socket::connect(address)).await.map_err(io::Error::from)??;
        Ok(Self { socket, unread: Vec::new() })
    }

    /// Sends commands, and the line end of the last one.
    pub async fn send(&self, commands: &str) -> Result<()> {
        Ok(self.socket.write_all(format!("{commands}\r\n").as_bytes()).await?)
    }

    /// The line of the next reply, and its body. Cancel-safe.
    pub async fn reply_with_body(&mut self) -> Result<(String, Vec<u8>)> {
        loop {
            if let Some((line, body, length)) = parse(&self.unread) {
                self.unread.drain(..length);
                if ["OUT_OF_MEMORY", "INTERNAL_ERROR", "DRAINING"].contains(&line.as_str()) {
                    bail!(io::Error::other(line));
                }
                return Ok((line, body));
            }
            self.read_more().await?;
        }
    }

    /// The next line, even if it announces a body. Cancel-safe.
    pub async fn line(&mut self) -> Result<String> {
        loop {
            if let Some(end) = self.unread.windows(2).position(|pair| pair == b"\r\n") {
                return Ok(String::from_utf8(self.unread.drain(..end + 2).take(end).collect())?);
            }
            self.read_more().await?;
        }
    }

    async fn read_more(&mut self) -> Result<()> {
        let read = timeout(PATIENCE, self.socket.read_buf(&mut self.unread)).await;
        if read.map_err(io::Error::from)?? == 0 {
            bail!(io::Error::from(ErrorKind::UnexpectedEof));
        }
        Ok(())
    }

    pub async fn reply_within(&mut self, millis: u64) -> Result<String> {
        let reply = timeout(Duration::from_millis(millis), self.reply()).await;
        reply.with_context(|| format!("no reply within {millis} ms"))?
    }

    /// The line of the next reply.
    pub async fn reply(&mut self) -> Result<String> {
        Ok(self.reply_with_body().await?.0)
    }

    pub async fn ask(&mut self, command: &str) -> Result<String> {
        self.send(command).await?;
        self.reply().await.with_context(|| format!("no reply to {command:?}"))
    }

    /// Checks how the reply to a command begins.
    pub async fn expect(&mut self, command: &str, wanted: &str) -> Result<()> {
        let reply = self.ask(command).await?;
        ensure!(reply.starts_with(wanted), "{command:?} got {reply:?}, not {wanted:?}");
        Ok(())
    }

    /// Uses and watches only `tube`. The connection must have watched only `default`.
    pub async fn enter(&mut self, tube: &str) -> Result<()> {
        self.expect(&format!("use {tube}"), "USING").await?;
        self.expect(&format!("watch {tube}"), "WATCHING 2").await?;
        self.expect("ignore default", "WATCHING 1").await
    }

    /// Puts a job with these `PRIORITY DELAY TTR`, and returns its id.
    pub async fn put(&mut self, attributes: &str, body: &str) -> Result<u64> {
        id_in(&self.ask(&format!("put {attributes} {}\r\n{body}", body.len())).await?, "INSERTED")
    }

    /// The id of the job in the next reply.
    pub async fn reserved(&mut self) -> Result<u64> {
        id_in(&self.reply().await?, "RESERVED")
    }

    /// The values of `keys` in the reply to a `stats` command, with spaces between. `None` for `NOT_FOUND`.
    pub async fn stats(&mut self, command: &str, keys: &[&str]) -> Result<Option<String>> {
        self.send(command).await?;
        let (line, body) = self.reply_with_body().await?;
        if line == "NOT_FOUND" {
            return Ok(None);
        }
        let text = String::from_utf8(body)?;
        let value = |key: &&str| {
            let value = text.lines().find_map(|it| it.strip_prefix(key)?.strip_prefix(": "));
            value.map(|it| it.trim_matches('"')).with_context(|| format!("no {key} in {line:?}"))
        };
        Ok(Some(keys.iter().map(value).collect::<Result<Vec<_>>>()?.join(" ")))
    }

    /// Checks one value in the reply to a `stats` command.
    pub async fn expect_stats(&mut self, command: &str, key: &str, wanted: usize) -> Result<()> {
        let value = self.stats(command, &[key]).await?;
        ensure!(value == Some(wanted.to_string()), "{command:?} has {key} {value:?}, not {wanted}");
        Ok(())
    }

    /// Checks that the server closes the connection within this time, and sends nothing before that.
    pub async fn expect_end(&mut self, millis: u64) -> Result<()> {
        let read = timeout(Duration::from_millis(millis), self.socket.read_buf(&mut self.unread));
        ensure!(read.await.is_ok(), "the connection is still open after {millis} ms");
        let unread = String::from_utf8_lossy(&self.unread);
        ensure!(unread.is_empty(), "expected the end of the connection, got {unread:?}");
        Ok(())
    }

    /// Checks that the connection stays open, and that no reply comes.
    pub async fn expect_silence(&mut self, millis: u64) -> Result<()> {
        match timeout(Duration::from_millis(millis), self.reply()).await {
            Ok(reply) => bail!("expected silence, got {reply:?}"),
            Err(_) => Ok(()),
        }
    }
}

/// Whether an error means only that the connection has failed, or that the server is out of space.
pub fn is_interruption(error: &anyhow::Error) -> bool {
    error.is::<io::Error>()
}

pub fn id_in(reply: &str, word: &str) -> Result<u64> {
    let id = reply.strip_prefix(word).and_then(|rest| rest.split(' ').nth(1)?.parse().ok());
    id.with_context(|| format!("expected {word}, got {reply:?}"))
}

/// A complete reply, and its length.
fn parse(unread: &[u8]) -> Option<(String, Vec<u8>, usize)> {
    let end = unread.windows(2).position(|pair| pair == b"\r\n")?;
    let line = String::from_utf8_lossy(&unread[..end]).into_owned();
    if !["RESERVED ", "FOUND ", "OK "].iter().any(|word| line.starts_with(word)) {
        return Some((line, Vec::new(), end + 2));
    }
    let bytes: usize = line.rsplit(' ').next()?.parse().ok()?;
    let body = unread.get(end + 2..end + bytes + 4)?[..bytes].to_vec();
    Some((line, body, end + bytes + 4))
}
