//! Real faults raise their kinds, which end with them. The tests of each feature cover the older kinds.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use beanpole_testbed::clock_of_yesterday;
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};

use super::scene::{Scene, listed, raised};
use crate::monitoring::metrics::{get, member_port};
use crate::support::{
    Client, Cluster, ClusterOptions, MEMBER, Machine, PATIENCE, cluster_options, left_out,
    wait_for_log, wait_until,
};

const RESTART: &str = "--config beanpole/member/config.toml";

/// Waits until the metrics at this port have the kind, or no longer have it.
fn until(port: u16, kind: &str, is_there: bool) {
    wait_until(&format!("{kind} is there: {is_there}"), 4 * PATIENCE, || {
        sleep(Duration::from_millis(250));
        raised(&get(port, "/metrics").body).contains(kind) == is_there
    });
}

#[test]
#[ignore = "release: attention"]
fn a_server_reports_its_full_memory_its_descriptors_and_its_missing_workers() {
    let host = Machine::new();
    let (clients, port) = (host.port + 1, host.port + 80);
    let server = host.start(
        &format!("-l 127.0.0.1 -p {clients} --metrics {port} --memory 96M"),
        "ready, listening",
    );
    let mut client = Client::tcp(clients).unwrap();
    while client.put("0 0 60", &[0; 60_000]).unwrap().starts_with("INSERTED") {}
    let limit = |current| {
        let limit = Rlimit { current: Some(current), ..getrlimit(Resource::Nofile) };
        prlimit(Pid::from_raw(server.pid() as i32), Resource::Nofile, limit).unwrap();
    };
    let _crowd: Vec<_> = (0..50).map(|_| Client::tcp(clients).unwrap()).collect();
    limit(90);
    let kinds = ["memory-full", "open-files", "no-workers"];
    kinds.iter().for_each(|kind| until(port, kind, true));

    limit(1000);
    (1..200).for_each(|id| _ = client.expect_prefix(&format!("delete {id}"), "DELETED"));
    client.expect_prefix("reserve", "RESERVED");
    kinds.iter().for_each(|kind| until(port, kind, false));
    until(port, "refusals", true);
}

#[test]
#[ignore = "release: attention"]
fn a_member_reports_its_time_zones_its_certificate_file_and_its_low_disk() {
    let zones = tempfile::tempdir().unwrap();
    let install =
        |zone| fs::copy(format!("/usr/share/zoneinfo/{zone}"), zones.path().join(zone)).unwrap();
    install("UTC");
    let disk = rustix::fs::statvfs(zones.path()).unwrap();
    let reserve = (disk.f_bavail * disk.f_frsize / 10 * 7).to_string();
    let scene = Scene::start(&[
        ("TZDIR", zones.path().to_str().unwrap()),
        ("BEANPOLE_DISK_FREE_MIN", &reserve),
    ]);
    let [first, _, third] = &scene.members;
    let mut set = first.command(&format!("tube set {MEMBER} report schedule_zone=CET"));
    assert!(set.arg("schedule=0 3 1 1 *").status().unwrap().success());
    let file = third.data().join("credentials/ca.pem");
    let ca = fs::read(&file).unwrap();
    fs::write(&file, "no certificate").unwrap();
    scene.servers[2].signal(Signal::HUP).unwrap();
    ["low-disk", "reload", "schedule"].iter().for_each(|kind| until(first.port + 80, kind, true));

    install("CET");
    fs::write(&file, ca).unwrap();
    ["reload", "schedule"].iter().for_each(|kind| until(first.port + 80, kind, false));
}

#[test]
#[ignore = "release: attention"]
fn a_member_whose_disk_hangs_is_reported_as_lagging() {
    let flags = ["--metrics", "0"].map(str::to_owned).to_vec();
    let mut cluster = Cluster::start_with(ClusterOptions { flags, ..cluster_options() }).unwrap();
    let leader = cluster.leader();
    let (hung, port) = (cluster.follower_beside(leader), member_port(&cluster, leader));
    if let Err(why) = cluster.hang(hung) {
        return left_out(&format!("the fault hung-disk: {why}"));
    }
    cluster.client(leader).put("0 0 60", b"x").unwrap();
    ["disk-slow", "lagging"].iter().for_each(|kind| until(port, kind, true));
    cluster.heal();
    until(port, "lagging", false);
}

#[test]
#[ignore = "release: attention"]
fn a_worker_that_hangs_while_it_watches_is_no_worker() {
    let (member, _server) = Machine::created("");
    let mut worker = Client::unix(&member.data().join("client.sock")).unwrap();
    worker.expect_prefix("reserve-with-timeout 0", "TIMED_OUT");
    (0..2).for_each(|_| _ = worker.put("0 0 600", b"x").unwrap());
    until(member.port + 80, "no-workers", true);
    worker.expect_prefix("reserve", "RESERVED");
    until(member.port + 80, "no-workers", false);
}

#[test]
#[ignore = "release: attention"]
fn three_crashes_in_a_row_are_a_problem_until_a_run_lasts() {
    let (member, mut server) = Machine::created("");
    for crashes in 1..=3 {
        server.kill();
        server = member.serve(RESTART, "ready, listening");
        let status = member.output(&format!("cluster status {MEMBER}"));
        assert_eq!(status.contains("has crashed"), crashes == 3, "{crashes}: {status}");
    }
    until(member.port + 80, "crash-loop", true);
    until(member.port + 80, "crash-loop", false);
}

#[test]
#[ignore = "release: attention"]
fn a_dismissal_ends_with_its_cause() {
    let (member, server) = Machine::created("");
    let run = |line: &str| member.output(&format!("cluster {line} {MEMBER}"));
    let allow_strangers = |is_allowed: bool| {
        let line = if is_allowed { "anonymous: look=*\n" } else { "" };
        fs::write(member.data().join("credentials/tokens"), line).unwrap();
        server.signal(Signal::HUP).unwrap();
    };
    allow_strangers(true);
    until(member.port + 80, "anonymous", true);
    run("dismiss anonymous");
    allow_strangers(false);
    let invite = |life| run(&format!("invite --agent web --fleet --allow put=* --expires {life}"));
    invite("3d");
    server.signal(Signal::USR1).unwrap();
    until(member.port + 80, "draining", true);
    run("dismiss draining");
    run("dismiss fleet-invitation");
    invite("30d");
    wait_until("the note of the dismissal is empty", 3 * PATIENCE, || {
        let notes = fs::read_to_string(member.data().join("advice")).unwrap();
        let is_empty = |kind| notes.lines().any(|it| it.starts_with(kind) && it.ends_with(' '));
        is_empty("fleet-invitation") && is_empty("anonymous")
    });
    allow_strangers(true);
    until(member.port + 80, "anonymous", true);
    invite("3d");
    let status = run("status");
    assert!(status.contains("(fleet-invitation)") && !status.contains("(draining)"), "{status}");
}

#[test]
#[ignore = "release: attention"]
fn a_backup_without_the_key_files_is_a_problem_and_does_not_count() {
    let (member, _server) = Machine::created("");
    let (key, aside) = (member.data().join("credentials/ca.key"), member.path("aside"));
    fs::rename(&key, &aside).unwrap();
    member.output(&format!("backup --to copy {MEMBER}"));
    until(member.port + 80, "key-files", true);
    fs::rename(&aside, &key).unwrap();
    until(member.port + 80, "key-files", false);
    until(member.port + 80, "backup", true);
}

#[test]
#[ignore = "release: attention"]
fn a_run_file_that_cannot_be_written_is_a_problem() {
    let (member, _server) = Machine::created("--memory 96M");
    let runs = member.data().join("runs");
    fs::remove_dir(&runs).and_then(|()| fs::write(&runs, "")).unwrap();
    let mut client = Client::unix(&member.data().join("client.sock")).unwrap();
    wait_until("an eviction fails", 4 * PATIENCE, || {
        client.put("0 0 60", &[0; 60_000]).unwrap();
        member.log().contains("cannot write a run file")
    });
    let is_listed = || {
        member
            .output(&format!("cluster status {MEMBER}"))
            .contains("member 1 cannot write a run file")
    };
    wait_until("it is listed", PATIENCE, is_listed);
    fs::remove_file(&runs).unwrap();
    wait_until("it has ended", PATIENCE, || !is_listed());
}

#[test]
#[ignore = "release: attention"]
fn cron_learns_of_a_worker_that_hangs_in_its_job() {
    let (member, _server) = Machine::created("");
    member.output("tube set * overrun=1h");
    let mut worker = Client::unix(&member.data().join("client.sock")).unwrap();
    worker.put("0 0 1", b"x").unwrap();
    worker.expect_prefix("reserve", "RESERVED");
    until(member.port + 80, "overdue", true);
    assert!(member.run("cluster status --fail-on advice").stdout.contains("after their TTR"));
    worker.expect("delete 1", "DELETED");
    until(member.port + 80, "overdue", false);
}

#[test]
#[ignore = "release: attention"]
fn cron_learns_of_puts_that_are_refused_for_a_minute_but_not_of_a_burst() {
    let servers = [(); 3].map(|()| Machine::created(""));
    let [(full, _), (draining, process), (healthy, _)] = &servers;
    let check = |member: &Machine| member.run("cluster status --fail-on problem");
    let [mut producer, mut careless] = [full, healthy].map(|member| {
        member.output("tube set default max_jobs=1");
        let mut client = Client::unix(&member.data().join("client.sock")).unwrap();
        client.put("0 0 60", b"x").unwrap();
        (0..10).for_each(|_| assert_eq!(client.put("0 0 60", b"x").unwrap(), "OUT_OF_MEMORY"));
        client
    });
    process.signal(Signal::USR1).unwrap();
    assert!(servers.iter().all(|(member, _)| check(member).code == Some(0)));
    for (member, reason) in [(full, "max_jobs"), (draining, "draining")] {
        wait_until(reason, 4 * PATIENCE, || {
            sleep(Duration::from_secs(1));
            producer.put("0 0 60", b"x").unwrap();
            // Some jobs of a healthy shop are too big.
            assert_eq!(careless.put("0 0 60", &[0; 70_000]).unwrap(), "JOB_TOO_BIG");
            healthy.output("tube put other x");
            check(member).code == Some(1)
        });
        let summary =
            format!("(puts-refused): member 1 has refused puts for over a minute: {reason}\n");
        assert!(check(member).stdout.contains(&summary), "{:?}", check(member));
    }
    sleep(Duration::from_secs(2));
    careless.put("0 0 60", &[0; 70_000]).unwrap();
    assert_eq!(check(healthy).code, Some(0));
}

#[test]
fn only_a_backup_that_ran_daily_is_a_problem_when_it_stops() {
    let Some((_, library)) = clock_of_yesterday().into_iter().next() else {
        return left_out("backups of earlier days: libfaketime is not installed");
    };
    for (days_ago, has_stopped) in [([9, 2, 2], false), ([9, 8, 2], true)] {
        let host = Machine::new();
        let start = |days: u32| {
            let mut command = host.command("-l 127.0.0.1 -p 0 -b data");
            command.env("LD_PRELOAD", &library).env("FAKETIME", format!("-{days}d"));
            let server = host.spawn(command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1"));
            wait_for_log(|| host.log(), "ready, listening");
            server
        };
        for (number, days) in days_ago.iter().enumerate() {
            let mut server = start(*days);
            host.output(&format!("backup --to copy-{number} -b data"));
            server.signal(Signal::TERM).unwrap();
            server.wait_for_end(PATIENCE).unwrap();
        }
        let _server = start(0);
        let status = host.json("cluster status -b data");
        assert_eq!(listed(&status).contains("backup-stopped"), has_stopped, "{days_ago:?}");
        let check = "cluster status --fail-on problem -b data";
        let ended = host.run(check);
        assert_eq!(ended.code, Some(has_stopped.into()), "{ended:?}");
        host.output("cluster dismiss backup -b data");
        host.output(check);
        host.output("cluster dismiss backup --undo -b data");
        host.output("backup --to now -b data");
        host.output(check);
    }
}

#[test]
fn a_dismissal_does_not_hide_that_a_rotation_has_ended_an_invitation() {
    let (member, _server) = Machine::created("");
    let invite = |life| format!("invite --agent web --fleet --allow put=* --expires {life}");
    for (line, is_shown) in [
        (invite("3d").as_str(), true),
        ("dismiss fleet-invitation", false),
        (&invite("30d"), false),
        ("rotate --wait 0s", true),
        (&invite("3d"), true),
        ("dismiss fleet-invitation", false),
        ("rotate --wait 0s", true),
    ] {
        member.output(&format!("cluster {line} {MEMBER}"));
        let status = member.json(&format!("cluster status {MEMBER}"));
        assert_eq!(listed(&status).contains("fleet-invitation"), is_shown, "{line}: {status}");
    }
}
