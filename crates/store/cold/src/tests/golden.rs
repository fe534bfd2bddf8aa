//! Golden tests: run files and their state in checkpoints are those that releases wrote.

use super::super::format::{self, Footer};
use super::super::reader::Content;
use super::file::{self, UID};
use super::*;
use beanpole_system::disk::{Disk, replace_file};
use beanpole_testing::golden;

#[test]
fn a_run_is_the_file_that_releases_wrote() {
    let places = vec![place(1, 5, 11), place(1, 6, 10), place(2, 1, 300)];
    let long = vec![place(1, 1, LONG_FACTS_FROM + 254), place(1, 2, LONG_FACTS_FROM + 255)];
    let path = Path::new(DIR).join(format::name(UID));
    golden::check(
        "crates/store/cold/src/golden/run.txt",
        &[
            ("of three jobs", (places.clone(), false)),
            ("with long facts", (long.clone(), false)),
            ("with sums", (places.clone(), true)),
        ],
        |(places, has_sums)| {
            let disk = SimDisk::new();
            file::write_with(&disk, places.iter().copied().map(record).collect(), *has_sums)
                .unwrap();
            disk.bytes(&path).unwrap()
        },
        |bytes| {
            let disk = SimDisk::new();
            disk.create_dir(Path::new(DIR)).unwrap();
            replace_file(&disk, Path::new(DIR), &format::name(UID), bytes).unwrap();
            let footer =
                bytes.last_chunk().and_then(Footer::decode).expect("a footer is at its end");
            let run = file::open(&disk, (bytes.len() as u64, footer.crc()), Content::All)?;
            file::read_all(&run, if run.first() == Some(long[0]) { &long } else { &places })?;
            let read = (0..footer.records).map(|ordinal| run.place(ordinal));
            read.collect::<Result<Vec<_>, _>>().map(|places| (places, footer.summary_sum != 0))
        },
    );
}

#[test]
fn what_a_checkpoint_says_of_a_run_is_what_releases_wrote() {
    let state = |tombstones| RunState {
        uid: UID,
        file_bytes: 70_000,
        foot_crc: 0xDEAD_BEEF,
        live: Live { bodies: 600, bytes: 65_000 },
        tombstones,
    };
    let mut taken = Tombstones::new(40_000);
    [0, 1, 2, 5, 33_000].into_iter().for_each(|ordinal| taken.take(ordinal));
    let states = [
        ("only its bodies are needed", state(None)),
        ("none was taken", state(Some(Tombstones::new(700)))),
        ("some were taken", state(Some(taken))),
    ];
    golden::check(
        "crates/store/cold/src/golden/run_state.txt",
        &states,
        RunState::encode,
        |bytes| RunState::decode(bytes).ok_or("it cannot be one"),
    );
}
