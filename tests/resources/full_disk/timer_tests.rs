//! Millions of jobs expire or become due on a disk that stays full. `BEANPOLE_JOBS` sets the number of each.

use std::time::Duration;

use serde_json::Value;

use crate::support::{
    Client, Cluster, ClusterOptions, PATIENCE, alone, cluster_command, cluster_options, left_out,
    now, number_from_environment, run_to_end, tube_command, wait_until,
};

const BATCH: usize = 500;
const LONG: Duration = Duration::from_secs(150);

#[test]
#[ignore = "release: timers"]
fn a_full_single_server_holds_the_timers_that_nobody_waits_for() {
    on_full_disks(1, |_| vec![0]);
}

#[test]
#[ignore = "release: timers"]
fn three_full_members_hold_the_timers_that_nobody_waits_for() {
    on_full_disks(3, |_| vec![0, 1, 2]);
}

#[test]
#[ignore = "release: timers"]
fn a_leader_with_space_holds_timers_for_a_full_follower() {
    on_full_disks(3, |leader| vec![(leader + 1) % 3]);
}

#[test]
#[ignore = "release: timers"]
fn a_full_follower_falls_behind_a_bulk_command_until_it_has_space() {
    let _alone = alone();
    let Some(mut cluster) = start(3) else { return };
    let (leader, jobs) = (cluster.leader(), 700_000);
    let full = (leader + 1) % 3;
    put(&mut cluster.client(leader), "late", jobs, || 86_400);
    wait_until("all have the jobs", LONG, || cluster.in_step(3));
    fill(&cluster, full);
    let mut kick =
        tube_command(&cluster.data(leader), &["kick", "late", "--state", "delayed", "--yes"]);
    assert!(kick.output().unwrap().status.success());
    wait_until("it falls behind", LONG, || cluster.log(full).contains("this member falls behind"));
    put(&mut cluster.client(leader), "other", BATCH, || 0);
    finish(&mut cluster.client(leader), "other", BATCH);
    cluster.disk(full).unwrap().drain().unwrap();
    wait_until("it catches up", LONG, || cluster.in_step(3));
    expect_no_kill(&mut cluster);
}

#[test]
#[ignore = "release: timers"]
fn a_server_starts_on_a_disk_that_was_filled_after_many_jobs_had_expired() {
    let _alone = alone();
    let Some(mut cluster) = start(1) else { return };
    let jobs = 470_000;
    put(&mut cluster.client(0), "old", jobs, || 0);
    expire_old(&cluster, 0);
    wait_until("all have expired", LONG, || count(&cluster, 0, "old", "buried") == jobs);
    cluster.kill(0);
    cluster.disk(0).unwrap().keep_full().unwrap();
    cluster.restart(0);
    assert_eq!(count(&cluster, 0, "old", "buried"), jobs);
    cluster.client(0).expect("delete 1", "DELETED");
    expect_no_kill(&mut cluster);
}

#[test]
#[ignore = "release: timers"]
fn a_schedule_puts_no_job_behind_another_while_the_disk_is_full() {
    let _alone = alone();
    let Some(cluster) = start(1) else { return };
    put(&mut cluster.client(0), "busy", BATCH, || 0);
    cluster.disk(0).unwrap().keep_full().unwrap();
    for tube in ["busy", "idle"] {
        let set =
            run_to_end(&mut tube_command(&cluster.data(0), &["set", tube, "schedule=* * * * *"]));
        assert_eq!(set.unwrap().code, Some(0));
    }
    wait_until("the runs are late", LONG, || is_late(&cluster, 0));
    assert_eq!(["busy", "idle"].map(|tube| count(&cluster, 0, tube, "ready")), [BATCH, 1]);
    cluster.disk(0).unwrap().drain().unwrap();
    wait_until("the run is made up", PATIENCE, || count(&cluster, 0, "busy", "ready") > BATCH);
    wait_until("the problem ends", PATIENCE, || !is_late(&cluster, 0));
}

fn on_full_disks(members: u8, choose_full: fn(usize) -> Vec<usize>) {
    let (_alone, jobs) = (alone(), number_from_environment("BEANPOLE_JOBS").unwrap_or(2_000_000));
    let Some(mut cluster) = start(members) else { return };
    let (leader, began) = (cluster.leader(), now());
    let mut client = cluster.client(leader);
    put(&mut client, "old", jobs, || 0);
    let due_at = now() + (now() - began).mul_f64(2.0) + Duration::from_secs(10);
    let delay = || (due_at - now()).as_secs() + 1;
    put(&mut client, "due", jobs, delay);
    put(&mut client, "other", BATCH, || 0);
    put(&mut client, "other", 10 * BATCH, || delay() + 20);
    wait_until("all have the jobs", LONG, || cluster.in_step(members.into()));
    let full = choose_full(leader);
    full.iter().for_each(|member| fill(&cluster, *member));
    assert!(now() < due_at, "the puts have taken too long");
    expire_old(&cluster, leader);
    let mut worker = cluster.client(leader);
    worker.expect("watch due", "WATCHING 2");
    assert!(worker.ask("reserve-with-timeout 0").unwrap() == "TIMED_OUT" || now() >= due_at);
    drop(worker);

    // All jobs become due meanwhile, and no worker takes any.
    std::thread::sleep(due_at + Duration::from_secs(22) - now());
    let began = now();
    let mut worker = cluster.client(leader);
    finish(&mut worker, "other", 11 * BATCH);
    let other_took = now() - began;
    wait_until("the timers are late", LONG, || (0..members).all(|it| is_late(&cluster, it.into())));
    let waiting =
        count(&cluster, leader, "due", "ready") + count(&cluster, leader, "old", "buried");
    expect_no_kill(&mut cluster);
    cluster.kill(full[0]);
    cluster.restart(full[0]);

    let (leader, began) = (cluster.leader(), now());
    finish(&mut cluster.client(leader), "due", jobs);
    let due_took = now() - began;
    full.iter().for_each(|member| cluster.disk(*member).unwrap().drain().unwrap());
    wait_until("the rest expires", LONG, || count(&cluster, leader, "old", "buried") == jobs);
    wait_until("the problem ends", PATIENCE, || !is_late(&cluster, leader));
    wait_until("they agree", LONG, || cluster.in_step(members.into()));
    expect_no_kill(&mut cluster);
    println!(
        "| {} of {members} full | {jobs} jobs each | {waiting} fired without a worker | other tube in {other_took:.1?} | due jobs in {due_took:.0?} |",
        full.len()
    );
}

fn start(members: u8) -> Option<Cluster> {
    let options = ClusterOptions {
        members,
        flags: ["--memory", "96M"].map(str::to_owned).to_vec(),
        memory_limit: Some(160 << 20),
        disk_size: Some(3 << 30),
        segment_size: None,
        ..cluster_options()
    };
    let started = Cluster::start_with(options).and_then(|cluster| {
        cluster.memory_group(0)?;
        cluster.disk(0)?;
        Ok(cluster)
    });
    started.inspect_err(|why| left_out(&format!("timers on a full disk: {why}"))).ok()
}

/// Keeps a member's disk full, and waits until that member has noticed it, and has no old log left to free.
fn fill(cluster: &Cluster, member: usize) {
    let checkpoints = || cluster.log(member).matches(" checkpoint index=").count();
    let (disk, before) = (cluster.disk(member).unwrap(), checkpoints());
    disk.keep_full().unwrap();
    wait_until("it has given up on the disk", LONG, || {
        let problems = cluster.problems(member).unwrap_or_default();
        checkpoints() >= before + 2
            && problems.iter().any(|it| it.kind == "disk-full")
            && disk.free_bytes().unwrap() < 1 << 20
    });
}

fn expire_old(cluster: &Cluster, member: usize) {
    let set = run_to_end(&mut tube_command(&cluster.data(member), &["set", "old", "expire=1s"]));
    assert!(set.as_ref().is_some_and(|it| it.code == Some(0)), "{set:?}");
}

fn put(client: &mut Client, tube: &str, jobs: usize, delay: impl Fn() -> u64) {
    client.expect_prefix(&format!("use {tube}"), "USING");
    for _ in 0..jobs / BATCH {
        client.send(format!("put 0 {} 600 1\r\nx\r\n", delay()).repeat(BATCH).as_bytes()).unwrap();
        (0..BATCH).for_each(|_| assert!(client.reply_line().unwrap().starts_with("INSERTED")));
    }
}

/// Reserves and deletes all jobs of a tube, and requires that they are so many.
fn finish(worker: &mut Client, tube: &str, jobs: usize) {
    worker.expect(&format!("watch {tube}"), "WATCHING 2");
    for _ in 0..jobs / BATCH {
        worker.send("reserve-with-timeout 5\r\n".repeat(BATCH).as_bytes()).unwrap();
        let deletes = String::from_iter((0..BATCH).map(|_| {
            let reply = worker.reply_line().unwrap();
            let id = reply.strip_prefix("RESERVED ").and_then(|it| it.strip_suffix(" 1\r\nx"));
            format!("delete {}\r\n", id.unwrap_or_else(|| panic!("{reply}")))
        }));
        worker.send(deletes.as_bytes()).unwrap();
        (0..BATCH).for_each(|_| assert_eq!(worker.reply_line().unwrap(), "DELETED"));
    }
    let stats = worker.ask(&format!("stats-tube {tube}")).unwrap();
    assert!(stats.contains("-ready: 0\n") && stats.contains("-delayed: 0\n"), "{stats}");
}

fn count(cluster: &Cluster, member: usize, tube: &str, state: &str) -> usize {
    let stats = cluster.client(member).ask(&format!("stats-tube {tube}")).unwrap();
    let prefix = format!("current-jobs-{state}: ");
    stats.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).expect(&stats)
}

fn is_late(cluster: &Cluster, member: usize) -> bool {
    let status = run_to_end(&mut cluster_command(&cluster.data(member), &["status", "--json"]));
    let status: Value = serde_json::from_str(&status.unwrap().stdout).unwrap();
    status["problems"].as_array().unwrap().iter().any(|it| it["kind"] == "late-timers")
}

fn expect_no_kill(cluster: &mut Cluster) {
    for member in 0..cluster.member_count() {
        assert_eq!(cluster.memory_group(member).unwrap().oom_kills(), 0, "{}", cluster.logs());
        assert!(cluster.is_running(member), "{}", cluster.logs());
    }
}
