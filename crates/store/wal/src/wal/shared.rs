//! The state that callers, the log thread and the background writer share, and the spare files.
//!
//! A *spare* is a file that waits to become a segment. The background writer fills spares with
//! zeros, and segments whose entries are all purged become spares again.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;

use super::hard::OwnHard;
use super::index::Index;
use super::lanes::Lanes;
use super::queue::Queue;
use super::segment::{self, Segment};
use super::{Fatal, WalOptions};
use crate::background::{BackgroundHandle, Job, Lane, Step, ZeroFill};
use crate::error::{Context, Fault, Part, StorageError};
use crate::reserve::Reserve;
use beanpole_system::disk::{Disk, DiskFile, is_full, remove_if_there};
use beanpole_system::draft::DraftFile;
use beanpole_system::histogram::{Histogram, REPLY_TIMES};
use beanpole_system::worker::Signal;

/// The interval of checks for free space on a full disk.
pub(super) const ROOM_RETRY_EVERY: Duration = Duration::from_millis(100);

/// If there is not enough space for so many segments, shorter ones are made. A segment is recycled
/// only as a whole, so a few long ones would fill the disk.
const FILES_MIN: u64 = 4;

/// A borrowed segment has the first of these parts of the usual least length that fits. Even a very short one lets the
/// log leave its last segment, which can then be recycled.
const BORROWED_PARTS: [u64; 3] = [1, 4, 16];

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
    /// See [`Wal::count_checkpoint_reserve`](super::Wal::count_checkpoint_reserve).
    pub(super) checkpoint_reserve: OnceLock<Arc<Reserve>>,
    /// See [`Wal::set_may_borrow`](super::Wal::set_may_borrow).
    pub(super) may_borrow: AtomicBool,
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
    /// Whether the format allows a record to have a sum.
    pub(super) may_sum: AtomicBool,
    /// See [`Wal::overlap_gap`](super::Wal::overlap_gap). Nanoseconds; 0 for `None`.
    pub(super) overlap_gap_nanos: AtomicU64,
    /// The newest segment that is [retired](super::Segments::retire); 0 for none. Older ones count as retired too.
    pub(super) retired_upto: AtomicU64,
    pub(super) own_hard: OwnHard,
    /// True once overwriting a part of a file has failed because the disk is full. Then the file
    /// system is copy-on-write, and spares do not help.
    copies_on_write: AtomicBool,
    spares: Mutex<Spares>,
    serial: AtomicU64,
}

#[derive(Default)]
struct Spares {
    ready: Vec<Spare>,
    /// Whether the background writer is filling or naming a spare.
    is_preparing: bool,
}

/// A file that waits to become a segment.
pub(super) struct Spare {
    pub(super) path: PathBuf,
    pub(super) bytes: u64,
    /// See [`Head::is_filled`](segment::Head::is_filled).
    pub(super) is_filled: bool,
    pub(super) file: Arc<dyn DiskFile>,
    /// The number in its name, if that is durably the name of a segment. It has no valid head yet.
    number: Option<u64>,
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
            checkpoint_reserve: OnceLock::new(),
            may_borrow: AtomicBool::new(false),
            full: AtomicBool::new(false),
            sync_times: Histogram::new(REPLY_TIMES),
            stalled: AtomicBool::new(false),
            lanes: Lanes::default(),
            write_ended: Signal::default(),
            may_overlap: AtomicBool::new(false),
            may_sum: AtomicBool::new(false),
            overlap_gap_nanos: AtomicU64::new(0),
            retired_upto: AtomicU64::new(0),
            own_hard: OwnHard::default(),
            copies_on_write: AtomicBool::new(false),
            spares: Mutex::default(),
            serial: AtomicU64::new(1),
        }
    }

    /// Wakes the log thread, wherever it waits for the end of an overlapping write.
    pub(super) fn tell_write_ended(&self) {
        self.write_ended.notify();
        self.queue.nudge();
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

    pub(super) fn free_bytes(&self) -> u64 {
        // Some file systems do not report their size. There only a write finds the disk full.
        self.disk.free_bytes(&self.dir).unwrap_or(u64::MAX)
    }

    /// The free space for the log, without the part that is kept for checkpoints.
    fn room_bytes(&self) -> u64 {
        let kept = self.options.keep_free_bytes.load(Ordering::Relaxed);
        let free = self.free_bytes();
        // Read after the free space, so that a reserve that is released meanwhile does not count twice.
        let reserved = self.checkpoint_reserve.get().map_or(0, |reserve| reserve.held_bytes());
        free.saturating_sub(kept.saturating_sub(reserved))
    }

    /// Whether the log has used up so much free space since `free_before` was measured that it should return a file of
    /// `bytes`. Files that it had before stay, because another program might take their space.
    pub(super) fn has_grown_too_much(&self, free_before: u64, bytes: u64) -> bool {
        free_before.saturating_sub(self.free_bytes()) >= bytes / 2
            && self.room_bytes() / FILES_MIN < bytes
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

    /// Makes or waits for free space after overwriting a file has failed. Called on the log thread.
    pub(super) fn wait_for_overwrite_space(&self) {
        self.stalled.store(true, Ordering::Relaxed);
        if !self.make_overwrite_space() {
            self.queue.block_for_nudge(ROOM_RETRY_EVERY);
        }
    }

    /// Removes the reserve, or else a spare, after overwriting a file has failed: on such a file system they are useless
    /// as segments. Returns whether that has freed space.
    pub(super) fn make_overwrite_space(&self) -> bool {
        self.found_no_overwrite_space();
        if self.reserve.release().is_ok_and(|bytes| bytes > 0) {
            return true;
        }
        let spare = self.spares.lock().ready.pop();
        spare.is_some_and(|spare| self.disk.remove(&spare.path).is_ok())
    }

    /// Notes that the disk is full, and that its file system copies on write.
    pub(super) fn found_no_overwrite_space(&self) {
        self.copies_on_write.store(true, Ordering::Relaxed);
        self.full.store(true, Ordering::Relaxed);
    }

    /// Has the reserve written again, unless the log is living on its space. The reserve can become a segment, so it
    /// must leave the space for checkpoints too, beside a spare that may be made at the same time.
    pub(super) fn refill_reserve(&self) {
        let is_space_in_use =
            self.copies_on_write.load(Ordering::Relaxed) && self.full.load(Ordering::Relaxed);
        if !is_space_in_use && self.room_bytes() / 2 >= self.reserve.wanted_bytes() {
            self.reserve.refill(&self.background);
        }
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

    /// Takes a file for the segment after `current`: a spare that is long enough, else a new file, else the
    /// reserve, else borrowed space. `None` when the disk is full.
    pub(super) fn take_file(
        &self,
        wanted: u64,
        needed: u64,
        current: u64,
    ) -> Result<Option<Spare>, StorageError> {
        if let Some((_, named)) = self.take_named(current, needed) {
            return Ok(Some(named));
        }
        if let Some(ready) = self.take_ready(wanted, needed) {
            return Ok(Some(ready));
        }
        if let Some(bytes) = self.fitting(wanted, needed).filter(|bytes| *bytes >= needed)
            && let Some(made) = self.allocate(bytes)?
        {
            return Ok(Some(made));
        }
        self.full.store(true, Ordering::Relaxed);
        match self.take_reserve(needed)? {
            Some(reserve) => Ok(Some(reserve)),
            None => self.borrow(needed),
        }
    }

    /// Makes one short file in the space that is kept for checkpoints, if that is allowed.
    fn borrow(&self, needed: u64) -> Result<Option<Spare>, StorageError> {
        if !self.may_borrow.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let first = self.options.segment_bytes_first;
        let fitting = || {
            let free = self.free_bytes();
            let lengths = BORROWED_PARTS.map(|part| (first / part).max(needed));
            lengths.into_iter().find(|bytes| *bytes <= free)
        };
        let without_reserve =
            || self.checkpoint_reserve.get()?.release().ok().and_then(|_| fitting());
        let Some(bytes) = fitting().or_else(without_reserve) else { return Ok(None) };
        self.may_borrow.store(false, Ordering::Relaxed);
        self.allocate(bytes)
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
                Ok(file) => return Ok(Some(Spare::new(path, bytes, true, file))),
                Err(error) if is_full(&error) => {}
                Err(error) => return Err(error).context(Part::Log, "zero-fill", &path),
            }
        }
        self.full.store(true, Ordering::Relaxed);
        self.take_reserve(needed)
    }

    /// Takes the spare that is named to follow the segment `current`, if it is long enough. Returns its number too.
    pub(super) fn take_named(&self, current: u64, needed: u64) -> Option<(u64, Spare)> {
        let mut spares = self.spares.lock();
        let mut long = spares.ready.iter().enumerate().filter(|(_, spare)| spare.bytes >= needed);
        let (at, number) = long.find_map(|(at, spare)| Some((at, spare.number_after(current)?)))?;
        Some((number, spares.ready.swap_remove(at)))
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
        Ok(taken.map(|(file, bytes)| Spare::new(path, bytes, false, file)))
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
                Ok(Some(Spare::new(path, bytes, false, file)))
            }
        }
    }

    /// Has the background writer make a spare of the length `wanted`, or a shorter one if the disk
    /// is nearly full. Does nothing if there is one, or it is being made.
    pub(super) fn request_spare(self: &Arc<Self>, wanted: u64) {
        let ready = {
            let spares = self.spares.lock();
            if spares.is_preparing {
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
        self.spares.lock().is_preparing = true;
        let shared = self.clone();
        let filled = Box::new(move |draft| shared.spare_filled(bytes, draft));
        let is_overlapping = self.overlap_gap_nanos.load(Ordering::Relaxed) > 0;
        let job = ZeroFill::new(self.disk.clone(), self.blank_path(), bytes, filled)
            .bypassing_cache(is_overlapping);
        if self.background.try_submit(Lane::Log, Box::new(job)).is_err() {
            self.spares.lock().is_preparing = false;
        }
    }

    /// Has the background writer give a filled spare the name of the segment `number`, unless one is named to follow
    /// the segment `current`. Returns whether that number is used up.
    pub(super) fn request_name(self: &Arc<Self>, wanted: u64, current: u64, number: u64) -> bool {
        let mut spares = self.spares.lock();
        let is_named = |spare: &Spare| spare.number_after(current).is_some();
        if spares.is_preparing || spares.ready.iter().any(is_named) {
            return false;
        }
        let filled = spares.ready.iter().enumerate().filter(|(_, spare)| spare.is_filled);
        let Some((at, _)) = filled.min_by_key(|(_, spare)| spare.bytes.abs_diff(wanted)) else {
            return false;
        };
        let spare = Some(spares.ready.swap_remove(at));
        spares.is_preparing = true;
        drop(spares);
        let job = Box::new(Name { shared: Arc::clone(self), spare, number });
        if let Err(mut job) = self.background.try_submit(Lane::Log, job) {
            job.step();
        }
        true
    }

    /// Gives a spare the name of the segment `number`, which is durable when this returns.
    pub(super) fn name_spare(&self, spare: &mut Spare, number: u64) -> Result<(), StorageError> {
        let path = self.dir.join(segment::name(number));
        self.disk.rename(&spare.path, &path).context_of_change(Part::Log, "rename", &spare.path)?;
        spare.path = path;
        self.disk.sync_dir(&self.dir).context(Part::Log, "sync", &self.dir)?;
        spare.number = Some(number);
        Ok(())
    }

    fn spare_filled(&self, bytes: u64, draft: io::Result<DraftFile>) {
        let path = self.spare_path();
        let renamed = draft.and_then(|mut draft| draft.rename(&path));
        let mut spares = self.spares.lock();
        spares.is_preparing = false;
        match renamed {
            Ok(file) => {
                spares.ready.push(Spare::new(path, bytes, true, file));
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
            self.refill_reserve();
        }
    }

    /// Whether somebody has deleted this file, or cut it to less than `bytes`.
    pub(super) fn is_lost(&self, path: &Path, bytes: u64) -> bool {
        match self.disk.open(path).and_then(|file| file.length()) {
            Ok(length) => length < bytes,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }

    /// Forgets the spares that are lost, because a rollover to one of them would fail.
    pub(super) fn forget_lost_spares(&self) {
        let mut ready = std::mem::take(&mut self.spares.lock().ready);
        ready.retain(|spare| !self.is_lost(&spare.path, spare.bytes));
        self.spares.lock().ready.append(&mut ready);
    }

    pub(super) fn is_retired(&self, segment: &Segment) -> bool {
        segment.number <= self.retired_upto.load(Ordering::Relaxed)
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
        if is_useful && !self.is_retired(&segment) && Arc::strong_count(&segment) == 1 {
            let is_filled = segment.is_filled();
            let path = if is_filled { self.spare_path() } else { self.blank_path() };
            let renamed = self.disk.rename(&segment.path, &path);
            // Somebody may have deleted the file, which no longer matters.
            let is_harmless =
                |error: &io::Error| is_full(error) || error.kind() == io::ErrorKind::NotFound;
            if !renamed.as_ref().is_err_and(is_harmless) {
                renamed.context(Part::Log, "recycle", &segment.path)?;
                let file = self.disk.open(&path).context(Part::Log, "open", &path)?;
                let spare = Spare::new(path, segment.bytes, is_filled, file);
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
            Err(_) => remove_if_there(&*self.disk, &path).context(Part::Log, "remove", &path),
        }
    }
}

/// Names a spare, and puts it back.
struct Name {
    shared: Arc<Shared>,
    spare: Option<Spare>,
    number: u64,
}

impl Job for Name {
    fn step(&mut self) -> Step {
        let (shared, mut spare) = (&self.shared, self.spare.take().expect("it has one step"));
        match shared.name_spare(&mut spare, self.number) {
            // Without its name, it only makes the rollover slower.
            Ok(()) | Err(StorageError { fault: Fault::NoRoom { .. }, .. }) => {
                let mut spares = shared.spares.lock();
                spares.ready.push(spare);
                spares.is_preparing = false;
            }
            Err(error) => {
                shared.queue.fail();
                (shared.fatal)(error);
            }
        }
        Step::Finished { bytes: 0 }
    }
}

struct Remove {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl Job for Remove {
    fn step(&mut self) -> Step {
        if let Err(error) = remove_if_there(&*self.disk, &self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove an old segment");
        }
        Step::Finished { bytes: 0 }
    }
}
