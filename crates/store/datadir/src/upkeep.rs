//! Keeps the log short while a member runs: makes a checkpoint when the log after the last one is
//! long, and then removes old log.
//!
//! Two checkpoints are kept, and the log after the older one, so that nothing is lost if the newest
//! is damaged. Without a data directory there are no checkpoints, and old log is just dropped from
//! memory.

use std::sync::Arc;
use std::time::Duration;

use beanpole_system::chain::Chain;
use beanpole_system::clock::since_boot;
use beanpole_system::memory::Memory;
use beanpole_system::offload;
use beanpole_system::periodic;

use crate::byte_count;
use crate::checkpoint::writing::{Checkpointer, NoCheckpoint};
use crate::codec::SnapshotMeta;
use crate::compaction::Compaction;
use crate::damage::{DataFile, Remedy};
use crate::host::Host;
use crate::scrub::Scrubber;
use crate::space::DiskSpace;
use crate::state::SharedState;

const INTERVAL: Duration = Duration::from_millis(100);

/// How long to wait after a failed checkpoint, and between two checkpoints on a full disk.
const PAUSE: Duration = Duration::from_millis(500);

/// The least time between two lines about failed checkpoints. The status has the latest failure.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// How often to check whether a log that waits for space has got some.
const STALL_INTERVAL: Duration = Duration::from_millis(5);

/// The upkeep of a store.
pub struct Upkeep {
    state: Arc<SharedState>,
    pub(crate) files: Option<Files>,
}

pub(crate) struct Files {
    pub(crate) space: DiskSpace,
    pub(crate) checkpointer: Checkpointer,
    compaction: Compaction,
    scrubber: Scrubber,
}

impl Upkeep {
    pub(crate) fn in_memory(state: Arc<SharedState>) -> Self {
        Self { state, files: None }
    }

    pub(crate) fn new(
        state: Arc<SharedState>,
        space: DiskSpace,
        mut checkpointer: Checkpointer,
        compaction: Compaction,
        scrubber: Scrubber,
    ) -> Self {
        // Measured before the first put is judged.
        checkpointer.measure(&state, &space, space.read_now());
        Self { state, files: Some(Files { space, checkpointer, compaction, scrubber }) }
    }

    /// Runs for as long as it is polled.
    pub async fn run<H: Host>(self, host: H) {
        let Self { state, files } = self;
        match files {
            None => cut_memory(&state, &host).await,
            Some(Files { space, checkpointer, compaction, scrubber }) => {
                // Concurrently, because clients may wait for run files while a checkpoint is made.
                tokio::join!(
                    compaction.run(&state, &host),
                    byte_count::keep_counted(&state, checkpointer.cold.clone()),
                    keep_log_short(&state, space, checkpointer, &scrubber, &host),
                    scrubber.clone().run(),
                    follow_available_memory(state.memory()),
                );
            }
        }
    }
}

async fn follow_available_memory(memory: &Arc<Memory>) {
    loop {
        periodic::next(INTERVAL).await;
        let now = since_boot();
        if memory.needs_reading(now) {
            // The kernel can take long to add up the statistics of a large control group.
            let memory = Arc::clone(memory);
            offload::blocking(move || memory.read_available(now)).await;
        }
    }
}

async fn cut_memory<H: Host>(state: &SharedState, host: &H) {
    loop {
        host.cut_due().await;
        let applied = {
            let mut state = state.lock();
            let Some(applied) = state.applied else { continue };
            let membership = state.membership.clone();
            state.set_snapshot(SnapshotMeta { applied, membership }, None);
            applied
        };
        host.checkpoint_made(Some(applied.index)).await;
    }
}

async fn keep_log_short<H: Host>(
    state: &SharedState,
    space: DiskSpace,
    mut checkpointer: Checkpointer,
    scrubber: &Scrubber,
    host: &H,
) {
    checkpointer.ask_for_reserve().await;
    let mut reading = space.read().await;
    let mut pause = Duration::ZERO;
    let mut quiet_until = Duration::ZERO;
    loop {
        rest(&space, std::mem::take(&mut pause)).await;
        if space.is_short() || reading.is_outdated(space.left_bytes(), since_boot()) {
            reading = space.read().await;
        }
        checkpointer.measure(state, &space, reading);
        checkpointer.grow_reserve(&space, reading).await;
        checkpointer.listed.release(&checkpointer.cold);
        checkpointer.take_over_received(state).await;
        let due = checkpointer.due(state, &space);
        let newest = checkpointer.newest_index();
        if due.purge
            && let Some(index) = newest
        {
            host.purge(index).await;
        }
        checkpointer.wal.set_may_borrow(due.borrow);
        if due.entry {
            write_blank(&space, host).await;
        }
        // A checkpoint would list the damaged file, and the log that can rebuild it would be purged.
        let is_log_needed =
            state.remedy(&checkpointer.cold) == Some(Remedy::Replay) && !space.is_short();
        *state.checkpoint_obstacle.lock() = state.checkpoint_failure().filter(|_| due.checkpoint);
        // Among the files of a copy, a checkpoint would remove or outrank theirs.
        if !due.checkpoint || is_log_needed || scrubber.is_displaced().await {
            continue;
        }
        *state.checkpoint_failure.lock() = None;
        match checkpointer.make(state, &space, host).await {
            Ok(()) => {
                retire_damaged_segments(&checkpointer);
                let purge = newest.map(|older| checkpointer.purge_limit(older, &space));
                host.checkpoint_made(purge).await;
            }
            Err(NoCheckpoint::Storage(error))
                if error.is_full()
                    && let Some(index) = checkpointer.give_up_older().await =>
            {
                // There is no pause before the next attempt, because the log would take the freed space.
                host.purge(index).await;
                continue;
            }
            Err(error) => {
                if since_boot() >= quiet_until {
                    quiet_until = since_boot() + FAILURE_LOG_INTERVAL;
                    tracing::error!("no checkpoint could be made: {}", Chain(&error));
                }
                *state.checkpoint_failure.lock() = Some(Chain(&error).to_string());
                pause += PAUSE;
            }
        }
        if space.is_short() {
            pause += PAUSE;
        }
    }
}

/// Waits for an empty entry, but not while the log is blocked, because only the upkeep can free space for it.
async fn write_blank<H: Host>(space: &DiskSpace, host: &H) {
    let blocked = async {
        while !space.is_log_stalled() {
            tokio::time::sleep(INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = host.write_blank() => {}
        () = blocked => {}
    }
}

/// A failure to begin a segment ends the process, so this is called only once a checkpoint has saved the jobs.
fn retire_damaged_segments(checkpointer: &Checkpointer) {
    let damaged = checkpointer.cold.damage().map(|it| it.damaged()).unwrap_or_default();
    for file in damaged.into_keys() {
        if let DataFile::Segment(number) = file {
            checkpointer.wal.segments().retire(number);
        }
    }
}

/// Waits for `pause` and the next round, but only until a blocked log resumes. The member then catches up, and its jobs
/// would outgrow the memory unless the free space is measured at once, so that they can be evicted again.
async fn rest(space: &DiskSpace, pause: Duration) {
    let rested = async {
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        periodic::next(INTERVAL).await;
    };
    let resumed = async {
        while space.is_log_stalled() {
            tokio::time::sleep(STALL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = rested => {}
        () = resumed, if space.is_log_stalled() => {}
    }
}
