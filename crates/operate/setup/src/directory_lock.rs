//! Keeps two commands from writing the keys of one directory at the same time.

use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::FlockOperation;

use super::error::{SetupError, cannot};
use super::files::{create_dir, lock_dir};

/// Excludes other setup commands, empty peers and restores until it is dropped.
#[derive(Debug)]
pub(crate) struct DirectoryLock {
    locked: OwnedFd,
    created: Vec<PathBuf>,
}

impl DirectoryLock {
    /// Locks `dir`. If that has to be created, it is removed again unless files were written to it.
    ///
    /// # Errors
    ///
    /// It is locked, or cannot be created.
    pub(crate) fn take(dir: &Path) -> Result<Self, SetupError> {
        let created = dir.ancestors().take_while(|it| !it.exists()).map(Path::to_owned).collect();
        create_dir(dir)?;
        match lock_dir(dir, FlockOperation::NonBlockingLockExclusive) {
            Ok(locked) => Ok(Self { locked, created }),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                Err(SetupError::Refused(format!(
                    "another process is using {}: wait for that command, or stop the member that waits there",
                    dir.display()
                )))
            }
            Err(error) => Err(cannot("lock", dir)(error)),
        }
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // The first directory that is not empty ends this.
        _ = self.created.iter().try_for_each(rustix::fs::rmdir);
        // Closing is not enough: a child that another thread is starting shares the lock until its `exec`.
        _ = rustix::fs::flock(&self.locked, FlockOperation::Unlock);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_ends_although_a_copy_of_its_descriptor_is_open() {
        let dir = tempfile::tempdir().unwrap();
        let lock = DirectoryLock::take(dir.path()).unwrap();
        let _copy = lock.locked.try_clone().unwrap();
        assert!(DirectoryLock::take(dir.path()).is_err());
        drop(lock);
        DirectoryLock::take(dir.path()).unwrap();
    }
}
