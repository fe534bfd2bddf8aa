//! A private directory of small text files, each of which is replaced atomically.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, Mode, OFlags};

use super::error::{SetupError, cannot};
use super::open_dir::OpenDir;
use beanpole_system::disk::{Disk, RealDisk, read_small_file};
use beanpole_system::named_path;
use beanpole_system::text::decode;

/// The largest file, bytes.
pub(crate) const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Directory(pub(crate) PathBuf);

impl Directory {
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    pub(crate) fn find(&self, name: &str) -> Result<Option<String>, SetupError> {
        found(self.bytes(name).and_then(|bytes| text_of(&bytes)), &self.path(name))
    }

    /// For a file that a command can replace if it is corrupt.
    pub(crate) fn find_lossy(&self, name: &str) -> Result<Option<String>, SetupError> {
        let text =
            |bytes: Vec<u8>| decode(&bytes).unwrap_or_else(|_| char::REPLACEMENT_CHARACTER.into());
        found(self.bytes(name).map(text), &self.path(name))
    }

    fn bytes(&self, name: &str) -> io::Result<Vec<u8>> {
        OpenDir::open(&self.0)?.read(name.as_ref(), FILE_BYTES_MAX as usize)
    }

    pub(crate) fn read(&self, name: &str) -> Result<String, SetupError> {
        let missing = || cannot("read", &self.path(name))(io::ErrorKind::NotFound.into());
        self.find(name)?.ok_or_else(missing)
    }

    pub(crate) fn write(&self, name: &str, text: &str) -> Result<(), SetupError> {
        create_private_dir(&self.0)?;
        replace(&self.path(name), text, |draft| give_to_owner_of(&self.0, draft))
    }

    /// Like [`Self::write`], on another thread, so that an agent keeps serving while its disk is slow or hangs.
    pub(crate) async fn write_off_thread(
        &self,
        name: &'static str,
        text: &str,
    ) -> Result<(), SetupError> {
        let (dir, text) = (self.clone(), text.to_owned());
        beanpole_system::offload::blocking(move || dir.write(name, &text)).await
    }

    pub(crate) fn remove(&self, name: &str) -> Result<(), SetupError> {
        match OpenDir::open(&self.0).and_then(|dir| dir.remove(name.as_ref())) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(cannot("remove", &self.path(name))),
        }
    }

    /// The contents of a file, which `make` gives if it does not exist yet.
    pub(crate) fn keep(
        &self,
        name: &str,
        make: impl FnOnce() -> Result<String, SetupError>,
    ) -> Result<String, SetupError> {
        if let Some(text) = self.find(name)? {
            return Ok(text);
        }
        let text = make()?;
        self.write(name, &text).map(|()| text)
    }
}

/// Reads the file `name` of a state directory; `None` if it is missing.
///
/// # Errors
///
/// It cannot be read.
pub fn read_state(dir: &Path, name: &str) -> Result<Option<String>, SetupError> {
    Directory(dir.to_owned()).find(name)
}

/// Makes `line` the contents of that file, for the directory's owner. A repetition writes nothing.
///
/// # Errors
///
/// It cannot be written.
pub fn write_state(dir: &Path, name: &str, line: &str) -> Result<(), SetupError> {
    let (dir, text) = (Directory(dir.to_owned()), format!("{line}\n"));
    match dir.find(name) {
        Ok(Some(saved)) if saved == text => Ok(()),
        _ => dir.write(name, &text),
    }
}

/// Removes all files of a state directory.
///
/// # Errors
///
/// It cannot be read, or a file cannot be removed.
pub fn clear_state(dir: &Path) -> Result<(), SetupError> {
    let (names, dir) =
        (RealDisk.list(dir).map_err(cannot("read", dir))?, Directory(dir.to_owned()));
    names.iter().try_for_each(|name| dir.remove(name))
}

pub(crate) fn find_text(path: &Path) -> Result<Option<String>, SetupError> {
    found(read_small_file(path, FILE_BYTES_MAX).and_then(|file| text_of(&file.bytes)), path)
}

fn text_of(bytes: &[u8]) -> io::Result<String> {
    decode(bytes).map_err(|_| io::Error::other("not valid UTF-8"))
}

/// `None` if the file is missing.
fn found(read: io::Result<String>, path: &Path) -> Result<Option<String>, SetupError> {
    match read {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(cannot("read", path)(error)),
    }
}

/// The directory `name` among this user's state: below `$XDG_STATE_HOME/beanpole` or `~/.local/state/beanpole`.
pub fn state_dir(name: &str) -> Option<PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
    Some(
        state
            .or_else(|| Some(std::env::home_dir()?.join(".local/state")))?
            .join("beanpole")
            .join(name),
    )
}

/// Creates `dir` by the rule of [`named_path`], unless it has contents. Only a default directory gets its parents too.
///
/// # Errors
///
/// The rule forbids it, or the disk fails.
pub fn create_dir(dir: &Path) -> Result<(), SetupError> {
    if RealDisk.list(dir).is_ok_and(|names| !names.is_empty()) {
        return Ok(());
    }
    check_new_dir(dir).and_then(|()| RealDisk.create_dir(dir)).map_err(cannot("create", dir))
}

/// Checks the rule of [`create_dir`], and changes nothing.
///
/// # Errors
///
/// As [`named_path::check`].
pub fn check_new_dir(dir: &Path) -> io::Result<()> {
    let Some(state) = state_dir("").filter(|state| dir.starts_with(state)) else {
        return named_path::check(dir);
    };
    // A missing home is as likely to be on an absent volume as any other missing parent.
    let home = std::env::home_dir().filter(|home| state.starts_with(home));
    let top = home.map_or_else(|| state.with_file_name(""), |home| home.join(".local"));
    named_path::check(&top).and_then(|()| named_path::require_mounted(dir))
}

pub(crate) fn create_private_dir(dir: &Path) -> Result<(), SetupError> {
    create_dir(dir)?;
    match rustix::fs::fchmod(OpenDir::open(dir).map_err(cannot("open", dir))?, Mode::RWXU) {
        // The root of a container's volume often belongs to another user. Each secret is a private file anyway.
        Ok(()) | Err(rustix::io::Errno::PERM) => Ok(()),
        Err(error) => Err(cannot("protect", dir)(error.into())),
    }
}

pub(crate) fn require_no_link(path: &Path) -> Result<(), SetupError> {
    match path.is_symlink() {
        true => Err(SetupError::Refused(format!("{} must not be a symbolic link", path.display()))),
        false => Ok(()),
    }
}

/// Locks a directory until the result is dropped.
pub(crate) fn lock_dir(dir: &Path, how: FlockOperation) -> io::Result<OwnedFd> {
    let opened = rustix::fs::open(dir, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    rustix::fs::flock(&opened, how)?;
    Ok(opened)
}

/// Replaces a file atomically and durably. Only its owner can read it.
///
/// # Errors
///
/// The file cannot be written, and is unchanged.
pub fn replace_private(path: &Path, text: &str) -> Result<(), SetupError> {
    replace(path, text, |_| Ok(()))
}

/// Like [`replace_private`]. `prepare` gets the draft, and may change its owner and mode.
pub(crate) fn replace(
    path: &Path,
    text: &str,
    prepare: impl Fn(BorrowedFd<'_>) -> io::Result<()>,
) -> Result<(), SetupError> {
    let name = path.file_name().unwrap_or(OsStr::new(""));
    OpenDir::open(path.parent().unwrap_or(path))
        .and_then(|dir| dir.replace(name, text.as_bytes(), prepare))
        .map_err(cannot("write", path))
}

/// Root may write the files of a service, which must still be able to read them.
pub(crate) fn give_to_owner_of(dir: &Path, file: BorrowedFd<'_>) -> io::Result<()> {
    match rustix::process::geteuid().is_root() {
        true => dir.metadata().and_then(|it| fchown(file, Some(it.uid()), Some(it.gid()))),
        false => Ok(()),
    }
}
