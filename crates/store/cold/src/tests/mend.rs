//! Tests of run files with flipped bits.

use super::super::format::{FOOTER_BYTES, Footer, HEAD_BYTES, PAGE_BYTES};
use super::super::mend::correct_page;
use super::super::pages::{self, FRAME_BYTES, PageKind};
use super::super::reader::Content;
use super::file::{UID, open, places, read_all, write};
use super::*;
use beanpole_system::bytes_at::u32_at;
use beanpole_system::disk::Disk;
use beanpole_testing::sim::{Crash, SECTOR_BYTES};

/// A run file with two blocks and two pages of ids.
struct Written {
    disk: SimDisk,
    places: Vec<Place>,
    footer: Footer,
    path: std::path::PathBuf,
    whole: Vec<u8>,
}

impl Written {
    fn new() -> Self {
        let (disk, places) = (SimDisk::new(), places(400));
        let footer = write(&disk, places.iter().copied().map(record).collect()).unwrap().footer;
        let path = Path::new(DIR).join(format::name(UID));
        let whole = disk.bytes(&path).unwrap();
        Self { disk, places, footer, path, whole }
    }

    /// The offsets of the head, the first block, the index page, the first id page, the summary and the footer.
    fn parts(&self) -> [usize; 6] {
        let Footer { bodies_end, index_at, ids_at, summary_at, file_bytes, .. } = self.footer;
        let footer_at = file_bytes - FOOTER_BYTES as u64;
        [0, bodies_end, index_at, ids_at, summary_at, footer_at].map(|at| at as usize)
    }

    fn damage(&self, offsets: &[usize], bits: u8) {
        self.disk.edit(&self.path, |bytes| {
            bytes.clone_from(&self.whole);
            offsets.iter().for_each(|at| bytes[*at] ^= bits);
        });
    }

    fn read(&self) -> Result<(), StorageError> {
        let listed = (self.footer.file_bytes, self.footer.crc());
        read_all(&open(&self.disk, listed, Content::All)?, &self.places)
    }

    fn mend(&self) -> usize {
        mend(&*self.disk.open(&self.path).unwrap(), &self.path, UID).unwrap()
    }
}

#[test]
fn a_flipped_bit_in_every_part_is_read_as_written_and_mended_durably() {
    let run = Written::new();
    for within in 0..FRAME_BYTES + 16 {
        run.damage(&run.parts().map(|at| at + within), 1 << (within % 8));
        run.read().unwrap();
        assert_eq!(run.mend(), 6, "byte {within}");
        let kept = run.disk.crash(Crash::LoseAll).bytes(&run.path).unwrap();
        assert!(kept == run.whole, "byte {within}");
    }
}

#[test]
fn a_body_and_two_bits_in_one_part_are_refused_and_left_alone() {
    let run = Written::new();
    for (at, bits) in run.parts().map(|at| (at + 30, 3)).into_iter().chain([(HEAD_BYTES, 1)]) {
        run.damage(&[at], bits);
        assert!(run.read().unwrap_err().is_damage(), "byte {at}");
        assert_eq!(run.mend(), 0, "byte {at}");
    }
}

/// The checksum is forged, because chance would need thousands of attempts for each case.
#[test]
fn a_bad_sector_is_refused_even_if_its_checksum_points_to_one_bit() {
    let (run, mut random) = (Written::new(), Random(1));
    let [_, block, index, ids, ..] = run.parts();
    let block_bytes = FRAME_BYTES + u32_at(&run.whole, block + 16) as usize;
    for (kind, start, length) in [
        (PageKind::Records, block, block_bytes),
        (PageKind::Index, index, PAGE_BYTES),
        (PageKind::Ids, ids, PAGE_BYTES),
    ] {
        let (at, whole) = ((UID, start as u64), &run.whole[start..start + length]);
        for (sector, mask) in
            (FRAME_BYTES..length - SECTOR_BYTES).step_by(97).zip([0, 255].repeat(length))
        {
            let mut page = whole.to_vec();
            page[sector..][..SECTOR_BYTES].fill_with(|| random.below(256) as u8 & mask);
            let (is_intact, crc) = (page == whole, pages::page_crc(at.0, at.1, &page));
            page[4..8].copy_from_slice(&crc.to_le_bytes());
            page[FRAME_BYTES] ^= 1;
            assert_eq!(correct_page(kind, at, &mut page), is_intact, "{kind:?} {sector}");
        }
    }
}
