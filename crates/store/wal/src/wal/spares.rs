//! The *spares*, files that wait to become segments: how the log gets them, and which it keeps.
//!
//! The background writer fills spares with zeros, and segments whose entries are all purged become spares again. The log
//! also owns [`SPARES_MIN`] that are only allocated, and uses those last. It never removes a file that it
//! [needs](Shared::needs), so it can go on in its own files when the disk is full.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::segment::{self, Segment};
use super::shared::{ROOM_RETRY_EVERY, Shared, Spare, Spares};
use super::types::{LogNeeds, OwnedLog};
use crate::allocation;
use crate::background::{Lane, ZeroFill, once};
use crate::error::{Context, Fault, Part, StorageError};
use beanpole_system::btrfs;
use beanpole_system::disk::{DiskFile, is_full, remove_if_there};
use beanpole_system::draft::DraftFile;

/// With these, the log goes on in one file while a checkpoint frees another.
const SPARES_MIN: usize = 2;

/// If there is not enough space for so many segments, shorter ones are made. A segment is recycled
/// only as a whole, so a few long ones would fill the disk.
const FILES_MIN: u64 = 4;

/// The shortest segment, as a part of the first. Even that lets the log leave its last segment, which can then be recycled.
const SHORTEST_PART: u64 = 16;

/// The files of a log, for another thread, which must not keep the log from being closed.
#[derive(Clone)]
pub struct LogFiles(pub(super) Arc<Shared>);

impl LogFiles {
    /// Allocates the spares that the log lacks, as far as the disk allows. A frugal log also gives back the others. Blocks.
    ///
    /// # Errors
    /// An error of the disk, except that it is full.
    pub fn own(&self, needs: LogNeeds) -> Result<OwnedLog, StorageError> {
        let shared = &self.0;
        shared.spares.lock().needs = needs;
        let least = needs.file_bytes.max(shared.options.segment_bytes_first);
        // A filled spare is soon used, and its zeros may hold no space.
        let counts = |spare: &&Spare| {
            (least..=2 * least).contains(&spare.bytes) && (needs.is_frugal || !spare.is_filled)
        };
        let owned = shared.spares.lock().ready.iter().filter(counts).count();
        let mut is_refused = false;
        for _ in owned..SPARES_MIN {
            let hold = |file: &dyn DiskFile| allocation::grow(file, least, least);
            match shared.allocate(least, hold)? {
                Some(spare) => shared.add_spare(spare),
                None => is_refused = true,
            }
        }
        if needs.is_frugal {
            shared.remove_surplus()?;
        }
        let mut lengths = Vec::from_iter(shared.spares.lock().ready.iter().map(|it| it.bytes));
        let is_cramped = is_refused && lengths.len() < SPARES_MIN;
        if is_refused {
            shared.note_refusal();
        }
        lengths.extend(shared.index.lock().segment_lengths().iter().map(|(_, bytes)| bytes));
        lengths.sort_unstable();
        let file_bytes = lengths.iter().rev().nth(1).copied().unwrap_or(0);
        Ok(OwnedLog { file_bytes, is_refused, is_cramped })
    }
}

impl Spares {
    /// Takes the first spare with the lowest `rank` that has `needed` bytes. One without a rank is not taken.
    fn take_best<R: Ord>(
        &mut self,
        needed: u64,
        rank: impl Fn(&Spare) -> Option<R>,
    ) -> Option<Spare> {
        let long = self.ready.iter().enumerate().filter(|(_, spare)| spare.bytes >= needed);
        let (_, at) = long.filter_map(|(at, spare)| Some((rank(spare)?, at))).min()?;
        Some(self.ready.swap_remove(at))
    }
}

impl Shared {
    /// A new path for a spare.
    pub(super) fn spare_path(&self, is_filled: bool) -> PathBuf {
        let name = if is_filled { segment::spare_name } else { segment::blank_name };
        self.dir.join(name(self.serial.fetch_add(1, Ordering::Relaxed)))
    }

    /// Makes all later spare and blank paths have greater numbers than `serial`.
    pub(super) fn spare_names_from(&self, serial: u64) {
        self.serial.fetch_max(serial + 1, Ordering::Relaxed);
    }

    pub(super) fn spare_bytes(&self) -> u64 {
        self.spares.lock().ready.iter().map(|spare| spare.bytes).sum()
    }

    pub(super) fn is_frugal(&self) -> bool {
        self.spares.lock().needs.is_frugal
    }

    /// Whether a frugal log can replace a segment of `bytes` by a much shorter one.
    pub(super) fn can_shorten(&self, bytes: u64) -> bool {
        let spares = self.spares.lock();
        let lengths = self.options.segment_bytes_first..=bytes / FILES_MIN;
        spares.needs.is_frugal && spares.ready.iter().any(|spare| lengths.contains(&spare.bytes))
    }

    /// Whether the log would own too little without a file of `bytes`, which is neither a segment nor a spare.
    pub(super) fn needs(&self, bytes: u64) -> bool {
        let segment_bytes = self.index.lock().state().segment_bytes;
        self.lacks(&self.spares.lock(), segment_bytes, bytes)
    }

    fn lacks(&self, spares: &Spares, segment_bytes: u64, bytes: u64) -> bool {
        let least = spares.needs.file_bytes.max(self.options.segment_bytes_first);
        let lengths = spares.ready.iter().map(|spare| spare.bytes);
        let as_useful = lengths.clone().filter(|other| *other >= least.min(bytes)).count();
        let is_usable = bytes >= self.options.segment_bytes_first / SHORTEST_PART;
        is_usable
            && (as_useful < SPARES_MIN
                || segment_bytes + lengths.sum::<u64>() < spares.needs.total_bytes)
    }

    /// Removes the spares that the log does not need, beginning with the longest.
    fn remove_surplus(&self) -> Result<(), StorageError> {
        let segment_bytes = self.index.lock().state().segment_bytes;
        let mut spares = self.spares.lock();
        spares.ready.sort_by_key(|spare| (spare.bytes, spare.is_filled));
        let mut surplus = Vec::new();
        for at in (0..spares.ready.len()).rev() {
            let spare = spares.ready.remove(at);
            match self.lacks(&spares, segment_bytes, spare.bytes) {
                true => spares.ready.push(spare),
                false => surplus.push(spare.path),
            }
        }
        drop(spares);
        surplus.into_iter().try_for_each(|path| self.remove_later(path))
    }

    /// Keeps a file that a start has found as a spare, or returns it if it is neither needed nor useful.
    pub(super) fn offer_spare(&self, spare: Spare) -> Option<Spare> {
        let is_useful = spare.is_filled && self.is_usual_length(spare.bytes) && self.has_place();
        if !is_useful && !self.needs(spare.bytes) || self.is_outmoded(&spare.path) {
            return Some(spare);
        }
        self.add_spare(spare);
        None
    }

    /// Whether btrfs would treat a new file better. It is worth waiting for space only to get checksums.
    pub(super) fn is_outmoded(&self, path: &Path) -> bool {
        let has_room = || self.room_bytes() / FILES_MIN >= self.options.segment_bytes_first;
        btrfs::lacks_checksums(&*self.disk, path)
            || btrfs::is_still_copied(&*self.disk, path) && has_room()
    }

    /// Removes the spares for which btrfs keeps no checksums, although it should.
    pub(super) fn remove_unchecked_spares(&self) -> Result<(), StorageError> {
        let mut paths = Vec::from_iter(self.spares.lock().ready.iter().map(|it| it.path.clone()));
        paths.retain(|path| btrfs::lacks_checksums(&*self.disk, path));
        let is_unchecked = |spare: &mut Spare| paths.contains(&spare.path);
        let removed = Vec::from_iter(self.spares.lock().ready.extract_if(.., is_unchecked));
        removed.into_iter().try_for_each(|spare| self.remove_later(spare.path))
    }

    fn add_spare(&self, spare: Spare) {
        let mut spares = self.spares.lock();
        spares.ready.push(spare);
        self.full.store(false, Ordering::Relaxed);
    }

    /// Notes that the disk has no space for another spare.
    fn note_refusal(&self) {
        let spares = self.spares.lock();
        self.full.store(spares.ready.is_empty(), Ordering::Relaxed);
    }

    fn has_place(&self) -> bool {
        let spares = self.spares.lock();
        let filled = spares.ready.iter().filter(|spare| spare.is_filled).count();
        !spares.needs.is_frugal && filled < self.options.spares_max
    }

    /// Whether this is a regular length of segments.
    fn is_usual_length(&self, bytes: u64) -> bool {
        let (first, max) = (self.options.segment_bytes_first, self.options.segment_bytes_max);
        let doubles = std::iter::successors(Some(first), |bytes| bytes.checked_mul(2));
        bytes == max || doubles.take_while(|double| *double < max).any(|double| double == bytes)
    }

    /// The free space that the log may try to allocate.
    fn room_bytes(&self) -> u64 {
        let for_overwrites = match self.copies_on_write.load(Ordering::Relaxed) {
            true => FILES_MIN * self.options.segment_bytes_first,
            false => 0,
        };
        // Some file systems do not report their size.
        self.disk.free_bytes(&self.dir).unwrap_or(u64::MAX).saturating_sub(for_overwrites)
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
        self.make_overwrite_space();
        // ZFS frees the blocks of a file a moment after its removal.
        self.queue.block_for_nudge(ROOM_RETRY_EVERY);
    }

    /// Removes a spare after overwriting a file has failed: on such a file system, only its space is of use. Returns
    /// whether there was one.
    pub(super) fn make_overwrite_space(&self) -> bool {
        self.copies_on_write.store(true, Ordering::Relaxed);
        let spare = self.spares.lock().take_best(0, |spare| Some((spare.is_filled, spare.bytes)));
        let is_removed = spare.is_some_and(|spare| self.disk.remove(&spare.path).is_ok());
        self.note_refusal();
        is_removed
    }

    /// Takes a file for the segment after `current`: a filled spare, else a new file, else any spare. `None` when the disk
    /// is full.
    pub(super) fn take_file(
        &self,
        wanted: u64,
        needed: u64,
        current: u64,
    ) -> Result<Option<Spare>, StorageError> {
        let allocate = |bytes| {
            self.allocate(bytes, |file| file.allocate(bytes).and_then(|()| file.sync_all()))
        };
        let named = self.take_named(current, needed);
        let mut file = named.or_else(|| self.take_preferred(wanted, needed));
        if file.is_none() {
            file = self.fitting(wanted, needed).map_or(Ok(None), allocate)?;
        }
        file = file.or_else(|| self.take_shortest(needed));
        if file.is_none() && self.may_use_rest.load(Ordering::Relaxed) {
            file = allocate(needed.max(self.options.segment_bytes_first / SHORTEST_PART))?;
        }
        self.full.store(file.is_none(), Ordering::Relaxed);
        Ok(file)
    }

    /// Like [`take_file`](Self::take_file), but fills a new file with zeros first. For a start.
    pub(super) fn take_first_file(
        &self,
        wanted: u64,
        needed: u64,
    ) -> Result<Option<Spare>, StorageError> {
        if let Some(ready) = self.take_preferred(wanted, needed) {
            return Ok(Some(ready));
        }
        let path = self.spare_path(true);
        let draft = ZeroFill::run_now(&self.disk, self.spare_path(false), wanted);
        match draft.and_then(|mut draft| draft.rename(&path)) {
            Ok(file) => Ok(Some(Spare::new(path, wanted, true, file))),
            Err(error) if is_full(&error) => Ok(self.take_shortest(needed)),
            Err(error) => Err(error).context(Part::Log, "zero-fill", &path),
        }
    }

    /// Takes the spare that is named to follow the segment `current`, if it is long enough.
    pub(super) fn take_named(&self, current: u64, needed: u64) -> Option<Spare> {
        self.spares.lock().take_best(needed, |spare| spare.number_after(current).map(drop))
    }

    /// Takes a spare that is better than a new file.
    fn take_preferred(&self, wanted: u64, needed: u64) -> Option<Spare> {
        let mut spares = self.spares.lock();
        let is_frugal = spares.needs.is_frugal;
        let distance = |spare: &Spare| spare.bytes.abs_diff(wanted);
        spares.take_best(needed, |spare| (spare.is_filled || is_frugal).then(|| distance(spare)))
    }

    fn take_shortest(&self, needed: u64) -> Option<Spare> {
        self.spares.lock().take_best(needed, |spare| Some(spare.bytes))
    }

    /// Makes a file that is not filled with zeros, and has `lengthen` give it `bytes`. It is ready at once, but slower
    /// to sync. `None` when the disk is full.
    fn allocate(
        &self,
        bytes: u64,
        lengthen: impl FnOnce(&dyn DiskFile) -> io::Result<()>,
    ) -> Result<Option<Spare>, StorageError> {
        if self.room_bytes() < bytes {
            return Ok(None);
        }
        let path = self.spare_path(false);
        let made = DraftFile::create(&self.disk, path.clone()).and_then(|mut draft| {
            lengthen(&**draft.file())?;
            Ok(draft.keep())
        });
        match made {
            Err(error) if is_full(&error) => Ok(None),
            made => {
                let file = made.context(Part::Log, "allocate", &path)?;
                Ok(Some(Spare::new(path, bytes, false, file)))
            }
        }
    }

    /// Has the background writer fill a spare of the length `wanted`, or a shorter one if the disk
    /// is nearly full. Does nothing if there is one, or it is being made.
    pub(super) fn request_spare(self: &Arc<Self>, wanted: u64) {
        let ready = {
            let spares = self.spares.lock();
            let preferred = spares.ready.iter().filter(|it| it.is_filled || spares.needs.is_frugal);
            let ready = preferred.map(|spare| spare.bytes).max();
            if spares.is_preparing || ready >= Some(wanted) {
                return;
            }
            ready
        };
        let Some(bytes) = self.fitting(wanted, 0).filter(|bytes| ready < Some(*bytes)) else {
            return self.note_refusal();
        };
        self.spares.lock().is_preparing = true;
        let shared = self.clone();
        let filled = Box::new(move |draft| shared.spare_filled(bytes, draft));
        let is_overlapping = self.overlap_gap_nanos.load(Ordering::Relaxed) > 0;
        let job = ZeroFill::new(self.disk.clone(), self.spare_path(false), bytes, filled)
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
        let distance = |spare: &Spare| spare.is_filled.then(|| spare.bytes.abs_diff(wanted));
        let Some(spare) = spares.take_best(0, distance) else { return false };
        spares.is_preparing = true;
        drop(spares);
        let shared = Arc::clone(self);
        let job = once(move || shared.name_and_return(spare, number));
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

    /// Names a spare, and puts it back.
    fn name_and_return(&self, mut spare: Spare, number: u64) {
        match self.name_spare(&mut spare, number) {
            // Without its name, it only makes the rollover slower.
            Ok(()) | Err(StorageError { fault: Fault::NoRoom { .. }, .. }) => {
                let mut spares = self.spares.lock();
                spares.ready.push(spare);
                spares.is_preparing = false;
            }
            Err(error) => self.fail(error),
        }
    }

    fn spare_filled(&self, bytes: u64, draft: io::Result<DraftFile>) {
        let path = self.spare_path(true);
        match draft.and_then(|mut draft| draft.rename(&path)) {
            Ok(file) => self.add_spare(Spare::new(path, bytes, true, file)),
            Err(error) if is_full(&error) => self.note_refusal(),
            Err(source) => {
                self.fail(Part::Log.fault(path, Fault::Io { action: "zero-fill", source }));
            }
        }
        self.spares.lock().is_preparing = false;
        self.queue.nudge();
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
        let file = |spare: &Spare| (spare.path.clone(), spare.bytes);
        let mut lost = Vec::from_iter(self.spares.lock().ready.iter().map(file));
        lost.retain(|(path, bytes)| self.is_lost(path, *bytes));
        self.spares.lock().ready.retain(|spare| !lost.contains(&file(spare)));
    }

    pub(super) fn is_retired(&self, segment: &Segment) -> bool {
        segment.number <= self.retired_upto.load(Ordering::Relaxed)
    }

    /// Makes a purged segment a spare if it is needed or useful, or removes it. Nobody may read it any more.
    pub(super) fn recycle(&self, segment: &Segment, wanted: u64) -> Result<(), StorageError> {
        let is_filled = segment.is_filled();
        let lengths = self.fitting(wanted, 0).unwrap_or(wanted)..=wanted;
        let is_useful = is_filled
            && lengths.contains(&segment.bytes)
            && self.room_bytes() / FILES_MIN >= segment.bytes
            && self.has_place();
        // A damaged file is better than none.
        let is_kept = match self.is_retired(segment) {
            true => self.full.load(Ordering::Relaxed),
            false => (is_useful || self.needs(segment.bytes)) && !self.is_outmoded(&segment.path),
        };
        if is_kept {
            let path = self.spare_path(is_filled);
            let renamed = self.disk.rename(&segment.path, &path);
            // Somebody may have deleted the file, which no longer matters.
            let is_harmless =
                |error: &io::Error| is_full(error) || error.kind() == io::ErrorKind::NotFound;
            if !renamed.as_ref().is_err_and(is_harmless) {
                renamed.context(Part::Log, "recycle", &segment.path)?;
                let file = self.disk.open(&path).context(Part::Log, "open", &path)?;
                self.add_spare(Spare::new(path, segment.bytes, is_filled, file));
                return Ok(());
            }
        }
        self.remove_later(segment.path.clone())
    }

    /// Removes a file on the background thread, because that takes time.
    pub(super) fn remove_later(&self, path: PathBuf) -> Result<(), StorageError> {
        let (disk, old) = (self.disk.clone(), path.clone());
        let job = once(move || {
            if let Err(error) = remove_if_there(&*disk, &old) {
                tracing::warn!(path = %old.display(), %error, "cannot remove an old segment");
            }
        });
        match self.background.try_submit(Lane::Log, job) {
            Ok(()) => Ok(()),
            Err(_) => remove_if_there(&*self.disk, &path).context(Part::Log, "remove", &path),
        }
    }
}
