//! Files that are written in pieces, and get their final name when they are complete.
//!
//! So there is the complete file after a power failure, or what was there before. Small files are
//! written by [`replace_file`](crate::disk::replace_file).

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::disk::{Disk, DiskFile, is_full, remove_if_there};

/// An unfinished file. All bytes before [`length`](Self::length) are durable.
///
/// Dropping it removes the file, unless it has its final name or was opened by
/// [`resume`](Self::resume).
pub struct DraftFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    length: u64,
    is_removed_on_drop: bool,
}

impl DraftFile {
    /// Creates a draft. Replaces the one that an earlier attempt has left at this path.
    ///
    /// # Errors
    /// An error of the system.
    pub fn create(disk: &Arc<dyn Disk>, path: PathBuf) -> io::Result<Self> {
        remove_if_there(&**disk, &path)?;
        let file = disk.create(&path)?;
        Ok(Self { disk: Arc::clone(disk), path, file, length: 0, is_removed_on_drop: true })
    }

    /// The draft in `slot`, created if there is none: for writers that may have nothing to write.
    ///
    /// # Errors
    /// As [`create`](Self::create).
    pub fn get_or_create<'a>(
        slot: &'a mut Option<Self>,
        disk: &Arc<dyn Disk>,
        path: &Path,
    ) -> io::Result<&'a mut Self> {
        if slot.is_none() {
            *slot = Some(Self::create(disk, path.to_path_buf())?);
        }
        Ok(slot.as_mut().expect("it was created if there was none"))
    }

    /// Opens the draft that an earlier attempt has left, or creates one. The caller must check its
    /// contents and [`cut`](Self::cut) it: they may not be durable.
    ///
    /// # Errors
    /// An error of the system.
    pub fn resume(disk: &Arc<dyn Disk>, path: PathBuf) -> io::Result<Self> {
        let file = match disk.open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => disk.create(&path)?,
            opened => opened?,
        };
        let length = file.length()?;
        Ok(Self { disk: Arc::clone(disk), path, file, length, is_removed_on_drop: false })
    }

    /// Like [`resume`](Self::resume), but appends from the start of the file, which keeps its space.
    ///
    /// # Errors
    /// An error of the system.
    pub fn overwrite(disk: &Arc<dyn Disk>, path: PathBuf) -> io::Result<Self> {
        let mut draft = Self::resume(disk, path)?;
        draft.length = 0;
        Ok(draft)
    }

    /// Truncates the file to `length` bytes, which are durable when this returns.
    ///
    /// # Errors
    /// An error of the system.
    pub fn cut(&mut self, length: u64) -> io::Result<()> {
        self.file.set_length(length)?;
        self.file.sync_data()?;
        self.length = length;
        Ok(())
    }

    /// The open file, for reading it back.
    pub fn file(&self) -> &Arc<dyn DiskFile> {
        &self.file
    }

    /// The path until it is renamed.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The length, bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Appends a piece, which is durable when this returns, and drops it from the page cache.
    ///
    /// # Errors
    /// An error of the system. The draft must not be used after it.
    pub fn append(&mut self, piece: &[u8]) -> io::Result<()> {
        self.append_or_make_room(piece, || false)
    }

    /// Like [`append`](Self::append). If the disk is full, calls `make_room`, and writes the piece
    /// once more if that returns true. A failed sync is never repeated.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn append_or_make_room(
        &mut self,
        piece: &[u8],
        make_room: impl FnOnce() -> bool,
    ) -> io::Result<()> {
        let mut written = self.file.write_all_at(piece, self.length);
        if written.as_ref().is_err_and(is_full) && make_room() {
            written = self.file.write_all_at(piece, self.length);
        }
        written?;
        self.file.sync_data()?;
        let end = self.length + piece.len() as u64;
        self.file.forget_cached(self.length..end);
        self.length = end;
        Ok(())
    }

    /// Gives the file its final name, in the same directory; the name is durable when this returns.
    /// Replaces a file of this name.
    ///
    /// # Errors
    /// An error of the system. The file may have either name after it.
    pub fn publish(&mut self, path: &Path) -> io::Result<()> {
        self.rename(path)?;
        self.disk.sync_dir(path.parent().ok_or(ErrorKind::InvalidInput)?)
    }

    /// Like [`publish`](Self::publish), but a power failure may undo it: for files that can be made
    /// again.
    ///
    /// # Errors
    /// An error of the system.
    pub fn rename(&mut self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.rename(&self.path, path)?;
        Ok(self.keep())
    }

    /// Lets the file stay under its present name, and returns it.
    pub fn keep(&mut self) -> Arc<dyn DiskFile> {
        self.is_removed_on_drop = false;
        Arc::clone(&self.file)
    }

    /// Removes the file, even one opened by [`resume`](Self::resume).
    pub fn discard(&mut self) {
        self.is_removed_on_drop = false;
        if let Err(error) = remove_if_there(&*self.disk, &self.path) {
            let path = self.path.display();
            tracing::warn!(%path, %error, "cannot remove an unfinished file");
        }
    }
}

impl Drop for DraftFile {
    fn drop(&mut self) {
        if self.is_removed_on_drop {
            self.discard();
        }
    }
}
