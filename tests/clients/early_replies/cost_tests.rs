//! How many log entries each habit of a client costs, and how many fsyncs it waits for.

use std::net::SocketAddr;
use std::time::Duration;

use beanpole_testbed::{SyncFault, slow_fsync};

use super::habits::{laravel_round, put, web_request};
use crate::support::{
    Client, Cluster, ClusterOptions, PATIENCE, Server, ServerOptions, Target, Transport,
    agent_before, alone, cluster_options, now,
};

const ROUNDS: u32 = 20;
const FSYNC: Duration = Duration::from_millis(20);

/// Each habit, with the commits that it needs.
const HABITS: [(&str, u32); 4] =
    [("put", 1), ("web request", 1), ("Laravel job", 2), ("idle round", 0)];

/// A cluster in which clients have permissions for some tubes only.
fn cluster(members: u8) -> (Cluster, tempfile::NamedTempFile) {
    let tokens = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&tokens, "anonymous: put=low,other* work=high,mid,low\n")
        .expect("it is writable");
    let flags = vec![format!("--tokens={}", tokens.path().display())];
    let mut cluster = Cluster::start_with(ClusterOptions { members, flags, ..cluster_options() })
        .expect("it starts");
    for member in 0..members.into() {
        cluster.wait_for("a level", PATIENCE, |it| {
            it.status(member).is_ok_and(|it| it.level >= Some(3))
        });
    }
    (cluster, tokens)
}

/// Runs each habit [`ROUNDS`] times inside `measure`.
fn measure_habits<T>(
    address: SocketAddr,
    mut measure: impl FnMut(&mut dyn FnMut()) -> T,
) -> [T; 4] {
    let [mut producer, mut worker] = [(); 2].map(|()| Client::to(address).expect("it listens"));
    producer.expect_prefix("use other", "USING ");
    // The first reserve of a connection is logged, because it makes the connection a worker.
    assert!(!laravel_round(&mut worker));
    let mut repeat = |habit: &mut dyn FnMut()| measure(&mut || (0..ROUNDS).for_each(|_| habit()));
    [
        repeat(&mut || drop(put(&mut producer))),
        repeat(&mut || web_request(address)),
        repeat(&mut || assert!(laravel_round(&mut worker))),
        repeat(&mut || assert!(!laravel_round(&mut worker))),
    ]
}

/// The entries that `work` causes, beyond the one a second in which the leader writes held ops.
fn entries(cluster: &mut Cluster, work: &mut dyn FnMut()) -> u64 {
    let leader = cluster.leader();
    let index = || cluster.status(leader).expect("it answers").applied.expect("it serves").index;
    let (started, before) = (now(), index());
    work();
    (index() - before).saturating_sub((now() - started).as_secs() + 1)
}

/// Entries that a busy machine can add: a member is late, or a background thread has locked the queue.
const NOISE: u64 = 6;

#[test]
fn only_changes_of_jobs_cost_log_entries() {
    let _alone = alone();
    let (mut cluster, _tokens) = cluster(3);
    let agent = agent_before(&cluster);
    for address in [cluster.address(0), cluster.address(1), agent.address()] {
        let counted = measure_habits(address, |work| entries(&mut cluster, work));
        for ((habit, commits), counted) in HABITS.into_iter().zip(counted) {
            assert!(
                counted <= u64::from(commits * ROUNDS) + NOISE,
                "{habit} at {address}: {counted}"
            );
        }
    }
}

#[test]
#[ignore = "release: variants"]
fn idle_workers_and_a_monitor_of_other_tubes_cause_few_entries() {
    let _alone = alone();
    let (mut cluster, _tokens) = cluster(3);
    let agent = agent_before(&cluster);
    let mut workers: Vec<_> = (0..200).map(|_| agent.client()).collect();
    let mut idle = || workers.iter_mut().for_each(|worker| assert!(!laravel_round(worker)));
    idle();
    let counted = entries(&mut cluster, &mut || (0..2).for_each(|_| idle()));
    eprintln!("400 idle rounds: {counted} entries beyond one a second");
    assert!(counted <= NOISE, "{counted}");

    let mut monitor = cluster.client(1);
    let counted = entries(&mut cluster, &mut || {
        for tube in 0..1500 {
            let change = ["watch high", "ignore high"][tube % 2];
            workers[0].expect_prefix(change, "WATCHING ");
            monitor.expect_prefix(&format!("stats-tube other{tube}"), "NOT_FOUND");
        }
    });
    eprintln!("1,500 stats-tube beside a worker: {counted} entries");
    assert!(counted <= 100, "{counted}");
}

/// Prints the table of docs/reference/performance.md.
#[test]
#[ignore = "release: fsyncs"]
fn fsyncs_that_a_lone_client_waits_for() {
    let _alone = alone();
    eprintln!("| | {} |", HABITS.map(|(habit, _)| habit).join(" | "));
    if Target::Beanstalkd.program().is_some() {
        let data = tempfile::tempdir().expect("a temporary directory");
        let library = slow_fsync(data.path(), FSYNC).expect("there is a C compiler");
        let (flags, data) = (vec!["-f0".to_owned()], Some(data.path().to_owned()));
        let options = ServerOptions { flags, data, transport: Transport::Tcp };
        let server =
            Server::preloading(Target::Beanstalkd, options, Some(library)).expect("it starts");
        print_waits("beanstalkd -b -f0", server.address().parse().expect("it listens on TCP"));
    }
    let mut missed = Vec::new();
    for (setup, members) in [("one member", 1), ("three members", 3), ("through the agent", 3)] {
        let (mut cluster, _tokens) = cluster(members);
        for member in 0..members.into() {
            cluster.spoil_syncs(member, SyncFault::Late(FSYNC)).expect("strace can attach");
        }
        let agent = setup.contains("agent").then(|| agent_before(&cluster));
        let last = cluster.address(usize::from(members) - 1);
        let waited = print_waits(setup, agent.as_ref().map_or(last, |it| it.address()));
        let over =
            HABITS.into_iter().zip(waited).filter(|((_, goal), it)| *it >= f64::from(goal + 1));
        missed.extend(over.map(|((habit, _), _)| (setup, habit)));
    }
    assert_eq!(missed, []);
}

/// Prints and returns how many fsyncs each habit waits for.
fn print_waits(setup: &str, address: SocketAddr) -> [f64; 4] {
    let waited = measure_habits(address, |work| {
        let started = now();
        work();
        (now() - started).div_duration_f64(FSYNC * ROUNDS)
    });
    eprintln!("| {setup} | {} |", waited.map(|it| format!("{it:.1}")).join(" | "));
    waited
}
