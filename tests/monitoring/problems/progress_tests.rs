//! "No problem" means that puts are accepted, that jobs get done, and that a failure is still tolerated.

use std::fs;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use super::scene::{Scene, listed};
use crate::support::{CREATED, Client, MEMBER, Machine, PATIENCE, left_out, wait_until};

const CHECK: &str = "cluster status --fail-on problem";

fn client(member: &Machine) -> Client {
    Client::unix(&member.data().join("client.sock")).expect("it listens")
}

/// Repeats `step` until the check for cron fails, and returns its first line.
#[track_caller]
fn until_problem(member: &Machine, limit: Duration, mut step: impl FnMut()) -> String {
    wait_until("the check fails", limit, || {
        step();
        sleep(Duration::from_secs(1));
        member.run(CHECK).code == Some(1)
    });
    member.run(CHECK).stdout.lines().next().unwrap_or_default().to_owned()
}

#[test]
#[ignore = "release: attention"]
fn a_job_that_keeps_killing_its_worker_is_a_problem_until_the_named_rule_is_set() {
    let servers = [(); 3].map(|()| Machine::created(""));
    let [(poisoned, _), (slow, _), (healthy, _)] = &servers;
    for (member, ttr) in [(poisoned, 60), (slow, 1), (healthy, 60)] {
        (0..11).for_each(|_| _ = client(member).put(&format!("0 0 {ttr}"), b"x").unwrap());
    }
    let (mut slow_worker, mut deployments) = (client(slow), 0);
    let mut step = || {
        client(poisoned).expect_prefix("reserve", "RESERVED");
        slow_worker.ask("reserve-job 1").unwrap();
        let mut worker = client(healthy);
        worker.expect_prefix("reserve", "RESERVED");
        deployments += 1;
        if deployments % 15 != 0 {
            worker.expect_prefix("release 1 0 0", "RELEASED");
        }
    };
    for member in [poisoned, slow] {
        let summary = until_problem(member, 4 * PATIENCE, &mut step);
        assert!(summary.contains("(poison-job): job 1 has lost its worker"), "{summary}");
    }
    healthy.output(CHECK);

    let status = poisoned.run(CHECK).stdout;
    let mut commands = status.split('`').filter_map(|it| it.strip_prefix("beanpole tube "));
    assert!(poisoned.output(&format!("tube {}", commands.next().unwrap())).contains("default"));
    poisoned.output(&format!("tube {}", commands.next().unwrap().replace("TUBE", "default")));
    poisoned.output(CHECK);
    wait_until("a good job is delivered", PATIENCE, || {
        sleep(Duration::from_millis(100));
        client(poisoned).ask("reserve").unwrap().starts_with("RESERVED 2")
    });
    slow.output("tube clear default --yes");
    slow_worker.ask("delete 1").unwrap();
    slow.output(CHECK);
}

#[test]
#[ignore = "release: attention"]
fn a_hung_job_that_blocks_its_tube_is_a_problem_until_the_named_command_releases_it() {
    let (member, _server) = Machine::created("");
    member.output("tube set default max_reserved=1");
    let (mut stuck, mut other) = (client(&member), client(&member));
    (0..2).for_each(|_| _ = stuck.put("0 0 1", b"x").unwrap());
    stuck.expect_prefix("reserve", "RESERVED 1");
    let summary = until_problem(&member, Duration::from_mins(3), || {});
    assert!(summary.contains("(hung-job): job 1 seems to hang"), "{summary}");
    assert_eq!(other.ask("reserve-with-timeout 0").unwrap(), "TIMED_OUT");

    let status = member.run(CHECK).stdout;
    let mut commands = status.split('`').filter_map(|it| it.strip_prefix("beanpole tube release"));
    let release = format!("tube release{} --yes", commands.next().unwrap());
    assert!(member.output(&release).contains("jobs released: 1"));
    for id in [1, 2] {
        other.expect_prefix("reserve-with-timeout 0", &format!("RESERVED {id}"));
        other.expect_prefix(&format!("delete {id}"), "DELETED");
    }
    wait_until("the problem has ended", PATIENCE, || member.run(CHECK).code == Some(0));
}

#[test]
#[ignore = "release: attention"]
fn rare_puts_that_are_all_refused_are_a_problem_until_one_is_accepted() {
    let (member, _server) = Machine::created("");
    member.output("tube set default max_jobs=1");
    let put = || client(&member).put("0 0 60", b"x").unwrap();
    put();
    // A survey that sees an accepted put does not count the refusals of its interval.
    sleep(Duration::from_secs(20));
    assert_eq!(put(), "OUT_OF_MEMORY");
    sleep(Duration::from_secs(80));
    member.output(CHECK);
    assert_eq!(put(), "OUT_OF_MEMORY");
    let summary = until_problem(&member, PATIENCE, || {});
    assert!(summary.contains("(puts-refused)") && summary.ends_with("max_jobs"), "{summary}");
    member.output("tube set default max_jobs=2");
    assert_eq!(put(), "INSERTED 2");
    wait_until("the problem has ended", PATIENCE, || member.run(CHECK).code == Some(0));
}

#[test]
#[ignore = "release: attention"]
fn a_queue_without_any_working_worker_is_a_problem_but_not_one_with_a_long_job() {
    let servers = [(); 2].map(|()| Machine::created(""));
    let [(busy, _), (stalled, _)] = &servers;
    for member in [busy, stalled] {
        member.output("tube put mail x");
    }
    let mut worker = client(busy);
    worker.put("0 0 3600", b"x").unwrap();
    worker.expect_prefix("reserve", "RESERVED");
    sleep(Duration::from_mins(10));
    stalled.output(CHECK);
    let summary = until_problem(stalled, Duration::from_mins(3), || {});
    assert!(summary.contains("(stalled)"), "{summary}");
    busy.output(CHECK);
    stalled.output("cluster dismiss no-workers");
    stalled.output(CHECK);
}

#[test]
#[ignore = "release: attention"]
fn an_agent_whose_certificate_has_expired_is_one_problem_but_not_one_that_has_renewed_it() {
    let (first, _first) = Machine::created("--certificate-life 1m");
    let (second, apps) = (Machine::new(), [Machine::new(), Machine::new()]);
    let _second = second.join(&first, "");
    let _agents = [("renewing", &apps[0]), ("failing", &apps[1])].map(|(name, app)| {
        let token = first.invite(&format!("--agent {name} --allow put=*"));
        let line = format!("agent --join {token} --listen 127.0.0.1:{} --foreground", app.port + 1);
        app.start(&line, "ready, listening")
    });
    let (key, aside) = (apps[1].path("beanpole/agent/client.key"), apps[1].path("aside"));
    fs::rename(&key, &aside).unwrap();
    let summary = until_problem(&first, 4 * PATIENCE, || {});
    assert!(summary.contains("(certificate): the agent failing at 127.0.0.1 cannot"), "{summary}");
    sleep(Duration::from_secs(5));
    assert_eq!(second.json("cluster status")["problems"].as_array().map(Vec::len), Some(1));
    fs::rename(&aside, &key).unwrap();
    wait_until("the problem has ended", PATIENCE, || first.run(CHECK).code == Some(0));
}

#[test]
#[ignore = "release: attention"]
fn members_that_all_drain_are_a_problem_without_any_put() {
    let scene = Scene::start(&[]);
    scene.servers.iter().for_each(|it| it.signal(Signal::USR1).unwrap());
    let summary = until_problem(&scene.members[0], 4 * PATIENCE, || {});
    assert!(summary.contains("(puts-refused)") && summary.contains("draining"), "{summary}");
}

#[test]
fn a_cluster_that_is_recovered_or_restored_to_one_member_is_a_problem_until_it_has_three() {
    let mut scene = Scene::start(&[]);
    let [first, ..] = &scene.members;
    let is_lost = |member: &Machine| {
        listed(&member.json(&format!("cluster status {MEMBER}"))).contains("redundancy-lost")
    };
    first.output(&format!("backup --to copy {MEMBER}"));
    let key = first.output(&format!("cluster recovery-key {MEMBER}"));
    scene.servers.iter_mut().for_each(|it| it.kill());

    let heir = Machine::new();
    let restored = heir.restore(&first.path("copy"), key.trim());
    assert!(is_lost(&heir));
    heir.output("cluster dismiss no-redundancy");
    heir.output(CHECK);
    drop(restored);

    let _server = first.serve(&first.recovery(), CREATED);
    assert_eq!(first.run(CHECK).code, Some(1));
    let new = [Machine::new(), Machine::new()];
    let _second = new[0].join(first, "");
    assert!(is_lost(first));
    let _third = new[1].join(first, "");
    assert!(!is_lost(first));
    wait_until("the note is empty", PATIENCE, || {
        let notes = fs::read_to_string(first.data().join("advice")).unwrap();
        notes.lines().any(|it| it.starts_with("was-redundant") && it.ends_with(' '))
    });
    first.output("cluster remove 3");
    assert!(!is_lost(first));
}

#[test]
#[ignore = "release: attention"]
fn a_compaction_that_keeps_failing_is_a_problem_until_one_succeeds() {
    let (member, _server) = Machine::created("--memory 96M");
    let mut client = client(&member);
    (0..1500).for_each(|_| _ = client.put("0 0 60", &[0; 60_000]).unwrap());
    let chattr = |flag| Command::new("chattr").arg(flag).arg(member.data().join("runs")).status();
    if !chattr("+i").is_ok_and(|it| it.success()) {
        return left_out("a failing compaction: chattr cannot make a directory immutable");
    }
    for id in (1..=1500).filter(|id| id % 10 != 0) {
        client.expect(&format!("delete {id}"), "DELETED");
    }
    let is_listed = || member.run(CHECK).stdout.contains("cannot write a compacted run file");
    // The directory must become writable again in any case, or nobody could remove it.
    let was_listed = (0..60).any(|_| {
        sleep(Duration::from_secs(1));
        is_listed()
    });
    chattr("-i").unwrap();
    assert!(was_listed, "{}", member.log());
    wait_until("the problem has ended", 3 * PATIENCE, || !is_listed());
}

#[test]
#[ignore = "release: attention"]
fn a_deleted_socket_is_a_problem() {
    let host = Machine::new();
    let _server = host.serve("-l unix:socket", "ready, listening");
    host.output(CHECK);
    fs::remove_file(host.path("socket")).unwrap();
    let summary = until_problem(&host, PATIENCE, || {});
    assert!(summary.contains("(socket)"), "{summary}");
}
