//! Lets a data directory on a [btrfs] with several disks or copies keep the checksums of that file system.

use std::path::Path;

use crate::error::{Context, Part, StorageError};
use beanpole_system::btrfs;
use beanpole_system::disk::Disk;

/// Replaces the files at and below `names` that 0.7.0 has left without checksums, or that are from before a disk was added.
pub(crate) fn keep_checksums(
    disk: &dyn Disk,
    dir: &Path,
    names: &[&str],
) -> Result<(), StorageError> {
    let Some(real) = disk.machine_path(dir) else { return Ok(()) };
    let restored = btrfs::restore_checksums(&real, names);
    let (files, staying) = restored.context(Part::Directory, "replace the files of", dir)?;
    if files > 0 {
        tracing::info!(target: "beanpole", files, "replaced the files for which btrfs kept no checksums");
    }
    if staying > 0 {
        tracing::warn!(target: "beanpole", files = staying, "the disk is too full to replace the files for which btrfs keeps no checksums. Free disk space, and restart");
    }
    Ok(())
}

/// Has the new files of `dir` and its `folders` keep their checksums, if a disk was added since the start.
///
/// # Errors
/// An error of the disk.
pub fn follow(disk: &dyn Disk, dir: &Path, folders: &[&str]) -> Result<(), StorageError> {
    let Some(real) = disk.machine_path(dir) else { return Ok(()) };
    let dirs = Vec::from_iter(folders.iter().map(|name| real.join(name)).chain([real.clone()]));
    if btrfs::unmark_if_redundant(&dirs).context(Part::Directory, "change", dir)? {
        tracing::warn!(target: "beanpole", "btrfs now has several disks or copies, so new files keep their checksums. The next start replaces the older ones");
    }
    Ok(())
}
