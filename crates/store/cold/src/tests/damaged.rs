//! Files with damaged bodies.

use super::*;

/// A durable run of the ids 1 to 9, in which a bit of each of these bodies is flipped.
fn with_flipped(disk: &SimDisk, ids: &[u64]) -> (Bench, RunUid) {
    let mut bench = bench(disk);
    let uid = bench.set.seal((1..=9).map(|id| record(place(1, 0, id))).collect());
    bench.settle();
    for id in ids {
        let offset = pointer_of(&bench, *id).offset as usize;
        disk.edit(&bench.set.files.path(uid), |bytes| bytes[offset + 3] ^= 1);
    }
    (bench, uid)
}

fn pointer_of(bench: &Bench, id: u64) -> BodyPointer {
    bench.set.find(id).unwrap().unwrap().body
}

#[test]
fn a_file_is_intact_again_once_its_unreadable_bodies_are_restored() {
    let disk = SimDisk::new();
    let (bench, uid) = with_flipped(&disk, &[2, 9]);
    let bodies = bench.set.bodies_of(uid).unwrap();
    assert_eq!(
        (bodies.unreadable(10).unwrap(), bodies.unreadable(1).unwrap()),
        (vec![2, 9], vec![2])
    );
    for id in [2, 9] {
        assert!(bench.set.verify(uid).is_err());
        // That reads the damaged bytes ahead.
        (id.max(3) - 2..id).for_each(|id| drop(bench.set.body(&pointer_of(&bench, id)).unwrap()));
        bodies.restore(&pointer_of(&bench, id), &body_of(id)).unwrap();
        assert_eq!(bench.set.body(&pointer_of(&bench, id)).unwrap(), body_of(id));
    }
    bench.set.verify(uid).unwrap();
}

#[test]
fn an_abandoned_file_is_emptied_and_its_lost_body_stays_unreadable() {
    let disk = SimDisk::new();
    let (mut bench, uid) = with_flipped(&disk, &[4]);
    let lost = pointer_of(&bench, 4);
    bench.set.share(&lost);
    bench.set.seal(vec![Record { body: RecordBody::At(lost), ..record(place(2, 0, 10)) }]);
    bench.settle();
    assert_eq!(bench.set.plan_compaction(), None);
    bench.set.abandon(uid);
    while let Some(plan) = bench.set.plan_compaction() {
        assert!(bench.set.compact(plan));
        bench.publish();
    }
    assert!(bench.set.bodies_of(uid).is_none(), "the file is no longer needed");
    for id in 1..=10 {
        let at = pointer_of(&bench, id);
        bench.set.verify(at.file).unwrap();
        assert_eq!(bench.set.body(&at).ok(), (![4, 10].contains(&id)).then(|| body_of(id)), "{id}");
    }
}

#[test]
fn a_file_whose_records_are_damaged_or_gone_is_not_searched() {
    let disk = SimDisk::new();
    let (bench, uid) = with_flipped(&disk, &[4]);
    let (bodies, path) = (bench.set.bodies_of(uid).unwrap(), bench.set.files.path(uid));
    let (at, last) = (pointer_of(&bench, 4), pointer_of(&bench, 9));
    let block = (last.offset + u64::from(last.length)) as usize;
    disk.edit(&path, |bytes| bytes[block + 30..block + 60].fill(0xFF));
    assert!(bodies.unreadable(10).unwrap_err().is_loss());
    disk.edit(&path, |bytes| bytes.truncate(block));
    assert!(bodies.restore(&at, &body_of(4)).unwrap_err().is_loss());
}
