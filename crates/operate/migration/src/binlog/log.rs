//! The files of a log.

use std::cell::Cell;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use beanpole_system::disk::{Disk, DiskLock, RealDisk, share_posix_lock};

use super::error::LogError;
use super::layout::{LAYOUTS, Layout};
use super::progress::Progress;
use super::record::Record;
use super::window::Window;

const NAME: &str = "binlog.";
const LOCK_NAME: &str = "lock";

/// Records begin after the version.
pub(super) const VERSION_BYTES: u64 = 4;

/// How much is searched for zeros at once, bytes.
const ZEROS_BYTES: u64 = 1 << 16;

/// The log of a beanstalkd that does not run. None can start in the directory until this is dropped.
pub(crate) struct Log {
    pub(super) files: Vec<LogFile>,
    pub(crate) progress: Progress,
    _lock: Option<Box<dyn DiskLock>>,
}

/// A file of the log.
pub(super) struct LogFile {
    pub(super) number: u32,
    pub(super) path: PathBuf,
    pub(super) length: u64,
    /// The lengths of all files before it, bytes.
    pub(super) start: u64,
    pub(super) kind: Kind,
    /// The end of what is not zero; `None` until it is needed.
    used: Cell<Option<u64>>,
}

/// What the first bytes of a file say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// It has records of this layout.
    Records(Layout),
    /// beanstalkd ended before it wrote the version.
    Unused,
    Unknown(u32),
}

impl Log {
    /// Locks the directory and finds its files. Changes nothing in it.
    ///
    /// # Errors
    ///
    /// [`LogError`].
    pub(crate) fn open(dir: &Path) -> Result<Self, LogError> {
        let names = RealDisk.list(dir).map_err(LogError::io("list", dir))?;
        let mut numbers: Vec<u32> = names.iter().filter_map(|name| number(name)).collect();
        numbers.sort_unstable();
        if numbers.is_empty() {
            return Err(LogError::NoLog(dir.to_owned()));
        }
        let lock = lock(dir)?;
        let (mut files, mut start, mut usual) = (Vec::new(), 0, None);
        for number in numbers {
            let file = LogFile::open(dir, number, start, usual)?;
            start += file.length;
            if let Kind::Records(layout) = file.kind {
                usual = Some(layout);
            }
            files.push(file);
        }
        Ok(Self { files, progress: Progress::new(), _lock: lock })
    }

    /// The lengths of all files, bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.files.last().map_or(0, |last| last.start + last.length)
    }

    /// The number of files.
    pub(crate) fn file_count(&self) -> usize {
        self.files.len()
    }
}

fn lock(dir: &Path) -> Result<Option<Box<dyn DiskLock>>, LogError> {
    let path = dir.join(LOCK_NAME);
    match share_posix_lock(&path) {
        Ok(lock) => Ok(Some(lock)),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Err(LogError::InUse(dir.to_owned())),
        // A copy of the files only: a beanstalkd that runs has made the lock.
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(LogError::io("lock", &path)(error)),
    }
}

impl LogFile {
    fn open(dir: &Path, number: u32, start: u64, usual: Option<Layout>) -> Result<Self, LogError> {
        let path = dir.join(format!("{NAME}{number}"));
        let mut window = Window::open(&path, ZEROS_BYTES as usize)?;
        let length = window.file_length()?;
        let used = Cell::new(None);
        let mut file = Self { number, path, length, start, kind: Kind::Unused, used };
        file.kind = file.identify(&mut window, usual)?;
        Ok(file)
    }

    /// Finds the layout by the first record. If that fits none, it is that of the file before.
    fn identify(&self, window: &mut Window, usual: Option<Layout>) -> Result<Kind, LogError> {
        let mut version = [0; VERSION_BYTES as usize];
        let found = window.at(0, version.len())?;
        version[..found.len()].copy_from_slice(found);
        let version = u32::from_le_bytes(version);
        if version == 0 && self.used()? == 0 {
            return Ok(Kind::Unused);
        }
        let known = usual.into_iter().chain(LAYOUTS).filter(|layout| layout.version == version);
        for layout in known.clone() {
            if Record::read(window, &layout, VERSION_BYTES)?.is_ok() {
                return Ok(Kind::Records(layout));
            }
        }
        Ok(known.into_iter().next().map_or(Kind::Unknown(version), Kind::Records))
    }

    /// The offset behind the last byte that is not zero. beanstalkd fills files with zeros first.
    pub(super) fn used(&self) -> Result<u64, LogError> {
        if let Some(used) = self.used.get() {
            return Ok(used);
        }
        let mut window = Window::open(&self.path, ZEROS_BYTES as usize)?;
        let mut end = self.length;
        while end > 0 {
            let from = end.saturating_sub(ZEROS_BYTES);
            let length = usize::try_from(end - from).expect("it is short");
            let last = window.at(from, length)?.iter().rposition(|byte| *byte != 0);
            end = from + last.map_or(0, |last| last as u64 + 1);
            if last.is_some() {
                break;
            }
        }
        self.used.set(Some(end));
        Ok(end)
    }
}

/// The number in the name of a file of the log.
fn number(name: &str) -> Option<u32> {
    let number: u32 = name.strip_prefix(NAME)?.parse().ok()?;
    (name == format!("{NAME}{number}")).then_some(number)
}
