//! Run files with damaged bodies: finds those bodies, writes them again, and rewrites a file that stays damaged.
//!
//! A body is unreadable exactly if its bytes do not have the checksum in its pointer. Nothing else marks it, so no
//! compaction, transfer or backup can turn it into a body that looks intact.

use std::sync::Arc;

use super::files::{Files, RunOptions};
use super::reader::{Content, RunFile};
use super::set::RunSet;
use super::{BodyPointer, RunUid};
use beanpole_wal::error::{Context, Part, StorageError};

/// The cache for the index pages of a file that is searched, bytes. They are read in order.
const CACHE_BYTES_MAX: usize = 64 << 10;

/// The bodies of one durable run, for a thread that may block.
pub struct RunBodies {
    file: Arc<RunFile>,
    options: RunOptions,
}

impl RunSet {
    /// `None` unless the set needs that file, and it is durable.
    pub fn bodies_of(&self, uid: RunUid) -> Option<RunBodies> {
        let file = self.needed.get(&uid)?.run.file()?;
        Some(RunBodies { file, options: self.options.clone() })
    }

    /// Has compactions move all records and bodies out of a file, also the unreadable bodies. The body of a taken record
    /// moves only once its record is sealed again.
    pub fn abandon(&mut self, uid: RunUid) {
        self.abandoned.retain(|uid| self.needed.contains_key(uid));
        self.abandoned.insert(uid);
    }
}

impl RunBodies {
    /// Reads the whole file, and returns the ids of the first `limit` unreadable bodies, also of those that were let go.
    ///
    /// # Errors
    /// When anything but a body is damaged, or an error of the disk.
    pub fn unreadable(&self, limit: usize) -> Result<Vec<u64>, StorageError> {
        // The open file and the cached pages of the set would hide damage.
        let options = RunOptions { cache_bytes_max: CACHE_BYTES_MAX, ..self.options.clone() };
        let (files, footer) = (Arc::new(Files::new(&options)), &self.file.footer);
        let file =
            RunFile::open(&files, footer.uid, (footer.file_bytes, footer.crc()), Content::All)?;
        file.verify_records()?;
        let (mut ids, mut next) = (Vec::new(), 0);
        while next < footer.records && ids.len() < limit {
            let block = file.read_block(&file.entry_of(next)?)?;
            for ordinal in (block.first..).take(block.count()) {
                let record = file.record_in(&block, ordinal)?;
                match (record.body.file == footer.uid).then(|| file.body(&record.body)) {
                    Some(Err(error)) if error.is_loss() => ids.push(record.place.id),
                    Some(Err(error)) => return Err(error),
                    Some(Ok(_)) | None => {}
                }
                next += 1;
            }
        }
        ids.truncate(limit);
        Ok(ids)
    }

    /// Checks whether the set can read a body now.
    ///
    /// # Errors
    /// As [`RunSet::body`].
    pub fn verify(&self, at: &BodyPointer) -> Result<(), StorageError> {
        self.file.body(at).map(drop).or_else(|_| {
            // An operator may have put a good copy in the place of the open file.
            self.file.files.close(at.file);
            self.file.body(at).map(drop)
        })
    }

    /// Writes a body to its place again, durably. A crash meanwhile leaves it as unreadable as it was.
    ///
    /// # Errors
    /// When the file is missing or cut short, or an error of the disk.
    ///
    /// # Panics
    /// When `body` is not the one that `at` describes.
    pub fn restore(&self, at: &BodyPointer, body: &[u8]) -> Result<(), StorageError> {
        assert!(at.file == self.file.uid() && at.describes(body), "{at:?} is another body");
        let (files, path) = (&self.file.files, self.file.files.path(at.file));
        let file = files.disk.open(&path).context(Part::Run, "open", &path)?;
        let length = file.length().context(Part::Run, "measure", &path)?;
        if length != self.file.footer.file_bytes {
            return Err(files.damaged(at.file, length, "the file is truncated"));
        }
        let written = file.write_all_at(body, at.offset).and_then(|()| file.sync_data());
        // What was read ahead has the damaged bytes.
        files.close(at.file);
        written.context(Part::Run, "write", &path)
    }
}
