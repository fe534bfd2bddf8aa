//! A leader loses the unsynced end of its log, and restarts before the others notice.
//!
//! openraft has an option that lets such a leader continue without an election. As the log is synced in the
//! background, it would lose entries that others have acknowledged. So the option must be off.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::scene::lead;
use crate::support::{
    Cluster, ClusterOptions, Load, LoopDisk, PATIENCE, Traffic, Verdict, Work, alone, cluster_of,
    cluster_options, left_out,
};

const ROUNDS: usize = 5;
/// The member that loses power. It has its own disk.
const STRUCK: usize = 2;
const DISK_BYTES: u64 = 512 << 20;
const DEPTH: usize = 8;
/// The most attempts: the leader may have handed over before it loses power.
const ATTEMPTS_MAX: usize = 10;
const STRUCK_LEADERS: usize = 2;
/// The writes that are acknowledged while the disk hangs. They must be done within 300 ms, before the leader
/// hands over.
const ACKNOWLEDGED: u64 = 100;
/// On a slow disk, so many direct writes reach it although their fsyncs hang. The marker must come after them.
const OVERLAPPING_WRITES_MAX: usize = 12;
/// A leader that continues without an election would lead within this time.
const RESTORED_AFTER: Duration = Duration::from_millis(300);

#[test]
#[ignore = "long: .ci/run long"]
fn a_leader_that_lost_its_unsynced_tail_and_restarts_at_once_loses_nothing() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    for round in 0..ROUNDS {
        let leader = cluster.leader();
        let mut load = Load::on(cluster.addresses_without(leader));
        load.work = Work::PassOn { depth: 8 };
        let traffic = Traffic::start(&load);
        traffic.wait_for_writes(300, PATIENCE).unwrap_or_else(|why| panic!("{why}"));
        // From this moment on, writes are acknowledged by the two others, and are not on the leader's disk.
        if let Err(why) = cluster.hang(leader) {
            return left_out(&format!("a leader without the tail of its log: {why}"));
        }
        traffic.wait_for_writes(50, PATIENCE).unwrap_or_else(|why| panic!("{why}"));
        cluster.kill(leader);
        cluster.spawn(leader);
        let flows = traffic.wait_for_writes(300, PATIENCE);
        flows.unwrap_or_else(|why| panic!("round {round}: {why}\n{}", cluster.logs()));
        cluster.wait_in_step();
        let history = traffic.finish(cluster.address(leader));
        let history = history.unwrap_or_else(|why| panic!("round {round}: {why}"));
        let verdict = Verdict::of(&history);
        assert!(verdict.is_clean(), "round {round}: {verdict:#?}");
        // The next round needs a leader that has led for a while.
        std::thread::sleep(Duration::from_millis(300));
    }
}

/// The others are frozen meanwhile, so that no other leader can be elected.
#[test]
#[ignore = "long: .ci/run long"]
fn a_leader_that_loses_power_and_returns_first_loses_nothing() {
    let _alone = alone();
    let what = "a leader that loses power";
    let disk = match LoopDisk::mount(DISK_BYTES) {
        Ok(disk) => disk,
        Err(why) => return left_out(&format!("{what}: {why}")),
    };
    // Tests first whether the kernel can do this.
    if let Err(why) = disk.shut_down().and_then(|()| disk.mount_again()) {
        return left_out(&format!("{what}: {why}"));
    }
    let apart = Some((STRUCK, disk.path().join("data")));
    let options = ClusterOptions { apart, ..cluster_options() };
    let mut cluster = Cluster::start_with(options).expect("no cables are asked for");
    let mut struck = 0;
    for attempt in 0..ATTEMPTS_MAX {
        match lose_power(&mut cluster, &disk, attempt) {
            Ok(led) => struck += usize::from(led),
            Err(why) => return left_out(&format!("{what}: {why}")),
        }
        if struck == STRUCK_LEADERS {
            return;
        }
    }
    panic!("it has always handed over before: {struck} of {STRUCK_LEADERS} times it led");
}

/// Cuts the power of the member once, under load. Returns whether it was the leader until then.
fn lose_power(cluster: &mut Cluster, disk: &LoopDisk, attempt: usize) -> Result<bool, String> {
    lead(cluster, STRUCK);
    let mut load = Load::on(cluster.addresses_without(STRUCK));
    load.work = Work::PassOn { depth: DEPTH };
    let mut client = cluster.client(0);
    client.expect("use marked", "USING marked");
    let traffic = Traffic::start(&load);
    traffic.wait_for_writes(300, PATIENCE).unwrap_or_else(|why| panic!("{why}"));
    cluster.hang(STRUCK)?;
    // This is more than was under way, so some of the writes came after the disk had begun to hang.
    traffic.wait_for_writes(ACKNOWLEDGED, PATIENCE).unwrap_or_else(|why| panic!("{why}"));
    (0..OVERLAPPING_WRITES_MAX).for_each(|_| client.expect("pause-tube marked 0", "PAUSED"));
    let marker = format!("marker {attempt} of what was acknowledged by two others");
    let put = client.put("0 0 1000", marker.as_bytes()).expect("the member serves");
    let id = put.strip_prefix("INSERTED ").unwrap_or_else(|| panic!("put: {put}")).to_owned();
    for other in [0, 1] {
        cluster.freeze(other);
    }
    let led = cluster.status(STRUCK).is_ok_and(|view| view.leader == Some(view.this_member));
    disk.shut_down()?;
    cluster.kill(STRUCK);
    disk.mount_again()?;
    assert!(!holds(&disk.path().join("data/wal"), marker.as_bytes()), "nothing was lost");
    cluster.spawn(STRUCK);
    cluster.wait_for("it to be back", PATIENCE, |it| it.status(STRUCK).is_ok());
    // The member cannot win an election meanwhile, because the others are frozen.
    std::thread::sleep(RESTORED_AFTER);
    let view = cluster.status(STRUCK).expect("it has answered before");
    assert_ne!(view.leader, Some(view.this_member), "it leads by itself");
    for other in [0, 1] {
        cluster.thaw(other);
    }
    let flows = traffic.wait_for_writes(300, PATIENCE);
    flows.unwrap_or_else(|why| panic!("attempt {attempt}: {why}\n{}", cluster.logs()));
    cluster.wait_in_step();
    let found = format!("FOUND {id} {}\r\n{marker}", marker.len());
    cluster.client(STRUCK).expect(&format!("peek {id}"), &found);
    let history = traffic.finish(cluster.address(STRUCK));
    let history = history.unwrap_or_else(|why| panic!("attempt {attempt}: {why}"));
    let verdict = Verdict::of(&history);
    assert!(verdict.is_clean(), "attempt {attempt}: {verdict:#?}");
    Ok(led)
}

/// Whether a file in the directory contains these bytes.
fn holds(directory: &Path, bytes: &[u8]) -> bool {
    let files = fs::read_dir(directory).expect("the directory is there");
    files.filter_map(Result::ok).any(|file| {
        let found = fs::read(file.path()).expect("a file of the log can be read");
        found.windows(bytes.len()).any(|window| window == bytes)
    })
}
