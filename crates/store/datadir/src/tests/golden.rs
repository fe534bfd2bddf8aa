//! The bytes that releases have written for the parts of checkpoints and log in `codec`. The tests
//! of the queue have those of its records.

use beanpole_testing::golden;
use bytes::Bytes;

use super::*;
use crate::checkpoint::restore::CheckpointRecord;
use crate::codec::{self, DecodeError, Membership, SnapshotMeta, Vote};

fn membership(at: EntryId, members: &[u64]) -> Membership {
    let addresses = members.iter().map(|id| (*id, format!("10.0.0.{id}:11301"))).collect();
    Membership { at: Some(at), voters: vec![members.iter().copied().collect()], addresses }
}

#[test]
fn votes_are_those_that_releases_wrote() {
    let votes = [
        ("asked for", Vote { term: 70_000, member: 2, committed: false }),
        ("won", Vote { term: 7, member: 200, committed: true }),
    ];
    golden::check("crates/store/datadir/src/golden/votes.txt", &votes, codec::bytes, |bytes| {
        codec::decode::<Vote>("vote", bytes)
    });
}

#[test]
fn what_a_checkpoint_says_beside_the_queue_is_what_releases_wrote() {
    let applied = EntryId { term: 5, member: 1, index: 1000 };
    let three = membership(EntryId { term: 4, member: 2, index: 900 }, &[1, 2, 3]);
    let metas = [("three members", three), ("no membership", Membership::default())];
    let metas = metas.map(|(name, membership)| (name, SnapshotMeta { applied, membership }));
    golden::check(
        "crates/store/datadir/src/golden/checkpoint_meta.txt",
        &metas,
        codec::bytes,
        |bytes| codec::decode::<SnapshotMeta>("checkpoint", bytes),
    );
}

#[test]
fn records_of_a_checkpoint_are_those_that_releases_wrote() {
    let (mut queue, mut records) = (Queue::new(), Vec::new());
    queue.begin_checkpoint();
    queue.checkpoint_slice(1, &mut records);
    let header = CheckpointRecord::Queue(records.remove(0));
    let run = CheckpointRecord::Run(Bytes::from_static(b"as storage describes it"));
    let records =
        [("run file", codec::bytes(&run)), ("header of a new queue", codec::bytes(&header))];
    golden::check(
        "crates/store/datadir/src/golden/checkpoint_records.txt",
        &records,
        Clone::clone,
        |bytes| {
            let record: CheckpointRecord = codec::decode("record", bytes)?;
            Ok::<_, DecodeError>(codec::bytes(&record))
        },
    );
}
