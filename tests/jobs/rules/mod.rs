//! Rules of tubes on real members. What each rule does is tested in `crates/store/queue`.

mod default_tests;
mod note_tests;
mod overrun_tests;
mod schedule_tests;
mod slow_database_tests;
mod surprise_tests;
mod unreceived_tests;

use std::time::Duration;

use rustix::process::Signal;

use crate::support::{
    Client, Cluster, PATIENCE, agent_before, cluster_of, run_to_end, tube_command,
};

/// Jobs that clients of each member, and of an agent, have reserved.
const HELD: usize = 2;

/// What `beanpole tube ..` prints.
fn tube(cluster: &Cluster, arguments: &[&str]) -> String {
    let ended = run_to_end(&mut tube_command(&cluster.data(0), arguments)).expect("it runs");
    assert_eq!(ended.code, Some(0), "{ended:?}\n{}", cluster.logs());
    ended.stdout
}

fn set(cluster: &Cluster, pattern: &str, rules: &[&str]) {
    tube(cluster, &[&["set", pattern], rules].concat());
}

/// Connections that have put and reserved a job each.
fn workers(connect: impl Fn() -> Client) -> Vec<Client> {
    let worker = |_| {
        let mut client = connect();
        let put = client.put("0 0 600", b"job").expect("a reply");
        let id = put.strip_prefix("INSERTED ").expect("it is accepted");
        let reserved = client.ask("reserve").expect("a reply");
        assert_eq!(reserved, format!("RESERVED {id} 3\r\njob"));
        client
    };
    (0..HELD).map(worker).collect()
}

/// How many jobs are buried, once that is as expected or for long enough something else.
fn buried(cluster: &mut Cluster, expected: usize) {
    let line = format!("current-jobs-buried: {expected}\n");
    cluster.wait_for(&line, PATIENCE, |it| {
        it.client(0).ask("stats").expect("a reply").contains(&line)
    });
}

#[test]
fn members_and_agents_that_end_make_no_job_fail() {
    let mut cluster = cluster_of(3);
    set(&cluster, "*", &["max_failures=1"]);
    let mut agent = agent_before(&cluster);
    let mut held: Vec<Client> = (0..3).flat_map(|at| workers(|| cluster.client(at))).collect();
    held.extend(workers(|| agent.client()));
    for member in 0..3 {
        match member {
            0 => cluster.kill(member),
            _ => drop(cluster.terminate(member)),
        }
        cluster.restart(member);
        cluster.wait_in_step();
    }
    agent.interrupt();
    let mut client = cluster.client(0);
    for _ in 0..held.len() {
        let reserved = client.ask("reserve-with-timeout 20").expect("a reply");
        assert!(reserved.starts_with("RESERVED "), "{reserved}");
    }
    buried(&mut cluster, 0);
    // From here on they do.
    drop(client);
    buried(&mut cluster, held.len());
}

#[test]
fn a_library_that_leaves_an_agent_makes_its_jobs_fail() {
    let mut cluster = cluster_of(1);
    set(&cluster, "default", &["max_failures=1", "failed_to=failed"]);
    let agent = agent_before(&cluster);
    drop(workers(|| agent.client()));
    let mut client = cluster.client(0);
    assert_eq!(client.ask("watch failed").expect("a reply"), "WATCHING 2");
    for _ in 0..HELD {
        let reserved = client.ask("reserve-with-timeout 5").expect("a reply");
        assert!(reserved.starts_with("RESERVED "), "{reserved}");
    }
    let stats = client.ask("stats-tube failed").expect("a reply");
    assert!(stats.contains(&format!("current-jobs-reserved: {HELD}\n")), "{stats}");
    buried(&mut cluster, 0);
}

#[test]
fn what_a_rule_has_done_outlives_a_crash() {
    let mut cluster = cluster_of(1);
    set(&cluster, "def*", &["max_failures=1"]);
    drop(workers(|| cluster.client(0)));
    buried(&mut cluster, HELD);
    cluster.signal(0, Signal::KILL);
    assert!(cluster.wait_for_end(0, Duration::from_secs(5)).is_some());
    cluster.restart(0);
    buried(&mut cluster, HELD);
    let list = tube(&cluster, &["list", "--json"]);
    assert!(list.contains(r#""rules":"def*""#), "{list}");
    drop(workers(|| cluster.client(0)));
    buried(&mut cluster, 2 * HELD);
}
