//! Repairs a data directory before it is opened. All methods block.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use parking_lot::Mutex;

use super::download::Download;
use crate::checkpoint::restore::{read_runs, verify_queue};
use crate::checkpoint::snapshot::align_log;
use crate::codec::{self, Membership, SnapshotMeta};
use crate::damage::{Damage, DataFile, DataFiles};
use crate::error::OpenError;
use crate::options::{Durability, OpenOptions};
use crate::rebuild::backup::open_runs;
use beanpole_planted::{self as planted, Bug};
use beanpole_system::chain::Chain;
use beanpole_system::simulated::reached;
use beanpole_system::worker::receive;
use beanpole_wal::background::{Background, BackgroundOptions};
use beanpole_wal::error::{Context, Fault, Part, StorageError};
use beanpole_wal::identity::{self, DataDirectory};
use beanpole_wal::wal::{self, EntryId, Wal, WalOptions};
use beanpole_wal::{Now, Owner};

/// The folder with the damaged files of the last repair, and the most that it holds, bytes.
const SET_ASIDE: &str = "damaged";
const SET_ASIDE_BYTES_MAX: u64 = 256 << 20;

/// The locked data directory of a member that has peers.
pub struct Unopened {
    damage: Arc<Damage>,
    directory: Arc<Mutex<DataDirectory>>,
    free_min: u64,
}

/// What a verified log asks of a checkpoint.
struct CheckedLog {
    /// The index that a checkpoint must reach, so that the log continues it.
    index_min: u64,
    /// The last index that this member has.
    end: u64,
    purged: Option<EntryId>,
    /// It has every entry that this member has ever applied, so it needs no checkpoint.
    is_whole: bool,
}

impl Unopened {
    /// Locks the directory. `None` if it is new, or no other member is known.
    ///
    /// # Errors
    ///
    /// It is in use, or its identity is damaged.
    pub fn lock(options: &OpenOptions) -> Result<Option<Self>, OpenError> {
        let Durability::Disk { disk, dir, free_min, .. } = &options.durability else {
            return Ok(None);
        };
        if !identity::is_there(&**disk, dir).unwrap_or(false) {
            return Ok(None);
        }
        let directory = DataDirectory::open(Arc::clone(disk), dir, options.newcomer, true)?;
        let files = DataFiles {
            disk: Arc::clone(disk),
            dir: dir.clone(),
            owner: directory.identity().owner,
        };
        let has_copy = files.complete_copy()?.is_some();
        let damage = Damage::read(files, Arc::clone(&options.clock), None);
        if !damage.has_saved_peers()
            && let Some(peers) = peers_in_checkpoints(&damage.files)
        {
            damage.set_peers(peers);
        }
        let can_repair = has_copy || !damage.peers().is_empty();
        Ok(can_repair.then(|| Self {
            damage,
            directory: Arc::new(Mutex::new(directory)),
            free_min: *free_min,
        }))
    }

    /// The cluster and the member.
    pub fn owner(&self) -> Owner {
        self.damage.files.owner
    }

    /// The damage that the member knows of.
    pub fn damage(&self) -> &Damage {
        &self.damage
    }

    /// Marks the directory as an older copy, which must not rejoin its cluster.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    pub fn mark_rolled_back(&self) -> Result<(), StorageError> {
        self.directory.lock().mark_rolled_back()
    }

    /// Records the [repairable](OpenError::is_repairable) error at which a start has failed.
    pub fn note(&self, error: &OpenError) {
        let file = match error {
            OpenError::Storage(error) => DataFile::lost_by(error),
            OpenError::Restore { index, .. } => Some(DataFile::Checkpoint(*index)),
            _ => None,
        };
        // The name of a missing checkpoint is unknown.
        self.damage.add(file.unwrap_or(DataFile::Checkpoint(0)), error);
    }

    /// Continues the repair for which the last process has ended. Returns true if it needs a download.
    ///
    /// # Errors
    ///
    /// The log is damaged, the last process has ended at a file of a failing disk, or an error of the disk.
    pub fn resume(&self) -> Result<bool, OpenError> {
        let files = &self.damage.files;
        if files.complete_copy()?.is_some() {
            return Ok(!self.install()?);
        }
        let Some(file) = self.damage.fatal() else { return Ok(false) };
        self.damage.forget_fatal();
        let path = files.path(file);
        // The replay rebuilds a file that no checkpoint lists.
        let is_over = !self.is_listed(file)? || files.verify(file, &path).is_ok();
        self.damage.forget(|damaged| is_over && damaged == file);
        if !is_over && self.damage.is_disk_failing() {
            return Err(file.part().damaged(path, 0, "this disk keeps damaging files").into());
        }
        Ok(!is_over)
    }

    /// Removes the checkpoints if the log still has all of their entries, so that the start rebuilds the queue and its run
    /// files from the log. Returns false, and changes nothing, if that needs a copy.
    ///
    /// # Errors
    ///
    /// The log is damaged, or an error of the disk.
    pub fn fall_back_on_log(&self) -> Result<bool, OpenError> {
        if !self.check_log()?.is_whole {
            return Ok(false);
        }
        let files = &self.damage.files;
        self.set_aside()?;
        files.clear(&files.dir.join("checkpoints"), |_| false)?;
        self.damage.forget(|_| true);
        tracing::warn!(target: "beanpole", "rebuilding the data files from this member's own log");
        Ok(true)
    }

    /// Removes the checkpoints, the run files and the entries of a member that has marked them as outdated. Returns true if
    /// it needs a download. It keeps its vote, and cannot start without a checkpoint that covers the removed entries. After a
    /// crash, the next start does the rest.
    ///
    /// # Errors
    ///
    /// The log is damaged, or an error of the disk.
    pub fn make_way(&self) -> Result<bool, OpenError> {
        let files = &self.damage.files;
        let Some(SnapshotMeta { applied, membership }) = files.outdating_snapshot() else {
            return Ok(false);
        };
        if self.check_log()?.end < applied.index {
            let mut peers = other_members(files, membership);
            // The leader's next snapshot then needs only its new run files.
            peers.sort_by_key(|(id, _)| *id != applied.member);
            self.damage.set_peers(peers);
            for folder in ["runs", "checkpoints"] {
                files.clear(&files.dir.join(folder), |_| false)?;
            }
        }
        if !files.list("checkpoints")?.is_empty() {
            files.forget_outdated();
            return Ok(false);
        }
        self.purge_log(applied).map(|()| true)
    }

    /// Prepares the download of a copy.
    ///
    /// # Errors
    ///
    /// The log is damaged too, so that no copy helps.
    pub fn download(&self) -> Result<Download, OpenError> {
        let log = self.check_log()?;
        Ok(Download {
            damage: Arc::clone(&self.damage),
            directory: Arc::clone(&self.directory),
            index_min: log.index_min,
            log_end: Some(log.end),
            purged: log.purged,
            kept_bytes: self.free_min,
            _log: None,
        })
    }

    /// Replaces the checkpoints and run files with the copy. Returns false, and leaves them alone, if the copy is
    /// incomplete, damaged or older than the log. After a crash, the next start does the rest.
    ///
    /// # Errors
    ///
    /// The log is damaged, or an error of the disk.
    pub fn install(&self) -> Result<bool, OpenError> {
        let files = &self.damage.files;
        let Some(index) = files.complete_copy()? else { return Ok(false) };
        if index < self.check_log()?.index_min {
            files.reopen_copy()?;
            return Ok(false);
        }
        match self.verify_copy(index) {
            Err(error) if error.is_repairable() => {
                tracing::error!(target: "beanpole", "discarding the copy for the repair: {}", Chain(&error));
                self.damage.count_incident();
                files.discard_copy();
                return Ok(false);
            }
            verified => verified?,
        }
        self.set_aside()?;
        // The copy can have files of the same names, which a second attempt must not set aside.
        self.damage.forget(|_| true);
        self.damage.forget_fatal();
        let checkpoint = DataFile::Checkpoint(index);
        let runs: Vec<DataFile> =
            files.copied()?.into_iter().filter(|it| *it != checkpoint).collect();
        self.move_in(&runs, &files.dir.join("runs"))?;
        // A start would prefer an own checkpoint that is newer. It removes the run files that only those list.
        files.clear(&files.dir.join("checkpoints"), |_| false)?;
        self.move_in(&[checkpoint], &files.dir.join("checkpoints"))?;
        files.clear(&files.copy_dir(), |_| false)?;
        files.discard_copy();
        if planted::is(Bug::RepairForgetsLog) {
            self.forget_log()?;
        }
        reached("repair installed");
        tracing::warn!(target: "beanpole", checkpoint = index, "repaired the data files with a copy from another member");
        Ok(true)
    }

    /// Reads all of the copy again, because it may have waited for days, and checks that its queue can be loaded.
    fn verify_copy(&self, index: u64) -> Result<(), OpenError> {
        let (files, checkpoint) = (&self.damage.files, DataFile::Checkpoint(index));
        let (path, copied) = (files.copy_path(checkpoint), files.copied()?);
        // An interrupted installation may have moved some, after it had checked the queue.
        let is_moved = |file: &DataFile| copied.binary_search(file).is_err();
        let runs = files.listed_by(index, &path)?;
        for file in runs.keys().chain([&checkpoint]) {
            let path = if is_moved(file) { files.path(*file) } else { files.copy_path(*file) };
            files.verify(*file, &path)?;
        }
        if runs.keys().any(is_moved) {
            return Ok(());
        }
        let cluster = files.owner.cluster;
        let (states, records) = read_runs(files.checkpoint(index, &path)?)?;
        let (set, _background) = open_runs(&files.disk, files.copy_dir(), cluster, states)?;
        verify_queue(records, &set, |_| ())
    }

    /// Keeps the damaged files for inspection, in place of those of the last repair.
    fn set_aside(&self) -> Result<(), StorageError> {
        let (files, damaged) = (&self.damage.files, self.damage.damaged());
        if damaged.is_empty() {
            return Ok(());
        }
        let dir = files.dir.join(SET_ASIDE);
        files.clear(&dir, |name| {
            DataFile::named(name).is_some_and(|it| damaged.contains_key(&it))
        })?;
        let mut total_bytes = 0;
        for file in damaged.into_keys().filter(|file| !file.is_segment()) {
            let (from, to) = (files.path(file), dir.join(file.name()));
            let length = files.length(&from);
            total_bytes += length.or_else(|| files.length(&to)).unwrap_or(0);
            if length.is_some() && total_bytes <= SET_ASIDE_BYTES_MAX {
                files.disk.rename(&from, &to).context(Part::Directory, "move", &from)?;
            }
        }
        Ok(())
    }

    fn move_in(&self, moved: &[DataFile], dir: &Path) -> Result<(), StorageError> {
        let files = &self.damage.files;
        files.disk.create_dir(dir).context(Part::Directory, "create", dir)?;
        for file in moved {
            let from = files.copy_path(*file);
            files.disk.rename(&from, &files.path(*file)).context(Part::Directory, "move", &from)?;
        }
        files.disk.sync_dir(dir).context(Part::Directory, "sync", dir)
    }

    /// Whether a checkpoint lists this run file, or cannot be read.
    fn is_listed(&self, run: DataFile) -> Result<bool, StorageError> {
        let files = &self.damage.files;
        let lists = |checkpoint: DataFile| {
            let DataFile::Checkpoint(index) = checkpoint else { return false };
            files
                .listed_by(index, &files.path(checkpoint))
                .ok()
                .is_none_or(|it| it.contains_key(&run))
        };
        Ok(files.list("checkpoints")?.into_iter().any(lists))
    }

    /// Reads and verifies all of the log.
    fn check_log(&self) -> Result<CheckedLog, OpenError> {
        let (files, (options, background)) = (&self.damage.files, self.log_options()?);
        let (disk, dir) = (Arc::clone(&files.disk), files.dir.join("wal"));
        let log = wal::remains::check(disk, &dir, options, background.handle())?;
        let [index_min, last] = [log.purged, log.last].map(|id| id.map_or(0, |id| id.index));
        let (end, purged) = (last.max(index_min), log.purged);
        Ok(match files.list("checkpoints")?.last() {
            // A crash came between the receipt of a snapshot and the purge.
            Some(&DataFile::Checkpoint(newest)) if newest > end => {
                CheckedLog { index_min: newest, end: newest, purged, is_whole: false }
            }
            _ => CheckedLog { index_min, end, purged, is_whole: purged.is_none() && last > 0 },
        })
    }

    /// Durably lets the log continue after a committed entry that it lacks.
    fn purge_log(&self, committed: EntryId) -> Result<(), OpenError> {
        let (files, (options, background)) = (&self.damage.files, self.log_options()?);
        let (dir, (done, ended)) = (files.dir.join("wal"), channel());
        let failed = done.clone();
        let fatal = Arc::new(move |error| drop(failed.send(Err(error))));
        let (wal, mut recovered) =
            Wal::open(Arc::clone(&files.disk), &dir, options, background.handle(), fatal)?;
        align_log(&wal, &mut recovered, committed)?;
        // Only the second sync comes after `hard` has ceased to name the purged segments.
        for done in [done.clone(), done] {
            wal.sync(Box::new(move || drop(done.send(Ok(())))));
            receive(&ended).unwrap_or_else(|_| Err(Part::Log.fault(&dir, Fault::NoWriter)))?;
        }
        let oldest = wal.state().oldest_segment;
        drop((wal, background));
        // The log would keep them for reuse, or remove them later.
        let is_needed = |name: &str| match name.split_once('-') {
            Some(("log", number)) => !number.parse().is_ok_and(|it: u64| it < oldest),
            Some(("spare" | "blank", _)) => false,
            _ => true,
        };
        Ok(files.clear(&dir, is_needed)?)
    }

    /// The planted bug.
    fn forget_log(&self) -> Result<(), OpenError> {
        let (files, (options, background)) = (&self.damage.files, self.log_options()?);
        let (dir, options) = (files.dir.join("wal"), WalOptions { may_create: true, ..options });
        files.clear(&dir, |_| false)?;
        Wal::open(Arc::clone(&files.disk), &dir, options, background.handle(), Arc::new(drop))?;
        Ok(())
    }

    fn log_options(&self) -> Result<(WalOptions, Background), OpenError> {
        let now: Now = Arc::new(|| Duration::ZERO);
        let background = Background::start(BackgroundOptions::new(Arc::clone(&now)));
        Ok((WalOptions::new(self.owner(), now), background.map_err(OpenError::Thread)?))
    }
}

/// The other members by the newest readable checkpoint, for the first start after an upgrade.
fn peers_in_checkpoints(files: &DataFiles) -> Option<Vec<(u64, String)>> {
    files.list("checkpoints").ok()?.into_iter().rev().find_map(|file| {
        let DataFile::Checkpoint(index) = file else { return None };
        let reader = files.checkpoint(index, &files.path(file)).ok()?;
        let meta: SnapshotMeta = codec::decode("checkpoint", &reader.info().head.meta).ok()?;
        Some(other_members(files, meta.membership))
    })
}

fn other_members(files: &DataFiles, membership: Membership) -> Vec<(u64, String)> {
    membership.addresses.into_iter().filter(|(id, _)| *id != files.owner.member).collect()
}
