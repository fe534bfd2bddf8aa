//! Feeds this member's history with deleted jobs, loads it at the start, and saves it at a clean shutdown.
//!
//! No error here stops the server, and the file never takes disk space that jobs need.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use beanpole_coordination::clock::LogicalClock;
use beanpole_datadir::SharedState;
use beanpole_finished::{Ending, History, Position, Record, Ring, Search, file};
use beanpole_protocol::admin::{FinishedPage, JobState};
use beanpole_queue::{Deletion, Peer};
use beanpole_raft::Opened;
use beanpole_system::clock::since_boot;
use beanpole_system::disk::Disk;
use beanpole_system::memory::Memory;
use beanpole_system::task;

/// After this time, a shutdown leaves out the remaining, older records.
const SAVE_LIMIT: Duration = Duration::from_secs(3);

/// The file may take this part of the disk space that is free for jobs: a quarter.
const DISK_PART: u64 = 4;

pub(crate) struct Recorder {
    /// Its lock comes after that of the state.
    pub(super) ring: Mutex<Ring>,
    pub(crate) history: Mutex<History>,
    /// One search runs at a time, so that searches take at most one core.
    searching: Arc<Semaphore>,
    memory: Arc<Memory>,
    state: Weak<SharedState>,
    clock: Arc<LogicalClock>,
    cluster: u128,
    place: Option<(Arc<dyn Disk>, PathBuf)>,
}

impl Recorder {
    /// Loads what the data directory has. No entry may have been applied yet.
    pub(crate) fn open(
        opened: &Opened,
        memory: Arc<Memory>,
        place: Option<(Arc<dyn Disk>, PathBuf)>,
    ) -> Self {
        let (mut ring, mut history) = (Ring::new(ring_bytes(&memory)), History::default());
        if let Some((disk, dir)) = &place {
            let mut loaded = file::load(&**disk, dir, opened.cluster(), &mut history, &mut ring);
            // A log without fsync can lose its end. Its jobs are then back, and other entries get those indexes.
            if ring.last_index() > opened.last_index() {
                ring = Ring::new(ring_bytes(&memory));
                loaded = file::remove(&**disk, dir);
            }
            if let Err(error) = loaded {
                tracing::warn!(%error, "cannot read all of the file `history`: some finished jobs and graphs are missing, but no job is affected");
            }
        }
        memory.finished.set(ring.bytes());
        let recorder = Self {
            ring: Mutex::new(ring),
            history: Mutex::new(history),
            searching: Arc::new(Semaphore::new(1)),
            memory,
            state: opened.state(),
            clock: opened.clock(),
            cluster: opened.cluster(),
            place,
        };
        if recorder.state.upgrade().is_some_and(|state| state.lock().queue.highest_job_id() > 0) {
            let checkpoint = recorder.applied();
            recorder.ring.lock().skip_to(checkpoint);
        }
        recorder
    }

    fn applied(&self) -> Position {
        let Some(state) = self.state.upgrade() else { return Position::default() };
        let state = state.lock();
        Position::new(
            state.applied.map_or(0, |id| id.index),
            state.queue.now().0,
            self.clock.epoch_ms(),
        )
    }

    pub(super) fn add(&self, job: &Deletion<'_>) {
        let ending = Ending {
            state: Some(job.state).filter(|it| *it != JobState::Reserved),
            failure: job.failure,
            was_cold: job.body.is_none(),
            to_trash: job.to_trash,
            by_operator: job.by_operator,
            by_name: job.by.and_then(Peer::name),
            by_address: job.by.and_then(Peer::address),
            replaced_by: job.replaced_by.map(|id| id.0),
        };
        let record = Record {
            id: job.id.0,
            tube: job.tube.as_str(),
            body: job.body.unwrap_or_default(),
            age: job.age,
            delay: job.delay,
            ran: job.held.unwrap_or_default(),
            attempts: job.reserves,
            timeouts: job.timeouts,
            ending,
        };
        let mut ring = self.ring.lock();
        ring.add(&record);
        self.memory.finished.set(ring.bytes());
    }

    /// Searches this member's records, and returns the last entry that the result covers. `None` if the server stops.
    pub(crate) async fn search(&self, search: Search) -> Option<(FinishedPage, Position)> {
        let permit = Arc::clone(&self.searching).acquire_owned().await.ok()?;
        let applied = self.applied();
        let snapshot = self.ring.lock().snapshot();
        // The permit goes along, because the search continues if its caller gives up.
        let (mut page, _) = task::blocking(move || (search.run(&snapshot), permit)).await.ok()?;
        let ring = self.ring.lock();
        (page.gaps, page.is_recording) = (ring.gaps(applied.moment()), ring.is_recording());
        Some((page, applied))
    }

    /// The log must have stopped. Puts are refused when fewer than `kept_bytes` are free.
    pub(crate) async fn save(&self, kept_bytes: u64) {
        let Some((disk, dir)) = self.place.clone() else { return };
        let (mut ring, cluster) = (std::mem::take(&mut *self.ring.lock()), self.cluster);
        ring.reach(self.applied());
        let contents = (self.history.lock().clone(), ring);
        let save = move || {
            let bytes_max =
                disk.free_bytes(&dir).unwrap_or(u64::MAX).saturating_sub(kept_bytes) / DISK_PART;
            let end = since_boot() + SAVE_LIMIT;
            file::save(&disk, &dir, cluster, contents, |bytes| {
                bytes <= bytes_max && since_boot() < end
            })
        };
        if let Ok(Err(error)) = task::blocking(save).await {
            tracing::warn!(%error, "cannot save the finished jobs and the graphs, but no job is affected");
        }
    }
}

/// The size of the ring. The records of a large budget alone could get every start killed while memory is short.
fn ring_bytes(memory: &Memory) -> u64 {
    const ALWAYS_AFFORDABLE_BYTES: u64 = 4 << 20;
    let share = memory.finished.limit;
    memory.scarcity.scale(share).max(ALWAYS_AFFORDABLE_BYTES).min(share)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ring_of_a_large_budget_fits_into_the_available_memory() {
        for (available, finished, mib) in
            [(1 << 40, None, 162), (150 << 20, None, 4), (0, Some(0), 0)]
        {
            let memory =
                Memory::with_finished(8 << 30, true, finished).within(move || Some(available));
            memory.read_available(std::time::Duration::ZERO);
            assert_eq!(ring_bytes(&memory) >> 20, mib);
        }
    }
}
