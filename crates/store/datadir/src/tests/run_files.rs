//! Transfers of snapshots with run files: which files are sent, and what remains after a failed
//! link, a crash or damage.

use beanpole_queue::{Body, Wait};
use beanpole_testing::sim::Crash;
use parking_lot::Mutex;

use super::sides::*;
use super::*;
use crate::checkpoint::snapshot::{SendError, SnapshotSource};
use crate::snapshot_source::RunsToSend;

/// So little that most jobs go to run files.
const HOT_BYTES_MAX: u64 = 128 << 10;

/// The most bytes of a request without its part of a file.
const CALL_BYTES: usize = 100;

async fn cold_pair(jobs: usize) -> Pair {
    pair_within(jobs, Some(HOT_BYTES_MAX)).await
}

fn open(disk: &SimDisk) -> Side {
    Side::open_within(disk, Some(HOT_BYTES_MAX))
}

/// The run files that the newest checkpoint of `side` lists, with their lengths.
pub(super) fn listed(side: &Side, disk: &SimDisk) -> BTreeMap<String, usize> {
    let index = side.source().info().head.applied_index;
    let uids = side.checkpointer().listed.of(index);
    let name = |uid: u128| format!("run-{uid:032x}");
    let path = |uid: u128| data().join("runs").join(name(uid));
    uids.iter().map(|uid| (name(uid.0), disk.bytes(&path(uid.0)).unwrap().len())).collect()
}

/// Received run files without their final name.
fn arriving(disk: &SimDisk) -> Vec<String> {
    runs(disk).into_iter().filter(|name| name.ends_with(".in")).collect()
}

#[tokio::test]
async fn a_backlog_of_cold_jobs_is_handed_out_in_order_by_the_member_that_it_was_sent_to() {
    let Pair { after, .. } = cold_pair(2000).await;
    let from = open(&after);
    let (digest, files) = (from.digest(), listed(&from, &after));
    assert!(files.len() > 5, "{} run files", files.len());
    let disk = SimDisk::new();
    // Both members have the same number in these tests. The starts raise the receiver's incarnation
    // above the sender's, which the state knows.
    (0..9).for_each(|_| drop(open(&disk)));
    let to = open(&disk);
    let mut link = to.link();
    link.transfer(&from.source()).await.unwrap();
    assert_eq!((to.digest(), to.applied()), (digest, from.applied()));
    assert!(link.sizes.iter().all(|bytes| *bytes <= (256 << 10) + CALL_BYTES));
    let there: BTreeSet<String> = runs(&disk).into_iter().collect();
    assert!(files.keys().all(|name| there.contains(name)), "{there:?}");
    assert_eq!(arriving(&disk), [""; 0]);
    drop((from, after, link, to));
    let mut member = Member::open(options(&disk.kill(), Some(HOT_BYTES_MAX), NO_CHECKPOINTS));
    let mut last = JobId(0);
    for _ in 0..2000 {
        let reserved = member.act(Action::Reserve { wait: Wait::Seconds(0), half_closed: false });
        let Outcome::Reserved { job, body: Body::Here(body) } = reserved else {
            panic!("{reserved:?} after {last:?}");
        };
        assert!(job > last, "{job:?} after {last:?}");
        assert_eq!(body, [b'j'; 200][..]);
        last = job;
    }
}

#[tokio::test]
#[ignore = "release: long"]
async fn an_interrupted_transfer_of_run_files_continues_where_it_was() {
    let Pair { before, after } = cold_pair(1500).await;
    let from = open(&after);
    let source = from.source();
    let files = listed(&from, &after);
    let all_bytes = source.info().file_bytes as usize + files.values().sum::<usize>();
    let mut calls = 0;
    for call in 1.. {
        let mut disk = before.kill();
        let mut to = open(&disk);
        let mut link = to.link();
        link.cut = if call % 2 == 0 { Cut::Before(call) } else { Cut::After(call) };
        let Err(cut) = link.transfer(&source).await else { break };
        assert!(matches!(cut, SendError::Call(_)), "{call}: {cut}");
        calls = link.calls;
        let sent: usize = link.sizes.iter().sum();
        if call % 3 == 0 {
            drop((link, to));
            disk = disk.kill();
            to = open(&disk);
            link = to.link();
        }
        link.cut = Cut::Nowhere;
        link.sizes.clear();
        link.transfer(&source).await.unwrap_or_else(|error| panic!("{call}: {error}"));
        assert_eq!((to.digest(), to.applied()), (from.digest(), from.applied()), "{call}");
        assert_eq!((arriving(&disk), incoming(&disk)), (Vec::new(), Vec::new()), "{call}");
        let again: usize = link.sizes.iter().sum();
        // A restart loses the last piece of each file.
        let most = if call % 3 == 0 { 2 * all_bytes } else { all_bytes + (256 << 10) };
        let around = (link.calls + calls) * CALL_BYTES + 2000;
        assert!(sent + again <= most + around, "{call}: {sent} and {again} of {all_bytes}");
    }
    assert!(calls > files.len() * 2, "{calls} calls for {} files", files.len());
}

#[tokio::test]
async fn only_missing_run_files_are_sent() {
    let Pair { before, after } = cold_pair(1500).await;
    let disk = SimDisk::new();
    let to = open(&disk);
    let from = open(&after);
    let old = listed(&from, &after);
    to.link().transfer(&from.source()).await.unwrap();
    drop((from, before));
    let later = disk_with(&after, 500, Some(HOT_BYTES_MAX)).await;
    let from = open(&later);
    let new = listed(&from, &later);
    let missing = new.iter().filter(|(name, _)| !old.contains_key(*name)).map(|(_, bytes)| bytes);
    let missing: usize = missing.sum();
    let both = new.keys().filter(|name| old.contains_key(*name)).count();
    assert!(missing > 0 && both > 0, "{missing} bytes are missing, {both} are there");
    let mut link = to.link();
    link.transfer(&from.source()).await.unwrap();
    assert_eq!((to.digest(), to.applied()), (from.digest(), from.applied()));
    let sent: usize = link.sizes.iter().sum();
    let most = missing + from.source().info().file_bytes as usize + link.calls * CALL_BYTES + 1000;
    assert!(sent <= most, "{sent} bytes were sent, {missing} were missing");
}

#[tokio::test]
#[ignore = "release: long"]
async fn a_power_failure_at_any_moment_leaves_the_old_jobs_or_the_new_ones_and_a_way_to_them() {
    let Pair { before, after } = cold_pair(900).await;
    let from = open(&after);
    let source = from.source();
    let old = Side::open(&before.kill()).job_ids();
    let new = Side::open(&after.kill()).job_ids();
    let (mut olds, mut changes, mut seed, mut is_over) = (0, 0, 0, false);
    while !is_over {
        let disk = before.kill();
        let to = open(&disk);
        disk.copy_after(changes);
        to.link().transfer(&source).await.unwrap();
        let cut = disk.take_copy();
        is_over = cut.is_none();
        drop(to);
        for _ in 0..2 {
            seed += 1;
            let crashed = cut.as_ref().unwrap_or(&disk).crash(Crash::Random { seed });
            let shown = Side::open(&crashed.kill()).job_ids();
            let at = format!("{changes} changes, seed {seed}");
            assert!(shown == old || shown == new, "{at}: {} jobs", shown.len());
            assert!(!is_over || shown == new, "{at}: installed, and gone");
            olds += usize::from(shown == old);
            // The parts that were received do no harm.
            let again = open(&crashed);
            again.link().transfer(&source).await.unwrap_or_else(|error| panic!("{at}: {error}"));
            assert_eq!(again.digest(), from.digest(), "{at}");
        }
        changes += if changes % 5 == 4 { 3 } else { 1 };
    }
    // The last round has shown the new jobs.
    assert!(olds > 20, "{olds} old");
}

#[tokio::test]
async fn a_receiver_that_may_have_less_hot_than_the_sender_makes_the_rest_cold_as_it_comes() {
    const LITTLE: u64 = 64 << 10;
    let Pair { before, after } = pair(3000).await;
    let from = Side::open(&after);
    let hot_bytes = |side: &Side| side.store.state.lock().queue.hot_bytes();
    assert!(hot_bytes(&from) > 16 * LITTLE, "{} hot", hot_bytes(&from));
    let to = Side::open_within(&before, Some(LITTLE));
    to.link().transfer(&from.source()).await.unwrap();
    assert_eq!((to.digest(), to.applied()), (from.digest(), from.applied()));
    assert!(hot_bytes(&to) <= LITTLE, "{} hot", hot_bytes(&to));
    assert!(to.checkpointer().cold.with(|set| set.sealed_runs()) <= 3);
    drop(to);
    // A start limits hot jobs in the same way.
    for disk in [before, after.kill()] {
        let side = Side::open_within(&disk, Some(LITTLE));
        assert_eq!(side.digest(), from.digest());
        assert!(hot_bytes(&side) <= LITTLE, "{} hot", hot_bytes(&side));
    }
}

#[tokio::test]
async fn without_room_for_the_run_files_nothing_is_kept_of_them() {
    let Pair { after, .. } = cold_pair(2000).await;
    let from = open(&after);
    let bytes: usize = listed(&from, &after).values().sum();
    assert!(bytes > 50_000, "{bytes}");
    let disk = SimDisk::new();
    let to = open(&disk);
    let before: BTreeSet<String> = runs(&disk).into_iter().collect();
    let checkpoint = from.source().info().file_bytes;
    disk.set_capacity(Some(disk.used_bytes() + checkpoint + (16 << 20) + 20_000));
    let refused = to.link().transfer(&from.source()).await.unwrap_err().to_string();
    assert!(refused.contains("bytes are free"), "{refused}");
    assert_eq!(runs(&disk).into_iter().collect::<BTreeSet<_>>(), before);
    // Another program fills the disk during the transfer.
    disk.set_capacity(None);
    let mut link = to.link();
    let full = disk.clone();
    link.tamper = Box::new(move |call, _| {
        if call == 6 {
            full.set_capacity(Some(full.used_bytes()));
        }
    });
    let refused = link.transfer(&from.source()).await.unwrap_err();
    assert!(matches!(refused, SendError::Refused { .. }), "{refused}");
    disk.set_capacity(None);
    to.link().transfer(&from.source()).await.unwrap();
    assert_eq!(to.digest(), from.digest());
}

#[tokio::test]
async fn a_run_file_that_is_damaged_is_refused_and_comes_again() {
    let Pair { after, .. } = cold_pair(1000).await;
    let from = open(&after);
    let source = from.source();
    let disk = SimDisk::new();
    let to = open(&disk);
    let applied = to.applied();
    let flip = |disk: &SimDisk, name: &str, from_end: usize| {
        let path = data().join("runs").join(name);
        let is_there = disk.edit(&path, |bytes| {
            let place = bytes.len() - from_end;
            // One bit might be corrected.
            bytes[place] ^= 3;
        });
        assert!(is_there, "{name}");
    };
    // Damage at the sender: all chunks have the right checksum, and the file has not.
    let victim = listed(&from, &after).into_keys().next_back().unwrap();
    flip(&after, &victim, 9000);
    let refused = to.link().transfer(&source).await.unwrap_err().to_string();
    assert!(refused.contains("is damaged"), "{refused}");
    assert_eq!(to.applied(), applied);
    assert!(!arriving(&disk).contains(&format!("{victim}.in")), "what is damaged is not kept");
    flip(&after, &victim, 9000);
    // Damage on the link.
    let mut link = to.link();
    link.tamper = Box::new(|call, request| {
        let middle = request.len() / 2;
        request[middle] ^= u8::from(call == 4);
    });
    let refused = link.transfer(&source).await.unwrap_err().to_string();
    assert!(refused.contains("was corrupted in transit"), "{refused}");
    // Damage on the receiver's disk, after the file was verified.
    let calls = {
        let other = open(&SimDisk::new());
        let mut link = other.link();
        link.transfer(&source).await.unwrap();
        link.calls
    };
    let mut link = to.link();
    link.cut = Cut::Before(calls);
    link.transfer(&source).await.unwrap_err();
    let come = arriving(&disk);
    assert!(come.len() > 3, "{come:?}");
    flip(&disk, &come[1], 9);
    link.cut = Cut::Nowhere;
    let refused = link.transfer(&source).await.unwrap_err().to_string();
    assert!(refused.contains("is damaged"), "{refused}");
    assert_eq!(to.applied(), applied);
    link.transfer(&source).await.unwrap();
    assert_eq!(to.digest(), from.digest());
}

#[tokio::test]
async fn run_files_that_the_sender_no_longer_needs_stay_until_they_were_sent() {
    let Pair { before, after } = cold_pair(1000).await;
    let from = open(&after);
    let (source, digest) = (from.source(), from.digest());
    let to = open(&before);
    let mut link = to.link();
    let (cold, disk) = (from.checkpointer().cold.clone(), after.clone());
    let files: BTreeSet<String> = listed(&from, &after).into_keys().collect();
    // All jobs are removed, and no checkpoint lists their files any more.
    link.tamper = Box::new(move |_, _| {
        cold.with(|set| {
            let groups = set.groups().unwrap();
            let all = groups.keys().flat_map(|group| set.after(*group, None, usize::MAX));
            for found in all.flatten().collect::<Vec<_>>() {
                let body = set.take(&found).unwrap();
                set.let_go(&body);
            }
            set.release(&[]);
        });
        assert!(files.is_subset(&runs(&disk).into_iter().collect()));
    });
    link.transfer(&source).await.unwrap();
    assert_eq!(to.digest(), digest);
    from.store.state.lock().source = None;
    drop(source);
    while from.checkpointer().cold.with(|set| set.release(&[])) > 0 {}
    assert_eq!(runs(&after), [""; 0]);
}

#[tokio::test]
async fn a_newer_checkpoint_follows_one_whose_transfer_took_long() {
    let Pair { after: first, .. } = cold_pair(600).await;
    let second = disk_with(&first, 600, Some(HOT_BYTES_MAX)).await;
    for is_slow in [false, true] {
        let from = open(&second);
        let context = from.context();
        let newest = from.source().info().head.applied_index;
        let older = context.checkpoints.list().unwrap()[1];
        let info = context.checkpoints.read(context.cluster, older).unwrap().info().clone();
        let runs = RunsToSend::new(&context.cold, context.listed.of(older));
        let transfers = &context.transfers;
        let source = SnapshotSource::open(&context.checkpoints, info, transfers, runs).unwrap();
        let to = open(&SimDisk::new());
        let mut link = to.link();
        let watched = Arc::clone(transfers);
        let mut kept = Vec::new();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let told = Arc::clone(&seen);
        link.tamper = Box::new(move |call, _| {
            if is_slow && call == 2 {
                std::thread::sleep(Duration::from_millis(1200));
            }
            kept.push(watched.oldest_needed_index());
            told.lock().clone_from(&kept);
        });
        link.transfer(&source).await.unwrap();
        let installed = if is_slow { newest } else { older };
        assert_eq!(to.applied().unwrap().index, installed, "slow: {is_slow}");
        assert_eq!(to.source().info().head.applied_index, installed);
        let seen = seen.lock();
        assert_eq!(seen.first(), Some(&Some(older + 1)));
        assert_eq!(seen.last(), Some(&Some(installed + 1)));
        // After a slow transfer, no log had to be kept for a while.
        assert_eq!(seen.contains(&None), is_slow, "{seen:?}");
        assert_eq!(is_slow, to.digest() == from.digest());
    }
}

#[tokio::test]
async fn after_an_installation_the_files_of_the_old_state_go_with_its_checkpoints() {
    let disk = disk_with(&SimDisk::new(), 800, Some(HOT_BYTES_MAX / 4)).await;
    let Pair { after, .. } = cold_pair(3000).await;
    let from = open(&after);
    let mut to = open(&disk);
    let (old, new) = (listed(&to, &disk), listed(&from, &after));
    assert!(!old.is_empty() && old.keys().all(|name| !new.contains_key(name)));
    to.link().transfer(&from.source()).await.unwrap();
    let (checkpointer, store) = to.checkpointer_mut();
    checkpointer.take_over_received(&store.state).await;
    while to.checkpointer().listed.release(&to.checkpointer().cold) > 0 {}
    let there: BTreeSet<String> = runs(&disk).into_iter().collect();
    assert!(old.keys().chain(new.keys()).all(|name| there.contains(name)));
    // The new state evicts jobs into the set that the upkeep sees.
    let uids = || to.checkpointer().cold.with(|set| set.freeze().held().uids().clone());
    let before = uids();
    to.store.state.lock().queue.evict(10_000, 0);
    assert!(!uids().is_subset(&before));
    assert_eq!(to.digest(), from.digest());
    until("all runs are written", || {
        to.checkpointer().cold.with(|set| set.press_writer()).unwrap() == 0
    })
    .await;
    // The run files of the old state are removed with its checkpoint.
    checkpoints(&disk).iter().rev().skip(1).for_each(|path| disk.remove(path).unwrap());
    to.checkpointer()
        .listed
        .forget_removed(&to.checkpointer().checkpoints, &to.checkpointer().cold)
        .unwrap();
    while to.checkpointer().listed.release(&to.checkpointer().cold) > 0 {}
    let there: BTreeSet<String> = runs(&disk).into_iter().collect();
    assert!(old.keys().all(|name| !there.contains(name)), "{there:?}");
    assert!(new.keys().all(|name| there.contains(name)), "{there:?}");
    assert_eq!(to.digest(), from.digest());
}

#[tokio::test]
async fn verified_run_files_are_sent_again_only_if_they_were_removed() {
    let Pair { after: first, .. } = cold_pair(1000).await;
    let second = disk_with(&first, 100, Some(HOT_BYTES_MAX)).await;
    let (older, newer) = (open(&first), open(&second));
    let other = open(&SimDisk::new());
    let mut counted = other.link();
    counted.transfer(&older.source()).await.unwrap();
    let mut sent = Vec::new();
    for is_removed in [false, true] {
        let disk = SimDisk::new();
        let to = open(&disk);
        let mut link = to.link();
        link.cut = Cut::Before(counted.calls);
        link.transfer(&older.source()).await.unwrap_err();
        assert!(arriving(&disk).len() > 3);
        // As the transfer of another leader does, which has other run files.
        for name in arriving(&disk).into_iter().filter(|_| is_removed) {
            disk.remove(&data().join("runs").join(name)).unwrap();
        }
        link.cut = Cut::Nowhere;
        link.sizes.clear();
        link.transfer(&newer.source()).await.unwrap();
        assert_eq!(to.digest(), newer.digest());
        sent.push(link.sizes.iter().sum::<usize>());
    }
    assert!(sent[0] < sent[1], "{sent:?}");
}
