//! `DraftFile` on a disk that can lose its power. The tests are here because `beanpole-system`
//! cannot use this crate, which uses it.

use std::path::Path;
use std::sync::Arc;

use crate::sim::{Crash, SimDisk};
use beanpole_system::disk::{Disk, replace_file};
use beanpole_system::draft::DraftFile;

const DRAFT: &str = "/name.new";
const NAME: &str = "/name";

fn shared(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

fn contents(disk: &SimDisk, path: &str) -> Option<Vec<u8>> {
    disk.bytes(Path::new(path))
}

#[test]
fn a_power_failure_at_any_moment_leaves_the_old_file_or_the_new_one() {
    let write = |disk: &SimDisk| {
        let mut draft = DraftFile::create(&shared(disk), DRAFT.into())?;
        draft.append(b"new")?;
        draft.append(b" file")?;
        draft.publish(Path::new(NAME))
    };
    for changes in 0.. {
        let disk = SimDisk::new();
        replace_file(&disk, Path::new("/"), "name", b"old").unwrap();
        disk.power_off_after(changes);
        let written = write(&disk);
        for crash in [Crash::LoseAll, Crash::KeepAll] {
            let found = contents(&disk.crash(crash), NAME).unwrap();
            let is_old = found == b"old" && written.is_err();
            assert!(is_old || found == b"new file", "after {changes} changes: {found:?}");
        }
        if written.is_ok() {
            break;
        }
    }
}

#[test]
fn a_draft_that_is_given_up_is_removed_and_one_that_was_resumed_stays() {
    let disk = SimDisk::new();
    drop(DraftFile::create(&shared(&disk), DRAFT.into()).unwrap());
    assert_eq!(contents(&disk, DRAFT), None);

    let mut draft = DraftFile::resume(&shared(&disk), DRAFT.into()).unwrap();
    draft.append(b"12345").unwrap();
    drop(draft);
    let mut draft = DraftFile::resume(&shared(&disk), DRAFT.into()).unwrap();
    assert_eq!(draft.length(), 5);
    draft.cut(2).unwrap();
    draft.append(b"x").unwrap();
    assert_eq!(contents(&disk, DRAFT).unwrap(), b"12x");
    draft.discard();
    assert_eq!(contents(&disk, DRAFT), None);
}

#[test]
fn a_piece_without_room_is_written_again_once_there_is_some() {
    let disk = SimDisk::new();
    replace_file(&disk, Path::new("/"), "ballast", &[0; 512]).unwrap();
    disk.set_capacity(Some(600));
    let mut draft = DraftFile::create(&shared(&disk), DRAFT.into()).unwrap();
    draft.append(&[1; 300]).unwrap_err();
    draft.append_or_make_room(&[1; 300], || disk.remove(Path::new("/ballast")).is_ok()).unwrap();
    assert_eq!(draft.length(), 300);
}
