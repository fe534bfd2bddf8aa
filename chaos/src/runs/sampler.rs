//! Records the state of the members all the time, also during faults.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::history::Line;
use beanpole_testbed::MemberSample;
use beanpole_testbed::Watch as Members;
use beanpole_testbed::clock::Clock;

const INTERVAL: Duration = Duration::from_millis(200);

/// The leader that each member knows, and its term.
#[derive(Clone, Debug, Default)]
pub(super) struct Leaders(Arc<Mutex<BTreeMap<u32, (u64, u64)>>>);

/// A thread that records the state of the members. Stopped when dropped.
pub(super) struct Sampler {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Leaders {
    /// The id of the leader in the latest term. A partitioned member may still know a former one.
    pub(super) fn latest(&self) -> Option<u64> {
        let leaders = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        leaders.values().max().map(|(_, id)| *id)
    }

    fn note(&self, sample: &MemberSample) {
        let mut leaders = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match (sample.term, sample.leader) {
            (Some(term), Some(leader)) => drop(leaders.insert(sample.member, (term, leader))),
            _ => drop(leaders.remove(&sample.member)),
        }
    }
}

impl Sampler {
    /// Starts the thread.
    pub(super) fn start(
        members: Members,
        clock: Clock,
        lines: SyncSender<Line>,
        to: Leaders,
    ) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                for member in 0..members.member_count() {
                    let sample = members.sample(member, clock.now());
                    to.note(&sample);
                    // If the writer has failed, the run notices that.
                    drop(lines.send(Line::Sample(sample)));
                }
                thread::sleep(INTERVAL);
            }
        });
        Self { stop, thread: Some(thread) }
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // The panic hook has reported a panic of the thread.
            drop(thread.join());
        }
    }
}
