//! Tests of run files with flipped bits.

use super::super::files::Files;
use super::super::format::{FOOTER_BYTES, Footer, HEAD_BYTES, PAGE_BYTES};
use super::super::pages::FRAME_BYTES;
use super::super::reader::{Content, RunFile};
use super::file::{UID, open, places, read_all, write_with};
use super::*;
use beanpole_system::bytes_at::u32_at;
use beanpole_system::disk::Disk;
use beanpole_testing::bit_damage;
use beanpole_testing::sim::Crash;

/// A run file with two blocks and two pages of ids.
struct Written {
    disk: SimDisk,
    places: Vec<Place>,
    footer: Footer,
    path: std::path::PathBuf,
    whole: Vec<u8>,
}

impl Written {
    fn new(has_sums: bool) -> Self {
        let (disk, places) = (SimDisk::new(), places(400));
        let footer = write_with(&disk, places.iter().copied().map(record).collect(), has_sums)
            .unwrap()
            .footer;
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
    let run = Written::new(true);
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
    let run = Written::new(true);
    for (at, bits) in run.parts().map(|at| (at + 30, 3)).into_iter().chain([(HEAD_BYTES, 1)]) {
        run.damage(&[at], bits);
        assert!(run.read().unwrap_err().is_damage(), "byte {at}");
        assert_eq!(run.mend(), 0, "byte {at}");
    }
}

#[test]
fn no_bit_is_corrected_in_a_file_without_sums() {
    let run = Written::new(false);
    for at in run.parts() {
        run.damage(&[at + 30], 1);
        assert!(run.read().unwrap_err().is_damage(), "byte {at}");
        assert_eq!(run.mend(), 0, "byte {at}");
    }
}

#[test]
fn several_flipped_bits_in_a_run_file_are_refused() {
    damage_each_part(100);
}

#[test]
#[ignore = "release: bits"]
fn none_of_100_000_damages_of_a_run_file_is_accepted() {
    damage_each_part(100_000);
}

fn damage_each_part(count: usize) {
    let background = background();
    for (format, has_sums) in [(7, false), (8, true)] {
        let run = Written::new(has_sums);
        let options = options(&run.disk, &background).0;
        let open = || {
            let listed = (run.footer.file_bytes, run.footer.crc());
            RunFile::open(&Arc::new(Files::new(&options)), UID, listed, Content::All)
        };
        let first = open().unwrap().record(0).unwrap();
        let lowest_id = run.places.iter().map(|place| place.id).min().unwrap();
        let [head, block, index, ids, summary, footer] = run.parts();
        let block_bytes = FRAME_BYTES + u32_at(&run.whole, block + 16) as usize;
        type Read<'a> = &'a dyn Fn(RunFile) -> Result<(), StorageError>;
        let parts: [(&str, usize, usize, Read); 7] = [
            ("header", head, HEAD_BYTES, &|_| Ok(())),
            ("body", first.body.offset as usize, first.body.length as usize, &|it| {
                it.body(&first.body).map(drop)
            }),
            ("block of records", block, block_bytes, &|it| it.record(0).map(drop)),
            ("index page", index, PAGE_BYTES, &|it| it.entry_of(0).map(drop)),
            ("id page", ids, PAGE_BYTES, &|it| it.find(lowest_id).map(drop)),
            ("summary", summary, footer - summary, &|_| Ok(())),
            ("footer", footer, FOOTER_BYTES, &|_| Ok(())),
        ];
        for (kind, at, length, read) in parts {
            run.damage(&[], 0);
            open().and_then(read).unwrap();
            let chosen = bit_damage::for_each(&run.whole, at..at + length, count, |bytes, bits| {
                run.disk.edit(&run.path, |file| file.copy_from_slice(bytes));
                let is_refused = open().and_then(read).is_err_and(|error| error.is_damage());
                assert!(is_refused, "format {format}, {kind}: bits {bits:?}");
            });
            println!(
                "| format {format}, run file, {kind} | {count} random | {chosen} chosen | all refused |"
            );
        }
    }
}
