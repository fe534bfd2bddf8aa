//! A backup as a tar archive: writes one, and unpacks one for reading.

use std::ffi::OsStr;
use std::io::{self, ErrorKind, IsTerminal, Read, Write};
use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};

use super::error::{BackupError, NOTE, failed};
use beanpole_system::disk::{Disk, RealDisk, open_stream};
use beanpole_system::random;
use beanpole_wal::background::PIECE_BYTES_MAX;

/// The path that means standard input or standard output.
pub const STANDARD_STREAM: &str = "-";

/// The subdirectories of a backup.
pub(super) const PARTS: [&str; 2] = ["checkpoints", "runs"];

const UNPACKED_PREFIX: &str = "beanpole-unpacked-";

/// The most padding that is read after the end of an archive, bytes.
const PADDING_BYTES_MAX: u64 = 16 << 20;

/// An archive that is being written.
pub(super) struct ArchiveWriter<'a> {
    /// Dropping a builder writes the end marker, which would make a failed backup a valid archive.
    builder: ManuallyDrop<tar::Builder<&'a mut dyn Write>>,
    /// The modification time of all files, seconds since 1970.
    modified: u64,
}

/// A temporary directory with the files of an archive. It is removed when this is dropped.
pub(super) struct Unpacked {
    pub(super) dir: PathBuf,
}

impl<'a> ArchiveWriter<'a> {
    pub(super) fn new(out: &'a mut dyn Write, modified: u64) -> Self {
        Self { builder: ManuallyDrop::new(tar::Builder::new(out)), modified }
    }

    /// Adds a file. `from` must yield exactly `bytes` bytes, or fail.
    pub(super) fn append(&mut self, path: &Path, bytes: u64, from: impl Read) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes);
        header.set_mode(0o600);
        header.set_mtime(self.modified);
        header.set_uid(rustix::process::geteuid().as_raw().into());
        header.set_gid(rustix::process::getegid().as_raw().into());
        self.builder.append_data(&mut header, path, from)
    }

    /// Writes the end marker.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.builder.finish()?;
        self.builder.get_mut().flush()
    }
}

impl Unpacked {
    /// Whether `path` has the name of such a directory.
    pub(super) fn is_named(path: &Path) -> bool {
        path.file_name().and_then(OsStr::to_str).is_some_and(|it| it.starts_with(UNPACKED_PREFIX))
    }

    /// Creates an empty one in `parent`.
    pub(super) fn empty(parent: &Path) -> Result<Self, BackupError> {
        let dir = parent.join(format!("{UNPACKED_PREFIX}{:016x}", random::number()));
        RealDisk.create_dir(&dir).map_err(failed("create", &dir))?;
        Ok(Self { dir })
    }

    /// Unpacks the archive `from` into a new directory in `parent`.
    pub(super) fn new(from: &Path, parent: &Path) -> Result<Self, BackupError> {
        let input: Box<dyn Read> = match from == Path::new(STANDARD_STREAM) {
            true if io::stdin().is_terminal() => {
                let why = "standard input is a terminal. Redirect it, or name the file";
                return Err(failed("read the archive", from)(io::Error::other(why)));
            }
            true => Box::new(io::stdin().lock()),
            false => Box::new(open_stream(from).map_err(failed("open", from))?),
        };
        let unpacked = Self::empty(parent)?;
        for dir in PARTS.map(|part| unpacked.dir.join(part)) {
            RealDisk.create_dir(&dir).map_err(failed("create", &dir))?;
        }
        let mut archive = tar::Archive::new(input);
        let unreadable = |error| failed("read the archive", from)(explained(error));
        let mut has_note = false;
        for entry in archive.entries().map_err(unreadable)? {
            let mut entry = entry.map_err(unreadable)?;
            let Some(name) = backup_file(&entry) else { continue };
            if unpacked.dir.join(&name).exists() {
                let why = "it has several backups. Unpack it, and name one of them";
                return Err(failed("read the archive", from)(io::Error::other(why)));
            }
            has_note |= name == Path::new(NOTE);
            write_file(&mut entry, &unpacked.dir.join(name), unreadable)?;
        }
        if !has_note {
            return Err(unreadable(ErrorKind::UnexpectedEof.into()));
        }
        // The writer of a pipe would otherwise be killed by SIGPIPE.
        let mut padding = archive.into_inner().take(PADDING_BYTES_MAX);
        io::copy(&mut padding, &mut io::sink()).map_err(unreadable)?;
        Ok(unpacked)
    }
}

impl Drop for Unpacked {
    fn drop(&mut self) {
        // Leftover files only waste space, so they do not make the command fail.
        let _ = RealDisk.remove_dir_all(&self.dir);
    }
}

/// The path of an entry in the backup; `None` if it is not part of one. Leading directories are
/// dropped: `tar -c DIR` adds them, and they could point outside the target.
fn backup_file(entry: &tar::Entry<'_, impl Read>) -> Option<PathBuf> {
    let path = entry.path().ok().filter(|_| entry.header().entry_type().is_file())?;
    let name = path.file_name()?;
    if name == NOTE {
        return Some(name.into());
    }
    let part = path.parent()?.file_name().and_then(OsStr::to_str)?;
    PARTS.contains(&part).then(|| Path::new(part).join(name))
}

fn write_file(
    entry: &mut tar::Entry<'_, impl Read>,
    path: &Path,
    unreadable: impl Fn(io::Error) -> BackupError,
) -> Result<(), BackupError> {
    let file = RealDisk.create(path).map_err(failed("create", path))?;
    let mut piece = Vec::new();
    for offset in (0..entry.size()).step_by(PIECE_BYTES_MAX) {
        piece.resize((entry.size() - offset).min(PIECE_BYTES_MAX as u64) as usize, 0);
        entry.read_exact(&mut piece).map_err(&unreadable)?;
        file.write_all_at(&piece, offset).map_err(failed("write", path))?;
    }
    Ok(())
}

/// Replaces the errors of the tar parser, which quote binary input.
fn explained(error: io::Error) -> io::Error {
    let why = "it is truncated, or not an uncompressed tar archive of a backup. Decompress it if \
               necessary, or use another backup";
    match error.raw_os_error() {
        Some(_) => error,
        None => io::Error::new(ErrorKind::InvalidData, why),
    }
}
