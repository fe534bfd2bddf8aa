//! Counts the scheduled runs that have put no job since this member began to serve.

use std::collections::BTreeMap;

use beanpole_protocol::TubeName;
use beanpole_queue::{MissedRun, Queue, RULE_PATTERNS_MAX};
use parking_lot::Mutex;

/// At this many tubes, those without rules of their own are dropped, which are at least half of them.
const TUBES_MAX: usize = 2 * RULE_PATTERNS_MAX;

/// Its lock comes after that of the state.
#[derive(Default)]
pub(super) struct MissedRuns(Mutex<BTreeMap<TubeName, BTreeMap<MissedRun, u64>>>);

impl MissedRuns {
    pub(super) fn add(&self, queue: &Queue, tube: &TubeName, cause: MissedRun) {
        let mut tubes = self.0.lock();
        if tubes.len() >= TUBES_MAX {
            tubes.retain(|tube, _| queue.last_turn(tube).is_some());
        }
        *tubes.entry(tube.clone()).or_default().entry(cause).or_default() += 1;
    }

    pub(super) fn count(&self, tube: &TubeName, cause: MissedRun) -> u64 {
        self.0.lock().get(tube).and_then(|causes| causes.get(&cause)).copied().unwrap_or(0)
    }
}
