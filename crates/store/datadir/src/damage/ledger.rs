//! Remembers which files are damaged, how often that has happened, and which members might have a copy.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::files::{DataFile, DataFiles};
use super::suspects::Suspects;
use super::unreadable::UnreadableJobs;
use beanpole_system::chain::Chain;
use beanpole_system::clock::Clock;
use beanpole_system::disk::replace_file;
use beanpole_system::offload;
use beanpole_system::simulated::reached;
use beanpole_wal::error::StorageError;

const FILE: &str = "integrity";

/// A member repairs this many incidents within a week. After another one, its disk counts as failing.
pub const REPAIRS_MAX: usize = 3;
const WEEK: Duration = Duration::from_hours(7 * 24);

/// The most damaged files that are remembered. A copy from another member replaces all files anyway.
const FILES_MAX: usize = 64;

/// Replaces the running process with a new one that has the same settings.
pub trait Restart: Debug + Send + Sync {
    /// Why the new process would not take over, for operators; `None` if it would. Blocks.
    fn obstacle(&self) -> Option<String>;

    /// Restarts at once, without running destructors.
    fn restart(&self) -> !;
}

/// What would keep the next start from finding its jobs, and no repair can end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DirectoryFault {
    /// The data directory at this path no longer exists.
    #[error("its data directory {} was deleted", .0.display())]
    Deleted(PathBuf),
    /// This path no longer leads to the data directory.
    #[error("its data directory {} was moved or unmounted", .0.display())]
    Moved(PathBuf),
    /// This directory has a valid identity or log that the server has not written.
    #[error("files in {} were replaced by a copy, or by those of another server", .0.display())]
    Replaced(PathBuf),
    /// A file cannot be opened or written again, for this reason.
    #[error("{0}")]
    Unusable(String),
}

/// The damage that a member knows of. It outlasts a restart.
pub struct Damage {
    pub(crate) files: DataFiles,
    pub(crate) suspects: Suspects,
    /// The jobs whose bodies are damaged.
    pub unreadable: UnreadableJobs,
    clock: Arc<dyn Clock>,
    restart: Option<Arc<dyn Restart>>,
    record: Mutex<Record>,
    /// What the file has. It is locked during a write, for which readers of `record` must not wait.
    saved: Mutex<Record>,
    found: Notify,
    directory_fault: Mutex<Option<DirectoryFault>>,
}

/// The contents of the file, by position.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    /// Each with the error that revealed it.
    damaged: BTreeMap<DataFile, String>,
    /// The file at which the last process has ended, because it needed a job in it.
    fatal: Option<DataFile>,
    /// How many processes have ended at a damaged file during the current incident.
    fatal_reads: u32,
    /// When damage was found while none was known, in seconds since 1970, newest first.
    incidents: Vec<u64>,
    /// The other members. The membership is in the checkpoints, which may be what is lost.
    peers: Option<Vec<(u64, String)>>,
    /// Unused. It keeps the layout of the stored file, which 0.7.0 reads after a downgrade.
    old_last_needed: Option<DataFile>,
}

impl Damage {
    pub(crate) fn read(
        files: DataFiles,
        clock: Arc<dyn Clock>,
        restart: Option<Arc<dyn Restart>>,
    ) -> Arc<Self> {
        let record: Record = files.read_small(FILE).unwrap_or_default();
        let (saved, record) = (Mutex::new(record.clone()), Mutex::new(record));
        Arc::new(Self {
            unreadable: UnreadableJobs::read(files.clone()),
            files,
            suspects: Suspects::default(),
            clock,
            restart,
            record,
            saved,
            found: Notify::new(),
            directory_fault: Mutex::default(),
        })
    }

    /// The damaged files, each with the error that revealed it.
    pub fn damaged(&self) -> BTreeMap<DataFile, String> {
        self.record.lock().damaged.clone()
    }

    /// The error of the first damaged file.
    pub fn main_error(&self) -> Option<String> {
        self.record.lock().damaged.values().next().cloned()
    }

    /// What was wrong with the data directory itself, a few seconds ago.
    pub fn directory_fault(&self) -> Option<DirectoryFault> {
        self.directory_fault.lock().clone()
    }

    /// Whether the files at the path of the data directory are not this server's, so that no repair may change them.
    pub fn is_displaced(&self) -> bool {
        !matches!(*self.directory_fault.lock(), None | Some(DirectoryFault::Unusable(_)))
    }

    pub(crate) fn set_directory_fault(&self, fault: Option<DirectoryFault>) {
        let before = std::mem::replace(&mut *self.directory_fault.lock(), fault.clone());
        if let Some(fault) = fault.filter(|fault| before.as_ref() != Some(fault)) {
            tracing::error!(target: "beanpole", "this server could not start again with its jobs: {fault}. See docs/operate/damage.md");
        }
    }

    /// Completes as soon as a damaged file is known.
    pub async fn found(&self) {
        let found = self.found.notified();
        if self.record.lock().damaged.is_empty() {
            found.await;
        }
    }

    /// How often damage has appeared within the last week, up to one more than [`REPAIRS_MAX`].
    pub fn incidents(&self) -> usize {
        let now = self.now();
        self.record.lock().incidents.iter().filter(|at| at.abs_diff(now) < WEEK.as_secs()).count()
    }

    /// Whether the disk keeps damaging files, so that a repair is of no use.
    pub fn is_disk_failing(&self) -> bool {
        self.incidents() > REPAIRS_MAX
    }

    /// How this process restarts itself; `None` in an embedded server.
    pub fn restart(&self) -> Option<Arc<dyn Restart>> {
        self.restart.clone()
    }

    /// The other members and their addresses, as last saved.
    pub fn peers(&self) -> Vec<(u64, String)> {
        self.record.lock().peers.clone().unwrap_or_default()
    }

    pub(crate) fn has_saved_peers(&self) -> bool {
        self.record.lock().peers.is_some()
    }

    /// Saves the other members, and anything that a full disk has kept from being saved. Blocks.
    pub fn set_peers(&self, peers: Vec<(u64, String)>) {
        self.change(|record| record.peers = Some(peers));
    }

    /// Lets the next [`Self::verify`] read files again that it has just read.
    pub fn distrust(&self) {
        self.suspects.forget_checked();
    }

    /// Reads `files` from the disk, and returns whether all are intact. Cancel-safe: a repeated call continues.
    pub async fn verify(&self, files: &[DataFile]) -> bool {
        if !self.affects(files) {
            // The first damaged file can restart this member, and the caller must have its answer by then.
            self.suspects.check(files, || self.affects(files)).await;
        }
        !self.affects(files)
    }

    /// Reads a file of which a damaged copy has arrived elsewhere, and returns whether it is intact. That may be one
    /// which this member no longer needs.
    pub async fn reread(&self, file: DataFile) -> bool {
        let files = self.files.clone();
        let is_intact =
            offload::blocking(move || files.verify(file, &files.path(file)).is_ok()).await;
        if !is_intact {
            self.suspects.add(file);
            self.suspects.check(&[file], || false).await;
        }
        is_intact
    }

    /// Reads a damaged file again, and returns whether its damage has ended.
    pub async fn recheck(&self, file: DataFile) -> bool {
        self.suspects.add(file);
        self.suspects.check(&[file], || false).await;
        !self.affects(&[file])
    }

    /// Whether one of `files` is known to be damaged.
    pub fn affects(&self, files: &[DataFile]) -> bool {
        let record = self.record.lock();
        files.iter().any(|file| record.damaged.contains_key(file))
    }

    /// Records a damaged file. Blocks.
    pub(crate) fn add(&self, file: DataFile, error: &(dyn std::error::Error + 'static)) {
        if self.affects(&[file]) {
            return;
        }
        reached("damage found");
        tracing::error!(target: "beanpole", "found a damaged file: {}", Chain(error));
        // A cleanup script may take segments for log files, which says nothing about the disk.
        let is_deleted_log = file.is_segment() && self.files.is_deleted(file);
        self.change(|record| {
            if record.damaged.is_empty() {
                record.fatal_reads = 0;
                if !is_deleted_log {
                    record.count_incident(self.now());
                }
            }
            if record.damaged.len() == FILES_MAX {
                record.damaged.pop_last();
            }
            record.damaged.insert(file, Chain(error).to_string());
        });
        self.found.notify_waiters();
    }

    /// Counts damage to a file that is not in use, such as a copy. Blocks.
    pub(crate) fn count_incident(&self) {
        self.change(|record| record.count_incident(self.now()));
    }

    /// Forgets the files for which `is_over` is true: they are intact again, or no longer needed. Blocks.
    pub(crate) fn forget(&self, is_over: impl Fn(DataFile) -> bool) {
        self.change(|record| record.damaged.retain(|file, _| !is_over(*file)));
    }

    /// Whether more than one process has ended at the current damage, so that the next one probably would too.
    pub fn keeps_ending_processes(&self) -> bool {
        self.record.lock().fatal_reads > 1
    }

    /// The file at which the last process has ended.
    pub(crate) fn fatal(&self) -> Option<DataFile> {
        self.record.lock().fatal
    }

    /// Blocks.
    pub(crate) fn forget_fatal(&self) {
        self.change(|record| record.fatal = None);
    }

    /// Records why the record of a job cannot be read, and restarts the process if its next start can ask for a copy. Otherwise it
    /// returns, and the caller has to end the process. Blocks.
    pub(crate) fn restart_after(&self, error: &StorageError) {
        let Some(file) = DataFile::lost_by(error) else { return };
        self.add(file, error);
        let Some(restart) = self.restart.as_ref().filter(|_| !self.peers().is_empty()) else {
            return;
        };
        let is_saved = self.change(|record| {
            record.fatal = Some(file);
            record.fatal_reads = record.fatal_reads.saturating_add(1);
        });
        if is_saved && restart.obstacle().is_none() {
            tracing::error!(target: "beanpole", "cannot read a job from disk: restarting to repair its file");
            restart.restart();
        }
    }

    /// Seconds since 1970.
    pub(crate) fn now(&self) -> u64 {
        Duration::from_nanos(self.clock.wall_nanos()).as_secs()
    }

    /// Returns false if the change is only in memory.
    fn change(&self, change: impl FnOnce(&mut Record)) -> bool {
        let mut saved = self.saved.lock();
        change(&mut self.record.lock());
        let record = self.record.lock().clone();
        if record == *saved {
            return true;
        }
        if self.is_displaced() {
            return false;
        }
        let DataFiles { disk, dir, .. } = &self.files;
        // Other tasks report a disk that is full or has failed.
        let is_saved = replace_file(&**disk, dir, FILE, &self.files.encode_small(&record)).is_ok();
        if is_saved {
            *saved = record;
        }
        is_saved
    }
}

impl Record {
    fn count_incident(&mut self, now: u64) {
        self.incidents.truncate(REPAIRS_MAX);
        self.incidents.insert(0, now);
    }
}
