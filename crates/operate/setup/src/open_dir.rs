//! An open directory. Root sets up files in directories that a service's user owns, and that user can put a link in
//! the place of any entry at any moment. So each operation is relative to a descriptor, and a link is followed only in
//! a directory of root or of this process's user.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{AtFlags, FileType, Mode, OFlags};
use rustix::io::Errno;

use beanpole_system::random;

/// How often a draft is written at most. Each writer that starts meanwhile can cost one attempt.
const ATTEMPTS_MAX: usize = 8;

/// The hexadecimal digits that end the name of a draft.
const DRAFT_DIGITS: usize = 16;

#[derive(Debug)]
pub(crate) struct OpenDir(OwnedFd);

impl AsFd for OpenDir {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl OpenDir {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let open = |path: &Path, flags| {
            let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
            rustix::fs::open(path, flags | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())
        };
        let Some((parent, name)) = path.parent().zip(path.file_name()) else {
            return Ok(Self(open(path, OFlags::RDONLY)?));
        };
        Self(open(parent, OFlags::PATH)?).entry(name, OFlags::DIRECTORY).map(Self)
    }

    /// Reads a file of at most `bytes_max` bytes.
    pub(crate) fn read(&self, name: &OsStr, bytes_max: usize) -> io::Result<Vec<u8>> {
        let file = self.entry(name, OFlags::NONBLOCK)?;
        let (mut bytes, mut piece) = (Vec::new(), [0; 4096]);
        while bytes.len() <= bytes_max {
            match rustix::io::read(&file, &mut piece[..])? {
                0 => return Ok(bytes),
                count => bytes.extend_from_slice(&piece[..count]),
            }
        }
        Err(beanpole_system::disk::too_large(bytes_max as u64))
    }

    /// Replaces a file atomically and durably. Only its owner can read it, unless `prepare` changes the draft.
    ///
    /// A running agent and a command can replace the same file at once, so each has a draft of its own.
    pub(crate) fn replace(
        &self,
        name: &OsStr,
        bytes: &[u8],
        prepare: impl Fn(BorrowedFd<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        self.remove_drafts(name)?;
        for _ in 0..ATTEMPTS_MAX {
            let draft = draft_name(name, random::number());
            let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
            let file = rustix::fs::openat(self, &draft, flags, Mode::RUSR | Mode::WUSR)?;
            let mut rest = bytes;
            while !rest.is_empty() {
                rest = &rest[rustix::io::write(&file, rest)?..];
            }
            prepare(file.as_fd())?;
            rustix::fs::fsync(&file)?;
            match rustix::fs::renameat(self, &draft, self, name) {
                // Another process has taken the draft for a leftover.
                Err(Errno::NOENT) => {}
                renamed => return Ok(renamed.and_then(|()| rustix::fs::fsync(self))?),
            }
        }
        Err(io::Error::other("other processes keep replacing it"))
    }

    /// Removes what interrupted or failed writers of this file have left, which may be a secret.
    fn remove_drafts(&self, name: &OsStr) -> io::Result<()> {
        let stem = draft_stem(name);
        for entry in rustix::fs::Dir::read_from(self)? {
            let entry = entry?;
            let found = entry.file_name().to_bytes();
            // Earlier releases had no number.
            let is_draft = found.strip_prefix(stem.as_bytes()).is_some_and(|number| {
                number.is_empty()
                    || number.len() == DRAFT_DIGITS && number.iter().all(u8::is_ascii_hexdigit)
            });
            if is_draft {
                self.unlink(OsStr::from_bytes(found))?;
            }
        }
        Ok(())
    }

    /// Removes a file durably, if it exists.
    pub(crate) fn remove(&self, name: &OsStr) -> io::Result<()> {
        self.unlink(name)?;
        Ok(rustix::fs::fsync(self)?)
    }

    /// Gives the directory and its entries to a user. The targets of links keep their owner.
    pub(crate) fn give_to(&self, user: u32, group: u32) -> io::Result<()> {
        let (user, group) = (rustix::fs::Uid::from_raw(user), rustix::fs::Gid::from_raw(group));
        for entry in rustix::fs::Dir::read_from(self)? {
            let entry = entry?;
            let name = entry.file_name();
            if name != c"." && name != c".." {
                rustix::fs::chownat(
                    self,
                    name,
                    Some(user),
                    Some(group),
                    AtFlags::SYMLINK_NOFOLLOW,
                )?;
            }
        }
        Ok(rustix::fs::fchown(self, Some(user), Some(group))?)
    }

    /// Whether it belongs to root or to this process's user, so that its links may be followed.
    pub(crate) fn is_trusted(&self) -> bool {
        let trusted = [0, rustix::process::geteuid().as_raw()];
        rustix::fs::fstat(self).is_ok_and(|it| trusted.contains(&it.st_uid))
    }

    fn unlink(&self, name: &OsStr) -> io::Result<()> {
        match rustix::fs::unlinkat(self, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn entry(&self, name: &OsStr, flags: OFlags) -> io::Result<OwnedFd> {
        let is_trusted = self.is_trusted();
        let links = if is_trusted { OFlags::empty() } else { OFlags::NOFOLLOW };
        rustix::fs::openat(self, name, flags | links | OFlags::CLOEXEC, Mode::empty()).map_err(
            |error| {
                let found = rustix::fs::statat(self, name, AtFlags::SYMLINK_NOFOLLOW);
                match !is_trusted
                    && found.is_ok_and(|it| FileType::from_raw_mode(it.st_mode).is_symlink())
                {
                    true => io::Error::other("it is a symbolic link in another user's directory"),
                    false => error.into(),
                }
            },
        )
    }
}

fn draft_stem(name: &OsStr) -> OsString {
    Path::new(name).with_added_extension("new").into_os_string()
}

fn draft_name(name: &OsStr, number: u64) -> OsString {
    let mut draft = draft_stem(name);
    draft.push(format!("{number:0DRAFT_DIGITS$x}"));
    draft
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, chown, symlink};

    use super::*;

    #[test]
    fn a_link_is_followed_only_where_no_other_user_can_have_put_it() {
        let root = tempfile::tempdir().unwrap();
        let [data, other] = ["data", "other"].map(|name| root.path().join(name));
        [&data, &other].map(fs::create_dir).into_iter().for_each(Result::unwrap);
        fs::write(other.join("file"), "private").unwrap();
        symlink(&other, data.join("credentials")).unwrap();
        symlink(other.join("file"), data.join("key")).unwrap();
        let read = || OpenDir::open(&data).unwrap().read("key".as_ref(), 100);
        assert_eq!(read().unwrap(), b"private");
        OpenDir::open(&data.join("credentials")).unwrap();
        // Only root can make a directory for another user.
        if chown(&data, Some(1), Some(1)).is_err() {
            return;
        }
        assert!(read().unwrap_err().to_string().contains("symbolic link"));
        let error = OpenDir::open(&data.join("credentials")).unwrap_err();
        assert!(error.to_string().contains("symbolic link"), "{error}");
        OpenDir::open(&data).unwrap().give_to(2, 2).unwrap();
        let owner = |path: &Path| path.metadata().unwrap().uid();
        assert_eq!([&data, &other, &other.join("file")].map(|it| owner(it)), [2, 0, 0]);
    }

    #[test]
    fn a_file_is_replaced_although_another_writer_replaces_it_meanwhile() {
        let root = tempfile::tempdir().unwrap();
        for name in ["members.new", "members.new0123456789abcdef", "members.newest"] {
            fs::write(root.path().join(name), "left").unwrap();
        }
        let (dir, other) = (OpenDir::open(root.path()).unwrap(), std::sync::Once::new());
        let interfere = |_: BorrowedFd<'_>| {
            other.call_once(|| dir.replace("members".as_ref(), b"other", |_| Ok(())).unwrap());
            Ok(())
        };
        dir.replace("members".as_ref(), b"last", interfere).unwrap();
        assert_eq!(fs::read(root.path().join("members")).unwrap(), b"last");
        assert!(root.path().join("members.newest").exists());
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 2);
    }

    #[test]
    fn a_directory_that_is_swapped_for_a_link_after_opening_still_gets_the_file() {
        let root = tempfile::tempdir().unwrap();
        let [own, moved, other] =
            ["credentials", "moved", "other"].map(|name| root.path().join(name));
        [&own, &other].map(fs::create_dir).into_iter().for_each(Result::unwrap);
        let dir = OpenDir::open(&own).unwrap();
        fs::rename(&own, &moved).unwrap();
        symlink(&other, &own).unwrap();
        dir.replace("ca.key".as_ref(), b"key", |_| Ok(())).unwrap();
        assert_eq!(fs::read(moved.join("ca.key")).unwrap(), b"key");
        assert_eq!(fs::read_dir(&other).unwrap().count(), 0);
    }
}
