//! A data directory that is made from data which exist elsewhere, for example by an import.
//!
//! It gets its identity last. Until then a file marks it as unfinished, so that no server starts there,
//! and the next attempt begins anew.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::Owner;
use crate::error::{Context, Fault, Part, StorageError};
use crate::identity::{
    FORMAT_NEWEST, Identity, PARTS, UNFINISHED, create, is_there, lock, refuse_foreign_data, write,
};
use beanpole_system::disk::{Disk, DiskLock, remove_if_there, replace_file};

/// A data directory that is being made. If this is dropped before it is finished, its parts are removed.
pub struct Founding {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    lock: Arc<dyn DiskLock>,
    has_old_rules: bool,
    is_finished: bool,
}

impl Founding {
    /// Makes and locks the directory, which must be new. Removes what an unfinished attempt has left.
    ///
    /// # Errors
    /// When the directory has other data or is in use, or an error of the disk.
    pub fn begin(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, StorageError> {
        refuse_data(&*disk, path)?;
        create(&*disk, path)?;
        let lock = lock(&*disk, path)?;
        // Again under the lock: a server may have started here meanwhile.
        refuse_data(&*disk, path)?;
        replace_file(&*disk, path, UNFINISHED, &[]).context(Part::Directory, "write", path)?;
        let founding =
            Self { disk, path: path.to_owned(), lock, has_old_rules: false, is_finished: false };
        founding.remove_parts()?;
        Ok(founding)
    }

    /// The file system.
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk)
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The lock, for a thread that may write after this is dropped.
    pub fn lock(&self) -> Arc<dyn DiskLock> {
        Arc::clone(&self.lock)
    }

    /// Gives the directory the mark [`Identity::has_old_rules`].
    pub fn mark_old_rules(&mut self) {
        self.has_old_rules = true;
    }

    /// Gives the directory to `owner`. All its parts must be durable.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn finish(mut self, owner: Owner) -> Result<(), StorageError> {
        // Its records may be of the newest kinds, and no older version has been here.
        let identity = Identity {
            owner,
            incarnation: 1,
            is_complete: true,
            format: FORMAT_NEWEST,
            has_old_rules: self.has_old_rules,
        };
        write(&*self.disk, &self.path, &identity)?;
        self.is_finished = true;
        // The identity counts more than the mark, so it does not matter when this becomes durable.
        let mark = self.path.join(UNFINISHED);
        remove_if_there(&*self.disk, &mark).context(Part::Directory, "remove", &mark)
    }

    fn remove_parts(&self) -> Result<(), StorageError> {
        for part in PARTS.map(|part| self.path.join(part)) {
            self.disk.remove_dir_all(&part).context(Part::Directory, "remove", &part)?;
        }
        self.disk.sync_dir(&self.path).context(Part::Directory, "sync", &self.path)
    }
}

impl Drop for Founding {
    fn drop(&mut self) {
        // If this fails, the mark stays, and the next attempt removes them.
        if !self.is_finished && self.remove_parts().is_ok() {
            drop(remove_if_there(&*self.disk, &self.path.join(UNFINISHED)));
        }
    }
}

fn refuse_data(disk: &dyn Disk, path: &Path) -> Result<(), StorageError> {
    if is_there(disk, path).context(Part::Directory, "list", path)? {
        return Err(Part::Directory.fault(path, Fault::NotEmpty));
    }
    match refuse_foreign_data(disk, path) {
        Err(StorageError { fault: Fault::Unfinished, .. }) => Ok(()),
        refused => refused,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::DataDirectory;
    use beanpole_testing::sim::{Crash, SimDisk};

    const OWNER: Owner = Owner { cluster: 0xABC, member: 1 };

    fn make(disk: &SimDisk) -> Result<(), StorageError> {
        let path = Path::new("/data");
        let founding = Founding::begin(Arc::new(disk.clone()), path)?;
        for part in PARTS.map(|part| path.join(part)) {
            disk.create_dir(&part).context(Part::Directory, "create", &part)?;
            disk.create(&part.join("file")).context(Part::Directory, "create", &part)?;
            disk.sync_dir(&part).context(Part::Directory, "sync", &part)?;
        }
        founding.finish(OWNER)
    }

    fn open(disk: &SimDisk) -> Result<DataDirectory, StorageError> {
        let newcomer = Owner { cluster: 1, member: 1 };
        DataDirectory::open(Arc::new(disk.clone()), Path::new("/data"), newcomer, false)
    }

    #[test]
    fn a_crash_at_any_moment_leaves_all_or_nothing_and_the_next_attempt_succeeds() {
        let mut outcomes = [0; 3];
        for changes in 0..60 {
            for crash in [Crash::LoseAll, Crash::KeepAll, Crash::Random { seed: changes }] {
                let disk = SimDisk::new();
                disk.power_off_after(changes);
                let made = make(&disk);
                let after = disk.crash(crash);
                match open(&after.crash(Crash::KeepAll)) {
                    Ok(directory) if directory.identity().owner == OWNER => {
                        let files = PARTS.map(|part| Path::new("/data").join(part).join("file"));
                        assert!(files.iter().all(|file| after.open(file).is_ok()), "{changes}");
                        outcomes[0] += 1;
                        continue;
                    }
                    // A new queue in an empty directory.
                    Ok(_) => {
                        let names = after.list(Path::new("/data")).unwrap_or_default();
                        let is_data = |name: &String| name != "lock" && !name.ends_with(".new");
                        assert!(!names.iter().any(is_data), "{changes}: {names:?}");
                        outcomes[1] += 1;
                    }
                    Err(error) => {
                        assert!(matches!(error.fault, Fault::Unfinished), "{changes}: {error}");
                        outcomes[2] += 1;
                    }
                }
                assert!(made.is_err(), "{changes}");
                make(&after).unwrap();
                assert_eq!(open(&after).unwrap().identity().owner, OWNER);
            }
        }
        assert!(outcomes.iter().all(|count| *count > 0), "{outcomes:?}");
    }

    #[test]
    fn an_attempt_that_fails_leaves_an_empty_directory() {
        let disk = SimDisk::new();
        let founding = Founding::begin(Arc::new(disk.clone()), Path::new("/data")).unwrap();
        disk.create_dir(Path::new("/data/wal")).unwrap();
        drop(founding);
        assert_eq!(disk.list(Path::new("/data")).unwrap(), ["lock"]);
    }

    #[test]
    fn a_directory_with_data_is_refused() {
        let disk = SimDisk::new();
        make(&disk).unwrap();
        assert!(matches!(make(&disk), Err(StorageError { fault: Fault::NotEmpty, .. })));
        let disk = SimDisk::new();
        disk.create_dir(Path::new("/data/wal")).unwrap();
        assert!(matches!(make(&disk), Err(StorageError { fault: Fault::NoIdentity { .. }, .. })));
    }
}
