//! Sends run files to other members, and receives them.
//!
//! A received file gets its final name only by [`RunSet::name_arrived`]. Receiving continues after
//! a restart: each piece is durable before the next one is written, so all pieces but the last are
//! complete. At the end the checksum of the whole file is checked. The caller decides which files
//! are needed.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;

use super::RunUid;
use super::files::Files;
use super::format;
use super::reader::{Content, RunFile};
use super::set::RunSet;
use super::state::RunState;
use beanpole_system::disk::remove_if_there;
use beanpole_system::draft::DraftFile;
use beanpole_wal::background::{BackgroundHandle, PIECE_BYTES_MAX};
use beanpole_wal::error::{Context, Part, StorageError};
use beanpole_wal::receiving::Receiving;

/// Identifies a run file and its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RunId {
    /// Its name.
    pub uid: RunUid,
    /// The length of the file.
    pub file_bytes: u64,
    /// The checksum of its footer, which contains that of the file.
    pub foot_crc: u32,
}

/// Access to the run files of a directory, for sending and receiving. Clones share it.
#[derive(Clone)]
pub struct Exchange {
    files: Arc<Files>,
    background: BackgroundHandle,
}

/// A run file that is being received.
pub type Arriving = Receiving<RunId>;

impl RunState {
    /// Identifies the file.
    pub fn id(&self) -> RunId {
        RunId { uid: self.uid, file_bytes: self.file_bytes, foot_crc: self.foot_crc }
    }
}

impl RunSet {
    /// Access to the files of the directory without the set.
    pub fn exchange(&self) -> Exchange {
        let files = Arc::new(Files::new(&self.options));
        Exchange { files, background: self.options.background.clone() }
    }

    /// Gives the received files of this set their final names, durably. A start removes them unless
    /// a checkpoint lists them.
    ///
    /// # Errors
    /// An error of the disk. Some files may have their final names then.
    pub fn name_arrived(&self) -> Result<(), StorageError> {
        let Files { disk, dir, arriving, .. } = &*self.files;
        // While the lock is held, no other thread can look up a path.
        let mut arriving = arriving.lock();
        if arriving.is_empty() {
            return Ok(());
        }
        for uid in arriving.iter() {
            let (from, to) = (dir.join(format::arriving_name(*uid)), format::name(*uid));
            disk.rename(&from, &dir.join(to)).context(Part::Run, "rename", &from)?;
        }
        arriving.clear();
        disk.sync_dir(dir).context(Part::Run, "sync", dir)
    }
}

impl Exchange {
    /// True if the file exists under its final name. Checks only its length and its footer.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn has(&self, id: RunId) -> Result<bool, StorageError> {
        let listed = (id.file_bytes, id.foot_crc);
        let opened = RunFile::open(&self.files, id.uid, listed, Content::Bodies);
        self.files.close(id.uid);
        match opened {
            Ok(_) => Ok(true),
            Err(error) if error.is_damage() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The number of bytes that were received before and need not be sent again.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn arrived_bytes(&self, id: RunId) -> Result<u64, StorageError> {
        let path = self.path(id);
        match self.files.disk.open(&path) {
            Ok(file) => {
                let length = file.length().context(Part::Run, "measure", &path)?;
                Ok(complete_bytes(length, id))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error).context(Part::Run, "open", &path),
        }
    }

    /// Whether a received file, complete or not, still waits for its final name.
    pub fn is_arriving(&self, id: RunId) -> bool {
        self.files.disk.open(&self.path(id)).is_ok()
    }

    /// Continues a file that was partly received, or begins it.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn begin(&self, id: RunId) -> Result<Arriving, StorageError> {
        let path = self.path(id);
        let draft = DraftFile::resume(&self.files.disk, path.clone());
        let mut draft = draft.context(Part::Run, "open", &path)?;
        let length = complete_bytes(draft.length(), id);
        draft.cut(length).context(Part::Run, "cut", &path)?;
        Ok(Receiving::new(id, Part::Run, self.background.clone(), draft, id.file_bytes))
    }

    /// Reads a whole received file and checks its checksum. Counts the bytes in `progress`.
    ///
    /// # Errors
    /// `Fault::Damaged` when it is not the file that was announced; else an error of the disk.
    pub fn verify(&self, id: RunId, progress: &AtomicU64) -> Result<(), StorageError> {
        let (RunId { uid, file_bytes, foot_crc }, files) = (id, &self.files);
        files.arriving.lock().insert(uid);
        let opened = RunFile::open(files, uid, (file_bytes, foot_crc), Content::Bodies);
        let verified = opened.and_then(|run| run.verify(progress));
        files.arriving.lock().remove(&uid);
        files.close(uid);
        verified
    }

    /// Removes all received files that are not in `wanted`.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn keep_only(&self, wanted: &BTreeSet<RunUid>) -> Result<(), StorageError> {
        let Files { disk, dir, .. } = &*self.files;
        for name in disk.list(dir).context(Part::Run, "list", dir)? {
            if format::arriving_uid_of(&name).is_some_and(|uid| !wanted.contains(&uid)) {
                let path = dir.join(name);
                remove_if_there(&**disk, &path).context(Part::Run, "remove", &path)?;
            }
        }
        Ok(())
    }

    /// Reads a part of an existing file, to be sent.
    ///
    /// # Errors
    /// When the file is missing or shorter, or an error of the disk.
    pub fn read(&self, uid: RunUid, offset: u64, length: usize) -> Result<Bytes, StorageError> {
        let bytes = self.files.read(uid, offset, length)?;
        self.files.open(uid)?.file.forget_cached(offset..offset + length as u64);
        Ok(bytes.into())
    }

    fn path(&self, id: RunId) -> PathBuf {
        self.files.dir.join(format::arriving_name(id.uid))
    }
}

/// The part of `length` received bytes that is certainly complete: all pieces but the last.
fn complete_bytes(length: u64, id: RunId) -> u64 {
    let piece = PIECE_BYTES_MAX as u64;
    let before_last = length.saturating_sub(1) / piece * piece;
    if length <= id.file_bytes { before_last } else { 0 }
}
