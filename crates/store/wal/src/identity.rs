//! The identity of a data directory, a small file that names its owner, and its lock.
//!
//! A directory whose owner is uncertain is refused: one with data and no identity, with a damaged
//! identity, or with a log of beanstalkd. With `must_exist` an empty directory is refused too: the
//! disk may not be mounted. `founding` makes a directory that has data from its beginning.
//!
//! ```text
//!  0 magic  8     16 cluster 16     40 incarnation  8     52 has old rules 4
//!  8 crc    4     32 member   8     48 is complete  4     56 zero          4
//! 12 format 4                                             60 sum           4, then unused or absent, up to 4,096
//! ```

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::{AccessFlags, faccessat};

use super::Owner;
use crate::error::{Context, Fault, Part, StorageError};
use crate::flipped_bit::{self, Sums};
use crate::head;
use crate::lock::{self, Held, Whereabouts};
use crate::privacy;
use crate::redundancy;
use crate::search::list_if_there;
use beanpole_system::btrfs;
use beanpole_system::bytes_at::{u32_at, u64_at, u128_at};
use beanpole_system::disk::{BLOCK_BYTES, Disk, DiskLock, RealDisk, is_full, replace_file};
use beanpole_system::named_path;

const NAME: &str = "identity";
/// Marks a directory that [`Founding`](crate::founding::Founding) has not finished.
pub(crate) const UNFINISHED: &str = "unfinished";

/// Marks a directory that was found to be an older copy of a member's directory.
const ROLLED_BACK: &str = "rolled-back";

const MAGIC: u64 = u64::from_le_bytes(*b"beanpole");

/// The format that all versions can open.
const FORMAT_FIRST: u32 = 1;

/// The newest format that this version knows. Older versions refuse a directory of this format,
/// because they cannot read all records in it.
pub const FORMAT_NEWEST: u32 = 8;

/// The first format whose blocks have [`Sums`].
const FORMAT_WITH_SUMS: u32 = 8;

const FILE_BYTES: usize = 64;

/// The other parts of a data directory. If one of them is there, the identity must be there too.
pub const PARTS: [&str; 4] = ["wal", "checkpoints", "runs", "catalog"];

/// A data directory. It is locked until this is dropped.
pub struct DataDirectory {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    identity: Identity,
    lock: Arc<Held>,
    sums: Sums,
}

/// The contents of the identity file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster and the member.
    pub owner: Owner,
    /// Counts the starts of this member; 0 before the first. Other members tell its lives apart by
    /// it.
    pub incarnation: u64,
    /// True once all parts of the directory were created. From then on a missing part is an error.
    pub is_complete: bool,
    /// The format of the directory: a version that does not know it refuses to start here.
    pub format: u32,
    /// The tube rules are from before tubes inherited rules, and no declaration has been adapted to that yet. It is
    /// stored here because only this file can be written on a full disk.
    pub has_old_rules: bool,
}

/// True if the directory has an identity, so that it is not new.
///
/// # Errors
///
/// An error of the system. A missing directory is an empty one.
pub fn is_there(disk: &dyn Disk, path: &Path) -> io::Result<bool> {
    Ok(list_if_there(disk, path)?.iter().any(|name| name == NAME))
}

impl DataDirectory {
    /// Opens and locks the directory, and closes it to other users. An empty or missing one is given to `newcomer`, unless
    /// `must_exist`.
    ///
    /// # Errors
    /// When the directory is refused, or an error of the disk. At most the directory and the lock
    /// file were created then.
    pub fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        newcomer: Owner,
        must_exist: bool,
    ) -> Result<Self, StorageError> {
        if !is_there(&*disk, path).context(Part::Directory, "list", path)? {
            refuse_foreign_data(&*disk, path)?;
            if must_exist {
                return Err(Part::Directory.fault(path, Fault::Empty));
            }
            create(&*disk, path)?;
        }
        let lock = hold(&*disk, path)?;
        redundancy::keep_checksums(&*disk, path, &[&[NAME, "credentials"][..], &PARTS].concat())?;
        // Read again under the lock: another server may have started here meanwhile.
        let identity = match read(&*disk, path)? {
            Some(identity) => identity,
            None => {
                refuse_foreign_data(&*disk, path)?;
                let new = Identity {
                    owner: newcomer,
                    incarnation: 0,
                    is_complete: false,
                    format: FORMAT_FIRST,
                    has_old_rules: false,
                };
                write(&*disk, path, &new)?;
                new
            }
        };
        if let Some(real) = disk.machine_path(path) {
            privacy::tighten(&real);
        }
        let opened = Self { disk, path: path.to_path_buf(), identity, lock, sums: Sums::default() };
        opened.follow_format();
        Ok(opened)
    }

    /// Whether its files may have sums, now and after [`Self::raise_format`].
    pub fn sums(&self) -> Sums {
        self.sums.clone()
    }

    /// The owner, the incarnation and the format.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// The lock, for a thread that may write after this is dropped.
    pub fn lock(&self) -> Arc<dyn DiskLock> {
        Arc::clone(&self.lock) as _
    }

    /// Checks that the path still leads to the locked directory, and that no other identity is in it. If it was deleted,
    /// a new one in its place is locked instead, so that the server can save its jobs there. With `may_create`, that one
    /// is created, unless its parent has changed too.
    pub fn locate(&mut self, may_create: bool) -> Whereabouts {
        let (disk, path) = (&*self.disk, &self.path);
        // It may already have small files of this server, such as the progress of the daily verification.
        let is_vacant =
            || matches!(is_there(disk, path), Ok(false)) && refuse_foreign_data(disk, path).is_ok();
        if self.lock.whereabouts(path) == Whereabouts::Deleted && is_vacant() {
            if may_create && self.lock.has_same_parent(disk, path) {
                // After a failure, it is reported as deleted.
                drop(disk.create_dir(path));
            }
            if let Ok(lock) = hold(disk, path) {
                self.lock = lock;
                privacy::tighten(path);
            }
        }
        let is_replaced = || match read(disk, path) {
            Ok(found) => found.is_some_and(|found| found != self.identity),
            Err(error) => matches!(error.fault, Fault::UnknownVersion { .. }),
        };
        match self.lock.whereabouts(path) {
            Whereabouts::InPlace if is_replaced() => Whereabouts::Replaced,
            whereabouts => whereabouts,
        }
    }

    /// Writes the identity again if its file is missing or damaged. Returns whether it had to. The directory must be
    /// [in place](Self::locate), because the path may otherwise lead to that of another server.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn restore_identity(&self) -> Result<bool, StorageError> {
        match read(&*self.disk, &self.path) {
            Ok(Some(_)) => Ok(false),
            Err(error) if !error.is_loss() => Err(error),
            _ => write(&*self.disk, &self.path, &self.identity).map(|()| true),
        }
    }

    /// Like [`Self::restore_identity`], for the lock file.
    ///
    /// # Errors
    /// Another process has locked a new one, or an error of the disk.
    pub fn restore_lock(&self) -> Result<bool, StorageError> {
        locked(self.lock.renew(&*self.disk, &self.path), &self.path)
    }

    /// Checks that a start could write to the directory, its folders and the lock file.
    ///
    /// # Errors
    /// The permissions of one of them forbid that, or its volume is read-only.
    pub fn require_access(&self) -> Result<(), StorageError> {
        let Some(real) = self.disk.machine_path(&self.path) else { return Ok(()) };
        let of_file = AccessFlags::R_OK | AccessFlags::W_OK;
        let folders = [real.clone()].into_iter().chain(PARTS.map(|part| real.join(part)));
        let folders = folders.filter(|it| it.is_dir()).map(|it| (it, of_file | AccessFlags::X_OK));
        folders.chain([(real.join(lock::NAME), of_file)]).try_for_each(|(path, access)| {
            match faccessat(AT_FDCWD, &path, access, AtFlags::AT_EACCESS) {
                // Other errors prove nothing: some containers forbid this system call.
                Err(errno @ (Errno::EACCES | Errno::EROFS)) => {
                    Err(io::Error::from(errno)).context(Part::Directory, "write to", &path)
                }
                _ => Ok(()),
            }
        })
    }

    /// Increments the incarnation. Returns the new one, which is durable.
    ///
    /// # Errors
    /// An error of the disk. It is then unknown which of the two is on the disk, and this member
    /// must send no messages.
    pub fn raise_incarnation(&mut self) -> Result<u64, StorageError> {
        self.raise_incarnation_beyond(0)
    }

    /// Like [`Self::raise_incarnation`], but the new incarnation is greater than `known` too.
    ///
    /// # Errors
    /// As [`Self::raise_incarnation`].
    pub fn raise_incarnation_beyond(&mut self, known: u64) -> Result<u64, StorageError> {
        let incarnation = self.identity.incarnation.max(known) + 1;
        self.replace(Identity { incarnation, ..self.identity })?;
        Ok(incarnation)
    }

    /// Sets [`Identity::is_complete`].
    ///
    /// # Errors
    /// An error of the disk.
    pub fn set_complete(&mut self) -> Result<(), StorageError> {
        self.replace(Identity { is_complete: true, ..self.identity })
    }

    /// Sets [`Identity::has_old_rules`].
    ///
    /// # Errors
    /// An error of the disk.
    pub fn set_old_rules(&mut self, has_old_rules: bool) -> Result<(), StorageError> {
        self.replace(Identity { has_old_rules, ..self.identity })
    }

    /// Raises the format of the directory, so that versions which do not know it refuse to start
    /// here. It is durable when this returns, and must be before anything in that format is
    /// written.
    ///
    /// # Errors
    /// An error of the disk. Nothing in that format may be written then.
    pub fn raise_format(&mut self, format: u32) -> Result<(), StorageError> {
        assert!(format <= FORMAT_NEWEST, "format {format}, known is {FORMAT_NEWEST}");
        self.replace(Identity { format: format.max(self.identity.format), ..self.identity })
    }

    /// Durably marks the directory as an older copy, which must not rejoin its cluster.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn mark_rolled_back(&self) -> Result<(), StorageError> {
        let written = replace_file(&*self.disk, &self.path, ROLLED_BACK, &[]);
        written.context(Part::Directory, "write", &self.path.join(ROLLED_BACK))
    }

    /// True if [`Self::mark_rolled_back`] was ever called.
    pub fn is_rolled_back(&self) -> bool {
        self.disk.open(&self.path.join(ROLLED_BACK)).is_ok()
    }

    /// Durably changes the identity, unless it is the same.
    fn replace(&mut self, identity: Identity) -> Result<(), StorageError> {
        if identity != self.identity {
            write(&*self.disk, &self.path, &identity)?;
            self.identity = identity;
            self.follow_format();
        }
        Ok(())
    }

    fn follow_format(&self) {
        if self.identity.format >= FORMAT_WITH_SUMS {
            self.sums.allow();
        }
    }
}

/// Creates the directory for a new queue, if it is missing.
///
/// # Errors
/// Its parent is missing, its volume is not mounted, or an error of the disk.
pub fn create(disk: &dyn Disk, path: &Path) -> Result<(), StorageError> {
    named_path::create_dir(disk, path).context(Part::Directory, "create", path)
}

/// Refuses a directory without an identity that has data.
///
/// # Errors
/// When it has, or an error of the disk.
pub fn refuse_foreign_data(disk: &dyn Disk, path: &Path) -> Result<(), StorageError> {
    let names = list_if_there(disk, path).context(Part::Directory, "list", path)?;
    if names.iter().any(|name| name == UNFINISHED) {
        return Err(Part::Directory.fault(path, Fault::Unfinished));
    }
    for name in names {
        if name.strip_prefix("binlog.").is_some_and(|number| number.parse::<u64>().is_ok()) {
            return Err(Part::Directory.fault(path, Fault::OfBeanstalkd));
        }
        if PARTS.contains(&name.as_str()) {
            let fault = Fault::NoIdentity { part: path.join(name) };
            return Err(Part::Directory.fault(path.join(NAME), fault));
        }
    }
    Ok(())
}

/// Refuses a directory on the real disk early, without changing or locking it.
///
/// # Errors
///
/// It is in use, belongs to another user, must not be created, or is empty despite `must_exist`. Other problems are left to
/// [`DataDirectory::open`].
pub fn check_before_open(path: &Path, must_exist: bool) -> Result<(), StorageError> {
    if matches!(is_there(&RealDisk, path), Ok(false)) {
        if must_exist {
            refuse_foreign_data(&RealDisk, path)?;
            return Err(Part::Directory.fault(path, Fault::Empty));
        }
        named_path::check(path).context(Part::Directory, "create", path)?;
    }
    let is_refusal = |kind| matches!(kind, ErrorKind::WouldBlock | ErrorKind::PermissionDenied);
    match lock::probe(path) {
        Err(error) if is_refusal(error.kind()) => locked(Err(error), path),
        _ => Ok(()),
    }
}

/// Locks the directory as a running server does.
///
/// # Errors
/// When another server has it, or an error of the disk.
pub fn lock(disk: &dyn Disk, path: &Path) -> Result<Arc<dyn DiskLock>, StorageError> {
    Ok(hold(disk, path)?)
}

fn hold(disk: &dyn Disk, path: &Path) -> Result<Arc<Held>, StorageError> {
    locked(lock::hold(disk, path), path).map(Arc::new)
}

fn locked<T>(result: io::Result<T>, path: &Path) -> Result<T, StorageError> {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err(Part::Directory.fault(path, Fault::Locked))
        }
        result => result.context(Part::Directory, "lock", &path.join(lock::NAME)),
    }
}

/// Reads the identity of a data directory; `None` if it has none.
///
/// # Errors
/// When it is damaged or of a newer version, or an error of the disk.
pub fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Identity>, StorageError> {
    let file = path.join(NAME);
    let opened = match disk.open(&file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened.context(Part::Directory, "open", &file)?,
    };
    let damaged = || Part::Directory.damaged(&file, 0, "invalid contents");
    let mut bytes = [0; FILE_BYTES];
    match opened.read_exact_at(&mut bytes, 0) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Err(damaged()),
        read => read.context(Part::Directory, "read", &file)?,
    }
    // The next start writes the file again.
    flipped_bit::correct_head(&mut bytes);
    let identity = decode(&bytes).ok_or_else(damaged)?;
    if !(FORMAT_FIRST..=FORMAT_NEWEST).contains(&identity.format) {
        let fault = Fault::UnknownVersion { found: identity.format, known: FORMAT_NEWEST };
        return Err(Part::Directory.fault(file, fault));
    }
    Ok(Some(identity))
}

pub(crate) fn write(disk: &dyn Disk, path: &Path, identity: &Identity) -> Result<(), StorageError> {
    let bytes = encode(identity);
    // btrfs keeps a shorter file among its metadata, where it cannot be overwritten on a full disk.
    let mut block = [0; BLOCK_BYTES];
    block[..FILE_BYTES].copy_from_slice(&bytes);
    let written = match replace_file(disk, path, NAME, &block) {
        Err(error) if is_full(&error) && !btrfs::lacks_checksums(disk, &path.join(NAME)) => {
            write_in_place(disk, path, &bytes)
        }
        written => written,
    };
    written.context(Part::Directory, "write", &path.join(NAME))
}

/// Overwrites the file, because a restart must be possible on a full disk. Its content is smaller
/// than a sector, which the disk writes completely or not at all.
fn write_in_place(disk: &dyn Disk, path: &Path, bytes: &[u8; FILE_BYTES]) -> io::Result<()> {
    let file = disk.open(&path.join(NAME))?;
    file.write_all_at(bytes, 0)?;
    file.sync_data()
}

fn encode(identity: &Identity) -> [u8; FILE_BYTES] {
    let mut bytes = [0; FILE_BYTES];
    bytes[12..16].copy_from_slice(&identity.format.to_le_bytes());
    bytes[16..32].copy_from_slice(&identity.owner.cluster.to_le_bytes());
    bytes[32..40].copy_from_slice(&identity.owner.member.to_le_bytes());
    bytes[40..48].copy_from_slice(&identity.incarnation.to_le_bytes());
    bytes[48..52].copy_from_slice(&u32::from(identity.is_complete).to_le_bytes());
    bytes[52..56].copy_from_slice(&u32::from(identity.has_old_rules).to_le_bytes());
    head::seal_with(bytes, MAGIC, identity.format >= FORMAT_WITH_SUMS)
}

fn decode(bytes: &[u8; FILE_BYTES]) -> Option<Identity> {
    head::is_sealed(bytes, MAGIC).then(|| Identity {
        owner: Owner { cluster: u128_at(bytes, 16), member: u64_at(bytes, 32) },
        incarnation: u64_at(bytes, 40),
        is_complete: u32_at(bytes, 48) != 0,
        format: u32_at(bytes, 12),
        has_old_rules: u32_at(bytes, 52) != 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_system::bytes_at::head_crc;
    use beanpole_testing::sim::{Crash, SimDisk};

    const NEWCOMER: Owner = Owner { cluster: 0xABC, member: 4 };

    fn open(disk: &SimDisk, must_exist: bool) -> Result<DataDirectory, StorageError> {
        DataDirectory::open(Arc::new(disk.clone()), Path::new("/data"), NEWCOMER, must_exist)
    }

    fn with_file(name: &str) -> SimDisk {
        let disk = SimDisk::new();
        disk.create_dir(Path::new("/data")).unwrap();
        disk.create(&Path::new("/data").join(name)).unwrap();
        disk
    }

    #[test]
    fn an_incarnation_is_durable_before_it_is_used() {
        let disk = SimDisk::new();
        let mut first = open(&disk, false).unwrap();
        assert_eq!(first.identity().incarnation, 0);
        assert_eq!(first.raise_incarnation().unwrap(), 1);
        first.set_complete().unwrap();
        assert_eq!(first.raise_incarnation().unwrap(), 2);
        let second = open(&disk.crash(Crash::LoseAll), true).unwrap();
        let expected = Identity {
            owner: NEWCOMER,
            incarnation: 2,
            is_complete: true,
            format: 1,
            has_old_rules: false,
        };
        assert_eq!(second.identity(), expected);
    }

    #[test]
    fn a_crash_at_any_moment_leaves_the_old_or_the_new_incarnation() {
        for changes in 0..12 {
            for crash in [Crash::LoseAll, Crash::KeepAll, Crash::Random { seed: changes }] {
                let disk = SimDisk::new();
                open(&disk, false).unwrap().raise_incarnation().unwrap();
                let mut dying = open(&disk, true).unwrap();
                disk.power_off_after(changes);
                let raised = dying.raise_incarnation();
                let after = open(&disk.crash(crash), true).unwrap().identity().incarnation;
                assert!(after == 2 || (raised.is_err() && after == 1), "{changes} {crash:?}");
            }
        }
    }

    #[test]
    fn a_crash_at_any_moment_leaves_the_old_or_the_new_format() {
        for changes in 0..12 {
            for crash in [Crash::LoseAll, Crash::KeepAll, Crash::Random { seed: changes }] {
                let disk = SimDisk::new();
                open(&disk, false).unwrap().raise_incarnation().unwrap();
                let mut dying = open(&disk, true).unwrap();
                disk.power_off_after(changes);
                let raised = dying.raise_format(2);
                let after = open(&disk.crash(crash), true).unwrap().identity();
                assert_eq!((after.owner, after.incarnation), (NEWCOMER, 1));
                let format = after.format;
                assert!(format == 2 || (raised.is_err() && format == 1), "{changes} {crash:?}");
            }
        }
    }

    #[test]
    fn a_format_never_falls_and_a_newer_one_is_refused_by_name() {
        let disk = SimDisk::new();
        let mut directory = open(&disk, false).unwrap();
        assert_eq!(directory.identity().format, 1);
        directory.raise_format(2).unwrap();
        directory.raise_format(1).unwrap();
        directory.raise_incarnation().unwrap();
        drop(directory);
        assert_eq!(open(&disk, true).unwrap().identity().format, 2);
        let file = Path::new("/data/identity");
        disk.edit(file, |bytes| {
            bytes[12] = 9;
            let crc = head_crc(&bytes[..FILE_BYTES]);
            bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        });
        let refused = open(&disk, true).err().unwrap();
        assert!(matches!(refused.fault, Fault::UnknownVersion { found: 9, known: 8 }));
        let text = refused.to_string();
        assert!(text.contains("format version 9, but this beanpole supports at most 8"), "{text}");
    }

    #[test]
    fn a_directory_in_use_is_refused() {
        let disk = SimDisk::new();
        let first = open(&disk, false).unwrap();
        assert!(matches!(open(&disk, false), Err(StorageError { fault: Fault::Locked, .. })));
        drop(first);
        assert!(open(&disk, false).is_ok());
    }

    #[test]
    fn an_empty_directory_is_refused_when_it_must_not_be() {
        assert!(matches!(
            open(&SimDisk::new(), true),
            Err(StorageError { fault: Fault::Empty, .. })
        ));
        assert!(matches!(
            open(&with_file("notes"), true),
            Err(StorageError { fault: Fault::Empty, .. })
        ));
        assert!(open(&with_file("notes"), false).is_ok());
    }

    #[test]
    fn a_log_of_beanstalkd_and_parts_without_identity_are_refused() {
        let refused = open(&with_file("binlog.1"), false);
        assert!(matches!(refused, Err(StorageError { fault: Fault::OfBeanstalkd, .. })));
        for part in PARTS {
            let refused = open(&with_file(part), false);
            assert!(
                matches!(refused, Err(StorageError { fault: Fault::NoIdentity { .. }, .. })),
                "{part}"
            );
        }
    }

    #[test]
    fn one_flipped_bit_is_corrected_and_two_bits_or_a_cut_are_refused() {
        let disk = SimDisk::new();
        open(&disk, false).unwrap().raise_format(FORMAT_WITH_SUMS).unwrap();
        let whole = open(&disk, false).unwrap().identity();
        let file = Path::new("/data/identity");
        let flip = |bit: usize| disk.edit(file, |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
        for bit in 0..FILE_BYTES * 8 {
            let other = (bit + 101) % (FILE_BYTES * 8);
            flip(bit);
            assert_eq!(open(&disk, false).unwrap().identity(), whole, "{bit}");
            flip(other);
            assert!(
                matches!(
                    open(&disk, false),
                    Err(StorageError { fault: Fault::Damaged { .. }, .. })
                ),
                "{bit}"
            );
            flip(bit);
            flip(other);
        }
        assert!(open(&disk, false).is_ok());
        disk.edit(file, |bytes| bytes.truncate(FILE_BYTES - 1));
        assert!(matches!(
            open(&disk, false),
            Err(StorageError { fault: Fault::Damaged { .. }, .. })
        ));
    }
}
