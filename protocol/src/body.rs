//! Bodies as they come in: the body of a job or the text of a statistic with its CR LF, and the payload
//! of a frame without.
//!
//! Memory grows with what has arrived, not with what was announced, and a finished body keeps only its
//! own bytes.

use bytes::{Buf, Bytes, BytesMut};

use crate::line::CRLF;

/// Bodies up to this size, bytes, stay in the input buffer until they are whole, and are copied once.
/// Longer ones are taken out as they arrive, so that the buffer need not grow with them.
pub const BODY_BUFFERED_BYTES_MAX: usize = 16 * 1024;

/// A number of bytes that is still arriving.
#[derive(Debug)]
pub(crate) struct IncomingBytes {
    size_bytes: usize,
    /// What has arrived, if the whole is longer than [`BODY_BUFFERED_BYTES_MAX`]; otherwise empty.
    arrived: Vec<u8>,
}

/// A body is not followed by CR LF. The two bytes were consumed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MissingCrlf;

impl IncomingBytes {
    pub(crate) fn new(size_bytes: usize) -> Self {
        Self { size_bytes, arrived: Vec::new() }
    }

    /// Takes what it can from `input`. Returns the bytes once they are complete.
    pub(crate) fn take(&mut self, input: &mut BytesMut) -> Option<Bytes> {
        self.take_arrived(input);
        (input.len() >= self.missing_bytes()).then(|| self.take_rest(input))
    }

    /// Like [`Self::take`], for a body that a CR LF follows.
    pub(crate) fn take_body(&mut self, input: &mut BytesMut) -> Option<Result<Bytes, MissingCrlf>> {
        self.take_arrived(input);
        let rest_bytes = self.missing_bytes();
        let trailer = input.get(rest_bytes..rest_bytes + CRLF.len())?;
        if trailer != CRLF {
            input.advance(rest_bytes + CRLF.len());
            return Some(Err(MissingCrlf));
        }
        let body = self.take_rest(input);
        input.advance(CRLF.len());
        Some(Ok(body))
    }

    /// The memory in use outside of the input buffer, bytes: less than [`BODY_BUFFERED_BYTES_MAX`], or
    /// at most twice what has arrived.
    pub(crate) fn held_bytes(&self) -> usize {
        self.arrived.capacity()
    }

    /// How much is still in the input buffer or to come, bytes.
    pub(crate) fn missing_bytes(&self) -> usize {
        self.size_bytes - self.arrived.len()
    }

    /// Takes everything. The missing bytes are at the front of `input`.
    fn take_rest(&mut self, input: &mut BytesMut) -> Bytes {
        let rest_bytes = self.missing_bytes();
        let all = if self.arrived.is_empty() {
            Bytes::copy_from_slice(&input[..rest_bytes])
        } else {
            Bytes::from(std::mem::take(&mut self.arrived))
        };
        input.advance(rest_bytes);
        all
    }

    fn take_arrived(&mut self, input: &mut BytesMut) {
        if self.size_bytes <= BODY_BUFFERED_BYTES_MAX {
            return;
        }
        let taken = input.len().min(self.missing_bytes());
        let needed = self.arrived.len() + taken;
        if needed > self.arrived.capacity() {
            // Doubling keeps the copying linear, and the limit makes the last step exact.
            let capacity = needed
                .max(self.arrived.len() * 2)
                .max(BODY_BUFFERED_BYTES_MAX)
                .min(self.size_bytes);
            self.arrived.reserve_exact(capacity - self.arrived.len());
        }
        self.arrived.extend_from_slice(&input[..taken]);
        input.advance(taken);
    }
}
