//! Receives a checkpoint from another member, into a file that gets its final name when it is
//! complete.
//!
//! There is at most one. After a restart it continues after the last block whose checksum is right.
//! The caller checks the contents of the records.

use super::directory::Checkpoints;
use super::format::{self, FOOTER_BYTES, HEAD_BYTES, IncomingId};
use super::reader::{self, CheckpointReader};
use super::spares::end_spare;
use crate::error::{Context, Part, StorageError};
use crate::receiving::Receiving;
use beanpole_system::draft::DraftFile;

/// The minimum length of a checkpoint.
pub const FILE_BYTES_MIN: u64 = (HEAD_BYTES + FOOTER_BYTES) as u64;

/// A checkpoint that is being received.
pub type Incoming = Receiving<IncomingTarget>;

/// Where a received checkpoint goes.
pub struct IncomingTarget {
    checkpoints: Checkpoints,
    id: IncomingId,
    /// Whether it overwrites a spare.
    is_in_spare: bool,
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
        let target = IncomingTarget { checkpoints: self.clone(), id, is_in_spare: false };
        Ok(Receiving::new(target, Part::Checkpoint, self.background.clone(), draft, id.file_bytes))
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
    /// Begins again in a spare or in the file of the older checkpoint, which keeps up to `kept_bytes_max` of its length.
    /// Returns false if none is long enough. Blocks.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn move_to_spare(&mut self, kept_bytes_max: u64) -> Result<bool, StorageError> {
        let mut draft = self.draft.lock();
        let path = draft.path().to_owned();
        if !self.target.checkpoints.take_spare_as(&path, self.target.id.file_bytes)? {
            return Ok(false);
        }
        let spare = DraftFile::overwrite(&self.target.checkpoints.disk, path.clone());
        *draft = spare.context(Part::Checkpoint, "open", &path)?;
        (self.length, self.target.is_in_spare) = (0, true);
        self.end = Some(Box::new(move |draft| end_spare(draft, kept_bytes_max)));
        Ok(true)
    }

    /// Opens the complete file for reading its records.
    ///
    /// # Errors
    /// When its head or its footer is damaged, or an error of the disk.
    pub fn read(&self) -> Result<CheckpointReader, StorageError> {
        let IncomingTarget { checkpoints, id, .. } = &self.target;
        CheckpointReader::open(&*checkpoints.disk, self.draft.lock().path(), id.cluster, id.index)
    }

    /// Gives the verified file its final name, durably. Removes all checkpoints but the newest two.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn publish(self) -> Result<(), StorageError> {
        let path = self.target.checkpoints.path(self.target.id.index);
        self.draft.lock().publish(&path).context(Part::Checkpoint, "publish", &path)?;
        self.target.checkpoints.remove_old()
    }

    /// Removes the unfinished file, or makes it a spare again.
    pub fn discard(self) {
        let mut draft = self.draft.lock();
        if !self.target.is_in_spare || self.target.checkpoints.retire(draft.path().into()).is_err()
        {
            draft.discard();
        }
    }
}
