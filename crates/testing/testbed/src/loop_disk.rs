//! A file system for a test: ext4 or btrfs in a file, mounted through a loop device.

use std::fs::{self, File};
use std::io::{ErrorKind, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate, statvfs, syncfs};
use tempfile::TempDir;

use super::run;

/// `FS_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`: from then on, neither data nor journal is written.
/// This is Python, because an ioctl is unsafe code in Rust.
const SHUTDOWN: &str = "import fcntl, os, struct, sys
fd = os.open(sys.argv[1], os.O_RDONLY)
fcntl.ioctl(fd, 0x8004587d, struct.pack('I', 2))";

/// The last part of the free space, which is filled by writing. The rest is only allocated.
const ROOM_FILLED_BY_WRITES: u64 = 4 << 20;
/// How often [`LoopDisk::keep_full`] takes space that has become free.
const TAKEN_UP_EVERY: Duration = Duration::from_millis(50);

/// A mounted file system. Unmounted when dropped.
#[derive(Debug)]
pub struct LoopDisk {
    scratch: TempDir,
    mount_point: PathBuf,
    /// Locked while the file system is mounted again, and while the occupant writes.
    mount: Arc<Mutex<()>>,
    occupant: Mutex<Option<Occupant>>,
}

/// A thread that takes all space that becomes free. Stopped when dropped.
#[derive(Debug)]
struct Occupant {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl LoopDisk {
    /// Creates and mounts a file system of this size. Its file is sparse.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub fn mount(bytes: u64) -> Result<Self, String> {
        // No blocks are reserved for root, because the server may run as root.
        Self::mount_made_by(Command::new("mkfs.ext4").args(["-q", "-F", "-m", "0"]), bytes)
    }

    /// Like [`Self::mount`], with btrfs, which needs free space even to overwrite a file.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub fn mount_btrfs(bytes: u64) -> Result<Self, String> {
        Self::mount_made_by(Command::new("mkfs.btrfs").arg("-q"), bytes)
    }

    fn mount_made_by(mkfs: &mut Command, bytes: u64) -> Result<Self, String> {
        let scratch = tempfile::tempdir().map_err(|error| error.to_string())?;
        let mount_point = scratch.path().join("mounted");
        let (mount, occupant) = (Arc::default(), Mutex::default());
        let disk = Self { scratch, mount_point, mount, occupant };
        let file = File::create(disk.image()).map_err(|error| error.to_string())?;
        file.set_len(bytes).map_err(|error| error.to_string())?;
        fs::create_dir(&disk.mount_point).map_err(|error| error.to_string())?;
        run(mkfs.arg(disk.image()))?;
        disk.mount_image()?;
        Ok(disk)
    }

    /// The directory at which it is mounted.
    pub fn path(&self) -> &Path {
        &self.mount_point
    }

    /// Simulates a power failure: from now on nothing is written, and everything that was not synced is lost
    /// when the file system is mounted again.
    ///
    /// # Errors
    ///
    /// What this machine lacks.
    pub fn shut_down(&self) -> Result<(), String> {
        run(Command::new("python3").args(["-c", SHUTDOWN]).arg(&self.mount_point))?;
        // Some kernels accept the request, but do nothing.
        match File::create(self.mount_point.join("written-without-power")) {
            Ok(_) => Err("the file system goes on after it was shut down".to_owned()),
            Err(_) => Ok(()),
        }
    }

    /// Unmounts and mounts it, as a restart of the machine does.
    ///
    /// # Errors
    ///
    /// The output of the commands.
    pub fn mount_again(&self) -> Result<(), String> {
        let _unused = self.mount.lock().unwrap_or_else(PoisonError::into_inner);
        run(Command::new("umount").arg(&self.mount_point))?;
        // Each mount namespace that another test has made meanwhile has a copy of the mount, and `mount` would attach the
        // same file system again, still shut down. Removing the mount point detaches those copies.
        let renewed =
            fs::remove_dir(&self.mount_point).and_then(|()| fs::create_dir(&self.mount_point));
        renewed.map_err(|error| error.to_string())?;
        self.mount_image()
    }

    /// Takes all free space, once: files that are removed later make space again.
    ///
    /// # Errors
    ///
    /// Any error but a full disk.
    pub fn fill(&self) -> Result<(), String> {
        let said = |error: std::io::Error| format!("cannot fill the disk: {error}");
        let mut file = File::create(self.filler()).map_err(said)?;
        // Allocating is faster than writing. The server may use some of the space meanwhile, so the rest is
        // written.
        let most = self.free_bytes()?.saturating_sub(ROOM_FILLED_BY_WRITES);
        if fallocate(&file, FallocateFlags::empty(), 0, most).is_ok() {
            file.seek(SeekFrom::End(0)).map_err(said)?;
        }
        take_up(&mut file).map_err(said)
    }

    /// Takes all free space, and all that becomes free, until [`drain`](Self::drain).
    ///
    /// # Errors
    ///
    /// As [`fill`](Self::fill).
    pub fn keep_full(&self) -> Result<(), String> {
        self.fill()?;
        let occupant = Occupant::start(self.filler(), self.mount.clone());
        *self.occupant.lock().unwrap_or_else(PoisonError::into_inner) = Some(occupant);
        Ok(())
    }

    /// Frees the space that [`fill`](Self::fill) and [`keep_full`](Self::keep_full) have taken.
    ///
    /// # Errors
    ///
    /// The error of the system.
    pub fn drain(&self) -> Result<(), String> {
        drop(self.occupant.lock().unwrap_or_else(PoisonError::into_inner).take());
        match fs::remove_file(self.filler()) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error.to_string()),
            Err(_) => Ok(()),
            Ok(()) => {
                // btrfs frees the space only with its next commit, up to 30 s later. This fails on a disk without power.
                drop(File::open(&self.mount_point).map(syncfs));
                Ok(())
            }
        }
    }

    fn free_bytes(&self) -> Result<u64, String> {
        let found = statvfs(&self.mount_point).map_err(|error| error.to_string())?;
        Ok(found.f_bavail * found.f_frsize)
    }

    fn filler(&self) -> PathBuf {
        self.mount_point.join("filler")
    }

    fn image(&self) -> PathBuf {
        self.scratch.path().join("image")
    }

    fn mount_image(&self) -> Result<(), String> {
        run(Command::new("mount").args(["-o", "loop"]).arg(self.image()).arg(&self.mount_point))
    }
}

impl Occupant {
    fn start(filler: PathBuf, mount: Arc<Mutex<()>>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                let mounted = mount.lock().unwrap_or_else(PoisonError::into_inner);
                // This fails if the disk is full, or has lost power. The next round tries again.
                let opened = File::options().append(true).open(&filler);
                drop(opened.and_then(|mut file| take_up(&mut file)));
                drop(mounted);
                thread::sleep(TAKEN_UP_EVERY);
            }
        });
        Self { stop, thread: Some(thread) }
    }
}

impl Drop for Occupant {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // The panic hook has reported a panic of the thread.
            drop(thread.join());
        }
    }
}

/// Writes until the disk is full.
fn take_up(file: &mut File) -> std::io::Result<()> {
    for size in [1 << 20, 4096, 1] {
        let piece = vec![1; size];
        loop {
            match file.write_all(&piece).and_then(|()| file.sync_all()) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => break,
                Err(error) => return Err(error),
            }
            if size < 4096 {
                break;
            }
        }
    }
    Ok(())
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        drop(self.occupant.lock().unwrap_or_else(PoisonError::into_inner).take());
        // A lazy unmount completes when the last process has closed its files. An error here cannot be handled.
        drop(run(Command::new("umount").arg("-l").arg(&self.mount_point)));
    }
}
