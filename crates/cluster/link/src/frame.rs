//! Frames and their encoding:
//!
//! | Bytes | What |
//! |---|---|
//! | 4 | length of the body, at most [`FRAME_BYTES_MAX`] |
//! | 1 | kind |
//! | 8 | id |
//! | 4 | CRC-32 over kind, id and body |
//! | length | body |
//!
//! Integers are little-endian. The handshake checks that both sides have the same version.

use bytes::buf::Limit;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use crc32fast::Hasher;

use super::error::LinkError;

/// The maximum length of a body: that of the largest job, and its metadata.
pub const FRAME_BYTES_MAX: usize = 72 << 20;

/// The step by which the memory of a long body grows while it arrives.
const GROWTH_BYTES: usize = 1 << 20;

/// The memory that is reserved for the next reads between long bodies.
const READ_BYTES: usize = 64 << 10;

/// With less free memory than this, more is reserved before a read.
const READ_BYTES_MIN: usize = 16 << 10;

/// Longer bodies have their own memory; up to this length they share it with neighbouring frames.
const SHARED_BODY_BYTES_MAX: usize = 32 << 10;

const HEADER_BYTES: usize = 17;

/// One message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The kind of message; its meaning is up to the caller.
    pub kind: u8,
    /// The id. An answer has that of its request.
    pub id: u64,
    /// The contents. Short bodies share up to 64 KiB of memory with frames that arrived together,
    /// and it is freed only when all of them are dropped.
    pub body: Bytes,
}

/// Appends a frame to `buffer`. `write` appends the body.
///
/// # Panics
///
/// When the body is longer than [`FRAME_BYTES_MAX`], or `write` has shortened the buffer.
pub fn write_frame(buffer: &mut Vec<u8>, kind: u8, id: u64, write: impl FnOnce(&mut Vec<u8>)) {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; HEADER_BYTES]);
    write(buffer);
    let len = buffer.len().checked_sub(start + HEADER_BYTES).expect("a body is only appended");
    assert!(len <= FRAME_BYTES_MAX, "a body of {len} bytes, kind {kind}");
    let (header, body) = buffer[start..].split_at_mut(HEADER_BYTES);
    let sum = checksum(kind, id, body);
    let len = u32::try_from(len).expect("at most FRAME_BYTES_MAX");
    let mut header = header;
    header.put_u32_le(len);
    header.put_u8(kind);
    header.put_u64_le(id);
    header.put_u32_le(sum);
}

/// Decodes frames from a stream of bytes. Memory for a body is reserved as it arrives, not when its
/// length is announced.
///
/// It must not be used after an error, since the start of the next frame is unknown.
#[derive(Debug, Default)]
pub struct FrameDecoder {
    /// Received bytes that are not yet decoded.
    buffer: BytesMut,
    /// An incomplete long body. The buffer is empty then.
    long: Option<LongBody>,
}

#[derive(Debug)]
struct LongBody {
    header: Header,
    bytes: Vec<u8>,
    /// The checksum of the first `summed` bytes. It keeps up with the body, because one pass over
    /// the largest body would stall the thread.
    sum: Hasher,
    summed: usize,
}

impl FrameDecoder {
    /// A decoder at the start of a stream.
    pub fn new() -> Self {
        Self::default()
    }

    /// Memory to read the next bytes into. Never empty after [`take`](Self::take) has returned
    /// `None`.
    pub fn space(&mut self) -> Limit<&mut (dyn BufMut + Send)> {
        if let Some(long) = &mut self.long {
            let missing = long.header.body_len - long.bytes.len();
            long.grow();
            let room = missing.min(long.bytes.capacity() - long.bytes.len());
            let bytes: &mut (dyn BufMut + Send) = &mut long.bytes;
            return bytes.limit(room);
        }
        if self.buffer.capacity() - self.buffer.len() < READ_BYTES_MIN {
            self.buffer.reserve(READ_BYTES);
        }
        let room = self.buffer.capacity() - self.buffer.len();
        let buffer: &mut (dyn BufMut + Send) = &mut self.buffer;
        buffer.limit(room)
    }

    /// The next frame, if it has arrived completely.
    ///
    /// # Errors
    ///
    /// [`LinkError::Corrupt`] and [`LinkError::TooLarge`].
    pub fn take(&mut self) -> Result<Option<Frame>, LinkError> {
        let mut long = match self.long.take() {
            Some(long) => long,
            None => {
                let Some(bytes) = self.buffer.first_chunk() else { return Ok(None) };
                let header = Header::decode(bytes)?;
                if header.body_len <= SHARED_BODY_BYTES_MAX {
                    return self.next_short(header);
                }
                LongBody::begin(header, &mut self.buffer)
            }
        };
        long.sum.update(&long.bytes[long.summed..]);
        long.summed = long.bytes.len();
        if long.bytes.len() < long.header.body_len {
            self.long = Some(long);
            return Ok(None);
        }
        long.header.frame(Bytes::from(long.bytes), long.sum.finalize()).map(Some)
    }

    /// Whether all received bytes are decoded, so that the stream may end here.
    pub fn is_between_frames(&self) -> bool {
        self.buffer.is_empty() && self.long.is_none()
    }

    /// The memory it holds, bytes.
    pub fn memory_bytes(&self) -> usize {
        self.buffer.capacity() + self.long.as_ref().map_or(0, |long| long.bytes.capacity())
    }

    fn next_short(&mut self, header: Header) -> Result<Option<Frame>, LinkError> {
        let len = HEADER_BYTES + header.body_len;
        if self.buffer.len() < len {
            return Ok(None);
        }
        let mut bytes = self.buffer.split_to(len).freeze();
        bytes.advance(HEADER_BYTES);
        let found = checksum(header.kind, header.id, &bytes);
        header.frame(bytes, found).map(Some)
    }
}

impl LongBody {
    /// Moves the received part of the body out of `buffer`.
    fn begin(header: Header, buffer: &mut BytesMut) -> Self {
        buffer.advance(HEADER_BYTES);
        let received = buffer.split_to(header.body_len.min(buffer.len()));
        let sum = hasher(header.kind, header.id);
        let mut long = Self { header, bytes: Vec::new(), sum, summed: 0 };
        long.grow();
        long.bytes.extend_from_slice(&received);
        long
    }

    /// Reserves memory if it is full. By a fixed step, since doubling could waste half of it.
    fn grow(&mut self) {
        if self.bytes.len() == self.bytes.capacity() {
            let missing = self.header.body_len - self.bytes.len();
            self.bytes.reserve_exact(missing.min(GROWTH_BYTES));
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Header {
    body_len: usize,
    kind: u8,
    id: u64,
    checksum: u32,
}

impl Header {
    fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Self, LinkError> {
        let mut rest = bytes.as_slice();
        let len = usize::try_from(rest.get_u32_le()).unwrap_or(usize::MAX);
        if len > FRAME_BYTES_MAX {
            return Err(LinkError::TooLarge { len, max: FRAME_BYTES_MAX });
        }
        let (kind, id) = (rest.get_u8(), rest.get_u64_le());
        Ok(Self { body_len: len, kind, id, checksum: rest.get_u32_le() })
    }

    fn frame(self, body: Bytes, found: u32) -> Result<Frame, LinkError> {
        let Self { kind, id, checksum: said, .. } = self;
        if found != said {
            return Err(LinkError::Corrupt { said, found });
        }
        Ok(Frame { kind, id, body })
    }
}

fn checksum(kind: u8, id: u64, body: &[u8]) -> u32 {
    let mut sum = hasher(kind, id);
    sum.update(body);
    sum.finalize()
}

/// The checksum of a frame before its body.
fn hasher(kind: u8, id: u64) -> Hasher {
    let mut sum = Hasher::new();
    sum.update(&[kind]);
    sum.update(&id.to_le_bytes());
    sum
}
