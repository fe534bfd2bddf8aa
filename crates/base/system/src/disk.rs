//! The trait [`Disk`], and the real one.
//!
//! Only this file uses `std::fs`. Nothing is buffered here: written bytes are in the page cache
//! when a call returns, and on the disk after a sync. The other implementation is `SimDisk` in
//! `beanpole_testing`, which simulates power failures.

mod small_file;

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rustix::fs::{Advice, FallocateFlags, FlockOperation, Mode, OFlags};
use rustix::io::Errno;

/// How often to try a lock, and the pause in between: two seconds in all. The kernel releases the
/// locks of a killed process only after it has freed its memory.
const LOCK_ATTEMPTS: usize = 100;
const LOCK_RETRY: Duration = Duration::from_millis(20);

/// A server needs a few new files at once, so the last free inodes are of no use.
const INODES_MIN: u64 = 16;

pub use self::small_file::{SmallFile, too_large};

/// The alignment of [direct](DiskFile::open_direct) writes, bytes.
pub const BLOCK_BYTES: usize = 4096;

/// An open file. All offsets and lengths are in bytes.
///
/// Several threads may use it at once, but must not write to overlapping ranges.
pub trait DiskFile: Send + Sync {
    /// Reads from `offset` into `buffer`. Returns the number of bytes read; 0 at the end of the
    /// file.
    ///
    /// # Errors
    /// An error of the system.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes `bytes`, or only the first of them, at `offset`. Returns the number of bytes written.
    ///
    /// # Errors
    /// An error of the system. `StorageFull` when there is no room.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize>;

    /// Makes contents and length durable (fdatasync).
    ///
    /// On ext4 one success is not enough for a new file, or for space that was allocated and never
    /// written: if the journal aborts meanwhile, only the next sync, of any file, reports it. So
    /// the log syncs such a segment twice, and everything else syncs a directory afterwards.
    ///
    /// # Errors
    /// After an error it is unknown what is on the disk. The caller must not try again.
    fn sync_data(&self) -> io::Result<()>;

    /// Makes contents and all metadata durable (fsync).
    ///
    /// # Errors
    /// As [`sync_data`](Self::sync_data).
    fn sync_all(&self) -> io::Result<()>;

    /// The length, bytes.
    ///
    /// # Errors
    /// An error of the system.
    fn length(&self) -> io::Result<u64>;

    /// Truncates the file, or extends it with a hole, which reads as zeros.
    ///
    /// # Errors
    /// An error of the system.
    fn set_length(&self, length: u64) -> io::Result<()>;

    /// Lengthens the file to `length` bytes, and reserves the added space without writing it. The first
    /// write to reserved space is slower than later ones.
    ///
    /// # Errors
    /// `StorageFull` when there is no room.
    fn allocate(&self, length: u64) -> io::Result<()>;

    /// Whether the file has space for its whole length. After [`allocate`](Self::allocate) it may not, as on ZFS.
    fn holds_space(&self) -> bool {
        true
    }

    /// Has the system begin to read the range into its cache. Does not wait for it.
    fn will_read(&self, range: Range<u64>);

    /// Drops the range from the system's cache, except pages that are not yet written to disk.
    fn forget_cached(&self, range: Range<u64>);

    /// Opens this file, which is at `path`, again for writes that bypass the cache. Their offset,
    /// length and address must be multiples of [`BLOCK_BYTES`], or they fail with `InvalidInput`.
    /// A sync of the new handle covers only its own writes.
    ///
    /// # Errors
    /// The file system has no direct I/O, another file is at `path`, or an error of the system.
    fn open_direct(&self, _path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Err(ErrorKind::Unsupported.into())
    }

    /// Fills `buffer` from `offset`.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file is too short; else an error of the system.
    fn read_exact_at(&self, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
        while !buffer.is_empty() {
            let count = self.read_at(buffer, offset)?;
            if count == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            buffer = &mut buffer[count..];
            offset += count as u64;
        }
        Ok(())
    }

    /// Writes all of `bytes` at `offset`.
    ///
    /// # Errors
    /// An error of the system. Any part of the bytes may have been written.
    fn write_all_at(&self, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            let count = self.write_at(bytes, offset)?;
            if count == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
            bytes = &bytes[count..];
            offset += count as u64;
        }
        Ok(())
    }
}

/// A lock that is released when this is dropped.
pub trait DiskLock: Send + Sync {}

/// A file system.
///
/// A new name, a rename and a removal are durable only after [`sync_dir`](Self::sync_dir) of the
/// directory they are in. Only the owner can access a new file or directory, whatever the umask is.
pub trait Disk: Send + Sync {
    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// `NotFound`, or an error of the system.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Creates a new, empty file, and opens it for reading and writing.
    ///
    /// # Errors
    /// `AlreadyExists`, `StorageFull`, or an error of the system.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Renames a file. Replaces a file of the new name atomically.
    ///
    /// # Errors
    /// An error of the system.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file. It can still be read where it is open.
    ///
    /// # Errors
    /// `NotFound`, or an error of the system.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory with its contents, if it exists.
    ///
    /// # Errors
    /// An error of the system.
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// The names in a directory, sorted, without those that are not UTF-8.
    ///
    /// # Errors
    /// `NotFound`, or an error of the system.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates a directory and its missing ancestors, if it does not exist. Their names are durable
    /// when this returns.
    ///
    /// # Errors
    /// An error of the system.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Makes new names, renames and removals in `dir` durable.
    ///
    /// # Errors
    /// As [`DiskFile::sync_data`].
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// The free space for unprivileged users in the file system of `dir`, bytes.
    ///
    /// # Errors
    /// `Unsupported` when the file system does not report its size; else an error of the system.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;

    /// Whether the file system of `dir` has too few inodes left for the files of a server.
    fn lacks_inodes(&self, _dir: &Path) -> bool {
        false
    }

    /// Takes an exclusive lock on a file, and creates the file if needed. Waits up to two seconds.
    ///
    /// # Errors
    /// `WouldBlock` when the file is still locked then; else an error of the system.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>>;

    /// The path of `dir` for libraries that open files themselves; `None` if the disk is simulated.
    fn machine_path(&self, _dir: &Path) -> Option<PathBuf> {
        None
    }
}

/// Whether an error means that the disk or the quota is full, so that it may succeed later.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Whether an error means that the process lacks threads, descriptors or memory, so that it may succeed later.
pub fn is_shortage(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    matches!(errno, Some(Errno::AGAIN | Errno::MFILE | Errno::NFILE | Errno::NOMEM))
}

/// Whether an error can end without a change of the files or the settings, so that a later start may succeed: the disk is
/// full, the process lacks something, or the volume has failed, has turned read-only or is out of reach.
pub fn may_pass(error: &io::Error) -> bool {
    // 74 and 117 are Linux's EBADMSG and EUCLEAN, which last until the file system is checked.
    let of_device = [Errno::IO, Errno::ROFS, Errno::NXIO, Errno::NODEV, Errno::BUSY]
        .into_iter()
        .chain([74, 117].map(Errno::from_raw_os_error));
    // Those of NFS, Ceph and FUSE, whose server is gone.
    let of_network = [
        Errno::STALE,
        Errno::NOLCK,
        Errno::NOTCONN,
        Errno::CONNABORTED,
        Errno::SHUTDOWN,
        Errno::TIMEDOUT,
        Errno::HOSTDOWN,
        Errno::HOSTUNREACH,
    ];
    let is_outage = of_device.chain(of_network).any(|it| Errno::from_io_error(error) == Some(it));
    is_outage || is_full(error) || is_shortage(error)
}

/// Creates the file `name` in `dir` with `contents`, or replaces it atomically. It is durable when
/// this returns. Larger files are written by [`DraftFile`](crate::draft::DraftFile).
///
/// # Errors
/// An error of the disk. The file then has its old or its new contents.
pub fn replace_file(disk: &dyn Disk, dir: &Path, name: &str, contents: &[u8]) -> io::Result<()> {
    let draft = dir.join(format!("{name}.new"));
    remove_if_there(disk, &draft)?;
    let file = disk.create(&draft)?;
    file.write_all_at(contents, 0)?;
    file.sync_all()?;
    disk.rename(&draft, &dir.join(name))?;
    disk.sync_dir(dir)
}

/// Removes a file if it exists.
///
/// # Errors
///
/// An error of the system.
pub fn remove_if_there(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Reads a file of at most `bytes_max` bytes. Unlike [`Disk::open`], needs no write permission.
///
/// # Errors
/// `FileTooLarge`, or an error of the system.
pub fn read_small_file(path: &Path, bytes_max: u64) -> io::Result<SmallFile> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    // An empty buffer would grow in small steps, with a system call for each.
    let mut bytes = Vec::with_capacity(4096);
    file.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(too_large(bytes_max));
    }
    Ok(SmallFile { bytes, mode: metadata.mode() & 0o7777, owner: metadata.uid() })
}

/// Opens an existing file for reading only. Unlike [`Disk::open`], needs no write permission.
///
/// # Errors
/// `NotFound`, or an error of the system.
pub fn open_to_read(path: &Path) -> io::Result<Arc<dyn DiskFile>> {
    Ok(Arc::new(RealFile(File::open(path)?)))
}

/// Opens a file or a pipe for sequential reading.
///
/// # Errors
/// `NotFound`, or an error of the system.
pub fn open_stream(path: &Path) -> io::Result<impl Read + use<>> {
    File::open(path)
}

/// Opens a regular file for reading, with seeks.
///
/// # Errors
/// `NotFound`, or an error of the system.
pub fn open_seekable(path: &Path) -> io::Result<impl Read + io::Seek + use<>> {
    File::open(path)
}

/// Shares the lock of an existing file, which is not changed: [`Disk::lock`] fails as long as this is held.
///
/// # Errors
/// `WouldBlock` when another process has locked it; else an error of the system.
pub fn share_lock(path: &Path) -> io::Result<Box<dyn DiskLock>> {
    let file = File::open(path)?;
    file.try_lock_shared()?;
    Ok(Box::new(file))
}

/// Waits for the lock of an existing file as long as [`Disk::lock`] does, but creates nothing and does not keep it.
///
/// # Errors
/// As [`share_lock`]; for root, only `WouldBlock`.
pub fn probe_lock(path: &Path) -> io::Result<()> {
    let is_root = rustix::process::geteuid().is_root();
    match retry_lock(|| share_lock(path).map(drop)) {
        // On NFS, root may have less access than the user that it is about to become.
        Err(error) if is_root && error.kind() != ErrorKind::WouldBlock => Ok(()),
        result => result,
    }
}

/// Repeats `attempt` for up to two seconds while it fails with `WouldBlock`.
///
/// # Errors
/// The error of the last attempt.
pub fn retry_lock(attempt: impl Fn() -> io::Result<()>) -> io::Result<()> {
    for _ in 0..LOCK_ATTEMPTS {
        match attempt() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(LOCK_RETRY),
            result => return result,
        }
    }
    Err(ErrorKind::WouldBlock.into())
}

/// Takes a shared POSIX lock on an existing file, against other programs that lock it so.
///
/// # Errors
/// `WouldBlock` when another process has locked it; else an error of the system.
pub fn share_posix_lock(path: &Path) -> io::Result<Box<dyn DiskLock>> {
    let file = File::open(path)?;
    match rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
        Err(Errno::ACCESS | Errno::AGAIN) => Err(ErrorKind::WouldBlock.into()),
        locked => Ok(locked.map(|()| Box::new(file))?),
    }
}

/// Creates a file with `contents` that only its owner may read or write.
///
/// # Errors
/// `AlreadyExists`, or an error of the system.
pub fn create_private_file(path: &Path, contents: &[u8]) -> io::Result<()> {
    let mut file = private().write(true).create_new(true).open(path)?;
    file.write_all(contents)?;
    file.sync_all()
}

/// Creates an empty file that another process can append its output to.
///
/// # Errors
/// `AlreadyExists`, or an error of the system.
pub fn create_output_file(path: &Path) -> io::Result<OwnedFd> {
    let file = private().append(true).create_new(true).open(path)?;
    Ok(file.into())
}

/// Sets the permission bits of a file or a directory.
///
/// # Errors
/// An error of the system.
pub fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    Ok(rustix::fs::chmod(path, Mode::from_raw_mode(mode))?)
}

/// The machine's file systems.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

struct RealFile(File);

/// Closing the file releases the lock.
impl DiskLock for File {}

impl Disk for RealDisk {
    fn machine_path(&self, dir: &Path) -> Option<PathBuf> {
        Some(dir.to_path_buf())
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        Ok(Arc::new(RealFile(file)))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = private().read(true).write(true).create_new(true).open(path)?;
        Ok(Arc::new(RealFile(file)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        match fs::remove_dir_all(dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            names.extend(entry?.file_name().into_string().ok());
        }
        names.sort();
        Ok(names)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        if dir.as_os_str().is_empty() || fs::metadata(dir).is_ok_and(|found| found.is_dir()) {
            return Ok(());
        }
        let parent = dir.parent().unwrap_or(Path::new("/"));
        self.create_dir(parent)?;
        match DirBuilder::new().mode(0o700).create(dir) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        self.sync_dir(parent)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        File::open(dir)?.sync_all()
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let found = rustix::fs::statvfs(dir)?;
        if found.f_blocks == 0 {
            // ramfs and some file systems in user space report zero for size and free space.
            return Err(ErrorKind::Unsupported.into());
        }
        Ok(found.f_bavail.saturating_mul(found.f_frsize))
    }

    fn lacks_inodes(&self, dir: &Path) -> bool {
        // A file system without a fixed number reports none at all.
        rustix::fs::statvfs(dir).is_ok_and(|found| found.f_files > 0 && found.f_favail < INODES_MIN)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let file = private().read(true).write(true).create(true).truncate(false).open(path)?;
        retry_lock(|| Ok(file.try_lock()?))?;
        Ok(Box::new(file))
    }
}

impl DiskFile for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        retry_interrupted(|| self.0.read_at(buffer, offset))
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        retry_interrupted(|| self.0.write_at(bytes, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        // XFS wants free space for the whole range, even for the part that the file has already.
        let old = self.length()?;
        if length <= old {
            return Ok(());
        }
        match rustix::fs::fallocate(&self.0, FallocateFlags::empty(), old, length - old) {
            // Some file systems cannot reserve space: then only a write can find the disk full.
            Err(Errno::OPNOTSUPP) => self.set_length(length),
            other => Ok(other?),
        }
    }

    fn holds_space(&self) -> bool {
        self.0.metadata().is_ok_and(|found| found.blocks() * 512 >= found.len())
    }

    fn will_read(&self, range: Range<u64>) {
        self.advise(&range, Advice::WillNeed);
    }

    fn forget_cached(&self, range: Range<u64>) {
        self.advise(&range, Advice::DontNeed);
    }

    fn open_direct(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let flags = OFlags::WRONLY | OFlags::DIRECT | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        let inode = |file: &File| file.metadata().map(|found| (found.dev(), found.ino()));
        let is_same = inode(&file)? == inode(&self.0)?;
        if is_same { Ok(Arc::new(Self(file))) } else { Err(ErrorKind::NotFound.into()) }
    }
}

impl RealFile {
    fn advise(&self, range: &Range<u64>, advice: Advice) {
        // The system takes a length of 0 for "to the end".
        if let Some(length) = NonZeroU64::new(range.end.saturating_sub(range.start)) {
            // It is only advice: where a file system does not support it, nothing is wrong.
            let _ = rustix::fs::fadvise(&self.0, range.start, Some(length), advice);
        }
    }
}

/// A umask would not do: it also applies to the socket for clients, and to a program that embeds the server.
fn private() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

fn retry_interrupted(mut call: impl FnMut() -> io::Result<usize>) -> io::Result<usize> {
    loop {
        match call() {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            other => return other,
        }
    }
}

#[cfg(test)]
mod tests;
