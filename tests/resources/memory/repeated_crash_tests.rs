//! A server that was killed several times soon after its start.

use super::*;
use crate::support::{alone, cluster_command, run_to_end, wait_for_log};

/// 15.5 MiB of jobs: more than half of the job memory (14.4 MiB), and less than starts an eviction
/// (16.8 MiB). After evictions, the memory in use at a start would depend on the timing of the replay.
const SIZE: usize = 32 << 10;
const JOBS: usize = 496;

#[test]
#[ignore = "release: long"]
fn after_three_early_crashes_a_server_frees_memory_before_it_accepts_jobs() {
    let data = tempfile::tempdir().expect("a temporary directory");
    let mut server = server(Some(data.path()), FLOOR);
    let replies = put_all(&mut server.connect(), 0..JOBS, SIZE);
    assert_eq!(count(&replies, "INSERTED "), JOBS);
    for _ in 0..3 {
        server.restart();
    }
    wait_for_log(|| server.log(), "all lasted under a minute");
    let mut client = server.connect();
    assert!(client.ask("reserve").expect("answered").starts_with("RESERVED 1 "));
    for _ in 0..1000 {
        match client.put("0 0 60", b"a").expect("answered").as_str() {
            "DRAINING" => std::thread::sleep(std::time::Duration::from_millis(10)),
            reply => {
                assert!(reply.starts_with("INSERTED "), "{reply}");
                wait_for_log(|| server.log(), "accepting jobs again");
                return;
            }
        }
    }
    panic!("no room within 10 s:\n{}", server.log());
}

#[test]
fn early_crashes_reduce_the_hot_jobs_of_a_large_budget_until_a_clean_stop() {
    const BACKLOG: usize = 800;
    let data = tempfile::tempdir().expect("a temporary directory");
    let status =
        || run_to_end(&mut cluster_command(data.path(), &["status"])).expect("it ends").stdout;
    let mut server = server(Some(data.path()), "240M");
    assert_eq!(count(&put_all(&mut server.connect(), 0..BACKLOG, SIZE), "INSERTED "), BACKLOG);
    assert!(!status().contains("low-memory"), "{}", status());
    server.restart();
    server.restart();
    wait_for_log(|| server.log(), "halvings_after_crashes=2");
    assert!(status().contains("low-memory"), "{}", status());
    assert_eq!(count(&put_all(&mut server.connect(), 0..1, SIZE), "INSERTED "), 1);
    server.signal(rustix::process::Signal::TERM).expect("it runs");
    server.wait_for_end(PATIENCE).expect("it stops");
    server.restart();
    assert!(!status().contains("low-memory"), "{}", status());
}

/// These tubes need more than half of the memory for jobs. The limits would allow many more.
const TUBES: usize = 20_000;

#[test]
#[ignore = "release: long"]
fn a_queue_with_many_tubes_accepts_jobs_again_after_crashes() {
    let _alone = alone();
    let data = tempfile::tempdir().expect("a temporary directory");
    let mut server = server(Some(data.path()), FLOOR);
    let mut client = server.connect();
    for tubes in (0..TUBES).collect::<Vec<_>>().chunks(100) {
        let puts = |tube| format!("use {tube}\r\nput 0 0 600 1\r\na\r\n");
        client.send(tubes.iter().map(puts).collect::<String>().as_bytes()).expect("it is taken");
        for tube in tubes {
            assert_eq!(client.reply_line().expect("answered"), format!("USING {tube}"));
            let reply = client.reply_line().expect("answered");
            assert!(reply.starts_with("INSERTED "), "{reply} for tube {tube}:\n{}", server.log());
        }
    }
    for _ in 0..3 {
        server.restart();
    }
    let limits = run_to_end(&mut cluster_command(data.path(), &["limits"])).expect("it ends");
    assert!(limits.stdout.contains("percent of each"), "{limits:?}");
    let mut client = server.connect();
    for _ in 0..1000 {
        match client.put("0 0 60", b"a").expect("answered").as_str() {
            "DRAINING" => std::thread::sleep(std::time::Duration::from_millis(10)),
            reply => return assert!(reply.starts_with("INSERTED "), "{reply}"),
        }
    }
    panic!("no room within 10 s:\n{}", server.log());
}

#[test]
fn a_small_queue_accepts_jobs_after_any_number_of_crashes() {
    let data = tempfile::tempdir().expect("a temporary directory");
    let mut server = server(Some(data.path()), FLOOR);
    for _ in 0..4 {
        let mut client = server.connect();
        assert!(client.put("0 0 60", b"a").expect("answered").starts_with("INSERTED "));
        server.restart();
    }
    assert!(!server.log().contains("under a minute"), "{}", server.log());
}
