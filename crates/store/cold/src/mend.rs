//! Corrects one flipped bit in each part of a run file but its bodies: in memory for a reader, and in the file.
//!
//! A correction counts only if the part then has its structure, which a bad sector destroys. A body has no structure,
//! so nothing would expose a wrong correction there.

use std::io;
use std::path::Path;

use super::RunUid;
use super::format::{FOOTER_BYTES, Footer, HEAD_BYTES, PAGE_BYTES, Summary};
use super::pages::{self, BLOCK_BYTES_MAX, Block, FRAME_BYTES, PageKind};
use beanpole_system::bytes_at::u32_at;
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
            self.page(PageKind::Ids, offset, PAGE_BYTES)?;
        }
        for offset in (footer.index_at..footer.ids_at).step_by(PAGE_BYTES) {
            let page = self.page(PageKind::Index, offset, PAGE_BYTES)?;
            let (_, blocks) =
                pages::decode_index_page((self.uid, offset), &page).unwrap_or_default();
            for block in blocks.iter().filter(|it| it.length as usize <= BLOCK_BYTES_MAX) {
                self.page(PageKind::Records, block.offset, block.length as usize)?;
            }
        }
        Ok(())
    }

    fn page(&mut self, kind: PageKind, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let at = (self.uid, offset);
        self.part(offset, length, |page| correct_page(kind, at, page))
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

/// Corrects a block or a page. Returns whether it has changed a bit.
pub(super) fn correct_page(kind: PageKind, at: (RunUid, u64), page: &mut [u8]) -> bool {
    if page.len() < FRAME_BYTES {
        return false;
    }
    let (mut corrected, computed) = (page.to_vec(), pages::page_crc(at.0, at.1, page));
    let is_corrected = flipped_bit::correct_framed(&mut corrected, 4, computed)
        && has_structure(kind, at, &corrected);
    is_corrected.then(|| page.copy_from_slice(&corrected)).is_some()
}

/// Corrects the summary of the file with this `footer`. Returns whether it has changed a bit.
pub(super) fn correct_summary(bytes: &mut [u8], footer: &Footer) -> bool {
    let mut corrected = bytes.to_vec();
    let is_sorted = |summary: Summary| {
        ascends(summary.tops.iter().map(|top| top.place))
            && ascends(summary.tops.iter().map(|top| top.first))
            && ascends(summary.id_ranges.iter().map(|(first, _)| first))
            && summary.id_ranges.iter().flat_map(|(first, last)| [first, last]).is_sorted()
    };
    let is_corrected = flipped_bit::correct(&mut corrected, footer.summary_crc)
        && Summary::decode(&corrected, footer).is_some_and(is_sorted);
    is_corrected.then(|| bytes.copy_from_slice(&corrected)).is_some()
}

/// Whether its entries are in order, and only zeros follow them.
fn has_structure(kind: PageKind, at: (RunUid, u64), page: &[u8]) -> bool {
    let is_sorted = match kind {
        PageKind::Records => Block::decode(at, page.to_vec())
            .is_some_and(|block| ascends((0..block.count()).map(|it| block.place(it)))),
        PageKind::Index => pages::decode_index_page(at, page).is_some_and(|(_, entries)| {
            ascends(entries.iter().map(|it| it.place))
                && entries.is_sorted_by(|one, next| {
                    one.offset.checked_add(one.length.into()) == Some(next.offset)
                })
        }),
        PageKind::Ids => pages::decode_id_page(at, page)
            .is_some_and(|(_, entries)| ascends(entries.iter().map(|(id, _)| id))),
    };
    is_sorted && page[FRAME_BYTES + u32_at(page, 16) as usize..].iter().all(|byte| *byte == 0)
}

fn ascends<T: PartialOrd>(items: impl Iterator<Item = T>) -> bool {
    items.is_sorted_by(|one, next| one < next)
}
