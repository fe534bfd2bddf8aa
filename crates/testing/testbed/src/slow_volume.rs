//! A disk that is slow but parallel, like a cloud volume: ext4 on a loop device with direct I/O, backed by a
//! FUSE file whose writes, and optionally reads, sleep.
//!
//! A sleep in `fsync` would hide that the file system makes concurrent syncs wait for each other. The FUSE server
//! is a C program that is compiled when it is needed, so that building the workspace does not need libfuse.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::fs::{major, minor, stat};
use tempfile::TempDir;

use super::command::output;
use super::{PATIENCE, Process, run};

/// The size of the file system. Only what is written takes memory.
const VOLUME_BYTES: u64 = 4 << 30;

/// A mounted file system whose contents are in memory. Unmounted when dropped, so drop its users first.
#[derive(Debug)]
pub struct SlowVolume {
    mount_point: PathBuf,
    _server: Process,
    _scratch: TempDir,
}

impl SlowVolume {
    /// Creates and mounts a file system on which each write to the device takes `write_time`.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks: root, loop devices, FUSE, `libfuse3-dev` or `pkg-config`.
    pub fn mount(write_time: Duration) -> Result<Self, String> {
        Self::mount_with_slow_reads(write_time, Duration::ZERO)
    }

    /// Like [`Self::mount`], and each read that misses the page cache takes `read_time`.
    ///
    /// # Errors
    ///
    /// As [`Self::mount`].
    pub fn mount_with_slow_reads(
        write_time: Duration,
        read_time: Duration,
    ) -> Result<Self, String> {
        let scratch = tempfile::tempdir().map_err(|error| error.to_string())?;
        let [fuse, mount_point] = ["fuse", "mounted"].map(|name| scratch.path().join(name));
        for dir in [&fuse, &mount_point] {
            fs::create_dir(dir).map_err(|error| error.to_string())?;
        }
        let server = serve(scratch.path(), &fuse, [write_time, read_time])?;
        let attach = ["--find", "--show", "--direct-io=on", "--sector-size=4096"];
        let device = output(Command::new("losetup").args(attach).arg(fuse.join("volume")));
        // The lazy unmount and the detach take effect with the last user, so only ext4 is left to unmount.
        let unmounted = run(Command::new("umount").arg("-l").arg(&fuse));
        let device = device?;
        let volume = Self { mount_point, _server: server, _scratch: scratch };
        let mounted = run(Command::new("mount").arg(device.trim()).arg(volume.path()));
        let detached = run(Command::new("losetup").args(["--detach", device.trim()]));
        unmounted.and(mounted).and(detached).map(|()| volume)
    }

    /// The directory at which it is mounted.
    pub fn path(&self) -> &Path {
        &self.mount_point
    }

    /// The number of writes that the device has completed.
    ///
    /// # Errors
    ///
    /// The kernel does not report it.
    pub fn writes(&self) -> Result<u64, String> {
        // The kernel counts each flush as a write, too.
        Ok(self.statistic(4)?.saturating_sub(self.statistic(15)?))
    }

    /// The number of reads that the device has completed.
    ///
    /// # Errors
    ///
    /// The kernel does not report it.
    pub fn reads(&self) -> Result<u64, String> {
        self.statistic(0)
    }

    /// A field of the device's `stat` file.
    fn statistic(&self, field: usize) -> Result<u64, String> {
        let device = stat(self.path()).map_err(|error| error.to_string())?.st_dev;
        let path = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
        let text = fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
        let number = text.split_whitespace().nth(field).and_then(|it| it.parse().ok());
        number.ok_or_else(|| format!("{path} has no field {field}"))
    }
}

impl Drop for SlowVolume {
    fn drop(&mut self) {
        // An error here cannot be handled.
        drop(run(Command::new("umount").arg("-l").arg(&self.mount_point)));
    }
}

/// Starts the FUSE server at `fuse`, with an empty ext4 in its file. `times` are those of a write and a read.
fn serve(scratch: &Path, fuse: &Path, times: [Duration; 2]) -> Result<Process, String> {
    let said = |error: std::io::Error| format!("the slow volume: {error}");
    let [source, program, image, log] =
        ["slow_volume.c", "slow_volume", "image", "log"].map(|name| scratch.join(name));
    fs::write(&source, include_str!("slow_volume.c")).map_err(said)?;
    let flags = output(Command::new("pkg-config").args(["--cflags", "--libs", "fuse3"]))?;
    run(Command::new("cc").arg("-o").arg(&program).arg(source).args(flags.split_whitespace()))?;
    File::create(&image).and_then(|file| file.set_len(VOLUME_BYTES)).map_err(said)?;
    // Otherwise the kernel would initialize the file system during the measurement.
    let eager = "lazy_itable_init=0,lazy_journal_init=0";
    run(Command::new("mkfs.ext4").args(["-q", "-F", "-m", "0", "-E", eager]).arg(&image))?;
    let mut command = Command::new(program);
    command.arg(image).arg(fuse).args(times.map(|time| time.as_nanos().to_string()));
    let mut server =
        Process::logging(&mut command, File::create(&log).map_err(said)?).map_err(said)?;
    let ready = server.wait_for(PATIENCE, || fuse.join("volume").exists().then_some(()));
    let printed = || fs::read_to_string(&log).unwrap_or_default();
    ready.map_err(|why| format!("the FUSE server: {why}: {}", printed().trim()))?;
    Ok(server)
}
