//! The state that callers, the log thread and the background writer share, and the spare files.
//!
//! A *spare* is a file that waits to become a segment. The background writer fills spares with
//! zeros, and segments whose entries are all purged become spares again.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::index::Index;
use super::lanes::Lanes;
use super::queue::Queue;
use super::segment::{self, Segment};
use super::{Fatal, WalOptions};
use crate::background::{BackgroundHandle, Job, Lane, Step, ZeroFill};
use crate::error::{Context, Fault, Part, StorageError};
use crate::reserve::Reserve;
use beanpole_system::disk::{Disk, DiskFile, is_full};
use beanpole_system::draft::DraftFile;
use beanpole_system::histogram::{Histogram, REPLY_TIMES};
use beanpole_system::worker::Signal;

/// The interval of checks for free space on a full disk.
pub(super) const ROOM_RETRY_EVERY: Duration = Duration::from_millis(100);

/// If there is not enough space for so many segments, shorter ones are made. A segment is recycled
/// only as a whole, so a few long ones would fill the disk.
const FILES_MIN: u64 = 4;

pub(super) struct Shared {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) options: WalOptions,
    pub(super) background: BackgroundHandle,
    pub(super) fatal: Fatal,
    pub(super) index: Mutex<Index>,
    pub(super) queue: Queue,
    /// Becomes the next segment when the disk is full.
    pub(super) reserve: Arc<Reserve>,
    /// Whether the disk is too full for the next segment.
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
    /// True once overwriting a part of a file has failed because the disk is full. Then the file
    /// system is copy-on-write, and spares do not help.
    copies_on_write: AtomicBool,
    spares: Mutex<Spares>,
    serial: AtomicU64,
}

#[derive(Default)]
struct Spares {
    ready: Vec<Spare>,
    is_filling: bool,
}

/// A file that waits to become a segment.
pub(super) struct Spare {
    pub(super) path: PathBuf,
    pub(super) bytes: u64,
    /// See [`Head::is_filled`](segment::Head::is_filled).
    pub(super) is_filled: bool,
    pub(super) file: Arc<dyn DiskFile>,
}

impl Shared {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: WalOptions,
        background: BackgroundHandle,
        fatal: Fatal,
    ) -> Self {
        let reserve = Arc::new(Reserve::new(disk.clone(), dir.join("reserve")));
        Self {
            disk,
            dir: dir.to_path_buf(),
            options,
            background,
            fatal,
            index: Mutex::default(),
            queue: Queue::default(),
            reserve,
            full: AtomicBool::new(false),
            sync_times: Histogram::new(REPLY_TIMES),
            stalled: AtomicBool::new(false),
            lanes: Lanes::default(),
            write_ended: Signal::default(),
            may_overlap: AtomicBool::new(false),
            overlap_gap_nanos: AtomicU64::new(0),
            copies_on_write: AtomicBool::new(false),
            spares: Mutex::default(),
            serial: AtomicU64::new(1),
        }
    }

    /// A new path for a filled spare.
    pub(super) fn spare_path(&self) -> PathBuf {
        self.dir.join(segment::spare_name(self.next_serial()))
    }

    /// A new path for a spare that is not filled, or not yet.
    fn blank_path(&self) -> PathBuf {
        self.dir.join(segment::blank_name(self.next_serial()))
    }

    fn next_serial(&self) -> u64 {
        self.serial.fetch_add(1, Ordering::Relaxed)
    }

    /// Makes all later spare and blank paths have greater numbers than `serial`.
    pub(super) fn spare_names_from(&self, serial: u64) {
        self.serial.fetch_max(serial + 1, Ordering::Relaxed);
    }

    /// See [`Wal::spare_bytes`](super::Wal::spare_bytes).
    pub(super) fn spare_bytes(&self) -> u64 {
        if self.copies_on_write.load(Ordering::Relaxed) {
            return 0;
        }
        self.spares.lock().ready.iter().map(|spare| spare.bytes).sum()
    }

    /// Keeps a file as a spare, or returns it if it is not useful.
    pub(super) fn offer_spare(&self, spare: Spare) -> Option<Spare> {
        let mut spares = self.spares.lock();
        if spares.ready.len() >= self.options.spares_max || !self.is_usual_length(spare.bytes) {
            return Some(spare);
        }
        spares.ready.push(spare);
        None
    }

    /// Whether this is a regular length of segments.
    fn is_usual_length(&self, bytes: u64) -> bool {
        let (first, max) = (self.options.segment_bytes_first, self.options.segment_bytes_max);
        let doubles = std::iter::successors(Some(first), |bytes| bytes.checked_mul(2));
        bytes == max || doubles.take_while(|double| *double < max).any(|double| double == bytes)
    }

    /// The free space for the log, without the part that is kept for checkpoints.
    fn room_bytes(&self) -> u64 {
        let kept = self.options.keep_free_bytes.load(Ordering::Relaxed);
        // Some file systems do not report their size. There only a write finds the disk full.
        let free = self.disk.free_bytes(&self.dir).unwrap_or(u64::MAX);
        free.saturating_sub(kept)
    }

    /// The length for a new segment, from `needed` to `wanted`: the greatest of which [`FILES_MIN`]
    /// fit on the disk, else the smallest if one fits.
    fn fitting(&self, wanted: u64, needed: u64) -> Option<u64> {
        let room = self.room_bytes();
        let least = self.options.segment_bytes_first.max(needed);
        let halves = std::iter::successors(Some(wanted), |bytes| Some(bytes / 2));
        let usual = halves.take_while(|bytes| *bytes == wanted || *bytes >= least);
        let roomy = usual.clone().find(|bytes| room / FILES_MIN >= *bytes);
        roomy.or_else(|| usual.last().filter(|bytes| room >= *bytes))
    }

    /// Makes or waits for free space after overwriting a file has failed. The reserve is removed
    /// first: on such a file system it is useless as a segment. Called on the log thread.
    pub(super) fn wait_for_overwrite_space(&self) {
        self.copies_on_write.store(true, Ordering::Relaxed);
        self.full.store(true, Ordering::Relaxed);
        self.stalled.store(true, Ordering::Relaxed);
        if !self.give_up_reserve() {
            self.queue.block_for_nudge(ROOM_RETRY_EVERY);
        }
    }

    /// Removes the reserve. Returns whether that has freed space.
    pub(super) fn give_up_reserve(&self) -> bool {
        self.reserve.release().is_ok_and(|bytes| bytes > 0)
    }

    /// Removes all spares but one.
    pub(super) fn give_up_spares(&self) {
        let surplus = {
            let mut spares = self.spares.lock();
            let kept = spares.ready.len().min(1);
            spares.ready.split_off(kept)
        };
        for spare in surplus {
            if let Err(error) = self.remove_later(spare.path) {
                tracing::warn!(%error, "cannot remove an unused log file");
            }
        }
    }

    /// Takes a file for the next segment: a spare that is long enough, else a new file, else the
    /// reserve. `None` when the disk is full.
    pub(super) fn take_file(
        &self,
        wanted: u64,
        needed: u64,
    ) -> Result<Option<Spare>, StorageError> {
        if let Some(ready) = self.take_ready(wanted, needed) {
            return Ok(Some(ready));
        }
        if let Some(bytes) = self.fitting(wanted, needed).filter(|bytes| *bytes >= needed)
            && let Some(made) = self.allocate(bytes)?
        {
            return Ok(Some(made));
        }
        self.full.store(true, Ordering::Relaxed);
        self.take_reserve(needed)
    }

    /// Like [`take_file`](Self::take_file), but fills a new file with zeros first. For a start.
    pub(super) fn take_first_file(
        &self,
        wanted: u64,
        needed: u64,
    ) -> Result<Option<Spare>, StorageError> {
        if let Some(ready) = self.take_ready(wanted, needed) {
            return Ok(Some(ready));
        }
        for bytes in [wanted, needed] {
            let path = self.spare_path();
            let draft = ZeroFill::run_now(&self.disk, self.blank_path(), bytes);
            match draft.and_then(|mut draft| draft.rename(&path)) {
                Ok(file) => return Ok(Some(Spare { path, bytes, is_filled: true, file })),
                Err(error) if is_full(&error) => {}
                Err(error) => return Err(error).context(Part::Log, "zero-fill", &path),
            }
        }
        self.full.store(true, Ordering::Relaxed);
        self.take_reserve(needed)
    }

    fn take_ready(&self, wanted: u64, needed: u64) -> Option<Spare> {
        let mut spares = self.spares.lock();
        let same = spares.ready.iter().position(|spare| spare.bytes == wanted);
        let fits = || spares.ready.iter().position(|spare| spare.bytes >= needed);
        same.or_else(fits).map(|position| spares.ready.swap_remove(position))
    }

    fn take_reserve(&self, needed: u64) -> Result<Option<Spare>, StorageError> {
        let path = self.blank_path();
        let taken =
            self.reserve.take_as(needed, &path).context(Part::Log, "use the reserve as", &path)?;
        // The reserve of an earlier process may be incomplete.
        Ok(taken.map(|(file, bytes)| Spare { path, bytes, is_filled: false, file }))
    }

    /// Makes a file that is not filled with zeros. It is ready at once, but slower to sync.
    fn allocate(&self, bytes: u64) -> Result<Option<Spare>, StorageError> {
        let path = self.blank_path();
        let file = match self.disk.create(&path) {
            Err(error) if is_full(&error) => return Ok(None),
            created => created.context(Part::Log, "create", &path)?,
        };
        match file.allocate(bytes).and_then(|()| file.sync_all()) {
            Err(error) if is_full(&error) => {
                self.remove_later(path)?;
                Ok(None)
            }
            allocated => {
                allocated.context(Part::Log, "allocate", &path)?;
                Ok(Some(Spare { path, bytes, is_filled: false, file }))
            }
        }
    }

    /// Has the background writer make a spare of the length `wanted`, or a shorter one if the disk
    /// is nearly full. Does nothing if there is one, or it is being made.
    pub(super) fn request_spare(self: &Arc<Self>, wanted: u64) {
        let ready = {
            let spares = self.spares.lock();
            if spares.is_filling {
                return;
            }
            spares.ready.iter().map(|spare| spare.bytes).max()
        };
        let fitting = if ready >= Some(wanted) { None } else { self.fitting(wanted, 0) };
        let bytes = match (fitting, ready) {
            (Some(bytes), ready) if ready < Some(bytes) => bytes,
            (_, Some(_)) => return self.clear_full(),
            (_, None) => {
                self.full.store(true, Ordering::Relaxed);
                return;
            }
        };
        self.spares.lock().is_filling = true;
        let shared = self.clone();
        let filled = Box::new(move |draft| shared.spare_filled(bytes, draft));
        let is_overlapping = self.overlap_gap_nanos.load(Ordering::Relaxed) > 0;
        let job = ZeroFill::new(self.disk.clone(), self.blank_path(), bytes, filled)
            .bypassing_cache(is_overlapping);
        if self.background.try_submit(Lane::Log, Box::new(job)).is_err() {
            self.spares.lock().is_filling = false;
        }
    }

    fn spare_filled(&self, bytes: u64, draft: io::Result<DraftFile>) {
        let path = self.spare_path();
        let renamed = draft.and_then(|mut draft| draft.rename(&path));
        let mut spares = self.spares.lock();
        spares.is_filling = false;
        match renamed {
            Ok(file) => {
                spares.ready.push(Spare { path, bytes, is_filled: true, file });
                drop(spares);
                self.clear_full();
            }
            Err(error) if is_full(&error) => {
                self.full.store(true, Ordering::Relaxed);
            }
            Err(source) => {
                drop(spares);
                self.queue.fail();
                let fault = Fault::Io { action: "zero-fill", source };
                (self.fatal)(Part::Log.fault(path, fault));
            }
        }
        self.queue.nudge();
    }

    /// Called when there is a spare. Ends the state of a full disk, and refills the reserve.
    fn clear_full(&self) {
        let first = self.options.segment_bytes_first;
        if self.copies_on_write.load(Ordering::Relaxed) && self.fitting(first, first).is_none() {
            self.full.store(true, Ordering::Relaxed);
            return;
        }
        if self.full.swap(false, Ordering::Relaxed) {
            self.reserve.refill(&self.background);
        }
    }

    /// Makes a purged segment a spare if it is useful, or removes it.
    pub(super) fn recycle(&self, segment: Arc<Segment>, wanted: u64) -> Result<(), StorageError> {
        let fitting = self.fitting(wanted, 0).unwrap_or(wanted);
        let room = self.room_bytes();
        let is_useful = {
            let spares = self.spares.lock();
            // On a full disk a spare of any length is useful, but only one: the space of the others
            // is needed for a checkpoint.
            match self.full.load(Ordering::Relaxed) {
                true => spares.ready.is_empty(),
                false => {
                    let is_wanted = (fitting..=wanted).contains(&segment.bytes);
                    let is_first = spares.ready.is_empty();
                    let may_stay = is_first || room / FILES_MIN >= segment.bytes;
                    let has_place = spares.ready.len() < self.options.spares_max;
                    segment.is_filled() && is_wanted && may_stay && has_place
                }
            }
        };
        // A reader may still use the segment. There are no new readers, because the index no longer
        // has it.
        if is_useful && Arc::strong_count(&segment) == 1 {
            let is_filled = segment.is_filled();
            let path = if is_filled { self.spare_path() } else { self.blank_path() };
            let renamed = self.disk.rename(&segment.path, &path);
            if !renamed.as_ref().is_err_and(is_full) {
                renamed.context(Part::Log, "recycle", &segment.path)?;
                let file = segment.file.clone();
                let spare = Spare { path, bytes: segment.bytes, is_filled, file };
                self.spares.lock().ready.push(spare);
                self.clear_full();
                return Ok(());
            }
        }
        self.remove_later(segment.path.clone())
    }

    /// Removes a file on the background thread, because that takes time.
    pub(super) fn remove_later(&self, path: PathBuf) -> Result<(), StorageError> {
        let job = Remove { disk: self.disk.clone(), path: path.clone() };
        match self.background.try_submit(Lane::Log, Box::new(job)) {
            Ok(()) => Ok(()),
            Err(_) => self.disk.remove(&path).context(Part::Log, "remove", &path),
        }
    }
}

struct Remove {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl Job for Remove {
    fn step(&mut self) -> Step {
        if let Err(error) = self.disk.remove(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove an old segment");
        }
        Step::Finished { bytes: 0 }
    }
}
