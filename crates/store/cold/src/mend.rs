//! Corrects one flipped bit in each part of a run file but its bodies: in memory for a reader, and in the file.
//!
//! A body has no sum, so nothing would expose a wrong correction there.

use std::io;
use std::path::Path;

use super::RunUid;
use super::format::{FOOTER_BYTES, Footer, HEAD_BYTES, PAGE_BYTES};
use super::pages::{self, BLOCK_BYTES_MAX};
use beanpole_system::disk::DiskFile;
use beanpole_wal::error::{Context, Part, StorageError};
use beanpole_wal::flipped_bit;

/// Writes the corrections into `file`, which is the run `uid` at `path`, and syncs it. Returns their number. It skips
/// what it cannot correct, so the caller must verify the file again. All other bytes keep their values, so a crash or
/// a reader at the same time does no harm. Blocks.
///
/// # Errors
/// An error of the disk.
pub fn mend(file: &dyn DiskFile, path: &Path, uid: RunUid) -> Result<usize, StorageError> {
    let mut mending = Mending { file, uid, bits: 0 };
    mending.all().context(Part::Run, "mend", path)?;
    if mending.bits > 0 {
        file.sync_data().context(Part::Run, "sync", path)?;
    }
    Ok(mending.bits)
}

struct Mending<'a> {
    file: &'a dyn DiskFile,
    uid: RunUid,
    bits: usize,
}

impl Mending<'_> {
    fn all(&mut self) -> io::Result<()> {
        let file_bytes = self.file.length()?;
        let Some(footer_at) = file_bytes.checked_sub(FOOTER_BYTES as u64) else { return Ok(()) };
        let footer = self.part(footer_at, FOOTER_BYTES, flipped_bit::correct_head)?;
        let footer = Footer::decode(footer.as_slice().try_into().expect("read with that length"));
        let Some(footer) = footer.filter(|it| it.belongs_to(self.uid, file_bytes)) else {
            return Ok(());
        };
        self.part(0, HEAD_BYTES, flipped_bit::correct_head)?;
        let summary_bytes = footer.summary_bytes() as usize;
        self.part(footer.summary_at, summary_bytes, |bytes| correct_summary(bytes, &footer))?;
        for offset in (footer.ids_at..footer.summary_at).step_by(PAGE_BYTES) {
            self.page(offset, PAGE_BYTES)?;
        }
        for offset in (footer.index_at..footer.ids_at).step_by(PAGE_BYTES) {
            let page = self.page(offset, PAGE_BYTES)?;
            let (_, blocks) =
                pages::decode_index_page((self.uid, offset), &page).unwrap_or_default();
            for block in blocks.iter().filter(|it| it.length as usize <= BLOCK_BYTES_MAX) {
                self.page(block.offset, block.length as usize)?;
            }
        }
        Ok(())
    }

    fn page(&mut self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let at = (self.uid, offset);
        self.part(offset, length, |page| pages::correct_page(at, page))
    }

    fn part(
        &mut self,
        offset: u64,
        length: usize,
        correct: impl FnOnce(&mut [u8]) -> bool,
    ) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, offset)?;
        if correct(&mut bytes) {
            self.file.write_all_at(&bytes, offset)?;
            self.bits += 1;
        }
        Ok(bytes)
    }
}

/// Corrects the summary of the file with this `footer`. Returns whether it has changed a bit.
pub(super) fn correct_summary(bytes: &mut [u8], footer: &Footer) -> bool {
    flipped_bit::correct(bytes, footer.summary_crc, footer.summary_sum)
}
