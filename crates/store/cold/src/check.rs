//! Verifies the checksum of a whole run file, in steps, so that the caller can set the pace.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crc32fast::Hasher;

use super::format::{FOOTER_BYTES, Footer};
use super::record::RunUid;
use beanpole_system::disk::DiskFile;
use beanpole_wal::error::{Context, Part, StorageError};

/// A run file that is being verified.
pub struct RunCheck {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    hasher: Hasher,
    offset: u64,
    footer_at: u64,
    file_crc: u32,
}

impl RunCheck {
    /// Reads the footer of `file`, which must be the run `uid`. Errors name it by `path`.
    ///
    /// # Errors
    /// When the footer is damaged or belongs to another run, or an error of the disk.
    pub fn new(file: Arc<dyn DiskFile>, path: &Path, uid: RunUid) -> Result<Self, StorageError> {
        let file_bytes = file.length().context(Part::Run, "measure", path)?;
        let Some(footer_at) = file_bytes.checked_sub(FOOTER_BYTES as u64) else {
            return Err(Part::Run.damaged(path, file_bytes, "the file is truncated"));
        };
        let mut bytes = [0; FOOTER_BYTES];
        file.read_exact_at(&mut bytes, footer_at).context(Part::Run, "read", path)?;
        let footer =
            Footer::decode(&bytes).filter(|it| it.uid == uid && it.file_bytes == file_bytes);
        let footer = footer.ok_or_else(|| Part::Run.damaged(path, footer_at, "invalid footer"))?;
        let (path, file_crc) = (path.to_owned(), footer.file_crc);
        Ok(Self { file, path, hasher: Hasher::new(), offset: 0, footer_at, file_crc })
    }

    /// Reads up to `bytes_max` more bytes, and returns how many. Returns 0 once the whole file is verified.
    ///
    /// # Errors
    /// When the checksum is wrong, or an error of the disk.
    pub fn step(&mut self, bytes_max: usize) -> Result<usize, StorageError> {
        let end = self.footer_at.min(self.offset + bytes_max as u64);
        if end == self.offset {
            return match self.hasher.clone().finalize() == self.file_crc {
                true => Ok(0),
                false => Err(Part::Run.damaged(&self.path, 0, "checksum mismatch")),
            };
        }
        let mut bytes = vec![0; (end - self.offset) as usize];
        self.file.read_exact_at(&mut bytes, self.offset).context(Part::Run, "read", &self.path)?;
        self.file.forget_cached(self.offset..end);
        self.hasher.update(&bytes);
        self.offset = end;
        Ok(bytes.len())
    }
}
