//! What an operator's command reads of a large evicted job is in proportion to what it shows.

use std::fs;

use beanpole_testbed::run;

use crate::support::{
    Cluster, ClusterOptions, PATIENCE, cluster_options, run_to_end, tube_command, wait_until,
};

const BYTES: u64 = 2 << 20;

/// They exceed the memory for hot jobs.
const JOBS: u64 = 16;

/// The bytes that a process has read from files.
fn read_bytes(pid: u32) -> u64 {
    let io = fs::read_to_string(format!("/proc/{pid}/io")).expect("the process exists");
    io.lines().find_map(|it| it.strip_prefix("rchar: ")?.parse().ok()).expect("Linux counts them")
}

#[test]
fn a_large_evicted_body_is_not_read_again_for_each_piece() {
    let flags = ["-z", "2M", "--memory", "96M"].map(str::to_owned).to_vec();
    let options = ClusterOptions { members: 1, flags, ..cluster_options() };
    let cluster = Cluster::start_with(options).expect("the cluster starts");
    // No two pieces are alike.
    let body: String = (0..BYTES / 8).map(|number| format!("{number:08}")).collect();
    let mut client = cluster.client(0);
    let mut put = || client.put("0 0 60", body.as_bytes()).expect("the member answers");
    let replies: Vec<String> = (0..JOBS).map(|_| put()).collect();
    let mut ids =
        replies.iter().map(|it| it.strip_prefix("INSERTED ").expect("a job")).rev().cycle();
    let (pid, data) = (cluster.pid(0), cluster.data(0));
    wait_until("a job is read from the disk", PATIENCE, || {
        let before = read_bytes(pid);
        let shown = run_to_end(&mut tube_command(&data, &["job", ids.next().unwrap(), "--raw"]));
        assert!(shown.is_some_and(|it| it.stdout == body), "the body differs");
        let read = read_bytes(pid) - before;
        assert!(read < 4 * BYTES, "{read} bytes were read for a body of {BYTES}");
        read >= BYTES
    });
    let before = read_bytes(pid);
    run(&mut tube_command(&data, &["jobs", "default"])).expect("it lists them");
    let read = read_bytes(pid) - before;
    assert!(read < BYTES, "{read} bytes were read for the starts of the bodies");
}
