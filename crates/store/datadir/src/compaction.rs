//! The upkeep of run files: passes new ones to the background writer, has old ones compacted,
//! counts their memory, and sets how fast the writer works.
//!
//! It runs beside checkpoints, because clients may be waiting for memory.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use crate::cold::ColdRuns;
use crate::host::Host;
use crate::state::SharedState;
use beanpole_cold::{Resident, RunSet};
use beanpole_system::chain::Chain;
use beanpole_system::memory::Memory;
use beanpole_system::simulated::reached;
use beanpole_wal::Now;
use beanpole_wal::background::{Background, BackgroundHandle, Pace};

/// The pause after a failed compaction. It doubles with each further failure, up to the maximum.
const COMPACTION_PAUSE_MIN: Duration = Duration::from_secs(1);
const COMPACTION_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Compaction is reported when its pause has grown to this, which takes three failures in a row.
const REPORTED_PAUSE: Duration = Duration::from_secs(4);

/// A failed write is retried at once, so its cause is gone if none has failed for this long.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(3);

/// The memory of a record that was copied because it changed during a checkpoint, bytes.
const COPY_BYTES: usize = 256;

/// A measurement of the resident size lasts this long, unless the process may be near its budget.
const RESIDENT_AGE_MAX: Duration = Duration::from_secs(1);

/// How often hot jobs are evicted for the sake of dead bytes, and for how many at least.
const WASTE_INTERVAL: Duration = Duration::from_secs(10);
const WASTED_BYTES_MIN: u64 = 64 << 20;

pub(crate) struct Compaction {
    cold: ColdRuns,
    /// Notified when the background writer has finished a run file, or failed.
    changed: Arc<Notify>,
    memory: Arc<Memory>,
    background: BackgroundHandle,
    now: Now,
    scheduler: Scheduler,
    /// When the resident size was last measured, and the result in bytes.
    measured: (Duration, u64),
    /// When the dead bytes in files that are mostly dead were last counted, and the result.
    wasted: (Duration, u64),
}

/// Begins compactions of run files, with pauses after failures.
#[derive(Default)]
struct Scheduler {
    /// No compaction begins before this time.
    not_before: Duration,
    /// The pause after the last compaction; zero if it succeeded.
    pause: Duration,
}

impl Compaction {
    pub(crate) fn new(
        cold: &ColdRuns,
        changed: Arc<Notify>,
        memory: &Arc<Memory>,
        background: &Background,
        now: Now,
    ) -> Self {
        let (cold, memory) = (cold.clone(), Arc::clone(memory));
        let scheduler = Scheduler::default();
        Self {
            cold,
            changed,
            memory,
            background: background.handle(),
            now,
            scheduler,
            measured: (Duration::ZERO, 0),
            wasted: (Duration::ZERO, 0),
        }
    }

    /// Runs for as long as it is polled.
    pub(crate) async fn run<H: Host>(mut self, state: &SharedState, host: &H) {
        loop {
            tokio::select! {
                biased;
                () = self.changed.notified() => {}
                () = state.rounds.next() => {}
            }
            let has_failed = {
                // Compacted files replace others only while no op is being applied.
                let _state = state.lock();
                self.write_and_compact(state)
            };
            self.release_wasted_files(state);
            self.measure(state, host);
            state.evict();
            self.background.set_pace(self.pace());
            self.memory.tell_freed();
            if has_failed {
                // The next failure would begin another round at once.
                state.rounds.next().await;
            }
        }
    }

    /// Returns whether the write of a run file has failed.
    fn write_and_compact(&mut self, state: &SharedState) -> bool {
        let now = (self.now)();
        self.cold.with(|set| {
            let errors = set.write_sealed();
            if let Some(error) = errors.first() {
                tracing::error!("cannot write a run file, retrying: {}", Chain(error));
            }
            match errors.iter().find(|error| !error.is_full()) {
                Some(error) => *state.run_failure.lock() = Some((Chain(error).to_string(), now)),
                None => _ = state.run_failure.lock().take_if(|(_, at)| now > *at + FAILURE_AGE_MAX),
            }
            self.scheduler.advance(set, &self.cold, state, now);
            !errors.is_empty()
        })
    }

    /// Evicts the jobs that keep files which are mostly dead, such as the few buried ones of a burst. Compactions can then
    /// move their bodies.
    fn release_wasted_files(&mut self, state: &SharedState) {
        let (now, (at, dead_before)) = ((self.now)(), self.wasted);
        if now < at + WASTE_INTERVAL {
            return;
        }
        let is_idle = |set: &RunSet| !set.is_compacting() && !set.is_out_of_room();
        let wasted = self.cold.with(|set| set.wasted_files().filter(|_| is_idle(set)));
        let (files, dead) = wasted.unwrap_or_default();
        self.wasted = (now, dead);
        // The search of all hot jobs is not repeated in vain.
        if dead >= WASTED_BYTES_MIN && dead != dead_before {
            state.lock().queue.evict_users_of(&files.keys().map(|uid| uid.0).collect());
        }
    }

    fn measure<H: Host>(&mut self, state: &SharedState, host: &H) {
        let resident = self.cold.with(|set| set.resident());
        let Resident { indexes, tombstones, sealed, cache, cursors, compaction } = resident;
        self.memory.set_sealed(sealed as u64);
        self.memory.runs.set((indexes + tombstones + cache + cursors + compaction) as u64);
        let copies = state.lock().queue.checkpoint_copies();
        self.memory.checkpoints.set((copies * COPY_BYTES) as u64);
        self.memory.log.set(host.recent_bytes());
        self.measure_resident();
    }

    /// The kernel takes longer for this than all other work of an idle round.
    fn measure_resident(&mut self) {
        let (memory, now, (at, resident)) = (&self.memory, (self.now)(), self.measured);
        let possible_growth = memory.hot.used() + memory.sealed.used() + memory.connections.used();
        let is_far_below_budget = resident + possible_growth < memory.budget / 2;
        if !is_far_below_budget || now >= at + RESIDENT_AGE_MAX {
            self.measured = (now, memory.measure());
        }
    }

    /// How fast the background writer should work: as slowly as memory allows.
    fn pace(&self) -> Pace {
        let is_behind =
            self.memory.sealed.used() * 2 > self.memory.scarcity.scale(self.memory.sealed.limit);
        match self.memory.waiting() > 0 || self.memory.is_overfull() {
            true => Pace::Hurried,
            false if is_behind => Pace::Brisk,
            false => Pace::Calm,
        }
    }
}

impl Scheduler {
    /// Puts a compacted run in place, and begins the next one if it is due.
    fn advance(&mut self, set: &mut RunSet, cold: &ColdRuns, state: &SharedState, now: Duration) {
        match set.finish_compaction() {
            Ok(false) => {}
            Ok(true) => {
                reached("run files compacted");
                self.pause = Duration::ZERO;
                *state.compaction_failure.lock() = None;
            }
            Err(error) => {
                cold.suspect(&error);
                self.failed(now);
                let pause = self.pause;
                // A full disk and a damaged file are problems of their own.
                let is_reported = pause >= REPORTED_PAUSE && !error.is_full() && !error.is_loss();
                *state.compaction_failure.lock() = is_reported.then(|| Chain(&error).to_string());
                tracing::warn!(
                    "cannot compact run files, retrying in {pause:?}: {}",
                    Chain(&error)
                );
            }
        }
        if now < self.not_before {
            return;
        }
        match set.plan_compaction() {
            Some(plan) => _ = set.compact(plan),
            // Workers may have finished the jobs of those files.
            None if now >= self.not_before + COMPACTION_PAUSE_MAX => {
                *state.compaction_failure.lock() = None;
            }
            None => {}
        }
    }

    fn failed(&mut self, now: Duration) {
        self.pause = (self.pause * 2).clamp(COMPACTION_PAUSE_MIN, COMPACTION_PAUSE_MAX);
        self.not_before = now + self.pause;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_that_fails_again_and_again_is_tried_less_and_less_often() {
        let mut scheduler = Scheduler::default();
        let mut pauses = Vec::new();
        for now in (0..8).map(|turn| Duration::from_secs(100 * turn)) {
            scheduler.failed(now);
            pauses.push((scheduler.not_before - now).as_secs());
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
    }
}
