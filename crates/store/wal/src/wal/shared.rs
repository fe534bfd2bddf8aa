//! The state that callers, the log thread and the background writer share.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use parking_lot::Mutex;

use super::hard::OwnHard;
use super::index::Index;
use super::lanes::Lanes;
use super::queue::Queue;
use super::types::LogNeeds;
use super::{Fatal, WalOptions};
use crate::background::BackgroundHandle;
use crate::error::StorageError;
use beanpole_system::disk::{Disk, DiskFile};
use beanpole_system::histogram::{Histogram, REPLY_TIMES};
use beanpole_system::worker::Signal;

/// The interval of checks for free space on a full disk.
pub(super) const ROOM_RETRY_EVERY: Duration = Duration::from_millis(100);

pub(super) struct Shared {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) options: WalOptions,
    pub(super) background: BackgroundHandle,
    pub(super) fatal: Fatal,
    pub(super) index: Mutex<Index>,
    pub(super) queue: Queue,
    /// See [`Wal::set_may_use_rest`](super::Wal::set_may_use_rest).
    pub(super) may_use_rest: AtomicBool,
    /// Whether there is no spare, and the disk is too full for one.
    pub(super) full: AtomicBool,
    /// How long syncs take.
    pub(super) sync_times: Histogram,
    /// Whether the log thread waits for free space.
    pub(super) stalled: AtomicBool,
    pub(super) lanes: Lanes,
    /// Notified when a lane has ended a write.
    pub(super) write_ended: Signal,
    /// Whether the lanes run, and the format allows padding.
    pub(super) may_overlap: AtomicBool,
    /// See [`Wal::overlap_gap`](super::Wal::overlap_gap). Nanoseconds; 0 for `None`.
    pub(super) overlap_gap_nanos: AtomicU64,
    /// The newest segment that is [retired](super::Segments::retire); 0 for none. Older ones count as retired too.
    pub(super) retired_upto: AtomicU64,
    pub(super) own_hard: OwnHard,
    /// True once overwriting a part of a file has failed because the disk is full.
    pub(super) copies_on_write: AtomicBool,
    pub(super) spares: Mutex<Spares>,
    /// The number in the name of the next spare.
    pub(super) serial: AtomicU64,
}

#[derive(Default)]
pub(super) struct Spares {
    pub(super) ready: Vec<Spare>,
    /// Whether the background writer is filling or naming a spare.
    pub(super) is_preparing: bool,
    pub(super) needs: LogNeeds,
}

/// A file that waits to become a segment.
pub(super) struct Spare {
    pub(super) path: PathBuf,
    pub(super) bytes: u64,
    /// See [`Head::is_filled`](super::segment::Head::is_filled).
    pub(super) is_filled: bool,
    pub(super) file: Arc<dyn DiskFile>,
    /// The number in its name, if that is durably the name of a segment. It has no valid head yet.
    pub(super) number: Option<u64>,
}

impl Spare {
    pub(super) fn new(path: PathBuf, bytes: u64, is_filled: bool, file: Arc<dyn DiskFile>) -> Self {
        Self { path, bytes, is_filled, file, number: None }
    }

    /// The number in its name, if it can follow the segment `current` under that name.
    pub(super) fn number_after(&self, current: u64) -> Option<u64> {
        self.number.filter(|number| *number > current)
    }
}

impl Shared {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: WalOptions,
        background: BackgroundHandle,
        fatal: Fatal,
    ) -> Self {
        Self {
            disk,
            dir: dir.to_path_buf(),
            options,
            background,
            fatal,
            index: Mutex::default(),
            queue: Queue::default(),
            may_use_rest: AtomicBool::new(true),
            full: AtomicBool::new(false),
            sync_times: Histogram::new(REPLY_TIMES),
            stalled: AtomicBool::new(false),
            lanes: Lanes::default(),
            write_ended: Signal::default(),
            may_overlap: AtomicBool::new(false),
            overlap_gap_nanos: AtomicU64::new(0),
            retired_upto: AtomicU64::new(0),
            own_hard: OwnHard::default(),
            copies_on_write: AtomicBool::new(false),
            spares: Mutex::default(),
            serial: AtomicU64::new(1),
        }
    }

    /// Ends the log: drops all operations, and reports the error.
    pub(super) fn fail(&self, error: StorageError) {
        self.queue.fail();
        (self.fatal)(error);
    }

    /// Wakes the log thread, wherever it waits for the end of an overlapping write.
    pub(super) fn tell_write_ended(&self) {
        self.write_ended.notify();
        self.queue.nudge();
    }
}
