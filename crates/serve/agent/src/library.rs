//! The socket of a client library: its input, and which jobs have reached it.

use std::io;
use std::time::Duration;

use beanpole_protocol::ReplyDecoder;
use bytes::BytesMut;
use tokio::io::Interest;
use tokio::task::coop::consume_budget;

use super::buffers::Buffers;
use beanpole_client::Session;
use beanpole_system::clock::since_boot;
use beanpole_system::net::{READ_BYTES_MAX, Socket, append_read};
use beanpole_system::receipts::Receipts;

/// A `reserve` that is unanswered for this long counts as blocked.
const WAIT_MIN: Duration = Duration::from_millis(50);

/// A library that leaves after waiting this long for a reply has timed out. One that wants no reply leaves at once.
const TIMEOUT_MIN: Duration = Duration::from_millis(900);

/// The library's end of a connection.
pub(super) struct Library<'a> {
    /// Input that is not decoded yet.
    pub(super) bytes: BytesMut,
    pub(super) socket: &'a Socket,
    /// The library has sent `quit`: further input is thrown away.
    pub(super) is_over: bool,
    /// The library will send no more, and the session was told. Some input may not be read yet.
    pub(super) is_ending: bool,
    /// The input has ended long after its last command.
    pub(super) has_timed_out: bool,
    /// All input is read.
    pub(super) has_ended: bool,
    /// When input last arrived.
    pub(super) heard_at: Duration,
    pub(super) receipts: Receipts,
    pub(super) buffers: Buffers,
}

impl<'a> Library<'a> {
    /// Waits for the first input. Returns `None` if the library leaves without any. Cancel-safe.
    pub(super) async fn greet(socket: &'a Socket, buffers: Buffers) -> io::Result<Option<Self>> {
        let mut bytes = BytesMut::new();
        Ok(read(socket, &mut bytes, &buffers).await?.then(|| Self {
            bytes,
            socket,
            is_over: false,
            is_ending: false,
            has_timed_out: false,
            has_ended: false,
            heard_at: since_boot(),
            receipts: Receipts::default(),
            buffers,
        }))
    }

    /// Notes a reply of the session that is yet to be written.
    pub(super) fn note(&mut self, reply: &[u8]) {
        if let Some(job) = ReplyDecoder::reserved_job(reply) {
            self.receipts.add(job, reply.len() as u64, self.is_waiting());
        }
    }

    /// Writes the replies that were noted.
    pub(super) async fn write(&mut self, replies: &[u8]) -> io::Result<()> {
        self.receipts.before_write(|| self.socket.has_input_ended());
        let count = match self.socket.try_write(replies) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            written => written?,
        };
        self.receipts.written();
        self.socket.write_all(&replies[count..]).await
    }

    /// Notes and writes one reply.
    pub(super) async fn answer(&mut self, reply: &[u8]) -> io::Result<()> {
        self.note(reply);
        self.write(reply).await
    }

    /// Whether an unanswered `reserve` would be blocked by now. Members do not report that.
    fn is_waiting(&self) -> bool {
        since_boot() >= self.heard_at + WAIT_MIN
    }

    /// Reads more input, and tells the session when the library will send no more: otherwise the `reserve` of a
    /// library that is gone would wait for ever. If the buffer is full, waits only for the end of the input.
    /// Cancel-safe.
    pub(super) async fn more(&mut self, session: Option<&Session>) -> io::Result<()> {
        if self.is_over {
            self.bytes.clear();
        }
        if !self.has_ended {
            self.buffers.wait_for_room(self.bytes.len()).await;
        }
        if self.has_ended || self.bytes.len() >= self.buffers.input_bytes_max() {
            self.leaves().await?;
        } else if read(self.socket, &mut self.bytes, &self.buffers).await? {
            self.heard_at = since_boot();
            self.receipts.heard();
            return Ok(());
        } else {
            self.has_ended = true;
            self.has_timed_out = !self.is_ending && since_boot() >= self.heard_at + TIMEOUT_MIN;
        }
        self.is_ending = true;
        self.receipts.input_ended(self.is_waiting());
        session.inspect(|session| session.end_input());
        Ok(())
    }

    /// Reads input while it waits for `result`, and so notices when the library gives up.
    pub(super) async fn read_until<T>(
        &mut self,
        session: Option<&Session>,
        result: impl Future<Output = T>,
    ) -> io::Result<T> {
        let mut result = std::pin::pin!(result);
        loop {
            tokio::select! {
                biased;
                result = &mut result => return Ok(result),
                more = self.more(session) => more?,
            }
        }
    }

    /// Reads input that the kernel still has of a failed connection. Returns false if there is none.
    pub(super) fn read_rest(&mut self) -> bool {
        let read = append_read(&mut self.bytes, READ_BYTES_MAX, |it| self.socket.try_read(it));
        read.is_ok_and(|bytes| bytes > 0)
    }

    /// Completes when the library will send no more, unless that is known already.
    ///
    /// # Errors
    ///
    /// The library is gone.
    async fn leaves(&self) -> io::Result<()> {
        // With `PRIORITY`, tokio also reports the end of the input.
        let interest = match self.is_ending {
            true => Interest::ERROR,
            false => Interest::PRIORITY | Interest::ERROR,
        };
        self.socket.ready(interest).await.map(drop)
    }
}

/// Reads some input. Returns false at its end. Cancel-safe.
async fn read(socket: &Socket, input: &mut BytesMut, buffers: &Buffers) -> io::Result<bool> {
    // A library that sends without a pause must not starve the others.
    consume_budget().await;
    loop {
        tokio::select! {
            biased;
            ready = socket.ready(Interest::READABLE) => ready?,
            () = buffers.stalled() => return Err(io::ErrorKind::TimedOut.into()),
        };
        // An empty buffer is freed, because most connections are idle most of the time.
        if input.is_empty() {
            *input = BytesMut::new();
        }
        match append_read(input, buffers.input_bytes_max(), |scratch| socket.try_read(scratch)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            read => return Ok(read? > 0),
        }
    }
}
