//! Finds damage before a job is needed: rereads all checkpoints, run files and the log once a day, and suspects at once.
//!
//! Every few seconds, it also checks that the directory, its identity and those files are still there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::checkpoint::listed::ListedRuns;
use crate::checkpoint::snapshot::ReceiverContext;
use crate::cold::ColdRuns;
use crate::damage::{Damage, DataFile, DataFiles, DirectoryFault, Remedy, STEP_BYTES, Use};
use crate::state::SharedState;
use beanpole_cold::RunUid;
use beanpole_system::chain::Chain;
use beanpole_system::{offload, periodic};
use beanpole_wal::error::StorageError;
use beanpole_wal::identity::{DataDirectory, PARTS};
use beanpole_wal::lock::Whereabouts;
use beanpole_wal::redundancy;
use beanpole_wal::wal::Segments;

const FILE: &str = "scrub";

/// The time from the beginning of one pass to that of the next.
const PASS_INTERVAL: Duration = Duration::from_hours(24);

/// How often the wall clock is compared with that, because it can be set.
const CLOCK_INTERVAL: Duration = Duration::from_secs(60);

/// A pass reads this many bytes per second, or as many more as it needs to end within [`PASS_DURATION_MAX`].
const RATE_MIN: u64 = 2 << 20;
const PASS_DURATION_MAX: Duration = Duration::from_hours(12);

/// The pause between two steps in a suspect, for which somebody is waiting.
const SUSPECT_PAUSE: Duration = Duration::from_millis(1);

/// The suspects that were read are forgotten when there was no other for this long.
const TRUST: Duration = Duration::from_secs(60);

/// The time between two checks whether a damaged file is still needed.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

/// The time between two checks whether all files that a start needs exist and have their lengths.
const LISTING_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(crate) struct Scrubber {
    damage: Arc<Damage>,
    state: Arc<SharedState>,
    /// It is weak, because the last step of a check must not keep a closed store locked.
    directory: Weak<Mutex<DataDirectory>>,
    cold: ColdRuns,
    listed: ListedRuns,
    segments: Segments,
    /// The files that the last check has missed. It is locked during a check.
    lost: Arc<Mutex<BTreeSet<DataFile>>>,
    /// The needed files that could not be read, although nothing shows that they are damaged, with the errors.
    unverified: Arc<Mutex<BTreeMap<DataFile, String>>>,
}

/// The progress of the last pass, which a restart continues. These are the contents of the file, by position.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Pass {
    /// Seconds since 1970.
    began: u64,
    /// The last file that it has read.
    last: Option<DataFile>,
    is_complete: bool,
}

impl Scrubber {
    pub(crate) fn new(
        damage: Arc<Damage>,
        state: &Arc<SharedState>,
        context: &ReceiverContext,
        segments: Segments,
    ) -> Self {
        Self {
            damage,
            state: Arc::clone(state),
            directory: Arc::downgrade(&context.directory),
            cold: context.cold.clone(),
            listed: context.listed.clone(),
            segments,
            lost: Arc::default(),
            unverified: Arc::default(),
        }
    }

    /// Runs for as long as it is polled.
    pub(crate) async fn run(self) {
        tokio::join!(self.check_suspects(), self.check_daily(), self.keep_listed(), self.review());
    }

    pub(crate) fn files(&self) -> DataFiles {
        self.damage.files.clone()
    }

    /// Looks for lost files now, and waits until they are recorded as damage.
    pub(crate) async fn examine(&self) {
        let lost = self.blocking(Self::find_lost).await;
        self.damage.verify(&lost).await;
    }

    /// Checks now whether the files at the path of the data directory are no longer this server's.
    pub(crate) async fn is_displaced(&self) -> bool {
        self.blocking(|it| !it.confirm_ownership()).await
    }

    /// Returns whether the directory is still this server's, and records the fault otherwise. Blocks.
    pub(crate) fn confirm_ownership(&self) -> bool {
        let Some(directory) = self.directory.upgrade() else { return true };
        // Other members have the jobs, and without its keys this one could not start from a new directory.
        let may_create = self.damage.peers().is_empty();
        let dir = self.damage.files.dir.clone();
        let whereabouts = directory.lock().locate(may_create);
        let fault = match whereabouts {
            Whereabouts::Deleted => DirectoryFault::Deleted(dir),
            Whereabouts::Moved => DirectoryFault::Moved(dir),
            Whereabouts::Replaced => DirectoryFault::Replaced(dir),
            Whereabouts::InPlace if self.segments.is_replaced() => {
                DirectoryFault::Replaced(dir.join("wal"))
            }
            Whereabouts::InPlace => return true,
        };
        self.damage.set_directory_fault(Some(fault));
        false
    }

    async fn check_suspects(&self) {
        let suspects = &self.damage.suspects;
        // An operator may have put a good copy in its place.
        self.damage.damaged().into_keys().for_each(|file| suspects.add(file));
        // The start has fallen back from these.
        let chosen = self.newest_checkpoint();
        let checkpoints = self.blocking(|it| it.damage.files.list("checkpoints")).await;
        checkpoints
            .into_iter()
            .flatten()
            .filter(|it| Some(*it) > chosen)
            .for_each(|it| suspects.add(it));
        loop {
            while let Some(file) = suspects.next() {
                self.check(file, SUSPECT_PAUSE).await;
                suspects.finish(file);
            }
            if timeout(TRUST, suspects.added.notified()).await.is_err() {
                suspects.forget_checked();
                suspects.added.notified().await;
            }
        }
    }

    async fn check_daily(&self) {
        let mut last: Option<Pass> = self.blocking(|it| it.damage.files.read_small(FILE)).await;
        loop {
            if let Some(pass) = Pass::due(last, self.damage.now()) {
                last = Some(self.complete(pass).await);
            }
            sleep(CLOCK_INTERVAL).await;
        }
    }

    /// People free a full disk by deleting or emptying "log files", and writes to an open file still succeed after that.
    async fn keep_listed(&self) {
        loop {
            periodic::next(LISTING_INTERVAL).await;
            self.blocking(Self::find_lost).await;
        }
    }

    /// Returns the files that seem to be lost, which are suspects from now on. Writes the identity, the lock file
    /// and the folders again, and records what else would keep the directory from opening. Blocks.
    fn find_lost(&self) -> Vec<DataFile> {
        let Some(directory) = self.directory.upgrade() else { return Vec::new() };
        let mut known = self.lost.lock();
        if !self.confirm_ownership() {
            // A repair would write to another disk, or destroy what may be the only copy of other jobs.
            return Vec::new();
        }
        if self.damage.is_displaced() {
            // A copy may have overwritten segments without changing their lengths.
            known.extend(self.segments.numbers().into_iter().map(DataFile::Segment));
        }
        let (lost, mut errors) = self.probe_files();
        // A file that has been put back is read too, which ends its damage.
        lost.union(&known).for_each(|file| self.damage.suspects.add(*file));
        *known = lost;
        errors.extend(self.damage.files.restore_folders().err());
        let lock = directory.lock().restore_lock();
        let identity = directory.lock().restore_identity();
        for (name, restored) in [("lock", lock), ("identity", identity)] {
            match restored {
                Ok(false) => {}
                Ok(true) => {
                    tracing::warn!(target: "beanpole", "the file `{name}` was missing or damaged, and has been written again");
                }
                Err(error) => errors.push(error),
            }
        }
        errors.extend(directory.lock().require_access().err());
        let followed = redundancy::follow(&*self.damage.files.disk, &self.damage.files.dir, &PARTS);
        if let Err(error) = followed.and_then(|()| self.segments.keep_checksums()) {
            tracing::warn!(target: "beanpole", "cannot restore the checksums of btrfs: {}", Chain(&error));
        }
        let error = errors.into_iter().find(|error| !error.is_shortage());
        let unverified = self.unverified.lock().clone();
        // They are read again until that succeeds, or they are no longer needed.
        unverified.keys().for_each(|file| self.damage.suspects.add(*file));
        let why = error.map(|it| Chain(&it).to_string()).or(unverified.into_values().next());
        self.damage.set_directory_fault(why.map(DirectoryFault::Unusable));
        known.iter().copied().collect()
    }

    /// The files that are deleted or cut short, and the errors of those that cannot be opened for another reason. Blocks.
    fn probe_files(&self) -> (BTreeSet<DataFile>, Vec<StorageError>) {
        let mut lost =
            BTreeSet::from_iter(self.segments.suspects().into_iter().map(DataFile::Segment));
        let mut errors =
            Vec::from_iter(self.segments.verify_manifest().err().filter(|it| !it.is_loss()));
        let needed = self.needed();
        // An older checkpoint is removed before the state has switched to a received one.
        let newest = needed.iter().rfind(|file| matches!(file, DataFile::Checkpoint(_)));
        for file in needed.iter().filter(|file| Some(*file) >= newest) {
            match self.damage.files.probe(*file) {
                Ok(()) => {}
                Err(error) if error.is_loss() => lost.extend([*file]),
                Err(error) => errors.push(error),
            }
        }
        (lost, errors)
    }

    /// Forgets damaged files when nothing needs them any more.
    async fn review(&self) {
        loop {
            self.damage.found().await;
            sleep(REVIEW_INTERVAL).await;
            self.blocking(|it| {
                let (damaged, needed) = (it.damage.damaged(), it.needed());
                it.damage.forget(|file| damaged.contains_key(&file) && !needed.contains(&file));
            })
            .await;
        }
    }

    async fn complete(&self, mut pass: Pass) -> Pass {
        let (needed, bytes) = self
            .blocking(|it| {
                let (needed, files) = (it.needed(), &it.damage.files);
                let bytes: u64 =
                    needed.iter().filter_map(|it| files.length(&files.path(*it))).sum();
                (needed, bytes)
            })
            .await;
        let (files, resumed_after) = (needed.len(), pass.last);
        for file in needed.into_iter().filter(|file| Some(*file) > resumed_after) {
            self.check(file, step_pause(bytes)).await;
            pass.last = Some(file);
            self.blocking(move |it| pass.save(&it.damage.files)).await;
        }
        pass.is_complete = true;
        self.blocking(move |it| pass.save(&it.damage.files)).await;
        tracing::info!(files, bytes, "the daily verification of the data files has finished");
        pass
    }

    /// Reads a file with `pause` between its steps, and records the result.
    async fn check(&self, file: DataFile, pause: Duration) {
        // Damage that another reader finds meanwhile may be in a part that this one has passed.
        let was_damaged = self.damage.affects(&[file]);
        let mut result = self.read(file, pause).await;
        let mend = move |it: &Self| it.confirm_ownership() && it.damage.files.mend(file);
        if result.as_ref().is_err_and(StorageError::is_damage) && self.blocking(mend).await {
            result = self.read(file, pause).await;
        }
        let known = self.unverified.lock().get(&file).cloned();
        let record = move |it: &Self| match result {
            Ok(()) => {
                it.damage.forget(|damaged| was_damaged && damaged == file);
                None
            }
            // It may have been removed meanwhile.
            Err(_) if !it.needed().contains(&file) => None,
            Err(_) if !it.confirm_ownership() => None,
            Err(error) if error.is_loss() => {
                it.damage.add(file, &error);
                None
            }
            Err(error) => {
                if known.is_none() {
                    tracing::warn!("cannot verify a file: {}", Chain(&error));
                }
                if error.is_shortage() { known } else { Some(Chain(&error).to_string()) }
            }
        };
        match self.blocking(record).await {
            Some(why) => self.unverified.lock().insert(file, why),
            None => self.unverified.lock().remove(&file),
        };
    }

    async fn read(&self, file: DataFile, pause: Duration) -> Result<(), StorageError> {
        let begin = move |it: &Self| {
            if file.is_segment() {
                it.segments.verify_manifest()?;
            }
            let files = &it.damage.files;
            files.check(file, &files.path(file), it.segments.unwritten_from())
        };
        let mut unfinished = Some(self.blocking(begin).await?);
        while let Some(mut check) = unfinished {
            sleep(pause).await;
            // The other thread also closes the file, which frees its blocks if it was removed.
            unfinished =
                offload::blocking(move || check.step().map(|has_more| has_more.then_some(check)))
                    .await?;
        }
        Ok(())
    }

    /// The files that the queue, one of the checkpoints or the next start needs. Blocks.
    fn needed(&self) -> BTreeSet<DataFile> {
        let checkpoints = self.damage.files.list("checkpoints").unwrap_or_default();
        let mut runs = self.cold.with(|set| set.durable_files());
        runs.extend(self.listed.uids());
        let segments = self.segments.numbers().into_iter().map(DataFile::Segment);
        let checkpoints = checkpoints.into_iter().chain(self.newest_checkpoint());
        runs.iter().map(DataFile::from).chain(checkpoints).chain(segments).collect()
    }

    fn newest_checkpoint(&self) -> Option<DataFile> {
        self.state.lock().source.as_ref().map(|source| source.checkpoint())
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        let scrubber = self.clone();
        offload::blocking(move || work(&scrubber)).await
    }
}

impl SharedState {
    /// What would end the damage to this state's files; `None` if there is none.
    pub(crate) fn remedy(&self, cold: &ColdRuns) -> Option<Remedy> {
        let damaged = Some(cold.damage()?.damaged()).filter(|it| !it.is_empty())?;
        // The other remedies need a restart, which would fail until checkpoints have replaced that part of the log.
        if damaged.keys().any(|file| file.is_segment()) {
            return Some(Remedy::Checkpoint);
        }
        let of_queue = cold.with(|set| set.durable_files());
        let of_start = self.lock().source.as_ref().map(|it| it.files()).unwrap_or_default();
        let use_of = |file: DataFile| Use {
            by_queue: matches!(file, DataFile::Run(uid) if of_queue.contains(&RunUid(uid))),
            by_next_start: of_start.contains(&file),
        };
        Remedy::of(&damaged.into_keys().map(use_of).collect::<Vec<_>>())
    }
}

impl Pass {
    /// The pass to continue or to begin at `now`, in seconds since 1970.
    fn due(last: Option<Self>, now: u64) -> Option<Self> {
        match last {
            Some(pass) if !pass.is_complete => Some(pass),
            Some(pass) if pass.began.abs_diff(now) < PASS_INTERVAL.as_secs() => None,
            _ => Some(Self { began: now, last: None, is_complete: false }),
        }
    }

    /// Writes in place, because an fsync or a rename would delay the log. If the write is lost, files are only read twice.
    fn save(&self, files: &DataFiles) {
        let (path, bytes) = (files.dir.join(FILE), files.encode_small(self));
        let file = files.disk.open(&path).or_else(|_| files.disk.create(&path));
        let written = file.and_then(|it| {
            it.write_all_at(&bytes, 0).and_then(|()| it.set_length(bytes.len() as u64))
        });
        if let Err(error) = written {
            tracing::debug!(%error, "cannot save the progress of the daily verification");
        }
    }
}

/// The pause between two steps of a pass over files with `bytes` in all.
fn step_pause(bytes: u64) -> Duration {
    let rate = (bytes / PASS_DURATION_MAX.as_secs()).max(RATE_MIN);
    Duration::from_secs_f64(STEP_BYTES as f64 / rate as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_is_continued_after_a_restart_and_repeated_after_a_day() {
        let (day, last) = (PASS_INTERVAL.as_secs(), Some(DataFile::Run(7)));
        let due = |is_complete, now| {
            Pass::due(Some(Pass { began: 10 * day, last, is_complete }), now)
                .map(|it| (it.began, it.last))
        };
        assert_eq!(due(false, 10 * day), Some((10 * day, last)));
        assert_eq!(due(false, 20 * day), Some((10 * day, last)));
        assert_eq!(due(true, 11 * day - 1), None);
        assert_eq!(due(true, 11 * day), Some((11 * day, None)));
        assert_eq!(due(true, 10 * day - 60), None, "the clock was corrected");
        assert_eq!(due(true, day), Some((day, None)), "the clock was far ahead");
        assert!(Pass::due(None, 0).is_some());
    }

    #[test]
    fn a_large_backlog_is_read_faster() {
        assert_eq!(step_pause(1 << 30), Duration::from_millis(125));
        let steps = (1_u64 << 40) / STEP_BYTES as u64;
        assert_eq!((step_pause(1 << 40).as_secs_f64() * steps as f64 / 3600.0).round(), 12.0);
    }
}
