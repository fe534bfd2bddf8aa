//! One connection of the load generator. It sends a batch of commands of one kind, reads and checks the
//! replies, and goes on with the next kind.
//!
//! It never blocks, and keeps only incomplete replies.

use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    os::fd::{AsFd, BorrowedFd},
    time::Instant,
};

use thiserror::Error;

use super::{
    batch::{Batch, BatchError, Step},
    cell::Shape,
    ledger::Ledger,
};
use crate::common::{
    clock,
    socket::{Socket, Tls},
    wire::next_reply,
};

/// The time to run of jobs, seconds: longer than any measurement, so that no job expires.
const TTR_SECONDS: u32 = 3600;
const RESERVE: &[u8] = b"reserve\r\n";

/// An error that ends the bench.
#[derive(Debug, Error)]
pub(crate) enum LoadError {
    /// The connection has failed.
    #[error("the connection broke: {0}")]
    Io(#[from] io::Error),
    /// The server has closed the connection.
    #[error("the server hung up")]
    HungUp,
    /// A reply is wrong.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// No reply has come for a long time.
    #[error("no reply for {0} seconds with commands under way")]
    Stalled(u64),
}

/// The bytes of the commands, which all connections share.
pub(crate) struct Requests {
    body: Vec<u8>,
    puts: Vec<u8>,
    put_bytes: usize,
    reserves: Vec<u8>,
}

impl Requests {
    pub(crate) fn new(shape: Shape) -> Self {
        // A member reads the class of each job that is deleted, so the body begins like one of Laravel.
        let start = br#"{"uuid":"6f1c2a90-3b7e-4d58-9a41-0c5e8d27b3f6","displayName":"App\\Jobs\\SendMail","#;
        let body: Vec<u8> =
            start.iter().copied().chain((b'!'..=b'~').cycle()).take(shape.body_bytes).collect();
        let mut put = format!("put 0 0 {TTR_SECONDS} {}\r\n", body.len()).into_bytes();
        put.extend_from_slice(&body);
        put.extend_from_slice(b"\r\n");
        let put_bytes = put.len();
        Self {
            body,
            put_bytes,
            puts: put.repeat(shape.depth),
            reserves: RESERVE.repeat(shape.depth),
        }
    }
}

/// The result of one read.
pub(crate) struct Progress {
    /// Replies that were read.
    pub(crate) replies: u64,
    /// The time since the start of the batch, nanoseconds.
    pub(crate) latency_ns: u64,
    /// All replies of the batch have come.
    pub(crate) batch_done: bool,
}

/// One connection.
pub(crate) struct Connection {
    stream: Socket,
    batch: Batch,
    written: usize,
    started: Instant,
    incomplete: Vec<u8>,
    deletes: Vec<u8>,
}

impl Connection {
    /// Connects, and makes the socket non-blocking.
    pub(crate) fn open(address: SocketAddr, tls: Option<&Tls>, shape: Shape) -> io::Result<Self> {
        let stream = Socket::over(TcpStream::connect(address)?, tls)?;
        stream.tcp().set_nonblocking(true)?;
        Ok(Self {
            stream,
            batch: Batch::new(shape.depth),
            written: 0,
            started: clock::now(),
            incomplete: Vec::new(),
            deletes: Vec::new(),
        })
    }

    /// The current batch, or the last one.
    pub(crate) fn batch(&self) -> &Batch {
        &self.batch
    }

    /// Sends `count` commands of one kind, as far as the socket accepts them. Returns whether all were sent.
    pub(crate) fn begin(
        &mut self,
        step: Step,
        count: usize,
        requests: &Requests,
    ) -> Result<bool, LoadError> {
        self.batch.begin(step, count);
        self.written = 0;
        if step == Step::Delete {
            self.deletes.clear();
            for id in self.batch.reserved_ids() {
                write!(self.deletes, "delete {id}\r\n")?;
            }
        }
        self.started = clock::now();
        self.go_on_writing(requests)
    }

    /// Sends the rest of the commands. Returns whether all were sent.
    pub(crate) fn go_on_writing(&mut self, requests: &Requests) -> Result<bool, LoadError> {
        let bytes = match self.batch.step() {
            Step::Put => &requests.puts[..self.batch.commands() * requests.put_bytes],
            Step::Reserve => &requests.reserves[..self.batch.commands() * RESERVE.len()],
            Step::Delete => &self.deletes,
        };
        while self.written < bytes.len() {
            match self.stream.write(&bytes[self.written..]) {
                Ok(count) => self.written += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(true)
    }

    /// Reads once into `scratch`, which must have room for more than one reply, and checks the complete
    /// replies.
    pub(crate) fn read(
        &mut self,
        scratch: &mut [u8],
        requests: &Requests,
        ledger: &mut Ledger,
    ) -> Result<Progress, LoadError> {
        let kept = self.incomplete.len();
        scratch[..kept].copy_from_slice(&self.incomplete);
        let count = match self.stream.read(&mut scratch[kept..]) {
            Ok(0) => return Err(LoadError::HungUp),
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            Err(error) => return Err(error.into()),
        };
        let latency = clock::now() - self.started;
        let received = &scratch[..kept + count];
        let mut consumed = 0;
        let answered_before = self.batch.answered();
        while let Some((reply, length)) = next_reply(&received[consumed..]) {
            self.batch.answer(reply, &requests.body, ledger)?;
            consumed += length;
        }
        self.incomplete.clear();
        self.incomplete.extend_from_slice(&received[consumed..]);
        Ok(Progress {
            replies: u64::try_from(self.batch.answered() - answered_before)
                .expect("usize fits into u64"),
            latency_ns: clock::nanoseconds(latency),
            batch_done: self.batch.answered() == self.batch.commands(),
        })
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}
