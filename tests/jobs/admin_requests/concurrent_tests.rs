//! Bulk commands, pauses and rules while clients keep working.

use std::fs::File;
use std::path::Path;
use std::thread;

use beanpole_protocol::admin::{
    JobChange, JobChangeRequest, JobSelection, JobState, PauseRequest, Reply, Request, RulesChange,
};
use flate2::read::GzDecoder;

use beanpole_queue::Level;

use super::{ask, change, of, put_all, reason};
use crate::support::{Server, ServerOptions, Target, alone, cluster_of};

fn server(data: &Path) -> Server {
    Server::start(
        Target::Beanpole,
        ServerOptions { data: Some(data.to_owned()), ..Default::default() },
    )
}

/// Clears buried jobs while a client kicks them: each job is either kicked or deleted.
fn clear_while_kicking(data: &Path, level: u32) {
    const JOBS: u64 = 4000;
    let mut server = server(data);
    let Reply::Status(status) = ask(data, &Request::Status) else { panic!("no status") };
    let mut client = server.connect();
    put_all(&mut client, "racing", JOBS as usize, 0, "x");
    assert_eq!(change(data, &of("racing"), &JobChange::Bury), JOBS);
    let buried =
        JobSelection { states: vec![JobState::Buried], contains: Some("x".into()), ..of("racing") };
    let (mut kicked, mut deleted) = (0, 0);
    thread::scope(|scope| {
        let clearing = scope.spawn(|| deleted = change(data, &buried, &JobChange::Delete));
        while !clearing.is_finished() {
            kicked += u64::from(client.ask("kick 1").expect("the server replies") == "KICKED 1");
        }
    });
    server.restart();
    let left = change(data, &of("racing"), &JobChange::Delete);
    assert_eq!((left, deleted), (kicked, JOBS - kicked));
    assert_eq!(status.level, Some(level));
}

#[test]
fn clear_of_buried_jobs_spares_those_that_are_kicked_meanwhile() {
    clear_while_kicking(
        tempfile::tempdir().expect("a temporary directory").path(),
        Level::NEWEST.0,
    );
}

#[test]
fn clear_spares_kicked_jobs_in_data_of_format_2_too() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let archive =
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compatibility/released/format-2/kept.tar.gz");
    let archive = GzDecoder::new(File::open(archive).expect("the fixture exists"));
    tar::Archive::new(archive).unpack(home.path()).expect("the fixture is valid");
    clear_while_kicking(&home.path().join("1/data"), Level::FLOOR.0);
}

#[test]
fn a_job_that_is_buried_during_a_command_is_not_changed_again_by_the_next_leader() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let follower = cluster.follower_beside(leader);
    let (data, mut client) = (cluster.data(follower), cluster.client(follower));
    put_all(&mut client, "work", 1200, 3600, "x");
    let step = |change: &JobChange, after| {
        let request =
            JobChangeRequest { after, ..JobChangeRequest::new(of("work"), change.clone()) };
        match ask(&data, &Request::ChangeJobs(request)) {
            Reply::JobsChanged(step) => step,
            other => panic!("{other:?}"),
        }
    };
    let commands =
        [JobChange::CopyTo("copies".into()), JobChange::Kick].map(|it| (step(&it, None), it));
    client.expect_prefix("reserve-job 1", "RESERVED");
    client.expect_prefix("bury 1 0", "BURIED");
    cluster.kill(leader);
    cluster.leader();
    for (mut last, change) in commands {
        let mut changed = last.jobs;
        while last.next.is_some() {
            last = step(&change, last.next);
            changed += last.jobs;
        }
        assert_eq!(changed, 1200, "{change:?}");
    }
}

#[test]
fn a_tube_that_is_paused_while_its_workers_are_away_stays_paused_until_it_is_resumed() {
    let data = tempfile::tempdir().expect("a temporary directory");
    let mut server = server(data.path());
    let pause =
        |seconds| ask(data.path(), &Request::Pause(PauseRequest { tubes: "mail".into(), seconds }));
    pause(u32::MAX);
    server.connect().expect_prefix("watch mail", "WATCHING");
    server.restart();
    let mut client = server.connect();
    put_all(&mut client, "mail", 1, 0, "x");
    client.expect_prefix("watch mail", "WATCHING");
    client.expect_prefix("reserve-with-timeout 0", "TIMED_OUT");
    pause(0);
    client.expect_prefix("reserve-with-timeout 0", "RESERVED");
}

fn set(data: &Path, pattern: &str, rules: &[(&str, &str)]) -> Reply {
    let values = rules.iter().map(|&(key, value)| (key.into(), value.into())).collect();
    ask(data, &Request::ChangeRules(RulesChange { pattern: pattern.into(), values }))
}

#[test]
fn rules_that_would_move_jobs_in_a_cycle_are_rejected() {
    let data = tempfile::tempdir().expect("a temporary directory");
    let _server = server(data.path());
    let stored = set(data.path(), "*", &[("expire", "1s"), ("failed_to", "failed")]);
    let why = reason(set(data.path(), "failed", &[("expire", "1s"), ("failed_to", "old")]));
    assert!(why.contains("cycle (failed -> old -> failed)"), "{why}");
    assert_eq!(ask(data.path(), &Request::Rules), stored);
}

#[test]
fn new_rules_are_in_force_in_all_tubes_when_set_returns() {
    const TUBES: usize = 3000;
    let data = tempfile::tempdir().expect("a temporary directory");
    let mut server = server(data.path());
    let mut client = server.connect();
    let puts: String =
        (0..TUBES).map(|it| format!("use t{it:04}\r\nput 0 0 9 1\r\nx\r\n")).collect();
    client.send(puts.as_bytes()).expect("the server reads");
    (0..2 * TUBES).for_each(|_| drop(client.reply_line().expect("the server replies")));
    set(data.path(), "*", &[("max_jobs", "1")]);
    client.expect_prefix("put 0 0 9 1\r\nx", "OUT_OF_MEMORY");
}
