//! Transfers of snapshots without run files: whole, interrupted, resumed, damaged, and through
//! crashes.

use beanpole_testing::sim::Crash;
use beanpole_wal::checkpoint::{CheckpointHead, CheckpointInfo, Checkpoints};
use beanpole_wal::wal::Payload;
use bytes::Bytes;
use parking_lot::Mutex;

use super::sides::*;
use super::*;
use crate::checkpoint::snapshot::{
    Call, CallError, Receiver, ReceiverContext, Response, SendError, SnapshotSource, send,
};
use crate::codec::Vote;
use crate::snapshot_source::RunsToSend;

#[tokio::test]
async fn a_member_that_was_sent_a_snapshot_has_the_same_state_at_once_and_after_a_restart() {
    let Pair { before, after } = pair(20_000).await;
    let (from, mut to) = (Side::open(&after), Side::open(&before));
    let source = from.source();
    let file_bytes = source.info().file_bytes;
    assert!(file_bytes > 4 << 20, "{file_bytes} bytes are too few for this test");
    let mut link = to.link();
    assert_eq!(link.transfer(&source).await.unwrap(), INSTALLED);
    assert_eq!((to.digest(), to.applied()), (from.digest(), from.applied()));
    let sent: usize = link.sizes.iter().sum();
    assert!(sent as u64 <= file_bytes + link.calls as u64 * 64 + 1000, "{sent} of {file_bytes}");
    assert!(link.sizes.iter().all(|bytes| *bytes <= (256 << 10) + 64));
    // As many chunks are sent without an answer as fill a long line.
    assert_eq!(link.answers_max, (4 << 20) / (256 << 10));
    let (installed, source_there) = {
        let state = to.store.state.lock();
        (state.snapshot_installed, state.source.clone())
    };
    assert_eq!(installed, 1);
    assert_eq!(source_there.unwrap().info(), source.info());
    let snapshot = to.store.state.lock().snapshot.clone().unwrap();
    assert_eq!(Some(snapshot.applied), from.applied());
    let (checkpointer, store) = to.checkpointer_mut();
    checkpointer.take_over_received(&store.state).await;
    assert_eq!(checkpointer.newest_index(), Some(source.info().head.applied_index));
    assert_eq!(to.store.log.wal.as_ref().unwrap().state().purged, from.applied());
    assert_eq!(incoming(&before), [""; 0]);
    drop((link, to));
    let again = Side::open(&before);
    assert_eq!((again.digest(), again.applied()), (from.digest(), from.applied()));
}

#[tokio::test]
async fn an_interrupted_transfer_continues_where_it_was() {
    let Pair { before, after } = pair(4000).await;
    let from = Side::open(&after);
    let source = from.source();
    let file_bytes = source.info().file_bytes as usize;
    let chunks = file_bytes.div_ceil(256 << 10);
    assert!(chunks >= 4, "{chunks} chunks");
    for call in 1..=chunks + 2 {
        for (cut, restarts) in
            [(Cut::Before(call), false), (Cut::After(call), false), (Cut::After(call), true)]
        {
            let disk = before.kill();
            let mut to = Side::open(&disk);
            let mut link = to.link();
            link.cut = cut;
            let refused = link.transfer(&source).await.unwrap_err();
            assert!(matches!(refused, SendError::Call(_)), "{cut:?}: {refused}");
            let was_installed = to.applied() == from.applied();
            assert_eq!(was_installed, cut == Cut::After(chunks + 2), "{cut:?}");
            let sent: usize = link.sizes.iter().sum();
            if restarts {
                drop((link, to));
                to = Side::open(&disk.kill());
                link = to.link();
            }
            link.cut = Cut::Nowhere;
            link.sizes.clear();
            link.transfer(&source).await.unwrap_or_else(|error| panic!("{cut:?}: {error}"));
            assert_eq!((to.digest(), to.applied()), (from.digest(), from.applied()), "{cut:?}");
            let again: usize = link.sizes.iter().sum();
            // A restart loses the last piece.
            let twice = if restarts { (1 << 20) + (256 << 10) } else { 256 << 10 };
            let most = file_bytes + twice + 2000;
            assert!(sent + again <= most, "{cut:?} {restarts}: {sent} and {again} of {file_bytes}");
        }
    }
}

#[tokio::test]
async fn chunks_written_before_a_power_failure_are_not_sent_again() {
    let Pair { before, after } = pair(12_000).await;
    let from = Side::open(&after);
    let source = from.source();
    let chunks = (source.info().file_bytes as usize).div_ceil(256 << 10);
    let to = Side::open(&before);
    let mut link = to.link();
    link.cut = Cut::Before(chunks + 1);
    link.transfer(&source).await.unwrap_err();
    for seed in 0..8 {
        let crashed = before.crash(Crash::Random { seed });
        let again = Side::open(&crashed);
        let mut link = again.link();
        link.transfer(&source).await.unwrap();
        assert_eq!(again.digest(), from.digest(), "seed {seed}");
        let sent: usize = link.sizes.iter().sum();
        let unwritten = 3 << 20;
        assert!(sent <= unwritten, "seed {seed}: {sent} bytes again");
    }
}

#[tokio::test]
async fn a_damaged_chunk_or_file_is_refused_and_changes_nothing() {
    let Pair { before, after } = pair(3000).await;
    let from = Side::open(&after);
    let source = from.source();
    let to = Side::open(&before);
    let (digest, applied, files) = (to.digest(), to.applied(), checkpoints(&before));
    let unchanged = || {
        assert_eq!((to.digest(), to.applied()), (digest, applied));
        assert_eq!(checkpoints(&before), files);
    };
    // Damage on the link.
    let mut link = to.link();
    link.tamper = Box::new(|call, request| {
        if call == 3 {
            let middle = request.len() / 2;
            request[middle] ^= 1;
        }
    });
    let refused = link.transfer(&source).await.unwrap_err().to_string();
    assert!(refused.contains("was corrupted in transit"), "{refused}");
    unchanged();
    // Damage at the sender: the chunks have the right checksum, and the file has not.
    let path = checkpoints(&after).pop().unwrap();
    after.edit(&path, |bytes| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
    });
    let mut link = to.link();
    let refused = link.transfer(&source).await.unwrap_err().to_string();
    assert!(refused.contains("block"), "{refused}");
    assert_eq!(incoming(&before), [""; 0], "what is damaged is not kept");
    unchanged();
    // Repaired, the file is accepted.
    after.edit(&path, |bytes| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
    });
    link.transfer(&source).await.unwrap();
    assert_eq!(to.digest(), from.digest());
}

/// The receiver's answer to `request`, which has a byte for the version and one for the kind first.
async fn refusal(side: &Side, request: Vec<u8>) -> String {
    let Response::Answer(answer) = side.store.receiver().unwrap().handle(request.into()).await
    else {
        panic!("something is installed");
    };
    String::from_utf8_lossy(&answer).into_owned()
}

#[tokio::test]
async fn another_cluster_and_nonsense_are_refused_with_a_reason() {
    let Pair { before, after } = pair(300).await;
    let from = Side::open(&after);
    let to = Side::open(&before);
    let applied = to.applied();
    let mut context = to.context().clone();
    context.cluster = 7;
    let mut link = to.link();
    link.receiver = Receiver::new(context, Arc::clone(&to.store.state));
    let refused = link.transfer(&from.source()).await.unwrap_err();
    assert!(
        matches!(&refused, SendError::Refused { why } if why.contains("belongs to cluster")),
        "{refused}"
    );
    assert!(refusal(&to, Vec::new()).await.contains("empty message"));
    assert!(refusal(&to, vec![9, 0]).await.contains("unsupported message version 9"));
    assert!(refusal(&to, vec![1, 0, 5]).await.contains("malformed"));
    let mut random = 5_u64;
    let mut byte = || {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (random >> 56) as u8
    };
    for length in 0..400 {
        let mut request: Vec<u8> = (0..length).map(|_| byte()).collect();
        request.insert(0, 1);
        assert!(refusal(&to, request).await.len() > 2);
    }
    // Metadata that cannot be decoded.
    let info = from.source().info().clone();
    let head = CheckpointHead { meta: Bytes::from_static(b"?"), ..info.head };
    let bad = written(&from.checkpointer().checkpoints, head).await;
    let ReceiverContext { checkpoints, transfers, cold, .. } = from.context();
    let runs = RunsToSend::new(cold, BTreeSet::new());
    let source = SnapshotSource::open(checkpoints, bad, transfers, runs);
    let refused = to.link().transfer(&source.unwrap()).await.unwrap_err().to_string();
    assert!(refused.contains("invalid snapshot metadata"), "{refused}");
    assert_eq!(incoming(&before), [""; 0]);
    assert_eq!(to.applied(), applied);
}

/// Writes a checkpoint without records.
async fn written(checkpoints: &Checkpoints, head: CheckpointHead) -> CheckpointInfo {
    let (done, made) = tokio::sync::oneshot::channel();
    let writer = checkpoints.begin(head, Arc::new(|| {}));
    writer.finish(Box::new(move |result| drop(done.send(result))));
    made.await.unwrap().unwrap()
}

#[tokio::test]
async fn a_sender_that_cannot_be_the_leader_is_refused() {
    let Pair { before, after } = pair(300).await;
    let (from, to) = (Side::open(&after), Side::open(&before));
    let applied = to.applied();
    for (term, committed) in [(0, true), (90, false)] {
        let vote = Vote { term, member: 1, committed };
        let mut link = to.link();
        let sent = send(&from.source(), vote, &mut link, std::future::pending::<()>()).await;
        assert!(matches!(sent, Err(SendError::Refused { .. })), "{vote:?}");
    }
    assert_eq!(to.applied(), applied);
}

#[tokio::test]
async fn newer_checkpoints_of_the_sender_do_not_disturb_a_transfer_and_its_log_is_kept() {
    let Pair { before, after } = pair(3000).await;
    let (from, to) = (Side::open(&after), Side::open(&before));
    let source = from.source();
    let index = source.info().head.applied_index;
    for newer in 1..=3 {
        let head = CheckpointHead { applied_index: index + newer, ..source.info().head.clone() };
        written(&from.checkpointer().checkpoints, head).await;
    }
    assert!(after.bytes(&from.checkpointer().checkpoints.path(index)).is_none(), "it was replaced");
    let transfers = Arc::clone(&from.checkpointer().transfers);
    assert_eq!(transfers.oldest_needed_index(), None);
    assert_eq!(from.purge_limit(index + 9), index + 9);
    let seen = Arc::new(Mutex::new(Vec::new()));
    let (told, watched) = (Arc::clone(&seen), Arc::clone(&transfers));
    let mut link = to.link();
    link.tamper = Box::new(move |_, _| told.lock().push(watched.oldest_needed_index()));
    link.transfer(&source).await.unwrap();
    assert_eq!(to.digest(), from.digest());
    assert!(seen.lock().iter().all(|needed| *needed == Some(index + 1)), "{:?}", seen.lock());
    // The log is kept for a while longer, until openraft has begun to send it.
    assert_eq!(from.purge_limit(index + 9), index);
}

#[tokio::test]
async fn a_transfer_that_fails_keeps_no_log_and_one_that_is_cancelled_ends() {
    let Pair { before, after } = pair(300).await;
    let (from, to) = (Side::open(&after), Side::open(&before));
    let mut link = to.link();
    link.cut = Cut::Before(2);
    link.transfer(&from.source()).await.unwrap_err();
    assert_eq!(from.checkpointer().transfers.oldest_needed_index(), None);
    struct Silent;
    impl Call for Silent {
        async fn send(&mut self, _: Vec<u8>) -> Result<(), CallError> {
            Ok(())
        }

        async fn answer(&mut self, _: Duration) -> Result<Bytes, CallError> {
            std::future::pending().await
        }
    }
    let cancelled = send(&from.source(), INSTALLED, &mut Silent, async {}).await;
    assert!(matches!(cancelled, Err(SendError::Cancelled)));
    assert_eq!(from.checkpointer().transfers.oldest_needed_index(), None);
}

#[tokio::test]
async fn a_snapshot_without_new_entries_is_accepted_without_its_bytes() {
    let Pair { before, after } = pair(3000).await;
    let (from, to) = (Side::open(&after), Side::open(&before));
    let source = from.source();
    to.link().transfer(&source).await.unwrap();
    let mut link = to.link();
    assert_eq!(link.transfer(&source).await.unwrap(), NOTHING_NEW);
    assert_eq!(link.calls, 2);
    assert_eq!(to.digest(), from.digest());
}

#[tokio::test]
async fn a_power_failure_at_any_moment_leaves_the_old_state_or_the_new_one() {
    let Pair { before, after } = pair(700).await;
    let from = Side::open(&after);
    let source = from.source();
    let old = Side::open(&before.kill()).job_ids();
    let new = Side::open(&after.kill()).job_ids();
    assert!(new.len() > old.len() + 600 && old.len() == 20, "{} {}", old.len(), new.len());
    let (mut olds, mut news, mut changes, mut later) = (0, 0, 0, 0);
    // Until the transfer is complete, and a few changes of the log after it.
    while later < 6 {
        let disk = before.kill();
        let to = Side::open(&disk);
        disk.copy_after(changes);
        changes += 1;
        to.link().transfer(&source).await.unwrap();
        let cut = disk.take_copy();
        later += usize::from(cut.is_none());
        drop(to);
        for seed in 0..3 {
            let crashed = cut.as_ref().unwrap_or(&disk).crash(Crash::Random { seed });
            let shown = Side::open(&crashed.kill()).job_ids();
            let at = format!("{changes} changes, seed {seed}");
            assert!(shown == old || shown == new, "{at}: {} jobs", shown.len());
            assert!(cut.is_some() || shown == new, "{at}: installed, and gone");
            olds += usize::from(shown == old);
            news += usize::from(shown == new);
        }
    }
    assert!(olds > 5 && news > 5, "{olds} old, {news} new");
}

#[tokio::test]
async fn a_log_with_uncommitted_entries_is_made_to_fit_the_checkpoint() {
    let Pair { before, after } = pair(300).await;
    let index = Side::open(&after).applied().unwrap().index;
    // Entries of a later leader that were never committed. They end before or after the
    // checkpoint's end.
    for length in [index + 40, index + 1, index, index - 3] {
        let disk = before.kill();
        let side = Side::open(&disk);
        let first = side.store.log.last.unwrap().index + 1;
        assert!(first < length, "there is something to write");
        append(&side, 9, first..length).await;
        drop(side);
        // A crash just after the checkpoint got its final name.
        let newest = checkpoints(&after).pop().unwrap();
        let file = disk.create(&newest).unwrap();
        file.write_all_at(&after.bytes(&newest).unwrap(), 0).unwrap();
        file.sync_all().unwrap();
        disk.sync_dir(&data().join("checkpoints")).unwrap();
        for _ in 0..2 {
            let again = Side::open(&disk);
            let applied = again.applied();
            assert_eq!(applied.unwrap().index, index);
            assert_eq!(
                (again.store.log.purged, again.store.log.last),
                (applied, applied),
                "{length}"
            );
        }
        let again = Side::open(&disk);
        append(&again, 10, index + 1..index + 4).await;
        drop(again);
        let again = Side::open(&disk.crash(Crash::LoseAll));
        let wal = again.store.log.wal.as_ref().unwrap();
        let found = wal.read(index + 1, index + 4, 1000).unwrap();
        let found: Vec<_> =
            found.iter().map(|(id, body)| (id.term, id.index, body.len())).collect();
        let expected: Vec<_> = (index + 1..index + 4).map(|index| (10, index, 9)).collect();
        assert_eq!(found, expected);
    }
}

#[tokio::test]
async fn a_log_that_agrees_with_the_checkpoint_is_kept() {
    let Pair { after, .. } = pair(300).await;
    let side = Side::open(&after);
    let applied = side.applied().unwrap();
    append(&side, TERM, applied.index + 1..applied.index + 9).await;
    drop(side);
    let again = Side::open(&after);
    assert_eq!(again.applied(), Some(applied));
    assert_eq!(again.store.log.last.unwrap().index, applied.index + 8);
}

/// Appends entries of nine bytes without applying them.
async fn append(side: &Side, term: u64, indexes: std::ops::Range<u64>) {
    struct Nine;
    impl Payload for Nine {
        fn encode(&self, out: &mut Vec<u8>) {
            out.extend_from_slice(&[9; 9]);
        }
    }
    let entry = |index| (EntryId { term, member: 1, index }, Arc::new(Nine) as Arc<dyn Payload>);
    let (done, durable) = tokio::sync::oneshot::channel();
    let wal = side.store.log.wal.as_ref().unwrap();
    wal.append(indexes.map(entry).collect(), Box::new(move || _ = done.send(())));
    durable.await.unwrap();
}

#[tokio::test]
async fn a_snapshot_may_use_the_space_of_the_spares() {
    let Pair { before, after } = pair(6000).await;
    let (from, to) = (Side::open(&after), Side::open(&before));
    before.open(&data().join("checkpoints/spare-1")).unwrap().allocate(20 << 20).unwrap();
    before.set_capacity(Some(before.used_bytes() + (8 << 20)));
    to.link().transfer(&from.source()).await.unwrap();
    assert_eq!(to.digest(), from.digest());
}

#[tokio::test]
async fn a_full_disk_refuses_the_snapshot_and_keeps_nothing_of_it() {
    let Pair { before, after } = pair(6000).await;
    let from = Side::open(&after);
    let to = Side::open(&before);
    before.set_capacity(Some(before.used_bytes() + (15 << 20)));
    let refused = to.link().transfer(&from.source()).await.unwrap_err().to_string();
    assert!(refused.contains("bytes are free"), "{refused}");
    assert!(to.store.state.snapshot_shortage().is_some_and(|it| refused.contains(&it)));
    assert_eq!(incoming(&before), [""; 0]);
    before.set_capacity(None);
    // Another program fills the disk during the transfer.
    let mut link = to.link();
    let disk = before.clone();
    link.tamper = Box::new(move |call, _| {
        if call == 2 {
            disk.set_capacity(Some(disk.used_bytes()));
        }
    });
    let refused = link.transfer(&from.source()).await.unwrap_err();
    assert!(matches!(refused, SendError::Refused { .. }), "{refused}");
    assert_eq!(incoming(&before), [""; 0]);
    before.set_capacity(None);
    to.link().transfer(&from.source()).await.unwrap();
    assert_eq!(to.digest(), from.digest());
}
