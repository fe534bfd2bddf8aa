//! Rereads the segments of an open log. Damage that is found then can be purged, whereas a start has to refuse it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::hard::Hard;
use super::reader::{Scanner, lost_record};
use super::record::Kind;
use super::segment::{self, HEAD_BYTES, Head};
use super::shared::Shared;
use crate::Owner;
use crate::error::{Context, Part, StorageError};
use beanpole_system::btrfs;
use beanpole_system::disk::DiskFile;

/// The segments of a log, for another thread. It does not keep the log from being closed.
#[derive(Clone)]
pub struct Segments(pub(super) Arc<Shared>);

/// A segment that is being verified.
pub struct SegmentCheck {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    head: Head,
    /// The offset and the sequence of the next record to read.
    offset: u64,
    sequence: u64,
    unwritten_from: u64,
}

impl Segments {
    /// The name of a segment's file.
    pub fn file_name(number: u64) -> String {
        segment::name(number)
    }

    /// The segments that the next start would read.
    pub fn numbers(&self) -> Vec<u64> {
        self.0.index.lock().segment_lengths().into_iter().map(|(number, _)| number).collect()
    }

    /// Those whose files are deleted or cut short, and the newest one if the file `hard` is deleted or damaged. They may
    /// also have just been purged. Blocks.
    pub fn suspects(&self) -> Vec<u64> {
        let segments = self.0.index.lock().segment_lengths();
        let newest = segments.last().map(|(number, _)| *number);
        let is_lost = |name: &str, bytes: u64| self.0.is_lost(&self.0.dir.join(name), bytes);
        let lost =
            segments.iter().filter(|(number, bytes)| is_lost(&segment::name(*number), *bytes));
        let is_manifest_lost = self.verify_manifest().is_err_and(|error| error.is_loss());
        lost.map(|(number, _)| *number).chain(newest.filter(|_| is_manifest_lost)).collect()
    }

    /// Verifies the file `hard`, without which no segment can be read. Blocks.
    ///
    /// # Errors
    /// `Fault::Damaged`, or an error of the disk.
    pub fn verify_manifest(&self) -> Result<(), StorageError> {
        Hard::open(&*self.0.disk, &self.0.dir, self.0.options.owner).map(drop)
    }

    /// Whether a start would follow a valid `hard` that this log has not written, such as that of a copy. Blocks.
    pub fn is_replaced(&self) -> bool {
        self.0.own_hard.is_replaced(&*self.0.disk, &self.0.dir, self.0.options.owner)
    }

    /// The sequence of the first record that may not be written yet.
    pub fn unwritten_from(&self) -> u64 {
        self.0.index.lock().next_sequence()
    }

    /// Stops writing to the files for which btrfs keeps no checksums, if it would for new ones. Blocks.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn keep_checksums(&self) -> Result<(), StorageError> {
        self.0.remove_unchecked_spares()?;
        let current = self.0.index.lock().state().current_segment;
        if btrfs::lacks_checksums(&*self.0.disk, &self.0.dir.join(segment::name(current))) {
            self.retire(current);
        }
        Ok(())
    }

    /// Lets a purge remove a damaged segment: further entries go to another one, and its file is not reused. A lost
    /// `hard` is written again then.
    pub fn retire(&self, number: u64) {
        self.0.retired_upto.fetch_max(number, Ordering::Relaxed);
    }
}

impl SegmentCheck {
    /// Begins to verify the segment `number` in `file`, up to its seal or to [`Segments::unwritten_from`].
    ///
    /// # Errors
    /// `Fault::Damaged` when it lacks the head of that segment, or an error of the disk.
    pub fn new(
        file: Arc<dyn DiskFile>,
        path: &Path,
        owner: Owner,
        number: u64,
        unwritten_from: u64,
    ) -> Result<Self, StorageError> {
        let mut bytes = [0; HEAD_BYTES];
        file.read_exact_at(&mut bytes, 0).context(Part::Log, "read", path)?;
        let head = Head::decode(&bytes, path)?
            .filter(|head| head.owner == owner && head.number == number)
            .ok_or_else(|| Part::Log.damaged(path, 0, "unreadable header"))?;
        let (offset, sequence) = (HEAD_BYTES as u64, head.first_sequence);
        Ok(Self { file, path: path.to_owned(), head, offset, sequence, unwritten_from })
    }

    /// Reads whole records of about `bytes` in all. Returns false once the segment is verified.
    ///
    /// # Errors
    /// `Fault::Damaged`, or an error of the disk.
    pub fn step(&mut self, bytes: u64) -> Result<bool, StorageError> {
        let length = self.file.length().context(Part::Log, "measure", &self.path)?;
        let end = self.head.bytes.min(length);
        let mut scanner = Scanner::new(&*self.file, self.head.owner, self.head.number, end);
        let step_end = self.offset + bytes;
        while self.offset < step_end && self.sequence < self.unwritten_from {
            let read = scanner.record(self.offset).context(Part::Log, "read", &self.path)?;
            let record = read.ok().filter(|record| record.header.sequence == self.sequence);
            let record = record.ok_or_else(|| lost_record(&self.path, self.offset))?;
            if record.header.kind == Kind::Seal {
                return Ok(false);
            }
            self.offset += record.bytes;
            self.sequence += 1;
        }
        Ok(self.sequence < self.unwritten_from)
    }
}
