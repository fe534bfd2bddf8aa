//! What the largest job, the most schedules, the largest CRL and a large fleet cost everybody else. The limits are for
//! a release build on a quiet machine.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::thread::sleep;
use std::time::Duration;

use beanpole_testbed::run;

use super::measure::{self, STEP_LIMIT};
use super::scenario::has_jobs;
use crate::resources::stalls::crl_tests::server_with_large_crl;
use crate::support::{
    Agent, Client, Cluster, ClusterOptions, PATIENCE, alone, cluster_of, cluster_options, now,
    number_from_environment, tube_command, wait_until,
};

/// Prints a row of figures. The output of `eprintln!` is hidden if the test passes.
pub(super) fn report(row: &str) {
    writeln!(io::stderr(), "\n| {row} |").expect("stderr is open");
}

/// Sends commands at once, and requires that their replies start with these words, in turn.
#[track_caller]
pub(super) fn pipeline(client: &mut Client, commands: &str, count: u64, words: &[&str]) {
    client.send(commands.as_bytes()).expect("the member reads");
    for (_, word) in (0..count).zip(words.iter().cycle()) {
        let reply = client.reply(STEP_LIMIT).expect("the member answers");
        assert!(reply.starts_with(word.as_bytes()), "{word}: {}", String::from_utf8_lossy(&reply));
    }
}

/// The longest time for which the main thread of any of these members does not answer during `work`.
pub(super) fn longest_stall(
    cluster: &Cluster,
    members: &[usize],
    work: &mut dyn FnMut(),
) -> Duration {
    let Some((&member, others)) = members.split_first() else {
        work();
        return Duration::ZERO;
    };
    // An unknown command needs neither the log nor the leader.
    let probe = (cluster.client(member), &b"probe\r\n"[..], Duration::from_millis(1));
    let mut of_others = Duration::ZERO;
    let cost = measure::probed(cluster.pid(member), probe, || {
        of_others = longest_stall(cluster, others, work);
    });
    cost.longest_wait.unwrap_or_default().max(of_others)
}

#[test]
#[ignore = "release: stalls"]
fn the_largest_job_causes_no_election() {
    const BYTES: usize = 64 << 20;
    let _alone = alone();
    let flags = ["-z", "64M", "--memory", "2G"].map(str::to_owned).to_vec();
    let options = ClusterOptions { flags, segment_size: None, ..cluster_options() };
    let mut cluster = Cluster::start_with(options).expect("the cluster starts");
    let leader = cluster.leader();
    let term = |cluster: &Cluster| cluster.status(leader).expect("it answers").term;
    let before = term(&cluster);
    let put = format!("put 0 0 600 {BYTES}\r\n{}\r\n", "x".repeat(BYTES));
    let stall = longest_stall(&cluster, &[0, 1, 2], &mut || {
        for member in [0, 1, 2, 0, 1, 2] {
            let mut client = cluster.client(member);
            client.send(put.as_bytes()).expect("the member reads");
            assert!(client.reply(STEP_LIMIT).expect("it answers").starts_with(b"INSERTED "));
        }
    });
    // The leader also hashes the body of this one.
    pipeline(&mut cluster.client(leader), &format!("key k\r\n{put}"), 2, &["KEYED", "INSERTED"]);
    let elections = term(&cluster) - before;
    report(&format!("6 puts of 64 MiB | {elections} elections | longest stall {stall:.1?}"));
    assert_eq!(elections, 0, "{}", cluster.logs());
    assert!(stall < Duration::from_millis(200), "half of the election timeout");
}

#[test]
fn a_large_body_that_another_thread_hashes_is_recognized_by_its_key() {
    const BYTES: usize = 5 << 20;
    let flags = ["-z", "8M", "--memory", "1G"].map(str::to_owned).to_vec();
    let options = ClusterOptions { members: 1, flags, segment_size: None, ..cluster_options() };
    let cluster = Cluster::start_with(options).expect("the cluster starts");
    let agent = Agent::before(cluster.program(), &[cluster.address(0)]).expect("it starts");
    for mut client in [agent.client(), cluster.client(0)] {
        for (letter, reply) in [("x", "INSERTED 1\r"), ("y", "KEY_IN_USE"), ("x", "INSERTED 1\r")] {
            let put = format!("key k\r\nput 0 0 600 {BYTES}\r\n{}\r\n", letter.repeat(BYTES));
            pipeline(&mut client, &put, 2, &["KEYED", reply]);
        }
    }
}

#[test]
#[ignore = "release: stalls"]
fn a_worker_that_watches_many_tubes_causes_no_election() {
    const TUBES: usize = 90_000;
    const PIPELINED: usize = 250;
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let term = |cluster: &Cluster| cluster.status(leader).expect("it answers").term;
    let (before, mut client) = (term(&cluster), cluster.client(leader));
    for first in (0..TUBES).step_by(PIPELINED) {
        let watches: String =
            (first..first + PIPELINED).map(|it| format!("watch t{it}\r\n")).collect();
        pipeline(&mut client, &watches, PIPELINED as u64, &["WATCHING"]);
    }
    pipeline(
        &mut client,
        &"put 0 0 600 1\r\nx\r\n".repeat(PIPELINED),
        PIPELINED as u64,
        &["INSERTED"],
    );
    let stall = longest_stall(&cluster, &[0, 1, 2], &mut || {
        pipeline(&mut client, &"reserve\r\n".repeat(PIPELINED), PIPELINED as u64, &["RESERVED"]);
    });
    let elections = term(&cluster) - before;
    report(&format!(
        "{PIPELINED} reserves from {TUBES} tubes | {elections} elections | longest stall {stall:.1?}"
    ));
    assert_eq!(elections, 0, "{}", cluster.logs());
    assert!(stall < Duration::from_millis(200), "half of the election timeout");
    returns_to_many_slow_entries(&mut cluster, &mut client, (leader + 1) % 3);
}

/// Each reserve of `worker` is an entry of its own, and `follower` gets all of them at once.
fn returns_to_many_slow_entries(cluster: &mut Cluster, worker: &mut Client, follower: usize) {
    const ENTRIES: u64 = 200;
    pipeline(worker, &"put 0 0 600 1\r\nx\r\n".repeat(ENTRIES as usize), ENTRIES, &["INSERTED"]);
    cluster.freeze(follower);
    (0..ENTRIES).for_each(|_| pipeline(worker, "reserve\r\n", 1, &["RESERVED"]));
    let applied = |cluster: &Cluster, member| Some(cluster.status(member).ok()?.applied?.index);
    let last = applied(cluster, (follower + 1) % 3).expect("it answers");
    cluster.thaw(follower);
    // It holds back its replies to clients until it has caught up, but not those to operators.
    let mut stall = Duration::ZERO;
    wait_until("the follower has caught up", PATIENCE, || {
        let asked = now();
        let index = applied(cluster, follower);
        stall = stall.max(now() - asked);
        index >= Some(last)
    });
    report(&format!("A follower catches up with {ENTRIES} of them | longest stall {stall:.1?}"));
    assert!(stall < Duration::from_millis(200), "half of the election timeout");
}

#[test]
#[ignore = "release: stalls"]
fn workers_of_a_frozen_member_do_not_slow_down_other_tubes() {
    const TUBES: u64 = 2000;
    const PUT: &str = "put 0 0 600 1\r\nx\r\n";
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    run(&mut tube_command(&cluster.data(leader), &["set", "t*", "rate=100/s"]))
        .expect("it is valid");
    let [mut producer, mut worker] = [leader, follower].map(|member| cluster.client(member));
    let watches: String = (0..TUBES).map(|it| format!("watch t{it}\r\n")).collect();
    pipeline(&mut worker, &(watches + "reserve\r\n"), TUBES, &["WATCHING"]);
    let is_waiting = |client: &mut Client| {
        client.expect_prefix("stats-tube t0", "OK").contains("current-waiting: 1")
    };
    wait_until("the worker waits", PATIENCE, || is_waiting(&mut producer));
    cluster.freeze(follower);
    // The freeze outlasts `silent_after_ms`.
    sleep(Duration::from_secs(3));
    let puts: String = (0..TUBES).map(|it| format!("use t{it}\r\n{PUT}")).collect();
    pipeline(&mut producer, &(puts + "use other\r\n"), 2 * TUBES + 1, &["USING", "INSERTED"]);
    assert!(has_jobs(&mut producer, "stats", "reserved", 0), "the worker was not skipped");
    let before = measure::process(cluster.pid(leader)).cpu;
    pipeline(&mut producer, &PUT.repeat(3000), 3000, &["INSERTED"]);
    let cpu = measure::process(cluster.pid(leader)).cpu - before;
    report(&format!("3000 puts beside {TUBES} tubes of a skipped worker | {cpu:.1?} of CPU"));
    assert!(cpu < Duration::from_millis(200));
}

#[test]
#[ignore = "release: stalls"]
fn a_flood_of_commands_that_need_no_log_entry_stalls_nobody() {
    const LINES: usize = 4_000_000;
    let _alone = alone();
    let cluster = cluster_of(1);
    let flood = TcpStream::connect(cluster.address(0)).expect("the member listens");
    flood.set_read_timeout(Some(PATIENCE)).expect("the socket is open");
    let (lines, reply_bytes) =
        ("?\r\n".repeat(LINES), (LINES * "UNKNOWN_COMMAND\r\n".len()) as u64);
    let stall = longest_stall(&cluster, &[0], &mut || {
        std::thread::scope(|scope| {
            scope.spawn(|| (&flood).write_all(lines.as_bytes()).expect("the member reads"));
            let read = io::copy(&mut (&flood).take(reply_bytes), &mut io::sink());
            assert_eq!(read.expect("the member answers"), reply_bytes);
        });
    });
    report(&format!("A flood of {LINES} unknown commands | longest stall {stall:.1?}"));
    assert!(stall < Duration::from_millis(100));
}

#[test]
#[ignore = "release: stalls"]
fn the_most_schedules_are_due_together_without_a_stall() {
    const SCHEDULES: usize = 256;
    const OPERATORS: usize = 8;
    let _alone = alone();
    let cluster = cluster_of(1);
    let data = cluster.data(0);
    let set = |number| {
        let (tube, rule) = (format!("report-{number}"), format!("dead_letter=failed-{number}"));
        let words = ["set", &tube, "schedule=* * * * *", "max_failures=3", &rule];
        run(&mut tube_command(&data, &words)).expect("the rules are valid");
    };
    // Each command mostly waits, while the server lists the other schedules in slices.
    std::thread::scope(|scope| {
        for first in 0..OPERATORS {
            scope.spawn(move || (first..SCHEDULES).step_by(OPERATORS).for_each(set));
        }
    });
    let mut client = cluster.client(0);
    let stall = longest_stall(&cluster, &[0], &mut || sleep(Duration::from_secs(62)));
    assert!(!has_jobs(&mut client, "stats", "ready", 0), "no schedule has run");
    report(&format!("{SCHEDULES} schedules due together | longest stall {stall:.1?}"));
    assert!(stall < Duration::from_millis(10));
}

#[test]
#[ignore = "release: stalls"]
fn the_largest_crl_fits_the_smallest_budget_and_is_parsed_once() {
    let _alone = alone();
    let Some((server, _files)) = server_with_large_crl() else { return };
    let before = measure::process(server.pid());
    sleep(Duration::from_secs(32));
    let after = measure::process(server.pid());
    let (mib, cpu) = (after.peak_bytes >> 20, after.cpu - before.cpu);
    report(&format!("A CRL of 3.8 MiB | peak {mib} MiB of 96 | {cpu:.1?} of CPU in 32 s"));
    assert!(mib < 48, "what no share counts must fit the part that is reserved for the process");
}

/// The highest CPU usage among these members, in percent of a core.
pub(super) fn busiest(cluster: &Cluster, members: &[usize]) -> f64 {
    const WINDOW: Duration = Duration::from_secs(30);
    // Connections settle first.
    sleep(Duration::from_secs(10));
    let cpu = |member: &usize| measure::process(cluster.pid(*member)).cpu;
    let before: Vec<_> = members.iter().map(cpu).collect();
    sleep(WINDOW);
    let used = members.iter().zip(before).map(|(member, before)| cpu(member) - before);
    used.max().unwrap_or_default().div_duration_f64(WINDOW) * 100.0
}

/// The name of the token that a [`fleet`] shares.
pub(super) const CLIENT: &str = "app";

/// Starts the agents of a created cluster. Their logs are next to their files.
pub(super) fn fleet(cluster: &Cluster, count: u32) -> Vec<Agent> {
    let start = |number: u32| {
        let (name, program) = (format!("agent-{number}"), cluster.program());
        let log = cluster.profile_dir(&format!("{name}.log"));
        let agent = match number {
            0 => Agent::join(program, cluster, CLIENT, &log),
            _ => Agent::with_copied_files(program, cluster, (&name, CLIENT), &log),
        };
        agent.expect("the agent starts")
    };
    std::fs::create_dir_all(cluster.profile_dir("")).expect("the directory is writable");
    (0..count).map(start).collect()
}

#[test]
#[ignore = "release: stalls"]
fn a_thousand_idle_agents_take_less_than_a_tenth_of_a_core() {
    let _alone = alone();
    let count: u32 = number_from_environment("BEANPOLE_AGENTS").unwrap_or(1000);
    let options = ClusterOptions { is_created: true, ..cluster_options() };
    let mut cluster = Cluster::start_with(options).expect("the cluster starts");
    let alone = busiest(&cluster, &[0, 1, 2]);
    let _agents = fleet(&cluster, count);
    let all = busiest(&cluster, &[0, 1, 2]);
    cluster.kill(2);
    let degraded = busiest(&cluster, &[0, 1]);
    report(&format!(
        "{count} idle agents | {all:.1} % of a core | {degraded:.1} % with a member down | {alone:.1} % without agents"
    ));
    assert!(all.max(degraded) - alone < 10.0);
    // Members that had locked their agents out would be idle too.
    for number in 0..count {
        let log = std::fs::read_to_string(cluster.profile_dir(&format!("agent-{number}.log")));
        let log = log.expect("it is text");
        let [made, lost] = ["connected to a member", "disconnected from a member"]
            .map(|line| log.matches(line).count());
        assert_eq!(made - lost, 2, "{log}");
    }
}
