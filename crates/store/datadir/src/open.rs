//! Opens a data directory: its identity, its newest checkpoint, its log.
//!
//! A damaged directory is refused and left as it was; nothing is guessed. One error can come after
//! a change: a gap between checkpoint and log is found when the log has already repaired its torn
//! end.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use beanpole_cold::RunOptions;
use beanpole_queue::Level;
use beanpole_system::btrfs;
use beanpole_system::chain::Chain;
use beanpole_system::clock::{Clock, since_boot};
use beanpole_system::disk::Disk;
use beanpole_system::memory::Memory;
use beanpole_system::simulated::reached;
use beanpole_wal::background::{Background, BackgroundOptions};
use beanpole_wal::checkpoint::{CheckpointInfo, Checkpoints};
use beanpole_wal::error::{Context, Part, StorageError};
use beanpole_wal::identity::{DataDirectory, Identity};
use beanpole_wal::short_lives::ShortLives;
use beanpole_wal::wal::{
    EntryId, LogNeeds, Recovered, SEGMENT_BYTES_FIRST, SyncPolicy, Wal, WalOptions,
};
use beanpole_wal::{Now, Owner};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::checkpoint::restore::{FoundState, Restored};
use crate::checkpoint::snapshot::{Receiver, ReceiverContext, align_log};
use crate::checkpoint::writing::{Checkpointer, KeptCheckpoint, Pacing};
use crate::codec::{self, DecodeError, Vote};
use crate::cold::{ColdRuns, Evictor};
use crate::compaction::Compaction;
use crate::damage::{Damage, DataFiles, Restart};
use crate::downgrade_window::DowngradeWindow;
use crate::error::OpenError;
use crate::history::{History, Start};
use crate::log_format::follow_format;
use crate::options::{Durability, OpenOptions};
use crate::scrub::Scrubber;
use crate::snapshot_source::Transfers;
use crate::space::due::CheckpointLimits;
use crate::space::gauges::{OwnedSpace, StorageGauges};
use crate::state::{SharedState, State};
use crate::upkeep::Upkeep;

/// The number of the member that begins a cluster.
pub const FIRST_MEMBER: u64 = 1;

/// The cache of run file pages: its part of the memory for run files, and its maximum in bytes.
const RUN_CACHE_PART: u64 = 2;
const RUN_CACHE_BYTES_MAX: u64 = 64 << 20;

/// The same for the cursors, which remember where tubes begin in run files.
const RUN_CURSOR_PART: u64 = 4;
const RUN_CURSOR_BYTES_MAX: u64 = 32 << 20;

/// A data directory, or a queue in memory.
pub struct Store {
    /// The cluster and the number of the member.
    pub owner: Owner,
    /// The queue.
    pub state: Arc<SharedState>,
    /// The replicated log.
    pub log: LogFound,
    /// The free space on the disk, and statistics of the log.
    pub gauges: StorageGauges,
    /// The present incarnation. Each number is used once, even without a data directory.
    incarnation: AtomicU64,
    /// The level for which the directory is marked.
    level: Arc<AtomicU32>,
    /// A copy of the identity's mark, which can be read while the disk hangs.
    has_old_rules: AtomicBool,
    pub(crate) files: Option<Files>,
}

/// The parts of a data directory beside the log.
pub(crate) struct Files {
    directory: Arc<Mutex<DataDirectory>>,
    lives: Arc<ShortLives>,
    /// The incarnation with which the process began.
    started: u64,
    window: DowngradeWindow,
    history: Arc<History>,
    clock: Arc<dyn Clock>,
    pub(crate) context: ReceiverContext,
    pub(crate) scrubber: Scrubber,
}

/// The log as the start has found it.
#[derive(Default)]
pub struct LogFound {
    /// The write-ahead log; `None` without a data directory.
    pub wal: Option<Arc<Wal>>,
    /// The last vote.
    pub vote: Option<Vote>,
    /// The last entry that was purged because a checkpoint covers it.
    pub purged: Option<EntryId>,
    /// The last entry, or `purged` if there is none.
    pub last: Option<EntryId>,
    /// The last note in the log.
    pub note: Option<Bytes>,
}

impl LogFound {
    /// `wal`, of which `recovered` was found.
    ///
    /// # Errors
    ///
    /// If this version cannot read the vote.
    pub fn new(wal: impl Into<Arc<Wal>>, recovered: Recovered) -> Result<Self, DecodeError> {
        let vote = recovered.vote.as_ref().map(|vote| codec::decode("vote", vote)).transpose()?;
        let Recovered { purged, last, note, .. } = recovered;
        Ok(Self { wal: Some(wal.into()), vote, purged, last, note })
    }
}

impl Store {
    /// Opens a data directory, or an empty store in memory. [`Upkeep`] has to run as long as the
    /// member does.
    ///
    /// # Errors
    ///
    /// [`OpenError`] says what is wrong with the directory.
    pub fn open(options: OpenOptions) -> Result<(Self, Upkeep), OpenError> {
        Self::open_with(options, None)
    }

    /// Like [`Self::open`]. With `restart`, a member that cannot read a job restarts for a repair, instead of aborting.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub fn open_with(
        options: OpenOptions,
        restart: Option<Arc<dyn Restart>>,
    ) -> Result<(Self, Upkeep), OpenError> {
        let OpenOptions { durability, clock, newcomer, checkpoints, hot_bytes_max, memory } =
            options;
        let Durability::Disk { disk, dir, must_exist, sync, segment_size_max, free_min } =
            durability
        else {
            return Ok(Self::in_memory(newcomer, memory));
        };
        let directory = DataDirectory::open(Arc::clone(&disk), &dir, newcomer, must_exist)?;
        let files = DataFiles {
            disk: Arc::clone(&disk),
            dir: dir.clone(),
            owner: directory.identity().owner,
        };
        let directory = Arc::new(Mutex::new(directory));
        let lives = Arc::new(ShortLives::begin(Arc::clone(&disk), &dir));
        memory.scarcity.set_short_lives(lives.before());
        memory.read_available(since_boot());
        let opening = Opening {
            damage: Damage::read(files, Arc::clone(&clock), restart),
            disk,
            dir,
            directory,
            lives: Arc::clone(&lives),
            sync,
            segment_size_max,
            free_min,
            clock,
            limits: checkpoints,
            hot_bytes_max,
            memory,
        };
        opening.open().inspect_err(|_| lives.undo())
    }

    fn in_memory(owner: Owner, memory: Arc<Memory>) -> (Self, Upkeep) {
        let state = Arc::new(SharedState::new(State::default(), memory));
        let store = Self {
            owner,
            state: Arc::clone(&state),
            log: LogFound::default(),
            gauges: StorageGauges::default(),
            incarnation: AtomicU64::new(1),
            // No older version will ever read this store.
            level: Arc::new(Level::NEWEST.0.into()),
            has_old_rules: AtomicBool::new(false),
            files: None,
        };
        (store, Upkeep::in_memory(state))
    }

    /// The present incarnation.
    pub fn incarnation(&self) -> u64 {
        self.incarnation.load(Ordering::Acquire)
    }

    /// Begins an incarnation with a number beyond `known`, which is durable when this returns. Blocks.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    pub fn begin_incarnation(&self, known: u64) -> Result<u64, StorageError> {
        let next = match &self.files {
            Some(files) => files.directory.lock().raise_incarnation_beyond(known)?,
            None => self.incarnation().max(known) + 1,
        };
        self.incarnation.store(next, Ordering::Release);
        self.files.iter().for_each(|files| files.window.save(self.level().0, next));
        Ok(next)
    }

    /// Durably marks the directory as an older copy, which must not rejoin its cluster. Blocks.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    pub fn mark_rolled_back(&self) -> Result<(), StorageError> {
        self.files.as_ref().map_or(Ok(()), |files| files.directory.lock().mark_rolled_back())
    }

    /// True if the directory has that mark. Blocks.
    pub fn is_rolled_back(&self) -> bool {
        self.files.as_ref().is_some_and(|files| files.directory.lock().is_rolled_back())
    }

    /// See [`Identity::has_old_rules`].
    pub fn has_old_rules(&self) -> bool {
        self.has_old_rules.load(Ordering::Relaxed)
    }

    /// Changes that mark. Blocks.
    ///
    /// # Errors
    ///
    /// An error of the disk. The change then lasts only until the next start.
    pub fn set_old_rules(&self, has_old_rules: bool) -> Result<(), StorageError> {
        self.has_old_rules.store(has_old_rules, Ordering::Relaxed);
        self.files.iter().try_for_each(|it| it.directory.lock().set_old_rules(has_old_rules))
    }

    /// The level for which the directory is marked. Versions that do not know it cannot start
    /// there.
    pub fn level(&self) -> Level {
        Level(self.level.load(Ordering::Relaxed))
    }

    /// What is left of the day after an upgrade; `None` if the directory is marked for the newest level.
    pub fn downgrade_window(&self) -> Option<Duration> {
        self.files.as_ref().filter(|_| self.level() < Level::NEWEST).map(|it| it.window.left())
    }

    /// Marks the directory for `level`. Returns false if nothing had to be written. Blocks.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    pub fn raise_level(&self, level: Level) -> Result<bool, StorageError> {
        if level <= self.level() {
            return Ok(false);
        }
        if let Some(files) = &self.files {
            files.directory.lock().raise_format(level.0)?;
        }
        self.log.wal.iter().for_each(|wal| follow_format(wal, level.0));
        self.level.fetch_max(level.0, Ordering::Relaxed);
        Ok(self.files.is_some())
    }

    /// The number of starts in a row, before this one, that crashed soon.
    pub fn short_lives(&self) -> u32 {
        self.files.as_ref().map_or(0, |files| files.lives.before())
    }

    /// Takes back the count of this start: the caller refuses the directory.
    pub fn undo_start(&self) {
        self.files.iter().for_each(|files| files.lives.undo());
    }

    /// Notes that this start was no part of a crash loop, even if the process crashes later.
    pub fn has_lasted(&self) {
        self.files.iter().for_each(|files| files.lives.ended_well());
    }

    /// Notes that the server is shut down on purpose. Blocks.
    pub fn stopped(&self) {
        self.has_lasted();
        if let Some(Files { history, clock, started, .. }) = &self.files {
            history.stopped(*started, clock.wall_nanos());
        }
    }

    /// The past starts and checkpoints; `None` without a data directory.
    pub fn history(&self) -> Option<Arc<History>> {
        self.files.as_ref().map(|files| Arc::clone(&files.history))
    }

    /// The receiver of snapshots; `None` without a data directory.
    pub fn receiver(&self) -> Option<Receiver> {
        let files = self.files.as_ref()?;
        Some(Receiver::new(files.context.clone(), Arc::clone(&self.state)))
    }
}

/// A data directory that is locked and being opened.
struct Opening {
    damage: Arc<Damage>,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    directory: Arc<Mutex<DataDirectory>>,
    lives: Arc<ShortLives>,
    sync: SyncPolicy,
    segment_size_max: u64,
    free_min: u64,
    clock: Arc<dyn Clock>,
    limits: CheckpointLimits,
    hot_bytes_max: Option<u64>,
    memory: Arc<Memory>,
}

impl Opening {
    fn open(self) -> Result<(Store, Upkeep), OpenError> {
        let identity = self.check_identity()?;
        let background =
            Background::start(BackgroundOptions::new(self.now())).map_err(OpenError::Thread)?;
        let checkpoints = Checkpoints::open(
            Arc::clone(&self.disk),
            &self.dir.join("checkpoints"),
            background.handle(),
        )?;
        let transfers = Arc::new(Transfers::new(background.handle()));
        let cold_changed = Arc::new(Notify::new());
        let runs = self.run_options(identity.owner, &background, &cold_changed);
        let found = FoundState::find(&checkpoints, runs.clone())?;
        let (wal, recovered, restored) =
            self.recover(&background, found, &checkpoints, &transfers)?;
        let wal = Arc::new(wal);
        let context = self.receiver_context(&restored, runs, &checkpoints, &transfers, &wal);
        let Restored { mut state, chosen, cold, listed } = restored;
        let incarnation = self.directory.lock().raise_incarnation()?;
        self.directory.lock().set_complete()?;
        let window = self.downgrade_window(identity.incarnation);
        let history = Arc::new(self.history(incarnation, &recovered, chosen.as_ref()));
        state.evictor = self.evictor(&cold);
        let compaction =
            Compaction::new(&cold, cold_changed, &self.memory, &background, self.now());
        let space = Arc::new(OwnedSpace::new(
            &wal,
            &self.memory,
            self.first_segment_bytes(),
            self.free_min,
        ));
        let checkpointer = Checkpointer {
            cluster: identity.owner.cluster,
            _background: background,
            level: Arc::clone(&context.level),
            checkpoints,
            transfers,
            listed,
            cold,
            history: Arc::clone(&history),
            clock: Arc::clone(&self.clock),
            limits: self.limits,
            wal: Arc::clone(&wal),
            kept: chosen.iter().map(KeptCheckpoint::found).collect(),
            taken_over: 0,
            pacing: Pacing::default(),
        };
        let state = Arc::new(SharedState::new(state, self.memory));
        follow_format(&wal, context.level.load(Ordering::Relaxed));
        let scrubber = Scrubber::new(self.damage, &state, &context, wal.segments());
        let store = Store {
            owner: identity.owner,
            state: Arc::clone(&state),
            gauges: space.gauges(),
            log: LogFound::new(wal, recovered)?,
            incarnation: AtomicU64::new(incarnation),
            has_old_rules: AtomicBool::new(identity.has_old_rules),
            level: Arc::clone(&context.level),
            files: Some(Files {
                directory: self.directory,
                lives: self.lives,
                started: incarnation,
                window,
                history,
                clock: self.clock,
                context,
                scrubber: scrubber.clone(),
            }),
        };
        Ok((store, Upkeep::new(state, space, checkpointer, compaction, scrubber)))
    }

    /// Opens the log and restores the state from the checkpoint that was `found`.
    fn recover(
        &self,
        background: &Background,
        found: FoundState,
        checkpoints: &Checkpoints,
        transfers: &Arc<Transfers>,
    ) -> Result<(Wal, Recovered, Restored), OpenError> {
        let (wal, mut recovered) = self.open_log(background)?;
        refuse_gap(&recovered, found.chosen())?;
        // The log has accepted the directory. Old run files are removed first, because the replay
        // may need their space.
        found.remove_unlisted(checkpoints)?;
        // This is for `identity`. The folder of the run files exists by now, so they keep their checksums on any btrfs.
        btrfs::mark_if_plain(&*self.disk, &self.dir);
        checkpoints.adopt_old_reserve(&self.dir.join("reserve"))?;
        // The log comes before run files, which are optional. The keeper repeats this, and reports an error.
        drop(wal.files().own(LogNeeds::default()));
        let purged = recovered.purged.map_or(0, |purged| purged.index);
        found.report_to(&self.damage);
        let hot_bytes_max = self.hot_bytes_max.map(|max| self.memory.scarcity.cap(max));
        let restored = found.restore(checkpoints, transfers, hot_bytes_max, purged)?;
        if let Some(applied) = restored.state.applied {
            align_log(&wal, &mut recovered, applied)?;
        }
        Ok((wal, recovered, restored))
    }

    fn downgrade_window(&self, last_incarnation: u64) -> DowngradeWindow {
        let (files, clock) = (self.damage.files.clone(), Arc::clone(&self.clock));
        let window = DowngradeWindow::read(files, clock, last_incarnation);
        let Identity { format, incarnation, .. } = self.directory.lock().identity();
        window.save(format, incarnation);
        window
    }

    /// Refuses a directory that is incomplete, and logs the start of a new one.
    fn check_identity(&self) -> Result<Identity, OpenError> {
        let mut directory = self.directory.lock();
        let identity = directory.identity();
        if identity.incarnation == 0 {
            self.log_new_directory(identity.owner);
            if identity.owner.member == FIRST_MEMBER {
                // A new queue begins at the newest level: no older version has been here.
                directory.raise_format(Level::NEWEST.0)?;
            }
        }
        if identity.is_complete {
            self.refuse_missing("checkpoints")?;
        }
        // A member that is still joining has the first format, whose release had no declarations.
        if Level::FIRST.0 < identity.format && identity.format < Level::INHERITED_RULES.0 {
            directory.set_old_rules(true)?;
        }
        Ok(directory.identity())
    }

    /// Logs what an empty directory means. Only the first member of a cluster begins a new queue.
    fn log_new_directory(&self, owner: Owner) {
        let Owner { cluster, member } = owner;
        let dir = self.dir.display();
        if member == FIRST_MEMBER {
            tracing::warn!(target: "beanpole", %dir, "the data directory is empty: creating a new queue");
            return;
        }
        tracing::info!(
            target: "beanpole",
            %dir,
            "joining cluster {cluster:032x} as member {member}, and replicating its jobs"
        );
    }

    fn first_segment_bytes(&self) -> u64 {
        SEGMENT_BYTES_FIRST.min(self.segment_size_max)
    }

    fn run_options(
        &self,
        owner: Owner,
        background: &Background,
        changed: &Arc<Notify>,
    ) -> RunOptions {
        let changed = Arc::clone(changed);
        let share = self.memory.scarcity.scale(self.memory.runs.limit);
        let part =
            |part: u64, most: u64| usize::try_from((share / part).min(most)).unwrap_or(usize::MAX);
        RunOptions {
            disk: Arc::clone(&self.disk),
            dir: self.dir.join("runs"),
            cluster: owner.cluster,
            member: owner.member,
            life: beanpole_system::random::number(),
            sums: self.directory.lock().sums(),
            background: background.handle(),
            cache_bytes_max: part(RUN_CACHE_PART, RUN_CACHE_BYTES_MAX),
            cursor_bytes_max: part(RUN_CURSOR_PART, RUN_CURSOR_BYTES_MAX),
            on_change: Arc::new(move || changed.notify_one()),
        }
    }

    fn receiver_context(
        &self,
        restored: &Restored,
        runs: RunOptions,
        checkpoints: &Checkpoints,
        transfers: &Arc<Transfers>,
        wal: &Arc<Wal>,
    ) -> ReceiverContext {
        ReceiverContext {
            wal: Arc::downgrade(wal),
            directory: Arc::clone(&self.directory),
            level: Arc::new(self.directory.lock().identity().format.into()),
            checkpoints: checkpoints.clone(),
            cluster: runs.cluster,
            transfers: Arc::clone(transfers),
            cold: restored.cold.clone(),
            runs,
            hot_bytes_max: self.hot_bytes_max,
            listed: restored.listed.clone(),
        }
    }

    fn evictor(&self, runs: &ColdRuns) -> Option<Evictor> {
        let hot_bytes_max = self.hot_bytes_max?;
        Some(Evictor::new(runs.clone(), hot_bytes_max, Arc::clone(&self.memory)))
    }

    fn open_log(&self, background: &Background) -> Result<(Wal, Recovered), OpenError> {
        let options = {
            let directory = self.directory.lock();
            let identity = directory.identity();
            let defaults = WalOptions::new(identity.owner, self.now());
            WalOptions {
                sync: self.sync,
                segment_bytes_first: self.first_segment_bytes(),
                segment_bytes_max: self.segment_size_max,
                may_create: !identity.is_complete,
                lock: Some(directory.lock()),
                sums: directory.sums(),
                ..defaults
            }
        };
        let (disk, dir) = (Arc::clone(&self.disk), self.dir.join("wal"));
        Ok(Wal::open(disk, &dir, options, background.handle(), Arc::new(end_process))?)
    }

    fn refuse_missing(&self, name: &str) -> Result<(), OpenError> {
        let names = self.disk.list(&self.dir);
        let names = names.context(Part::Directory, "list", &self.dir.join("."))?;
        match names.iter().any(|found| found == name) {
            true => Ok(()),
            false => Err(OpenError::Missing(self.dir.join(name))),
        }
    }

    fn history(
        &self,
        incarnation: u64,
        recovered: &Recovered,
        chosen: Option<&CheckpointInfo>,
    ) -> History {
        let torn_bytes = recovered.torn_bytes;
        if torn_bytes > 0 {
            reached("torn log tail");
            tracing::warn!(
                bytes = torn_bytes,
                "discarded an incomplete write at the end of the log"
            );
        }
        let start = Start {
            incarnation,
            at: self.clock.wall_nanos(),
            checkpoint: chosen.map(|info| info.head.applied_index),
            torn_bytes,
            stopped_at: None,
        };
        // The first release has named the database so.
        History::open(self.disk.as_ref(), &self.dir.join("catalog"), &start)
    }

    fn now(&self) -> Now {
        let clock = Arc::clone(&self.clock);
        Arc::new(move || Duration::from_nanos(clock.boot_nanos()))
    }
}

/// Refuses a log that begins after the end of the checkpoint.
fn refuse_gap(recovered: &Recovered, chosen: Option<&CheckpointInfo>) -> Result<(), OpenError> {
    let Some(purged) = recovered.purged else { return Ok(()) };
    let checkpoint = chosen.map_or(0, |info| info.head.applied_index);
    match purged.index > checkpoint || chosen.is_none() {
        true => Err(OpenError::Gap { purged: purged.index, checkpoint }),
        false => Ok(()),
    }
}

/// Ends the process because the log has failed: nothing may be acknowledged, and no destructor may
/// write.
fn end_process(error: StorageError) {
    tracing::error!("the write-ahead log has failed, aborting: {}", Chain(&error));
    beanpole_system::stderr::abort();
}
