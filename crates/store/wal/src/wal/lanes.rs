//! The threads that make overlapping writes. Each, a *lane*, writes and syncs one group at a time.
//!
//! A lane knows nothing of order: it stores the result, and the log thread acknowledges.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::types::{WRITES_IN_FLIGHT_MAX, outcome};
use crate::Now;
use crate::blocks::Blocks;
use beanpole_system::disk::{DiskFile, is_full};
use beanpole_system::worker::{Signal, Worker, check_threads_left, disk_time};

/// The lanes start only if the system allows this many threads beside them, for snapshots, name lookups and the like.
const THREADS_LEFT_MIN: usize = 8;

#[derive(Default)]
pub(super) struct Lanes {
    lanes: [Arc<Lane>; WRITES_IN_FLIGHT_MAX],
    /// Empty before [`Self::start`] and after [`Self::stop`].
    workers: Mutex<Vec<Worker>>,
}

#[derive(Default)]
struct Lane {
    slot: Mutex<Slot>,
    changed: Signal,
}

#[derive(Default)]
struct Slot {
    write: Option<Arc<Write>>,
    is_running: bool,
}

/// The direct write of one group, or of a slot of `hard`.
pub(super) struct Write {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) path: PathBuf,
    pub(super) blocks: Blocks,
    /// Set before its sync begins.
    pub(super) has_begun_sync: AtomicBool,
    /// `None` while it is in progress.
    pub(super) ending: Mutex<Option<Ending>>,
}

/// How a write has ended.
pub(super) enum Ending {
    /// It is durable, after this time.
    Synced(Duration),
    /// It is not possible as a direct write, or not now. Any part of it may have been written.
    Refused,
    /// This action has failed, so the log must end.
    Failed(&'static str, io::Error),
}

impl Lanes {
    /// Starts the threads, unless they run. They call `ended` after each write.
    ///
    /// # Errors
    /// The system allows too few threads. None is left running then, because the server needs its other threads more.
    pub(super) fn start(
        &self,
        now: &Now,
        ended: impl Fn() + Clone + Send + Sync + 'static,
    ) -> io::Result<()> {
        let mut workers = self.workers.lock();
        if !workers.is_empty() {
            return Ok(());
        }
        let started = (1..).zip(&self.lanes).try_for_each(|(number, lane)| {
            lane.slot.lock().is_running = true;
            let work = Arc::clone(lane).run(Arc::clone(now), ended.clone());
            workers.push(Worker::start_small(&format!("log-{number}"), work)?);
            Ok(())
        });
        drop(workers);
        started.and_then(|()| check_threads_left(THREADS_LEFT_MIN)).inspect_err(|_| self.stop())
    }

    /// Ends the threads, after their writes.
    pub(super) fn stop(&self) {
        for lane in &self.lanes {
            lane.slot.lock().is_running = false;
            lane.changed.notify();
        }
        let workers = std::mem::take(&mut *self.workers.lock());
        workers.into_iter().for_each(Worker::join);
    }

    /// Hands a write to a lane, whose previous one must have ended. A stopped lane refuses it at once, and then this
    /// returns false.
    pub(super) fn begin(&self, lane: usize, write: &Arc<Write>) -> bool {
        let mut slot = self.lanes[lane].slot.lock();
        assert!(slot.write.is_none(), "lane {lane} has a write");
        if !slot.is_running {
            *write.ending.lock() = Some(Ending::Refused);
            return false;
        }
        slot.write = Some(Arc::clone(write));
        drop(slot);
        self.lanes[lane].changed.notify();
        true
    }
}

impl Lane {
    async fn run(self: Arc<Self>, now: Now, ended: impl Fn()) {
        loop {
            let (write, is_running) = {
                let mut slot = self.slot.lock();
                (slot.write.take(), slot.is_running)
            };
            match write {
                Some(write) => {
                    let ending = write.make(&now).await;
                    *write.ending.lock() = Some(ending);
                    ended();
                }
                None if is_running => _ = self.changed.wait(None).await,
                None => return,
            }
        }
    }
}

impl Write {
    pub(super) fn new(file: Arc<dyn DiskFile>, path: PathBuf, blocks: Blocks) -> Self {
        Self {
            file,
            path,
            blocks,
            has_begun_sync: AtomicBool::new(false),
            ending: Mutex::new(None),
        }
    }

    /// A separate sync costs no more than `O_DSYNC` on a device without a volatile cache, and keeps
    /// errors that can be retried apart from those that must not be.
    async fn make(&self, now: &Now) -> Ending {
        let begun = now();
        // Each write has its own handle, because Linux reports a failed writeback only once to each handle.
        let file = match self.file.open_direct(&self.path) {
            Ok(file) => file,
            Err(error) => {
                tracing::debug!(%error, "log writes cannot overlap");
                return Ending::Refused;
            }
        };
        match outcome(self.blocks.write_to(&*file)) {
            Err(error) if is_full(&error) || error.kind() == ErrorKind::InvalidInput => {
                return Ending::Refused;
            }
            Err(error) => return Ending::Failed("write", error),
            Ok(()) => {}
        }
        disk_time().await;
        self.has_begun_sync.store(true, Ordering::SeqCst);
        match outcome(file.sync_data()) {
            Ok(()) => Ending::Synced(now().saturating_sub(begun)),
            Err(error) => Ending::Failed("sync", error),
        }
    }
}
