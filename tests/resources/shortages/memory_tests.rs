//! The memory of a server that has few jobs.

use super::process::{anonymous_bytes, peak_bytes, resident_bytes};
use crate::support::{Client, PATIENCE, Server, ServerOptions, Target, alone, now};

/// The bodies of the jobs that exist at one time, bytes.
const BACKLOG_BYTES: usize = 500_000;

/// Each round replaces the backlog, so 200 MB go through.
const ROUNDS: usize = 400;

const GROWTH_BYTES_MAX: u64 = 24 << 20;

fn put_and_delete(client: &mut Client, body_bytes: usize) {
    let jobs = BACKLOG_BYTES / body_bytes;
    let put = format!("put 0 0 60 {body_bytes}\r\n{}\r\n", "x".repeat(body_bytes));
    client.send(put.repeat(jobs).as_bytes()).expect("the server answers");
    let mut deletes = String::new();
    for _ in 0..jobs {
        let reply =
            String::from_utf8(client.reply(PATIENCE).expect("answered")).expect("replies are text");
        let id = reply.strip_prefix("INSERTED ").unwrap_or_else(|| panic!("{reply}"));
        deletes += &format!("delete {id}");
    }
    client.send(deletes.as_bytes()).expect("the server answers");
    for _ in 0..jobs {
        assert_eq!(client.reply(PATIENCE).expect("answered"), b"DELETED\r\n");
    }
}

/// Below the 20 MiB that the statistics of sled or openraft would each take.
#[test]
fn an_empty_server_needs_little_memory() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let options = ServerOptions { data: Some(scratch.path().join("data")), ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    put_and_delete(&mut server.connect(), 50_000);
    let bytes = anonymous_bytes(server.pid());
    assert!(bytes < 20 << 20, "{bytes}");
}

#[test]
#[cfg(target_env = "gnu")]
#[ignore = "release: long"]
fn the_memory_of_a_burst_is_back_within_a_minute() {
    const JOBS: usize = 4000;
    let _alone = alone();
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let (data, flags) = (Some(scratch.path().join("data")), vec!["--memory".into(), "2G".into()]);
    let mut server =
        Server::start(Target::Beanpole, ServerOptions { data, flags, ..Default::default() });
    let mut client = server.connect();
    for id in 1..=JOBS {
        assert_eq!(
            client.put("0 0 60", &[b'x'; 50_000]).expect("answered"),
            format!("INSERTED {id}")
        );
    }
    let full = anonymous_bytes(server.pid());
    // The last job stays, and with it the end of the heap.
    (1..JOBS).for_each(|id| client.expect(&format!("delete {id}"), "DELETED"));
    let began = now();
    while anonymous_bytes(server.pid()) > full / 4 {
        assert!((now() - began).as_secs() < 60, "{} of {full}", anonymous_bytes(server.pid()));
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
}

/// Without a data directory, the log is in memory.
#[test]
#[ignore = "release: long"]
fn memory_does_not_grow_with_the_jobs_that_went_through() {
    let _alone = alone();
    // Long bodies make the log grow fastest.
    for body_bytes in [1000, 50_000] {
        let mut server = Server::with_flags(Target::Beanpole, &[]);
        let mut client = server.connect();
        put_and_delete(&mut client, body_bytes);
        let before = resident_bytes(server.pid());
        for _ in 0..ROUNDS {
            put_and_delete(&mut client, body_bytes);
            let growth = resident_bytes(server.pid()).saturating_sub(before);
            assert!(growth < GROWTH_BYTES_MAX, "bodies of {body_bytes}: {before} grew by {growth}");
        }
    }
}

#[test]
#[ignore = "release: long"]
fn a_restart_replays_a_log_that_is_larger_than_the_budget_within_it() {
    let _alone = alone();
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let data = scratch.path().join("data");
    let flags = ["--memory", "96M", "--checkpoint-log-min", "1G"].map(str::to_owned).to_vec();
    let options = ServerOptions { data: Some(data.clone()), flags, ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    let mut client = server.connect();
    (0..ROUNDS).for_each(|_| put_and_delete(&mut client, 50_000));
    server.kill();
    let files = std::fs::read_dir(data.join("checkpoints")).unwrap().flatten();
    let checkpoints = files.filter(|it| !it.file_name().to_string_lossy().starts_with("spare-"));
    assert_eq!(checkpoints.count(), 0, "all of the log must be replayed");
    server.restart();
    put_and_delete(&mut server.connect(), 50_000);
    let peak = peak_bytes(server.pid());
    assert!(peak < 96 << 20, "{peak}");
}

#[test]
#[ignore = "release: long"]
fn a_restart_with_large_jobs_in_the_log_stays_within_the_budget() {
    let _alone = alone();
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let flags = ["--memory", "96M", "-z", "2M"].map(str::to_owned).to_vec();
    let options =
        ServerOptions { data: Some(scratch.path().join("data")), flags, ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    let (mut client, body) = (server.connect(), vec![b'x'; 2 << 20]);
    for id in 1..=64 {
        assert_eq!(client.put("0 0 60", &body).ok(), Some(format!("INSERTED {id}")));
    }
    server.kill();
    server.restart();
    server.connect().expect_prefix("delete 64", "DELETED");
    let peak = peak_bytes(server.pid());
    assert!(peak < 96 << 20, "{peak}");
}
