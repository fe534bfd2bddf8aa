//! A file system for a test: usually ext4 in a file, mounted through a loop device.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate, statvfs, syncfs};
use tempfile::TempDir;

use super::file_system::{FileSystem, mount_image};
use super::{Process, Random, run};

/// `FS_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`: from then on, neither data nor journal is written.
/// This is Python, because an ioctl is unsafe code in Rust.
const SHUTDOWN: &str = "import fcntl, os, struct, sys
fd = os.open(sys.argv[1], os.O_RDONLY)
fcntl.ioctl(fd, 0x8004587d, struct.pack('I', 2))";

/// The last part of the free space, which is filled by writing. The rest is only allocated.
const ROOM_FILLED_BY_WRITES: u64 = 4 << 20;
/// How often [`LoopDisk::keep_full`] takes space that has become free.
const TAKEN_UP_EVERY: Duration = Duration::from_millis(50);
/// How often the file of [`LoopDisk::keep_filling`] grows.
const GROWS_PER_SECOND: u32 = 200;

/// What fills a disk. No file system can compress it.
static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut random = Random::new(0);
    (0..1 << 17).flat_map(|_| random.bits().to_le_bytes()).collect()
});

/// A mounted file system. Unmounted when dropped.
#[derive(Debug)]
pub struct LoopDisk {
    /// The process that serves a FUSE file system.
    daemon: Option<Process>,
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
        Self::mount_with(FileSystem::Ext4, bytes)
    }

    /// Like [`Self::mount`], with another file system than ext4.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub fn mount_with(kind: FileSystem, bytes: u64) -> Result<Self, String> {
        let scratch = tempfile::tempdir().map_err(|error| error.to_string())?;
        let mount_point = scratch.path().join("mounted");
        let (mount, occupant) = (Arc::default(), Mutex::default());
        let mut disk = Self { daemon: None, scratch, mount_point, mount, occupant };
        let file = File::create(disk.image()).map_err(|error| error.to_string())?;
        file.set_len(bytes).map_err(|error| error.to_string())?;
        fs::create_dir(&disk.mount_point).map_err(|error| error.to_string())?;
        disk.daemon = kind.make(&disk.image(), bytes, &disk.mount_point)?;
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
        mount_image(&self.image(), &self.mount_point)
    }

    /// Takes all free space, once: files that are removed later make space again.
    ///
    /// # Errors
    ///
    /// Any error but a full disk.
    pub fn fill(&self) -> Result<(), String> {
        let said = |error: io::Error| format!("cannot fill the disk: {error}");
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
        self.occupy(TAKEN_UP_EVERY, take_up);
        Ok(())
    }

    /// Appends up to 200 MB per second to a file, as a program does to its log, and keeps trying when the disk is full, until
    /// [`drain`](Self::drain).
    pub fn keep_filling(&self, bytes_per_second: u32) {
        let piece = &NOISE[..(bytes_per_second / GROWS_PER_SECOND) as usize];
        self.occupy(Duration::from_secs(1) / GROWS_PER_SECOND, move |file| {
            // Some file systems refuse a write as a whole, and zfs-fuse aborts if only a part of one fits. So no write
            // crosses the end of a page.
            let (start, rest) = piece.split_at(4096 - file.metadata()?.len() as usize % 4096);
            [start].into_iter().chain(rest.chunks(4096)).try_for_each(|it| file.write_all(it))
        });
    }

    fn occupy(
        &self,
        pause: Duration,
        write: impl Fn(&mut File) -> io::Result<()> + Send + 'static,
    ) {
        let occupant = Occupant::start(self.filler(), self.mount.clone(), pause, write);
        *self.occupant.lock().unwrap_or_else(PoisonError::into_inner) = Some(occupant);
    }

    /// Frees the space that [`fill`](Self::fill) and its relatives have taken.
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

    /// The free space that the file system reports.
    ///
    /// # Errors
    ///
    /// The error of the system.
    pub fn free_bytes(&self) -> Result<u64, String> {
        let found = statvfs(&self.mount_point).map_err(|error| error.to_string())?;
        Ok(found.f_bavail * found.f_frsize)
    }

    fn filler(&self) -> PathBuf {
        self.mount_point.join("filler")
    }

    fn image(&self) -> PathBuf {
        self.scratch.path().join("image")
    }
}

impl Occupant {
    fn start(
        filler: PathBuf,
        mount: Arc<Mutex<()>>,
        pause: Duration,
        write: impl Fn(&mut File) -> io::Result<()> + Send + 'static,
    ) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                let mounted = mount.lock().unwrap_or_else(PoisonError::into_inner);
                // This fails if the disk is full, or has lost power. The next round tries again.
                let opened = File::options().create(true).append(true).open(&filler);
                drop(opened.and_then(|mut file| write(&mut file)));
                drop(mounted);
                thread::sleep(pause);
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
fn take_up(file: &mut File) -> io::Result<()> {
    const LARGE: usize = 1 << 20;
    const SMALL: usize = 4096;
    // Returns whether the disk is full before `count` pieces of this size are written.
    let mut fills = |size: usize, count: usize| {
        let written = (0..count)
            .try_for_each(|_| file.write_all(&NOISE[..size]).and_then(|()| file.sync_all()));
        match written {
            Err(error) if error.kind() == ErrorKind::StorageFull => Ok(true),
            written => written.map(|()| false),
        }
    };
    // Small pieces would need minutes for the space that the server frees meanwhile.
    while fills(LARGE, usize::MAX)? && !fills(SMALL, LARGE / SMALL)? {}
    fills(1, 1).map(drop)
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        drop(self.occupant.lock().unwrap_or_else(PoisonError::into_inner).take());
        if let Some(status) = self.daemon.as_mut().and_then(|it| it.wait_for_end(Duration::ZERO)) {
            let log = fs::read_to_string(self.image().with_extension("log")).unwrap_or_default();
            eprintln!("zfs-fuse has ended with {status}: {log}");
        }
        // A lazy unmount completes when the last process has closed its files. An error here cannot be handled.
        // ZFS is mounted on top of a bind mount.
        for _ in 0..=usize::from(self.daemon.take().is_some()) {
            drop(run(Command::new("umount").arg("-l").arg(&self.mount_point)));
        }
    }
}
