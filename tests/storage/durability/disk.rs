//! A file system that loses everything that was not synced: ext4 on a loop device, which `FS_IOC_SHUTDOWN`
//! ends while the server runs.

use std::path::Path;
use std::time::Duration;

use super::rounds::Crash;
use crate::support::{LoopDisk, Server, Target};

/// The size of the disk, which is enough for some rounds.
const DISK_SIZE_BYTES: u64 = 512 * 1024 * 1024;
/// A server has to end within this time after its disk has failed.
const END_WITHIN: Duration = Duration::from_secs(5);

/// A disk for the data of a server.
pub(super) struct Disk {
    target: Target,
    disk: LoopDisk,
}

impl Disk {
    /// Creates and mounts a disk for a server.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub(super) fn mount(target: Target) -> Result<Self, String> {
        let disk = Self { target, disk: LoopDisk::mount(DISK_SIZE_BYTES)? };
        // Tests first whether the kernel has this ioctl.
        disk.disk.shut_down()?;
        disk.disk.mount_again()?;
        Ok(disk)
    }
}

impl Crash for Disk {
    fn data(&self) -> &Path {
        self.disk.path()
    }

    fn crash(&mut self, server: &mut Server) -> Result<(), String> {
        self.disk.shut_down()?;
        // beanstalkd continues without its log.
        if self.target == Target::Beanpole && server.wait_for_end(END_WITHIN).is_none() {
            return Err(format!("the server lives on without a disk; {}", server.log()));
        }
        server.kill();
        self.disk.mount_again()
    }

    fn may_refuse(&self) -> bool {
        true
    }
}
