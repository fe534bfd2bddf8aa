//! Several flipped bits in one block are refused, even if the CRC takes them for one.

use super::super::hard::Hard;
use super::super::reader::Scanner;
use super::super::record::Kind;
use super::super::record::{Header, record_bytes};
use super::super::segment::Head;
use super::golden::{head, header, record};
use super::*;
use crate::flipped_bit::correct_head;
use crate::identity::{self, Identity};
use beanpole_system::disk::replace_file;
use beanpole_testing::bit_damage;

#[test]
fn several_flipped_bits_in_the_log_or_the_identity_are_refused() {
    damage_each_kind(500);
}

#[test]
#[ignore = "release: bits"]
fn none_of_100_000_damages_of_the_log_or_the_identity_is_accepted() {
    damage_each_kind(100_000);
}

fn damage_each_kind(count: usize) {
    let disk = SimDisk::new();
    disk.create_dir(&dir()).unwrap();
    // Runs `is_accepted` on the file `name`, whose first `length` bytes are damaged.
    let damage = |kind: &str, name: &str, length, is_accepted: &dyn Fn(&Path) -> bool| {
        let path = dir().join(name);
        let whole = disk.bytes(&path).unwrap();
        assert!(is_accepted(&path), "{kind}");
        let chosen = bit_damage::for_each(&whole, 0..length, count, |damaged, bits| {
            disk.edit(&path, |bytes| bytes.copy_from_slice(damaged));
            assert!(!is_accepted(&path), "{kind}: bits {bits:?}");
        });
        assert!(chosen > 0, "{kind}");
        println!("| {kind} | {count} random | {chosen} chosen | all refused |");
    };
    for (format, has_sum) in [(7, false), (8, true)] {
        let (incarnation, is_complete, has_old_rules) = (3, true, false);
        let written = Identity { owner: OWNER, incarnation, is_complete, format, has_old_rules };
        identity::write(&disk, &dir(), &written).unwrap();
        damage(&format!("format {format}, identity"), "identity", 64, &|_| {
            !identity::read(&disk, &dir()).is_err_and(|error| error.is_damage())
        });
        replace_file(&disk, &dir(), "head", &Head { has_sum, ..head() }.encode()).unwrap();
        damage(&format!("format {format}, header of a segment"), "head", 128, &|path| {
            let mut bytes: [u8; 128] = disk.bytes(path).unwrap().try_into().unwrap();
            correct_head(&mut bytes);
            !matches!(Head::decode(&bytes, path), Ok(None))
        });
        for length in [0, 1000, 16_000] {
            let header = Header { has_sum, ..header(Kind::Entry, length) };
            let mut segment = record(&header, &payload(1, 1, length)[..length], 0).0;
            // A damaged length can reach beyond the record.
            segment.resize(2 * record_bytes(length), 0);
            replace_file(&disk, &dir(), "record", &segment).unwrap();
            let kind = format!("format {format}, record of {length} bytes");
            damage(&kind, "record", record_bytes(length), &|path| {
                let file = disk.open(path).unwrap();
                let mut scanner = Scanner::new(&*file, OWNER, header.segment, segment.len() as u64);
                scanner.written_record(0).unwrap().is_ok()
            });
        }
    }
    drop(Hard::create(&disk, &dir(), OWNER).unwrap());
    // Otherwise the intact slot would be used.
    disk.edit(&dir().join("hard"), |bytes| {
        let valid = bytes.chunks(4096).rfind(|slot| slot[0] != 0).unwrap()[..128].to_vec();
        bytes.fill(0);
        bytes[..128].copy_from_slice(&valid);
    });
    damage("slot of hard", "hard", 128, &|_| Hard::open(&disk, &dir(), OWNER).is_ok());
}
