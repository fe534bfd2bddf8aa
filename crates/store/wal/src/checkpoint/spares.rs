//! The two *spares*, files that hold space for checkpoints. The caller decides how long they are.
//!
//! A spare keeps its name while a checkpoint overwrites it, so that a crash does not cost its space.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::directory::{Checkpoints, Spares};
use super::format::{FOOTER_BYTES, HEAD_BYTES};
use crate::allocation;
use crate::error::{Context, Part, StorageError};
use beanpole_system::disk::{is_full, remove_if_there};
use beanpole_system::draft::DraftFile;

const NAMES: [&str; 2] = ["spare-1", "spare-2"];

/// Where growing a spare means writing it, one call adds at most so many bytes, because checkpoints wait for it.
const WRITTEN_BYTES_MAX: u64 = 8 << 20;

/// The lengths of the files in the directory of the checkpoints, bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnedFiles {
    /// The spares; 0 for one that does not exist.
    pub spares: [u64; 2],
    /// The newest checkpoints, with the unused rest of their files; 0 for one that does not exist.
    pub kept: [u64; 2],
}

/// Keeps others from changing the spare that is being overwritten.
pub(super) struct SpareInUse(Arc<Spares>);

impl Drop for SpareInUse {
    fn drop(&mut self) {
        *self.0.in_use.lock() = None;
    }
}

impl Checkpoints {
    /// Measures the files. Blocks.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn owned(&self) -> Result<OwnedFiles, StorageError> {
        let _unchanged = self.spares.in_use.lock();
        let mut kept = [0; 2];
        for (length, index) in kept.iter_mut().zip(self.list()?) {
            *length = self.length_of(&self.path(index))?;
        }
        Ok(OwnedFiles { spares: self.spare_lengths()?, kept })
    }

    /// See [`Disk::lacks_inodes`](beanpole_system::disk::Disk::lacks_inodes).
    pub fn lacks_inodes(&self) -> bool {
        self.disk.lacks_inodes(&self.dir)
    }

    /// Sets the length that spares need, bytes. While one is shorter, it is replaced by a longer file of an old checkpoint.
    pub fn set_needed(&self, bytes: u64) {
        self.spares.needed_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Changes the length of a spare from `from` to `to` bytes, or by a part of that. Does nothing if it has changed
    /// meanwhile, or is being overwritten. Blocks.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn resize_spare(&self, spare: usize, from: u64, to: u64) -> Result<(), StorageError> {
        let (in_use, path) = (self.spares.in_use.lock(), self.spare_path(spare));
        if from == to || *in_use == Some(spare) || self.length_of(&path)? != from {
            return Ok(());
        }
        let resized =
            DraftFile::resume(&self.disk, path.clone()).and_then(|draft| match to > from {
                true => allocation::grow(&**draft.file(), to, WRITTEN_BYTES_MAX),
                false => {
                    // A transfer may still read the checkpoint that it was, and must not take zeros for its end.
                    let _ = draft.file().write_all_at(&[0; HEAD_BYTES], 0);
                    draft.file().set_length(to)
                }
            });
        resized.and_then(|()| self.disk.sync_dir(&self.dir)).context(
            Part::Checkpoint,
            "allocate",
            &path,
        )
    }

    /// Removes the file at `path`, in which older releases have kept space for a checkpoint. If the disk has no space for
    /// better ones, it becomes a spare instead.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn adopt_old_reserve(&self, path: &Path) -> Result<(), StorageError> {
        let (length, free) = (self.length_of(path)?, self.free_bytes().unwrap_or(0));
        let adopted = match length > self.length_of(&self.spare_path(0))?.max(free / 4) {
            true => self.disk.rename(path, &self.spare_path(0)),
            false => remove_if_there(&*self.disk, path),
        };
        let adopted =
            adopted.and_then(|()| remove_if_there(&*self.disk, &path.with_extension("new")));
        adopted.context(Part::Checkpoint, "rename", path)
    }

    /// Removes the spares if `bytes` are free only without them. Returns the space that is free then. Blocks.
    pub fn make_room(&self, bytes: u64) -> u64 {
        // If the file system does not tell its free space, a full disk shows by a failed write.
        let free = self.free_bytes().unwrap_or(u64::MAX);
        let in_use = self.spares.in_use.lock();
        let held: u64 = self.spare_lengths().unwrap_or_default().iter().sum();
        if free >= bytes || free + held < bytes || in_use.is_some() {
            return free;
        }
        self.spares.is_lent.store(true, Ordering::Relaxed);
        let remove = |spare| remove_if_there(&*self.disk, &self.spare_path(spare));
        (0..NAMES.len()).try_for_each(remove).map_or(free, |()| free + held)
    }

    /// Whether [`make_room`](Self::make_room) has removed the spares since the last call.
    pub fn has_lent_spares(&self) -> bool {
        self.spares.is_lent.swap(false, Ordering::Relaxed)
    }

    /// Opens the longest spare for overwriting.
    pub(super) fn use_spare(&self) -> Result<(SpareInUse, DraftFile), StorageError> {
        let mut in_use = self.spares.in_use.lock();
        let [first, second] = self.spare_lengths()?;
        let spare = usize::from(second > first);
        let path = self.spare_path(spare);
        let draft = DraftFile::overwrite(&self.disk, path.clone());
        let draft = draft.context(Part::Checkpoint, "open", &path)?;
        *in_use = Some(spare);
        Ok((SpareInUse(Arc::clone(&self.spares)), draft))
    }

    /// Renames a spare or the older checkpoint to `path`, if one has `bytes`.
    pub(super) fn take_spare_as(&self, path: &Path, bytes: u64) -> Result<bool, StorageError> {
        let in_use = self.spares.in_use.lock();
        let spares =
            (0..NAMES.len()).filter(|it| *in_use != Some(*it)).map(|it| self.spare_path(it));
        let older = self.list()?.into_iter().skip(1).map(|index| self.path(index));
        let is_long = |file: &PathBuf| self.length_of(file).is_ok_and(|length| length >= bytes);
        let Some(file) = spares.chain(older).find(is_long) else { return Ok(false) };
        let renamed = self.disk.rename(&file, path).and_then(|()| self.disk.sync_dir(&self.dir));
        renamed.map(|()| true).context(Part::Checkpoint, "rename", &file)
    }

    /// Removes an old or partly received checkpoint, or makes its file a spare.
    pub(super) fn retire(&self, path: PathBuf) -> Result<(), StorageError> {
        let in_use = self.spares.in_use.lock();
        let needed = self.spares.needed_bytes.load(Ordering::Relaxed).min(self.length_of(&path)?);
        let lengths = self.spare_lengths()?.into_iter().zip(0..);
        let shortest = lengths.filter(|(_, spare)| *in_use != Some(*spare)).min();
        let retired = match shortest.filter(|(length, _)| *length < needed) {
            // A start must not find it under its old name once it is overwritten.
            Some((_, spare)) => self
                .disk
                .rename(&path, &self.spare_path(spare))
                .and_then(|()| self.disk.sync_dir(&self.dir)),
            None => remove_if_there(&*self.disk, &path),
        };
        retired.context(Part::Checkpoint, "remove", &path)
    }

    fn spare_path(&self, spare: usize) -> PathBuf {
        self.dir.join(NAMES[spare])
    }

    fn spare_lengths(&self) -> Result<[u64; 2], StorageError> {
        Ok([self.length_of(&self.spare_path(0))?, self.length_of(&self.spare_path(1))?])
    }

    fn length_of(&self, path: &Path) -> Result<u64, StorageError> {
        match self.disk.open(path).and_then(|file| file.length()) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
            length => length.context(Part::Checkpoint, "measure", path),
        }
    }
}

/// Ends a spare that has a whole checkpoint. It keeps up to `kept_bytes_max` of its length, and then ends with a copy of the
/// footer, by which a reader finds the end of the content.
pub(super) fn end_spare(draft: &mut DraftFile, kept_bytes_max: u64) -> io::Result<()> {
    let (file, content) = (Arc::clone(draft.file()), draft.length());
    let length = file.length()?.min(kept_bytes_max);
    if length < content + FOOTER_BYTES as u64 {
        return draft.cut(content);
    }
    let mut footer = [0; FOOTER_BYTES];
    file.read_exact_at(&mut footer, content - FOOTER_BYTES as u64)?;
    match file.write_all_at(&footer, length - FOOTER_BYTES as u64) {
        // Even overwriting needs free space here.
        Err(error) if is_full(&error) => draft.cut(content),
        written => written.and_then(|()| draft.cut(length)),
    }
}
