//! Receives a checkpoint from another member, into a file that gets its final name when it is
//! complete.
//!
//! There is at most one. After a restart it continues after the last block whose checksum is right.
//! The caller checks the contents of the records.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::directory::Checkpoints;
use super::format::{self, FOOTER_BYTES, HEAD_BYTES, IncomingId};
use super::reader::{self, CheckpointReader};
use super::spares::end_spare;
use crate::background::{Job, Lane, PIECE_BYTES_MAX, Step};
use crate::error::{Context, Fault, Part, StorageError};
use beanpole_system::draft::DraftFile;

/// The minimum length of a checkpoint.
pub const FILE_BYTES_MIN: u64 = (HEAD_BYTES + FOOTER_BYTES) as u64;

/// Called on the background thread when a piece is durable, or with the error.
pub type OnWritten = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// A checkpoint that is being received.
pub struct Incoming {
    checkpoints: Checkpoints,
    id: IncomingId,
    draft: Arc<Mutex<DraftFile>>,
    /// The length with all pieces that were appended, durable or not.
    length: u64,
    /// If it overwrites a spare, the length that the file may keep beyond its content.
    kept_bytes_max: Option<u64>,
}

impl Checkpoints {
    /// Continues the unfinished file of this checkpoint after reading it, or begins one. Removes
    /// those of all others.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn incoming(&self, id: IncomingId) -> Result<Incoming, StorageError> {
        let name = format::incoming_name(id.index, id.file_crc);
        let path = self.dir.join(&name);
        for found in self.disk.list(&self.dir).context(Part::Checkpoint, "list", &self.dir)? {
            if found != name && format::incoming_index_of(&found).is_some() {
                self.retire(self.dir.join(found))?;
            }
        }
        let draft = DraftFile::resume(&self.disk, path.clone());
        let mut draft = draft.context(Part::Checkpoint, "open", &path)?;
        let valid = reader::valid_prefix(&**draft.file(), &path, id)?;
        let length = if valid <= id.file_bytes { valid } else { 0 };
        // The rest is damaged or was never synced.
        draft.cut(length).context(Part::Checkpoint, "cut", &path)?;
        Ok(Incoming {
            checkpoints: self.clone(),
            id,
            draft: Arc::new(Mutex::new(draft)),
            length,
            kept_bytes_max: None,
        })
    }

    /// True if a checkpoint is being received.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn has_incoming(&self) -> Result<bool, StorageError> {
        let names = self.disk.list(&self.dir).context(Part::Checkpoint, "list", &self.dir)?;
        Ok(names.iter().any(|name| format::incoming_index_of(name).is_some()))
    }

    /// The free space of the disk, bytes.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn free_bytes(&self) -> Result<u64, StorageError> {
        self.disk.free_bytes(&self.dir).context(Part::Checkpoint, "measure", &self.dir)
    }
}

impl Incoming {
    /// The length with all pieces that were appended, durable or not.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Begins again in a spare or in the file of the older checkpoint, which keeps up to `kept_bytes_max` of its length.
    /// Returns false if none is long enough. Blocks.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn move_to_spare(&mut self, kept_bytes_max: u64) -> Result<bool, StorageError> {
        let mut draft = self.draft.lock();
        let path = draft.path().to_owned();
        if !self.checkpoints.take_spare_as(&path, self.id.file_bytes)? {
            return Ok(false);
        }
        let spare = DraftFile::overwrite(&self.checkpoints.disk, path.clone());
        *draft = spare.context(Part::Checkpoint, "open", &path)?;
        (self.length, self.kept_bytes_max) = (0, Some(kept_bytes_max));
        Ok(true)
    }

    /// Appends a piece on the background thread, which then calls `written`. After an error the
    /// file must be discarded.
    ///
    /// # Panics
    /// When the piece is longer than [`PIECE_BYTES_MAX`] or reaches beyond the end.
    pub fn append(&mut self, piece: Bytes, written: OnWritten) {
        assert!(piece.len() <= PIECE_BYTES_MAX, "a piece of {} bytes", piece.len());
        let file_bytes = self.id.file_bytes;
        self.length += piece.len() as u64;
        assert!(self.length <= file_bytes, "{} of {file_bytes} bytes", self.length);
        let kept_bytes_max = self.kept_bytes_max.filter(|_| self.length == file_bytes);
        let job = WriteIncoming {
            draft: Arc::clone(&self.draft),
            piece,
            kept_bytes_max,
            written: Some(written),
        };
        // A job that is refused is dropped, and its `Drop` reports that.
        let _ = self.checkpoints.background.try_submit(Lane::Bulk, Box::new(job));
    }

    /// Opens the complete file for reading its records.
    ///
    /// # Errors
    /// When its head or its footer is damaged, or an error of the disk.
    pub fn read(&self) -> Result<CheckpointReader, StorageError> {
        let (cluster, index) = (self.id.cluster, self.id.index);
        CheckpointReader::open(&*self.checkpoints.disk, self.draft.lock().path(), cluster, index)
    }

    /// Gives the verified file its final name, durably. Removes all checkpoints but the newest two.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn publish(self) -> Result<(), StorageError> {
        let path = self.checkpoints.path(self.id.index);
        self.draft.lock().publish(&path).context(Part::Checkpoint, "publish", &path)?;
        self.checkpoints.remove_old()
    }

    /// Removes the unfinished file.
    pub fn discard(self) {
        let mut draft = self.draft.lock();
        if self.kept_bytes_max.is_none() || self.checkpoints.retire(draft.path().into()).is_err() {
            draft.discard();
        }
    }
}

/// Writes one piece.
struct WriteIncoming {
    draft: Arc<Mutex<DraftFile>>,
    piece: Bytes,
    /// Set for the last piece in a spare.
    kept_bytes_max: Option<u64>,
    written: Option<OnWritten>,
}

impl Job for WriteIncoming {
    fn step(&mut self) -> Step {
        let mut draft = self.draft.lock();
        let appended = draft.append(&self.piece);
        let result = appended
            .and_then(|()| self.kept_bytes_max.map_or(Ok(()), |most| end_spare(&mut draft, most)))
            .context(Part::Checkpoint, "write", draft.path());
        drop(draft);
        let bytes = if result.is_ok() { self.piece.len() as u64 } else { 0 };
        if let Some(written) = self.written.take() {
            written(result);
        }
        Step::Finished { bytes }
    }
}

impl Drop for WriteIncoming {
    /// Reports that the piece was not written, so that nobody waits for it.
    fn drop(&mut self) {
        if let Some(written) = self.written.take() {
            written(Err(Part::Checkpoint.fault(self.draft.lock().path(), Fault::NoWriter)));
        }
    }
}
