//! Makes a file hold space on the disk, so that no other program can take it.

use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use fiemap::FiemapExtentFlags;
use rustix::fs::{FallocateFlags, Mode, OFlags};

use crate::background::PIECE_BYTES_MAX;
use beanpole_system::disk::{Disk, DiskFile};

const XFS_MAGIC: u32 = 0x5846_5342;

/// One call claims at most so many bytes, because XFS wants that much free space and makes writers of the file wait.
const CLAIMED_BYTES_MAX: usize = 1 << 20;

/// Lengthens a file to `length` bytes that hold their space, and syncs it. Where the file system cannot set space aside,
/// at most `written_max` bytes are added, because they have to be written.
///
/// # Errors
/// An error of the disk. The file then has its old length, if possible.
pub(crate) fn grow(file: &dyn DiskFile, length: u64, written_max: u64) -> io::Result<()> {
    let old = file.length()?;
    let grown = file.allocate(length).and_then(|()| match file.holds_space() {
        true => Ok(()),
        false => write_noise(file, old, length.min(old.saturating_add(written_max))),
    });
    // A failed allocation may have taken all that was free.
    grown.and_then(|()| file.sync_all()).inspect_err(|_| drop(file.set_length(old)))
}

/// The parts of files that have no blocks of their own. A copy has holes in the place of space that was only allocated, and
/// on XFS it shares all other blocks with the original. Overwriting either needs free space.
#[derive(Default)]
pub struct Unclaimed {
    gaps: Vec<(PathBuf, Range<u64>)>,
    is_xfs: bool,
}

impl Unclaimed {
    /// Examines a file, or those in a directory. Blocks.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn add(&mut self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        let Some(real) = disk.machine_path(path) else { return Ok(()) };
        self.is_xfs = rustix::fs::statfs(&real)?.f_type as u32 == XFS_MAGIC;
        let files = match real.is_dir() {
            true => disk.list(path)?.iter().map(|name| real.join(name)).collect(),
            false => vec![real],
        };
        for file in files {
            // It may have been renamed. And without a map, as on ZFS, the file system cannot set space aside either.
            let gaps = self.gaps_in(&file).unwrap_or_default();
            self.gaps.extend(gaps.into_iter().map(|gap| (file.clone(), gap)));
        }
        Ok(())
    }

    /// The free space that [`Self::claim`] takes.
    pub fn bytes(&self) -> u64 {
        self.gaps.iter().map(|(_, gap)| gap.end - gap.start).sum()
    }

    /// Allocates blocks for them. Blocks.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn claim(&self) -> io::Result<()> {
        let unshare =
            if self.is_xfs { FallocateFlags::UNSHARE_RANGE } else { FallocateFlags::empty() };
        for (path, gap) in &self.gaps {
            let file = rustix::fs::open(path, OFlags::RDWR | OFlags::CLOEXEC, Mode::empty())?;
            for offset in gap.clone().step_by(CLAIMED_BYTES_MAX) {
                let bytes = (gap.end - offset).min(CLAIMED_BYTES_MAX as u64);
                rustix::fs::fallocate(&file, FallocateFlags::KEEP_SIZE | unshare, offset, bytes)?;
            }
        }
        Ok(())
    }

    fn gaps_in(&self, path: &Path) -> io::Result<Vec<Range<u64>>> {
        let found = path.metadata()?;
        if !self.is_xfs && found.blocks() * 512 >= found.len() {
            return Ok(Vec::new());
        }
        let mut extents = fiemap::fiemap(path)?.collect::<io::Result<Vec<_>>>()?;
        extents.retain(|it| !self.is_xfs || !it.fe_flags.contains(FiemapExtentFlags::SHARED));
        Ok(gaps(extents.iter().map(|it| it.fe_logical..it.fe_logical + it.fe_length), found.len()))
    }
}

/// The ranges before `end` that are not among these ascending ones.
fn gaps(ranges: impl Iterator<Item = Range<u64>>, end: u64) -> Vec<Range<u64>> {
    let mut start = 0;
    let before = |next: Range<u64>| std::mem::replace(&mut start, next.end)..next.start.min(end);
    ranges.chain(std::iter::once(end..end)).map(before).filter(|gap| !gap.is_empty()).collect()
}

/// Replaces all after `start` by bytes that cannot be compressed, up to `end`.
fn write_noise(file: &dyn DiskFile, start: u64, end: u64) -> io::Result<()> {
    // After a crash, the length must not count a hole.
    file.set_length(start)?;
    let mut state = beanpole_system::random::number() | 1;
    let mut piece = vec![0; PIECE_BYTES_MAX];
    for offset in (start..end).step_by(PIECE_BYTES_MAX) {
        for word in piece.as_chunks_mut().0 {
            // This is Marsaglia's xorshift.
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            *word = state.to_le_bytes();
        }
        let bytes = (end - offset).min(PIECE_BYTES_MAX as u64);
        file.write_all_at(&piece[..bytes as usize], offset)?;
        file.sync_data()?;
        file.forget_cached(offset..offset + bytes);
    }
    Ok(())
}
