//! A member that removes its own files to make way for a snapshot.

use beanpole_testing::sim::Crash;
use beanpole_wal::wal::Payload;
use bytes::Bytes;

use super::sides::*;
use super::*;
use crate::codec::{self, SnapshotMeta, Vote};
use crate::repair::Unopened;
use crate::{OpenError, Restart};

const VOTE: Vote = Vote { term: TERM + 1, member: 3, committed: false };
const LOGGED_ENTRIES: u64 = 40;

#[derive(Debug)]
struct Possible;

impl Restart for Possible {
    fn obstacle(&self) -> Option<String> {
        None
    }

    fn restart(&self) -> ! {
        unreachable!("the test opens the directory again")
    }
}

/// A member with run files, a vote and a log, which has tried to make way for a snapshot `ahead` of its last entry.
async fn marked(ahead: u64, lacking_bytes: u64) -> (SimDisk, EntryId) {
    let disk = disk_with(&SimDisk::new(), 2000, Some(100_000)).await;
    assert!(!runs(&disk).is_empty());
    let options = options(&disk, None, NO_CHECKPOINTS);
    let (store, _) = Store::open_with(options, Some(Arc::new(Possible))).unwrap();
    let SnapshotMeta { applied, mut membership } = store.state.lock().snapshot.clone().unwrap();
    let after = |count| EntryId { index: applied.index + count, ..applied };
    let (wal, (done, synced)) = (store.log.wal.as_ref().unwrap(), tokio::sync::oneshot::channel());
    let payload: Arc<dyn Payload> = Arc::new(Bytes::from(vec![1; 10_000]));
    wal.append(
        (1..=LOGGED_ENTRIES).map(|it| (after(it), payload.clone())).collect(),
        Box::new(|| ()),
    );
    wal.save_vote(codec::bytes(&VOTE).into(), Box::new(move || done.send(()).unwrap()));
    synced.await.unwrap();
    membership.addresses.insert(2, "two".to_owned());
    let (snapshot, damage) = (after(LOGGED_ENTRIES + ahead), store.damage().unwrap());
    damage.set_peers(vec![(3, "three".to_owned())]);
    damage.mark_outdated(&SnapshotMeta { applied: snapshot, membership }, lacking_bytes);
    (disk.kill(), snapshot)
}

fn make_way(disk: &SimDisk) -> Result<bool, OpenError> {
    Unopened::lock(&options(disk, None, NO_CHECKPOINTS))?.map_or(Ok(false), |it| it.make_way())
}

#[tokio::test]
async fn a_member_keeps_files_that_would_free_too_little_or_that_have_reached_the_snapshot() {
    for (ahead, lacking_bytes) in [(1, 1 << 30), (0, 1)] {
        let (disk, snapshot) = marked(ahead, lacking_bytes).await;
        assert!(!make_way(&disk).unwrap());
        assert_eq!(Side::open(&disk).store.log.last.unwrap().index, snapshot.index - ahead);
    }
}

#[tokio::test]
async fn after_a_crash_at_any_step_it_has_its_vote_and_starts_only_with_a_checkpoint() {
    let (marked, snapshot) = marked(1, 1).await;
    let newer = disk_with(&marked, LOGGED_ENTRIES as usize, None).await;
    let mut is_complete = false;
    for changes in 0..1000 {
        let disk = marked.kill();
        disk.power_off_after(changes);
        is_complete = make_way(&disk).is_ok();
        let disk = disk.crash(Crash::Random { seed: changes });
        assert!(make_way(&disk).unwrap(), "{changes}");
        let refused = Store::open(options(&disk.kill(), None, NO_CHECKPOINTS)).map(drop);
        let purged = snapshot.index;
        assert!(
            matches!(refused, Err(OpenError::Gap { purged: it, .. }) if it == purged),
            "{changes}"
        );
        if is_complete {
            let mut left = disk.list(&data().join("wal")).unwrap();
            left.retain(|name| name.contains('-'));
            assert!(left.len() == 1 && runs(&disk).is_empty(), "{left:?}");
        }
        copy_checkpoint(&newer, &disk);
        assert!(!make_way(&disk).unwrap(), "{changes}");
        assert_eq!(Side::open(&disk).store.log.vote, Some(VOTE), "{changes}");
        if is_complete {
            break;
        }
    }
    assert!(is_complete);
}

/// Stands for the download.
fn copy_checkpoint(from: &SimDisk, to: &SimDisk) {
    for dir in ["runs", "checkpoints"].map(|it| data().join(it)) {
        for path in from.list(&dir).unwrap().iter().map(|name| dir.join(name)) {
            to.create(&path).unwrap().write_all_at(&from.bytes(&path).unwrap(), 0).unwrap();
        }
    }
}
