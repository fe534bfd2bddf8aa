//! Downloads another member's checkpoint and its run files, one piece at a time. It changes no file that is in use.

use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::damage::{Damage, DataFile, DataFiles};
use crate::error::OpenError;
use crate::snapshot_source::{LogGuard, SnapshotSource};
use beanpole_queue::Level;
use beanpole_system::draft::DraftFile;
use beanpole_system::offload;
use beanpole_wal::error::{Context, Part, StorageError};
use beanpole_wal::identity::DataDirectory;
use beanpole_wal::wal::EntryId;

/// A checkpoint that another member can send. It is encoded by position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    index: u64,
    file_bytes: u64,
    /// Its records may need this level.
    level: Level,
}

/// The member that has made an [`Offer`].
pub trait Donor: Send {
    /// The next piece of a file with `file_bytes`.
    fn read(
        &mut self,
        file: DataFile,
        offset: u64,
        file_bytes: u64,
    ) -> impl Future<Output = Result<Bytes, CopyError>> + Send;

    /// Has the member verify its own file. It is an error unless that is intact.
    fn verify(&mut self, file: DataFile) -> impl Future<Output = Result<(), CopyError>> + Send;
}

/// Why there is no complete copy. The next download keeps the run files that have arrived.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// The other member has no intact copy, or cannot send one. The text is its reason.
    #[error("{0}")]
    Unable(String),
    /// The other member is still catching up, or writing a checkpoint.
    #[error("it lacks recent entries, or is still writing a checkpoint")]
    NotYet,
    /// The other member knows of entries that this one has acknowledged and lost.
    #[error("it says that this member was rolled back")]
    RolledBack,
    /// The other member does not answer. The text is the cause.
    #[error("{0}")]
    Unreachable(String),
    /// This disk is too full for a second copy of the jobs.
    #[error("the copy needs {} MiB more free disk space", .0.div_ceil(1 << 20))]
    NoSpace(u64),
    /// This disk has failed.
    #[error(transparent)]
    Disk(#[from] OpenError),
}

impl From<StorageError> for CopyError {
    fn from(error: StorageError) -> Self {
        Self::Disk(error.into())
    }
}

/// Downloads a copy for one member.
pub struct Download {
    pub(super) damage: Arc<Damage>,
    pub(super) directory: Arc<Mutex<DataDirectory>>,
    pub(super) index_min: u64,
    pub(super) log_end: Option<u64>,
    pub(super) purged: Option<EntryId>,
    /// The disk space that the copy must leave free, bytes.
    pub(super) kept_bytes: u64,
    /// Keeps a running member from purging its log beyond `index_min`.
    pub(super) _log: Option<LogGuard>,
}

impl Offer {
    /// The offer of `source`, by a member whose queue is at `level`.
    pub fn of(source: &SnapshotSource, level: Level) -> Self {
        Self {
            index: source.info().head.applied_index,
            file_bytes: source.info().file_bytes,
            level,
        }
    }
}

impl Download {
    /// The log index that a checkpoint must reach, so that this member's log continues it.
    pub fn index_min(&self) -> u64 {
        self.index_min
    }

    /// The last log index of a member that has not started. A newer checkpoint would hide that it was rolled back.
    pub fn log_end(&self) -> Option<u64> {
        self.log_end
    }

    /// The last entry that a member which has not started has purged from its log. Only committed entries are purged.
    pub fn purged(&self) -> Option<EntryId> {
        self.purged
    }

    /// Downloads and verifies all files of `offer`. When this returns, the copy is durable, and the next start installs it.
    ///
    /// # Errors
    ///
    /// [`CopyError`].
    pub async fn run(&self, offer: Offer, donor: &mut impl Donor) -> Result<(), CopyError> {
        if offer.level > Level::NEWEST || offer.index < self.index_min {
            return Err(CopyError::Unable("its checkpoint does not fit this member".to_owned()));
        }
        let checkpoint = DataFile::Checkpoint(offer.index);
        self.require_space(offer.file_bytes).await?;
        self.blocking(DataFiles::reopen_copy).await?;
        let draft = self.fetch(checkpoint, offer.file_bytes, donor).await?;
        let path = draft.path().to_owned();
        let missing = self.blocking(move |files| -> Result<_, OpenError> {
            let mut listed = files.listed_by(offer.index, &path)?;
            files.clear(&files.copy_dir(), |name| {
                DataFile::named(name).is_none_or(|it| listed.contains_key(&it))
            })?;
            files.copied()?.iter().for_each(|file| _ = listed.remove(file));
            Ok(listed)
        });
        let missing = missing.await?;
        let mut left_bytes: u64 = missing.values().sum();
        for (file, file_bytes) in missing {
            // New jobs take space meanwhile.
            self.require_space(left_bytes).await?;
            self.publish(file, self.fetch(file, file_bytes, donor).await?).await?;
            left_bytes -= file_bytes;
        }
        let directory = Arc::clone(&self.directory);
        offload::blocking(move || directory.lock().raise_format(offer.level.0)).await?;
        Ok(self.publish(checkpoint, draft).await?)
    }

    /// Whether an earlier download has left a complete copy that is still recent enough.
    pub async fn is_done(&self) -> bool {
        self.blocking(DataFiles::complete_copy)
            .await
            .is_ok_and(|index| index >= Some(self.index_min))
    }

    /// Frees the space of an unfinished download. A complete copy stays, because it may be the last intact one.
    pub async fn abandon(&self) {
        if matches!(self.blocking(DataFiles::complete_copy).await, Ok(None)) {
            self.discard().await;
        }
    }

    /// Removes what has been downloaded.
    pub async fn discard(&self) {
        self.blocking(DataFiles::discard_copy).await;
    }

    /// Downloads a file, and reads it back from the disk.
    async fn fetch(
        &self,
        file: DataFile,
        file_bytes: u64,
        donor: &mut impl Donor,
    ) -> Result<DraftFile, CopyError> {
        let path = self.damage.files.copy_path(file).with_extension("new");
        let draft_path = path.clone();
        // Unlike a new draft, a resumed one is not removed when the main thread drops it. `reopen_copy` has left none.
        let created = self.blocking(move |files| DraftFile::resume(&files.disk, draft_path)).await;
        let mut draft = created.context(Part::Directory, "create", &path)?;
        while draft.length() < file_bytes {
            let piece = donor.read(file, draft.length(), file_bytes).await?;
            if piece.is_empty() {
                return Err(CopyError::Unable("its file is truncated".to_owned()));
            }
            let appended = offload::blocking(move || draft.append(&piece).map(|()| draft)).await;
            draft = appended.context(Part::Directory, "write", &path)?;
        }
        let Err(error) = self.blocking(move |files| files.verify(file, &path)).await else {
            return Ok(draft);
        };
        if error.is_loss() {
            donor.verify(file).await?;
            // The original is intact, and links have checksums. That leaves this disk.
            let damage = Arc::clone(&self.damage);
            offload::blocking(move || damage.count_incident()).await;
        }
        Err(error.into())
    }

    async fn publish(&self, file: DataFile, mut draft: DraftFile) -> Result<(), StorageError> {
        let path = self.damage.files.copy_path(file);
        offload::blocking(move || draft.publish(&path).context(Part::Directory, "create", &path))
            .await
    }

    async fn require_space(&self, bytes: u64) -> Result<(), CopyError> {
        // If the file system does not report its free space, a full disk shows by a failed write.
        let free =
            self.blocking(|files| files.disk.free_bytes(&files.dir).unwrap_or(u64::MAX)).await;
        match bytes.saturating_add(self.kept_bytes).saturating_sub(free) {
            0 => Ok(()),
            lacking => Err(CopyError::NoSpace(lacking)),
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&DataFiles) -> T + Send + 'static,
    ) -> T {
        let damage = Arc::clone(&self.damage);
        offload::blocking(move || work(&damage.files)).await
    }
}
