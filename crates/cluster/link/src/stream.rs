//! An established link: reads and writes frames.
//!
//! It reports how the connection ended, because failure detection depends on it: closed or reset by
//! the other side, silent, or closed by our own side.

use std::io;
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::io::Interest;
use tokio::task::yield_now;
use tokio::time::timeout;

use super::error::LinkError;
use super::frame::{FRAME_BYTES_MAX, Frame, FrameDecoder, write_frame};
use beanpole_system::net::Socket;
use beanpole_tls::Stream;

/// The most that a writer may hold when the next frame is fed to it, bytes. Only a faulty caller
/// reaches it, because callers flush long before.
pub const BUFFERED_BYTES_MAX: usize = FRAME_BYTES_MAX;

/// How long the kernel retransmits unacknowledged data. Without this limit the pauses between
/// attempts double, and after a partition a connection stays silent for as long again.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(3);

/// The kernel probes a silent connection after this time, and then at this interval.
const KEEPALIVE: Duration = Duration::from_secs(1);

/// How long a write may stall.
const STALL_MAX: Duration = Duration::from_secs(5);

/// The memory that a writer keeps after a flush, bytes.
const KEPT_BUFFER_BYTES: usize = 1 << 20;

/// After reading or writing this many bytes, a link lets other tasks run. Waiting for the socket does not suffice: it
/// is always ready if the other side keeps up.
const SLICE_BYTES: usize = 1 << 20;

/// An authenticated connection to another member.
#[derive(Debug)]
pub struct Link {
    stream: Stream,
    stall_max: Duration,
    process: Option<u64>,
}

impl Link {
    pub(super) fn new(stream: impl Into<Stream>) -> Self {
        Self::with_stall_max(stream, STALL_MAX)
    }

    pub(super) fn with_stall_max(stream: impl Into<Stream>, stall_max: Duration) -> Self {
        Self { stream: stream.into(), stall_max, process: None }
    }

    pub(super) fn with_process(self, process: Option<u64>) -> Self {
        Self { process, ..self }
    }

    /// The random id of the process at the other end; `None` if its greeting has none.
    pub fn process(&self) -> Option<u64> {
        self.process
    }

    /// Whether it is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.stream.is_encrypted()
    }

    /// Splits the link into its two directions. Dropping the writer ends the stream for the other
    /// side; dropping both closes the connection.
    pub fn split(self) -> (LinkReader, LinkWriter) {
        let Self { stream, stall_max, .. } = self;
        let shared = Arc::new(Shared { stream, is_closed_here: AtomicBool::new(false) });
        let reader = LinkReader {
            shared: Arc::clone(&shared),
            decoder: FrameDecoder::new(),
            slice_bytes: 0,
        };
        (reader, LinkWriter { shared, buffer: Vec::new(), sent: 0, stall_max })
    }
}

/// Reads the frames of a link.
#[derive(Debug)]
pub struct LinkReader {
    shared: Arc<Shared>,
    decoder: FrameDecoder,
    /// The bytes that were read since the last yield.
    slice_bytes: usize,
}

impl LinkReader {
    /// Waits for the next frame; `None` when the other side has closed the link between two frames.
    ///
    /// Cancel-safe: a part of a frame is kept for the next call.
    ///
    /// # Errors
    ///
    /// [`LinkError`]. An invalid frame closes the link.
    pub async fn next(&mut self) -> Result<Option<Frame>, LinkError> {
        loop {
            if let Some(frame) = self.next_arrived()? {
                return Ok(Some(frame));
            }
            if self.slice_bytes >= SLICE_BYTES {
                self.slice_bytes = 0;
                yield_now().await;
            }
            let read = self.shared.stream.read_buf(&mut self.decoder.space()).await;
            self.shared.check_open()?;
            match read {
                Ok(0) if self.decoder.is_between_frames() => return Ok(None),
                Ok(0) => return Err(LinkError::Closed),
                Ok(count) => self.slice_bytes += count,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Like [`next`](Self::next), for at most `limit`. A timeout does not close the link: the
    /// caller decides what silence means.
    ///
    /// # Errors
    ///
    /// [`LinkError`], and [`LinkError::TimedOut`] after `limit`.
    pub async fn next_within(&mut self, limit: Duration) -> Result<Option<Frame>, LinkError> {
        timeout(limit, self.next()).await.unwrap_or(Err(LinkError::TimedOut))
    }

    /// The next frame if it has already been read.
    ///
    /// # Errors
    ///
    /// [`LinkError`]. An invalid frame closes the link.
    pub fn next_arrived(&mut self) -> Result<Option<Frame>, LinkError> {
        self.shared.check_open()?;
        self.decoder.take().inspect_err(|_| self.shared.close())
    }
}

/// Collects frames in a buffer, which [`flush`](Self::flush) sends.
#[derive(Debug)]
pub struct LinkWriter {
    shared: Arc<Shared>,
    buffer: Vec<u8>,
    /// The number of bytes of the buffer that are sent.
    sent: usize,
    stall_max: Duration,
}

impl LinkWriter {
    /// Adds a frame to the buffer.
    ///
    /// # Panics
    ///
    /// When the buffer already holds more than [`BUFFERED_BYTES_MAX`], or the body is longer than
    /// [`FRAME_BYTES_MAX`].
    pub fn feed(&mut self, kind: u8, id: u64, body: &[u8]) {
        self.feed_with(kind, id, |buffer| buffer.extend_from_slice(body));
    }

    /// Adds a frame whose body `write` appends.
    ///
    /// # Panics
    ///
    /// As [`feed`](Self::feed), and when `write` shortens the buffer.
    pub fn feed_with(&mut self, kind: u8, id: u64, write: impl FnOnce(&mut Vec<u8>)) {
        let buffered = self.buffered();
        assert!(buffered <= BUFFERED_BYTES_MAX, "fed on with {buffered} bytes unsent");
        write_frame(&mut self.buffer, kind, id, write);
    }

    /// Adds frames that [`write_frame`] has made, for example on another thread. They are not copied if the buffer
    /// has been flushed.
    ///
    /// # Panics
    ///
    /// When the buffer already holds more than [`BUFFERED_BYTES_MAX`].
    pub fn feed_frames(&mut self, frames: Vec<u8>) {
        match self.buffered() {
            0 => (self.buffer, self.sent) = (frames, 0),
            buffered => {
                assert!(buffered <= BUFFERED_BYTES_MAX, "fed on with {buffered} bytes unsent");
                self.buffer.extend_from_slice(&frames);
            }
        }
    }

    /// The unsent bytes in the buffer. Callers should flush at about a megabyte.
    pub fn buffered(&self) -> usize {
        self.buffer.len() - self.sent
    }

    /// Sends the buffer.
    ///
    /// Cancel-safe: the next call sends the rest.
    ///
    /// # Errors
    ///
    /// [`LinkError::TimedOut`] when nothing could be sent for 5 s, or an error of the connection.
    /// Any error closes the link, for reading too.
    pub async fn flush(&mut self) -> Result<(), LinkError> {
        let mut slice_end = self.sent + SLICE_BYTES;
        while self.buffered() > 0 || self.shared.stream.has_unsent() {
            self.shared.check_open()?;
            if self.buffered() == 0 {
                self.writable().await?;
                continue;
            }
            if self.sent == slice_end {
                slice_end += SLICE_BYTES;
                yield_now().await;
            }
            let slice = &self.buffer[self.sent..slice_end.min(self.buffer.len())];
            match self.shared.stream.try_write(slice) {
                Ok(count) => self.sent += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.writable().await?,
                Err(error) => return Err(self.fail(error.into())),
            }
        }
        self.buffer.clear();
        self.buffer.shrink_to(KEPT_BUFFER_BYTES);
        self.sent = 0;
        Ok(())
    }

    /// Closes the link at once in both directions. The reader gets [`LinkError::ClosedHere`].
    pub fn close(&mut self) {
        self.shared.close();
    }

    async fn writable(&mut self) -> Result<(), LinkError> {
        match timeout(self.stall_max, self.shared.stream.ready(Interest::WRITABLE)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(self.fail(error.into())),
            Err(_) => Err(self.fail(LinkError::TimedOut)),
        }
    }

    fn fail(&mut self, error: LinkError) -> LinkError {
        self.close();
        error
    }
}

impl Drop for LinkWriter {
    fn drop(&mut self) {
        self.shared.stream.shutdown(Shutdown::Write);
    }
}

/// What the two directions of a link have in common.
#[derive(Debug)]
struct Shared {
    stream: Stream,
    /// Set before our side closes the connection, so that the end is not taken for the other's.
    is_closed_here: AtomicBool,
}

impl Shared {
    fn check_open(&self) -> Result<(), LinkError> {
        let is_closed = self.is_closed_here.load(Ordering::Relaxed);
        if is_closed { Err(LinkError::ClosedHere) } else { Ok(()) }
    }

    fn close(&self) {
        self.is_closed_here.store(true, Ordering::Relaxed);
        self.stream.shutdown(Shutdown::Both);
    }
}

/// Sets the socket options of all connections between members. The kernel chooses the sizes of its
/// buffers itself.
pub(super) fn prepare(socket: &Socket) -> io::Result<()> {
    socket.limit_silence(UNACKNOWLEDGED_MAX, KEEPALIVE)
}
