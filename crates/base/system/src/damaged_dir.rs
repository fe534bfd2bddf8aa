//! A directory on a disk that may have bad sectors, and that nothing may change.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::{Disk, DiskFile, DiskLock, open_to_read};

/// What cannot be read is skipped in pieces of this length, bytes: a page, which no disk divides.
const PAGE_BYTES: u64 = 4096;

/// The disk of a damaged directory, whose files are only read. Those that are created, renamed or removed in it are in
/// another directory instead.
///
/// Parts that the disk cannot read are zeros here, so that a checksum finds them.
pub struct DamagedDir {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    changes: Option<PathBuf>,
    zeroes_bad_sectors: bool,
}

struct DamagedFile(Arc<dyn DiskFile>);

impl DamagedDir {
    /// Reads `dir`, and has its changes in `changes` on `disk`. Without that, each change is an error.
    pub fn new(disk: Arc<dyn Disk>, dir: &Path, changes: Option<&Path>) -> Self {
        Self {
            disk,
            dir: dir.to_owned(),
            changes: changes.map(Path::to_owned),
            zeroes_bad_sectors: true,
        }
    }

    /// Reads `dir` without write permission, and reports bad sectors as errors.
    pub fn read_only(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        Self { zeroes_bad_sectors: false, ..Self::new(disk, dir, None) }
    }

    fn changed(&self, path: &Path) -> io::Result<PathBuf> {
        let changes = self.changes.as_ref().ok_or(ErrorKind::ReadOnlyFilesystem)?;
        let inside = path.strip_prefix(&self.dir).map_err(|_| ErrorKind::ReadOnlyFilesystem)?;
        Ok(changes.join(inside))
    }
}

impl Disk for DamagedDir {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        match self.changed(path).and_then(|changed| self.disk.open(&changed)) {
            Ok(changed) => Ok(changed),
            Err(_) if self.zeroes_bad_sectors => Ok(Arc::new(DamagedFile(open_to_read(path)?))),
            Err(_) => open_to_read(path),
        }
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.create(&self.changed(path)?)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(&self.changed(from)?, &self.changed(to)?)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(&self.changed(path)?)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(&self.changed(dir)?)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir(&self.changed(dir)?)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(&self.changed(dir)?)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.disk.free_bytes(&self.changed(dir)?)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock(&self.changed(path)?)
    }
}

impl DiskFile for DamagedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset).or_else(|_| {
            // Only this page is at stake: the caller reads on behind it.
            let page_end = (offset / PAGE_BYTES + 1) * PAGE_BYTES;
            let end = page_end.min(self.0.length()?).min(offset + buffer.len() as u64);
            let part = &mut buffer[..end.saturating_sub(offset) as usize];
            self.0.read_at(part, offset).or_else(|_| {
                part.fill(0);
                Ok(part.len())
            })
        })
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_all(&self) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn set_length(&self, _: u64) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn will_read(&self, range: Range<u64>) {
        self.0.will_read(range);
    }

    fn forget_cached(&self, range: Range<u64>) {
        self.0.forget_cached(range);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file of three pages, of which the disk cannot read the second.
    struct BadSector;

    impl DiskFile for BadSector {
        fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
            let end = (offset + buffer.len() as u64).min(3 * PAGE_BYTES);
            if offset < 2 * PAGE_BYTES && end > PAGE_BYTES {
                return Err(io::Error::other("a bad sector"));
            }
            let count = end.saturating_sub(offset) as usize;
            buffer[..count].fill(b'j');
            Ok(count)
        }

        fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
            unreachable!("nothing may be changed")
        }

        fn sync_data(&self) -> io::Result<()> {
            unreachable!("nothing may be changed")
        }

        fn sync_all(&self) -> io::Result<()> {
            unreachable!("nothing may be changed")
        }

        fn length(&self) -> io::Result<u64> {
            Ok(3 * PAGE_BYTES)
        }

        fn set_length(&self, _: u64) -> io::Result<()> {
            unreachable!("nothing may be changed")
        }

        fn allocate(&self, _: u64) -> io::Result<()> {
            unreachable!("nothing may be changed")
        }

        fn will_read(&self, _: Range<u64>) {}

        fn forget_cached(&self, _: Range<u64>) {}
    }

    #[test]
    fn only_the_page_that_cannot_be_read_is_zeros() {
        let mut bytes = vec![1; 3 * PAGE_BYTES as usize - 100];
        DamagedFile(Arc::new(BadSector)).read_exact_at(&mut bytes, 100).unwrap();
        let (first, rest) = bytes.split_at(PAGE_BYTES as usize - 100);
        let (second, third) = rest.split_at(PAGE_BYTES as usize);
        assert!(first.iter().chain(third).all(|byte| *byte == b'j'));
        assert!(second.iter().all(|byte| *byte == 0));
    }
}
