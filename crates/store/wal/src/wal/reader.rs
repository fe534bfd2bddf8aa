//! Reads records from segments and verifies them.

use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;

use super::EntryId;
use super::record::{ALIGNMENT, Frame, HEADER_BYTES, Header, Invalid, Kind, record_bytes};
use super::segment::Segment;
use super::shared::Shared;
use super::types::next_after;
use crate::Owner;
use crate::error::{Context, Fault, Part, StorageError};
use beanpole_system::disk::DiskFile;

/// The size of a read, unless a record is longer.
const CHUNK_BYTES: usize = 128 << 10;

/// Reads the records of one segment.
pub(super) struct Scanner<'a> {
    file: &'a dyn DiskFile,
    frame: Frame,
    /// The length of the segment.
    end: u64,
    buffer: Vec<u8>,
    /// The offset of the buffer in the segment.
    start: u64,
}

/// A verified record.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) header: Header,
    pub(super) crc: u32,
    /// The length of the record in the segment.
    pub(super) bytes: u64,
    payload: Range<usize>,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(file: &'a dyn DiskFile, owner: Owner, number: u64, end: u64) -> Self {
        Self { file, frame: Frame::new(owner, number), end, buffer: Vec::new(), start: 0 }
    }

    /// Reads the record at `offset`.
    pub(super) fn record(&mut self, offset: u64) -> io::Result<Result<Record, Invalid>> {
        let room = self.end.saturating_sub(offset);
        if room < HEADER_BYTES as u64 {
            return Ok(Err(Invalid::Foreign));
        }
        self.fill(offset, HEADER_BYTES)?;
        let at = (offset - self.start) as usize;
        let bytes = match self.frame.claimed_bytes(&self.buffer[at..at + HEADER_BYTES], room) {
            Ok(bytes) => bytes,
            Err(invalid) => return Ok(Err(invalid)),
        };
        self.fill(offset, bytes)?;
        let at = (offset - self.start) as usize;
        Ok(self.frame.check(&self.buffer[at..at + bytes], offset).map(|(header, crc)| {
            let payload = at + HEADER_BYTES;
            let payload = payload..payload + header.length as usize;
            Record { header, crc, bytes: bytes as u64, payload }
        }))
    }

    /// Reads a record that is known to be written, and corrects one flipped bit. A torn write must not get here,
    /// because those are so common that one would pass for a flipped bit.
    pub(super) fn written_record(&mut self, offset: u64) -> io::Result<Result<Record, Invalid>> {
        let (read, room) = (self.record(offset)?, self.end.saturating_sub(offset));
        if read.is_ok() || room < HEADER_BYTES as u64 {
            return Ok(read);
        }
        for length in Frame::possible_lengths(&self.buffer[(offset - self.start) as usize..]) {
            let bytes = record_bytes(length as usize);
            if bytes as u64 > room {
                continue;
            }
            self.fill(offset, bytes)?;
            let at = (offset - self.start) as usize;
            if self.frame.correct(&mut self.buffer[at..at + bytes], length, offset) {
                return self.record(offset);
            }
            self.buffer.clear();
        }
        Ok(read)
    }

    /// The payload of `record`, which must be the last one that was read.
    pub(super) fn payload(&self, record: &Record) -> &[u8] {
        &self.buffer[record.payload.clone()]
    }

    /// The first offset, from `offset` on, where the bytes look like the start of a record.
    /// `offset` must be aligned.
    pub(super) fn candidate(&mut self, mut offset: u64) -> io::Result<Option<u64>> {
        while self.end.saturating_sub(offset) >= HEADER_BYTES as u64 {
            self.fill(offset, HEADER_BYTES)?;
            let (words, _) = self.buffer[(offset - self.start) as usize..].as_chunks::<ALIGNMENT>();
            let count = words.len() as u64;
            if let Some(position) = words.iter().position(|word| Frame::may_begin(word)) {
                return Ok(Some(offset + (position * ALIGNMENT) as u64));
            }
            offset += count * ALIGNMENT as u64;
        }
        Ok(None)
    }

    /// Reads the range from `offset` with this length into the buffer, if it is not there. It must
    /// be inside the segment.
    fn fill(&mut self, offset: u64, bytes: usize) -> io::Result<()> {
        let has = self.start..self.start + self.buffer.len() as u64;
        if has.contains(&offset) && offset + bytes as u64 <= has.end {
            return Ok(());
        }
        let rest = usize::try_from(self.end - offset).unwrap_or(usize::MAX);
        self.buffer.resize(bytes.max(CHUNK_BYTES).min(rest), 0);
        self.start = offset;
        let read = self.file.read_exact_at(&mut self.buffer, offset);
        if read.is_err() {
            self.buffer.clear();
        }
        read
    }
}

/// See [`Wal::read`](super::Wal::read).
pub(super) fn read(
    shared: &Shared,
    from: u64,
    to: u64,
    bytes_max: usize,
) -> Result<Vec<(EntryId, Bytes)>, StorageError> {
    let extents = shared.index.lock().extents(from, to, bytes_max);
    let purged = |first| Part::Log.fault(&shared.dir, Fault::Purged { from, first });
    let extents = extents.map_err(purged)?;
    let (mut entries, mut bytes) = (Vec::<(EntryId, Bytes)>::new(), 0);
    for extent in extents {
        let Segment { number, bytes: end, path, .. } = &*extent.segment;
        let file = shared.disk.open(path).context(Part::Log, "open", path).map_err(|error| {
            // A purge may have removed the file since the index was read.
            let first = next_after(shared.index.lock().purged());
            if from < first { purged(first) } else { error }
        })?;
        let mut scanner = Scanner::new(&*file, shared.options.owner, *number, *end);
        let mut offset = extent.offset;
        loop {
            let read = scanner.written_record(offset).context(Part::Log, "read", path)?;
            let record = read.map_err(|_| lost_record(path, offset))?;
            offset += record.bytes;
            let index = record.header.id.index;
            if record.header.kind != Kind::Entry || index < extent.from {
                continue;
            }
            let payload = scanner.payload(&record);
            bytes += payload.len();
            if bytes > bytes_max && !entries.is_empty() {
                return Ok(entries);
            }
            if index != entries.last().map_or(extent.from, |(id, _)| id.index + 1) {
                return Err(lost_record(path, offset - record.bytes));
            }
            entries.push((record.header.id, Bytes::copy_from_slice(payload)));
            if index + 1 >= extent.to {
                break;
            }
        }
        if bytes >= bytes_max {
            break;
        }
    }
    Ok(entries)
}

/// The error when a record that was written or read before cannot be read.
pub(super) fn lost_record(path: &Path, offset: u64) -> StorageError {
    Part::Log.damaged(path, offset, "unreadable record")
}
