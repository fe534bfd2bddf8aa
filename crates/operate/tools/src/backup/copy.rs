//! Copies the files of a backup into a directory or a tar archive.

use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::archive::{ArchiveWriter, PARTS, STANDARD_STREAM};
use super::error::{BackupError, NOTE, failed};
use super::note::BackupNote;
use beanpole_datadir::OpenFile;
use beanpole_system::disk::{Disk, DiskFile, RealDisk};
use beanpole_system::draft::DraftFile;
use beanpole_system::named_path;
use beanpole_wal::background::PIECE_BYTES_MAX;

/// Where a backup goes.
pub(super) enum Target<'a> {
    Directory {
        dir: PathBuf,
        /// The draft of the note.
        note: Arc<dyn DiskFile>,
        is_finished: bool,
    },
    Archive(ArchiveWriter<'a>),
}

impl<'a> Target<'a> {
    /// A new directory `to`, or an archive written to `out` if that is `-`.
    pub(super) fn new(to: &Path, out: &'a mut dyn Write, now_ms: u64) -> Result<Self, BackupError> {
        if to == Path::new(STANDARD_STREAM) {
            return Ok(Self::Archive(ArchiveWriter::new(out, now_ms / 1000)));
        }
        named_path::create_dir(&RealDisk, to).map_err(failed("create", to))?;
        if !RealDisk.list(to).map_err(failed("list", to))?.is_empty() {
            return Err(BackupError::NotEmpty(to.to_owned()));
        }
        // Only one process can create it, so that two backups do not come into one directory.
        let draft = to.join(NOTE).with_extension("new");
        let note = RealDisk.create(&draft).map_err(|source| match source.kind() {
            ErrorKind::AlreadyExists => BackupError::NotEmpty(to.to_owned()),
            _ => failed("create", &draft)(source),
        })?;
        Ok(Self::Directory { dir: to.to_owned(), note, is_finished: false })
    }

    /// Copies a file. In a directory, each piece is synced before the next is read: so the disk keeps time for the
    /// log of a server. `from` must yield exactly `bytes` bytes, or fail.
    pub(super) fn add(
        &mut self,
        path: &Path,
        bytes: u64,
        from: impl Read,
    ) -> Result<(), BackupError> {
        match self {
            Self::Archive(archive) => {
                archive.append(path, bytes, from).map_err(failed("write", path))
            }
            Self::Directory { dir, .. } => {
                let path = dir.join(path);
                copy(from, &path).map_err(failed("write", &path))
            }
        }
    }

    /// Copies a file of this host.
    pub(super) fn add_file(&mut self, file: &OpenFile) -> Result<(), BackupError> {
        self.add(&file.path, file.bytes, FileReader { file, offset: 0 })
    }

    /// Adds the note, and makes everything durable.
    pub(super) fn finish(mut self, note: &BackupNote) -> Result<(), BackupError> {
        let bytes = note.bytes();
        match &mut self {
            Self::Archive(archive) => {
                let path = Path::new(NOTE);
                let written = archive.append(path, bytes.len() as u64, bytes.as_slice());
                written.and_then(|()| archive.finish()).map_err(failed("write", path))
            }
            Self::Directory { dir, note, is_finished } => {
                let path = dir.join(NOTE);
                let written = note.write_all_at(&bytes, 0).and_then(|()| note.sync_all());
                let renamed =
                    written.and_then(|()| RealDisk.rename(&path.with_extension("new"), &path));
                renamed.and_then(|()| RealDisk.sync_dir(dir)).map_err(failed("write", &path))?;
                *is_finished = true;
                Ok(())
            }
        }
    }
}

impl Drop for Target<'_> {
    fn drop(&mut self) {
        if let Self::Directory { dir, is_finished: false, .. } = self {
            discard(dir);
        }
    }
}

/// Removes the files of a backup that has failed.
pub(super) fn discard(dir: &Path) {
    // What cannot be removed after this is no backup, because it has no note.
    let _ = RealDisk.remove(&dir.join(NOTE));
    for part in PARTS {
        let _ = RealDisk.remove_dir_all(&dir.join(part));
    }
    let _ = RealDisk.remove(&dir.join(NOTE).with_extension("new"));
}

fn copy(mut from: impl Read, to: &Path) -> io::Result<()> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    disk.create_dir(to.parent().ok_or(ErrorKind::InvalidInput)?)?;
    let mut draft = DraftFile::create(&disk, to.with_extension("new"))?;
    let mut piece = Vec::with_capacity(PIECE_BYTES_MAX);
    while from.by_ref().take(PIECE_BYTES_MAX as u64).read_to_end(&mut piece)? > 0 {
        draft.append(&piece)?;
        piece.clear();
    }
    draft.publish(to)
}

/// Reads a file from start to end, and leaves nothing of it in the system's cache.
struct FileReader<'a> {
    file: &'a OpenFile,
    offset: u64,
}

impl Read for FileReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.file.read_at(buffer, self.offset)?;
        if count == 0 && self.offset < self.file.bytes {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let end = self.offset + count as u64;
        self.file.file.forget_cached(self.offset..end);
        self.offset = end;
        Ok(count)
    }
}
