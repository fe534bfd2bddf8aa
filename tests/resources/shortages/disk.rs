//! A small disk that a test can fill.

use std::path::PathBuf;

use beanpole_testbed::FileSystem;

use crate::support::{LoopDisk, alone, left_out};

/// A mounted disk. Unmounted when dropped.
pub(super) struct SmallDisk(LoopDisk);

impl SmallDisk {
    /// The data directory.
    pub(super) fn data(&self) -> PathBuf {
        self.0.path().join("data")
    }

    /// Takes all free space.
    pub(super) fn fill(&self) {
        self.0.fill().expect("the disk is ours");
    }

    /// Frees the space that [`fill`](Self::fill) has taken.
    pub(super) fn drain(&self) {
        self.0.drain().expect("it was filled");
    }
}

/// Runs a test with a disk of this size, and no other such test meanwhile. Prints a note that `what` is
/// skipped if this machine cannot have a disk.
pub(super) fn with_small_disk(bytes: u64, what: &str, test: impl FnOnce(&SmallDisk)) {
    with_disk(|| LoopDisk::mount(bytes), what, test);
}

/// Like [`with_small_disk`], with btrfs.
pub(super) fn with_small_btrfs(bytes: u64, what: &str, test: impl FnOnce(&SmallDisk)) {
    with_disk(|| LoopDisk::mount_with(FileSystem::Btrfs, bytes), what, test);
}

fn with_disk(
    mount: impl FnOnce() -> Result<LoopDisk, String>,
    what: &str,
    test: impl FnOnce(&SmallDisk),
) {
    let _alone = alone();
    match mount() {
        Ok(disk) => test(&SmallDisk(disk)),
        Err(why) => left_out(&format!("{what}: {why}")),
    }
}
