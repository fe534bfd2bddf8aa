//! Golden tests: the small files of a data directory are those that releases wrote.

use std::path::Path;
use std::sync::Arc;

use super::Owner;
use super::identity::{DataDirectory, Identity};
use super::short_lives::ShortLives;
use beanpole_system::disk::{Disk, replace_file};
use beanpole_testing::golden;
use beanpole_testing::sim::SimDisk;

const OWNER: Owner = Owner { cluster: 0x0123_4567_89AB_CDEF_0011_2233_4455_6677, member: 3 };

fn data() -> &'static Path {
    Path::new("/data")
}

fn disk_with(name: &str, bytes: &[u8]) -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir(data()).unwrap();
    replace_file(&disk, data(), name, bytes).unwrap();
    disk
}

fn open(disk: &SimDisk, must_exist: bool) -> DataDirectory {
    DataDirectory::open(Arc::new(disk.clone()), data(), OWNER, must_exist).unwrap()
}

#[test]
fn an_identity_is_what_releases_wrote() {
    let identity = |incarnation, is_complete| Identity {
        owner: OWNER,
        incarnation,
        is_complete,
        format: 1,
        has_old_rules: false,
    };
    let of_level_2 = Identity { format: 2, ..identity(3, true) };
    golden::check(
        "crates/store/wal/src/golden/identity.txt",
        &[
            ("before its first life", identity(0, false)),
            ("in its third life", identity(3, true)),
            ("at level 2", of_level_2),
            ("with a sum", Identity { format: 8, ..of_level_2 }),
        ],
        |identity| {
            let disk = SimDisk::new();
            let mut directory = open(&disk, false);
            for _ in 0..identity.incarnation {
                directory.raise_incarnation().unwrap();
            }
            if identity.is_complete {
                directory.set_complete().unwrap();
            }
            directory.raise_format(identity.format).unwrap();
            disk.bytes(&data().join("identity")).unwrap()[..64].to_vec()
        },
        |bytes| Ok::<_, ()>(open(&disk_with("identity", bytes), true).identity()),
    );
}

#[test]
fn the_count_of_short_lives_is_what_releases_wrote() {
    let begin = |disk: &SimDisk| ShortLives::begin(Arc::new(disk.clone()), data());
    golden::check(
        "crates/store/wal/src/golden/lives.txt",
        &[("one", 1), ("three", 3)],
        |lives| {
            let disk = disk_with("other", b"");
            (0..*lives).for_each(|_| drop(begin(&disk)));
            disk.bytes(&data().join("lives")).unwrap()
        },
        |bytes| Ok::<_, ()>(begin(&disk_with("lives", bytes)).before()),
    );
}
