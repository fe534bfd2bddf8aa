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
use beanpole_system::offload;

use crate::byte_count;
use crate::checkpoint::writing::Checkpointer;
use crate::codec::SnapshotMeta;
use crate::compaction::Compaction;
use crate::damage::{DataFile, Remedy};
use crate::host::Host;
use crate::scrub::Scrubber;
use crate::space::gauges::OwnedSpace;
use crate::space::keeper::Keeper;
use crate::space::own_blocks;
use crate::state::SharedState;

/// How long to wait after a failed checkpoint.
const PAUSE: Duration = Duration::from_millis(500);

/// The least time between two lines about failed checkpoints. The status has the latest failure.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The upkeep of a store.
pub struct Upkeep {
    state: Arc<SharedState>,
    pub(crate) files: Option<Files>,
}

pub(crate) struct Files {
    pub(crate) space: Arc<OwnedSpace>,
    keeper: Keeper,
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
        space: Arc<OwnedSpace>,
        checkpointer: Checkpointer,
        compaction: Compaction,
        scrubber: Scrubber,
    ) -> Self {
        let keeper = Keeper::new(&space, &checkpointer.checkpoints, &checkpointer.cold, &state);
        Self { state, files: Some(Files { space, keeper, checkpointer, compaction, scrubber }) }
    }

    /// Runs for as long as it is polled.
    pub async fn run<H: Host>(self, host: H) {
        let Self { state, files } = self;
        match files {
            None => cut_memory(&state, &host).await,
            Some(Files { space, keeper, checkpointer, compaction, scrubber }) => {
                let owner = scrubber.clone();
                // Concurrently, because clients may wait for run files while a checkpoint is made.
                tokio::join!(
                    compaction.run(&state, &host),
                    byte_count::keep_counted(&state, checkpointer.cold.clone()),
                    keep_log_short(&state, &space, checkpointer, &scrubber, &host),
                    scrubber.clone().run(),
                    keeper.run(&state, move || owner.confirm_ownership()),
                    own_blocks::keep_claimed(scrubber.files(), &space),
                    follow_available_memory(&state),
                );
            }
        }
    }
}

async fn follow_available_memory(state: &SharedState) {
    let memory = state.memory();
    loop {
        state.rounds.next().await;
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
    space: &OwnedSpace,
    mut checkpointer: Checkpointer,
    scrubber: &Scrubber,
    host: &H,
) {
    let mut quiet_until = Duration::ZERO;
    let mut has_failed = false;
    loop {
        state.rounds.next().await;
        checkpointer.listed.release(&checkpointer.cold);
        checkpointer.take_over_received(state).await;
        let lean_request = state.lean_request.lock().take();
        if let Some(request) = lean_request {
            checkpointer.serve_lean(request, state, host).await;
        }
        let (ops, log_bytes) = (state.lock().applied_ops, space.wal.state().bytes_written);
        checkpointer.pacing.count(ops, log_bytes, since_boot());
        let due = checkpointer.due(state, space);
        let newest = checkpointer.newest_index();
        if due.purge
            && let Some(index) = newest
        {
            host.purge(index).await;
        }
        if space.due().give_back && !due.give_back {
            checkpointer.pacing.forget_burst();
        }
        space.set_due(due);
        if due.entry {
            write_blank(state, space, host).await;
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
        match checkpointer.make(state, space, host).await {
            Ok(()) => {
                has_failed = false;
                retire_damaged_segments(&checkpointer);
                let purge = match space.wal.is_full() {
                    true => checkpointer.newest_index(),
                    false => newest.map(|older| checkpointer.purge_limit(older, space)),
                };
                host.checkpoint_made(purge).await;
            }
            // The next attempt goes into an owned file, with the jobs whose run files do not fit.
            Err(error) if error.is_full() && !has_failed => has_failed = true,
            Err(error) => {
                if since_boot() >= quiet_until {
                    quiet_until = since_boot() + FAILURE_LOG_INTERVAL;
                    tracing::error!("no checkpoint could be made: {}", Chain(&error));
                }
                *state.checkpoint_failure.lock() = Some(Chain(&error).to_string());
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Waits for an empty entry, but not while the log is blocked, because only the upkeep can free space for it.
async fn write_blank<H: Host>(state: &SharedState, space: &OwnedSpace, host: &H) {
    let blocked = async {
        while !space.wal.state().stalled {
            state.rounds.next().await;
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
