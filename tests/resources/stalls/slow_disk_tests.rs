//! A disk that is slow but makes progress causes neither an election nor a refusal.

use std::process::Command;
use std::thread;
use std::time::Duration;

use beanpole_testbed::{SyncFault, run};
use tempfile::TempDir;

use crate::support::{
    Client, Cluster, ClusterOptions, PATIENCE, alone, cluster_options, left_out, now,
};

/// A cluster that writes the files whose path contains `files` at so many MB per second.
fn slowed(files: &str, megabytes: u32, flags: &[&str]) -> (Cluster, TempDir) {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let library = scratch.path().join("slow_write.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/resources/stalls/slow_write.c");
    let mut compiler = Command::new("cc");
    compiler.args([format!("-DFILES={files:?}"), format!("-DMEGABYTES={megabytes}")]);
    run(compiler.args(["-shared", "-fPIC", source, "-o"]).arg(&library)).expect("cc works");
    let environment = vec![("LD_PRELOAD".to_owned(), library.display().to_string())];
    let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    let options = ClusterOptions { environment, flags, ..cluster_options() };
    (Cluster::start_with(options).expect("the cluster starts"), scratch)
}

#[track_caller]
fn put(client: &mut Client, count: usize, bytes: usize) {
    let command = format!("put 0 0 600 {bytes}\r\n{}\r\n", "x".repeat(bytes));
    client.send(command.repeat(count).as_bytes()).expect("the member reads");
    for _ in 0..count {
        let reply = client.reply(PATIENCE * 3).expect("the member answers");
        assert!(reply.starts_with(b"INSERTED "), "{}", String::from_utf8_lossy(&reply));
    }
}

#[test]
#[ignore = "release: long"]
fn a_job_that_is_slow_to_write_causes_no_election() {
    let _alone = alone();
    let (mut cluster, _library) = slowed("/", 32, &["-z", "32M", "--memory", "2G"]);
    let leader = cluster.leader();
    let term = cluster.status(leader).expect("it answers").term;
    for member in [leader, (leader + 1) % 3] {
        put(&mut cluster.client(member), 1, 32 << 20);
        cluster.wait_in_step();
    }
    assert_eq!(cluster.status(leader).expect("it answers").term, term, "{}", cluster.logs());
}

#[test]
#[ignore = "release: long"]
fn a_raised_election_timeout_keeps_a_leader_with_a_slow_disk() {
    let _alone = alone();
    let settings = [
        "heartbeat_ms = 100",
        "election_min_ms = 800",
        "election_max_ms = 1600",
        "lease_ms = 4000",
    ];
    let settings = settings.map(str::to_owned).to_vec();
    let options = ClusterOptions { settings, segment_size: None, ..cluster_options() };
    let mut cluster = Cluster::start_with(options).expect("the cluster starts");
    let leader = cluster.leader();
    let term = cluster.status(leader).expect("it answers").term;
    if let Err(why) = cluster.spoil_syncs(leader, SyncFault::Late(Duration::from_millis(200))) {
        return left_out(&format!("a disk that hangs, or is slow: {why}"));
    }
    let mut client = cluster.client(leader);
    let began = now();
    while now() - began < Duration::from_secs(3) {
        put(&mut client, 1, 1);
    }
    assert_eq!(cluster.status(leader).expect("it answers").term, term, "{}", cluster.logs());
}

#[test]
#[ignore = "release: long"]
fn a_flood_at_one_member_gets_no_put_refused_at_another() {
    let _alone = alone();
    let (mut cluster, _library) = slowed("/runs/", 2, &["--memory", "96M"]);
    let leader = cluster.leader();
    let mut flooding = cluster.client(leader);
    let mut quiet = [1, 2].map(|offset| cluster.client((leader + offset) % 3));
    // 48 MB, of which 29 fit into the memory for jobs.
    let flood = thread::spawn(move || (0..80).for_each(|_| put(&mut flooding, 10, 60_000)));
    while !flood.is_finished() {
        quiet.iter_mut().for_each(|client| put(client, 1, 1));
    }
    flood.join().expect("the flood is only slowed");
}
