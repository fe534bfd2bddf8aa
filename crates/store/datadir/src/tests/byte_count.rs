//! The bytes of a tube with cold jobs, after a start and after a snapshot.

use beanpole_protocol::TubeName;
use beanpole_queue::Level;

use super::sides::{INSTALLED, Side, disk_with, pair_within, runs};
use super::*;
use crate::byte_count::count;

const HOT_BYTES_MAX: Option<u64> = Some(16 << 10);

/// The length of the bodies that [`disk_with`] puts.
const BODY_BYTES: u64 = 200;

fn bytes(member: &Member) -> Option<u64> {
    let state = member.store.state.lock();
    state.queue.check_invariants();
    state.queue.tube_stats(&TubeName::default_tube(), state.queue.now()).unwrap().bytes
}

async fn count_on(member: &Member) -> Result<(), beanpole_wal::error::StorageError> {
    count(&member.store.state, &member.checkpointer().cold).await
}

#[tokio::test]
async fn a_start_at_level_7_knows_the_bytes_without_reading_a_run_file() {
    let disk = SimDisk::new();
    let mut member = Member::open(options(&disk, HOT_BYTES_MAX, ALWAYS));
    member.apply(Part::Level { level: Level(7) });
    (0..500).for_each(|_| drop(member.act(put(vec![b'j'; 200]))));
    member.checkpoint().await;
    let side = Side::open_within(&disk.kill(), HOT_BYTES_MAX);
    let (records, reads) = side.checkpointer().cold.with(|set| (set.records(), set.page_reads()));
    assert!(records > 0 && reads == 0, "{reads} reads for {records} cold jobs");
    assert_eq!(bytes(&side), Some(500 * BODY_BYTES));
}

#[tokio::test]
async fn the_upkeep_counts_what_an_older_checkpoint_lacks() {
    let disk = disk_with(&SimDisk::new(), 500, HOT_BYTES_MAX).await;
    let mut member = Member::open(options(&disk, HOT_BYTES_MAX, NO_CHECKPOINTS));
    let cold = member.checkpointer().cold.with(|set| set.scan().next()).unwrap().unwrap();
    member.act(Action::Delete { job: JobId(cold.place.id) });
    member.act(put(vec![b'j'; 7]));
    assert_eq!(bytes(&member), None);
    let Member { store, upkeep, .. } = member;
    let known = || store.state.lock().queue.tube_bytes_behind(None).next().map(|it| it.2);
    tokio::select! {
        () = upkeep.run(NoLog) => {}
        () = until("the bytes are known", || known().is_some()) => {}
    }
    assert_eq!(known(), Some(499 * BODY_BYTES + 7));
}

#[tokio::test]
async fn a_count_that_a_snapshot_overtakes_is_dropped_and_the_next_one_is_right() {
    let pair = pair_within(500, HOT_BYTES_MAX).await;
    let newer = disk_with(&pair.after, 300, HOT_BYTES_MAX).await;
    let [from, to] = [&newer, &pair.after].map(|disk| Side::open_within(disk, HOT_BYTES_MAX));
    // One poll begins the count. It ends in that poll only if the other thread is very quick.
    let mut overtaken = std::pin::pin!(count_on(&to));
    let is_pending =
        std::future::poll_fn(|cx| overtaken.as_mut().poll(cx).is_pending().into()).await;
    assert_eq!(to.link().transfer(&from.source()).await.unwrap(), INSTALLED);
    if is_pending {
        overtaken.await.unwrap();
    }
    assert_eq!(bytes(&to), None);
    count_on(&to).await.unwrap();
    assert_eq!(bytes(&to), Some(820 * BODY_BYTES));
}

#[tokio::test]
async fn a_count_that_cannot_read_a_file_leaves_the_bytes_unknown() {
    let disk = disk_with(&SimDisk::new(), 500, HOT_BYTES_MAX).await;
    let side = Side::open_within(&disk, HOT_BYTES_MAX);
    for name in runs(&disk) {
        disk.open(&data().join("runs").join(name)).unwrap().set_length(0).unwrap();
    }
    assert!(count_on(&side).await.is_err());
    assert!(side.store.state.lock().queue.begin_byte_count().is_some());
}
