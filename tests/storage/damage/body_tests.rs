//! A damaged body ends no process, and costs at most its own job.

use std::fs;
use std::io::Write;
use std::ops::RangeInclusive;
use std::thread;
use std::time::Duration;

use super::scene::{Scene, Setup, body, expect_jobs, files, flip_job, put_jobs};
use crate::support::{
    Client, Cluster, ClusterOptions, Machine, PATIENCE, agent_before, cluster_options, now,
    wait_until,
};

const JOBS: u64 = 5000;

/// A job that is on disk.
const COLD: u64 = 3000;

/// The number of reserves that are sent before their replies are read.
const PIPELINED: usize = 50;

/// Requires that a worker gets these jobs, in order and intact. It keeps them. A reserve that passes over a job is sent alone.
#[track_caller]
fn expect_reserves(worker: &mut Client, ids: impl IntoIterator<Item = u64>) {
    let ids = Vec::from_iter(ids);
    for consecutive in ids.chunk_by(|one, next| one + 1 == *next) {
        let (first, rest) = consecutive.split_at(1);
        for ids in std::iter::once(first).chain(rest.chunks(PIPELINED)) {
            worker.send("reserve\r\n".repeat(ids.len()).as_bytes()).expect("it is connected");
            for id in ids {
                let (reply, body) = (worker.reply_line().expect("it is connected"), body(*id));
                assert!(
                    reply == format!("RESERVED {id} {}\r\n{body}", body.len()),
                    "job {id}: {reply:.60}"
                );
            }
        }
    }
}

fn without_cold(ids: RangeInclusive<u64>) -> impl Iterator<Item = u64> {
    ids.filter(|id| *id != COLD)
}

#[track_caller]
fn until_state(client: &mut Client, id: u64, state: &str) {
    let (command, line) = (format!("stats-job {id}"), format!("\nstate: {state}\n"));
    wait_until(state, PATIENCE, || client.ask(&command).expect("it is connected").contains(&line));
}

#[test]
#[ignore = "release: damage"]
fn a_single_server_sets_aside_the_job_that_a_worker_reserves_and_goes_on() {
    let machine = Machine::new();
    let start = || machine.serve("-b data -l unix:socket --memory 96M", "ready, listening");
    let client = || Client::unix(&machine.path("socket")).unwrap();
    let problems = || machine.json("cluster status -b data")["problems"].clone();
    let is_only_problem = || {
        let problems = problems();
        problems[1].is_null()
            && problems[0].to_string().contains("job 3000 is unreadable, and is set aside")
    };
    let mut server = start();
    put_jobs(&mut client(), JOBS);
    machine.output("backup --to first -b data");
    flip_job(&machine.path("data"), COLD);

    let mut worker = client();
    expect_reserves(&mut worker, without_cold(1..=JOBS));
    until_state(&mut worker, COLD, "buried");
    assert!(worker.ask("stats-job 3000").unwrap().contains("\nreserves: 0\n"));
    worker.expect("peek-buried", "INTERNAL_ERROR");
    for (command, reply) in [("kick 1", "KICKED 1"), ("reserve-job 3000", "INTERNAL_ERROR")] {
        worker.expect(command, reply);
        worker.expect("reserve-with-timeout 0", "TIMED_OUT");
        until_state(&mut worker, COLD, "buried");
    }
    drop(worker);
    wait_until("the other jobs have left the damaged file", 4 * PATIENCE, is_only_problem);

    machine.output("backup --to second -b data");
    let restored = machine.json("restore --from second --data-dir restored");
    assert_eq!((&restored["jobs"], &restored["unreadable"][0]), (&(JOBS - 1).into(), &COLD.into()));
    assert!(machine.output("tube jobs --id 3000 -b data").contains("3000"));
    assert!(machine.output("tube search job-00003001 -b data").contains("3001"));
    assert!(machine.run("tube job 3000 -b data").stdout.contains("is damaged on this member"));

    // The next start replays the copy.
    machine.output("tube copy default --id 3000 --to saved --yes -b data");
    assert_eq!(server.ended(), None);
    server.kill();
    let _server = start();
    client().expect("peek 5001", "INTERNAL_ERROR");
    client().expect("delete 5001", "DELETED");
    wait_until("the problem has outlasted the restart", PATIENCE, is_only_problem);
    assert!(problems()[0].to_string().contains("beanpole tube clear --id ID"));
    machine.output("tube clear --id 3000 --yes -b data");
    wait_until("the problem ends", PATIENCE, || problems()[0].is_null());
    expect_reserves(&mut client(), without_cold(1..=JOBS));
}

#[test]
#[ignore = "release: damage"]
fn many_damaged_bodies_in_a_row_do_not_stall_the_server() {
    let (machine, damaged) = (Machine::new(), COLD..COLD + 100);
    let _server = machine.serve("-b data -l unix:socket --memory 96M", "ready, listening");
    let mut worker = Client::unix(&machine.path("socket")).unwrap();
    put_jobs(&mut worker, JOBS);
    damaged.clone().for_each(|id| drop(flip_job(&machine.path("data"), id)));
    // One reserve passes over all of them, and its reply has to come within `PATIENCE`.
    expect_reserves(&mut worker, 1..COLD);
    expect_reserves(&mut worker, [damaged.end]);
    damaged.for_each(|id| until_state(&mut worker, id, "buried"));
}

#[test]
#[ignore = "release: damage"]
fn the_jobs_of_a_lost_range_of_a_run_file_are_set_aside_at_once() {
    let machine = Machine::new();
    let _server = machine.serve("-b data -l unix:socket --memory 96M", "ready, listening");
    let client = || Client::unix(&machine.path("socket")).unwrap();
    let (mut worker, body) = (client(), "x".repeat(200));
    for _ in 0..400 {
        worker.send(format!("put 0 0 600 200\r\n{body}\r\n").repeat(500).as_bytes()).unwrap();
        (0..500).for_each(|_| assert!(worker.reply_line().unwrap().starts_with("INSERTED")));
    }
    machine.output("backup --to first -b data");
    // 512 KiB of each of ten files, whose bodies begin after a header of 64 bytes.
    let mut lost = 0;
    for path in files(&machine.path("data/runs"), "run-") {
        let mut bytes = fs::read(&path).unwrap();
        let bodies = &mut bytes[64..][..(512 << 10).min(bytes_of_bodies(&path))];
        if lost < 26_000 && bodies.len() == 512 << 10 {
            bodies.fill(0);
            lost += bodies.len().div_ceil(body.len());
            fs::OpenOptions::new().write(true).open(&path).unwrap().write_all(&bytes).unwrap();
        }
    }
    assert!(lost > 2600, "{lost}");
    let (began, mut slowest) = (now(), Duration::ZERO);
    // A backup finds all damaged files, and the worker comes upon the first.
    machine.run("backup --to refused -b data");
    thread::scope(|scope| {
        scope.spawn(|| finish(&mut worker, 200_000 - lost, &body));
        let mut other = client();
        other.expect("use other", "USING other");
        other.expect("watch other", "WATCHING 2");
        other.expect("ignore default", "WATCHING 1");
        wait_until("all are buried", 6 * PATIENCE, || {
            let asked = now();
            assert!(other.put("0 0 60", b"x").unwrap().starts_with("INSERTED"));
            finish(&mut other, 1, "x");
            slowest = slowest.max(now() - asked);
            other.ask("stats").unwrap().contains(&format!("current-jobs-buried: {lost}\n"))
        });
        println!(
            "| {lost} lost bodies | buried after {:.1?} | another tube has waited {slowest:.0?} |",
            now() - began
        );
    });
    assert!(slowest < Duration::from_secs(1), "{slowest:?}");
    wait_until("a backup succeeds", 4 * PATIENCE, || {
        machine.run("backup --to second -b data").code == Some(0)
    });
}

fn finish(worker: &mut Client, mut jobs: usize, body: &str) {
    let end = now() + 12 * PATIENCE;
    while jobs > 0 {
        assert!(now() < end, "{jobs} jobs have not come");
        let count = jobs.min(PIPELINED);
        worker
            .send("reserve-with-timeout 0\r\n".repeat(count).as_bytes())
            .expect("it is connected");
        let mut replies =
            Vec::from_iter((0..count).map(|_| worker.reply_line().expect("it answers")));
        // A reserve with others behind it gets this reply for an unreadable job.
        replies.retain(|reply| reply != "TIMED_OUT");
        assert!(replies.iter().all(|reply| reply.ends_with(body)), "{replies:?}");
        let deletes =
            replies.iter().filter_map(|it| Some(format!("delete {}\r\n", it.split(' ').nth(1)?)));
        worker.send(String::from_iter(deletes).as_bytes()).expect("it is connected");
        replies
            .iter()
            .for_each(|_| assert_eq!(worker.reply_line().expect("it answers"), "DELETED"));
        jobs -= replies.len();
    }
}

fn bytes_of_bodies(run: &std::path::Path) -> usize {
    let bytes = fs::read(run).expect("it is ours");
    beanpole_system::bytes_at::u64_at(&bytes, bytes.len() - 80) as usize - 64
}

#[test]
#[ignore = "release: damage"]
fn a_job_that_is_set_aside_can_be_kicked_once_a_restart_has_rebuilt_it() {
    let machine = Machine::new();
    let start = || machine.serve("-b data -l unix:socket --memory 96M", "ready, listening");
    let client = || Client::unix(&machine.path("socket")).unwrap();
    let says = |words| machine.output("cluster status -b data").contains(words);
    let mut server = start();
    put_jobs(&mut client(), JOBS);
    flip_job(&machine.path("data"), COLD);
    client().expect("peek 3000", "INTERNAL_ERROR");
    until_state(&mut client(), COLD, "buried");
    wait_until("it asks for a restart", PATIENCE, || says("restart this server first"));
    server.kill();
    let _server = start();
    wait_until("the job is readable", PATIENCE, || says("beanpole tube kick --id ID"));
    machine.output("tube kick --id 3000 --yes -b data");
    wait_until("the problem ends", PATIENCE, || !says("job 3000"));
    expect_reserves(&mut client(), 1..=JOBS);
}

#[test]
#[ignore = "release: damage"]
fn members_mend_each_others_bodies_without_a_restart() {
    let mut scene = Scene::filled(Setup::Created);
    let cold = scene.cold_job();
    let flip = |host: usize, id| flip_job(&scene.hosts[host].data(), id);
    // A reserve, a peek and a backup each come upon one. Two members lack the same job.
    let files = [flip(0, cold), flip(1, cold), flip(1, cold + 1), flip(2, cold + 2)];
    expect_reserves(&mut scene.client(0), 1..=scene.jobs);
    expect_jobs(&mut scene.client(1), scene.jobs);
    scene.back_up(&[2]);
    scene.expect_whole();
    assert!(files.iter().all(|it| it.exists()));
    for host in &scene.hosts {
        let log = host.log();
        assert!(
            log.contains("was repaired with another member's copy") && !log.contains("restarting"),
            "{log}"
        );
    }
}

#[test]
#[ignore = "release: damage"]
fn a_job_is_not_set_aside_while_a_member_that_may_have_it_is_away() {
    let mut scene = Scene::filled(Setup::Created);
    let cold = scene.cold_job();
    scene.stop(2);
    (0..2).for_each(|host| drop(scene.flip(host)));
    let mut worker = scene.client(0);
    expect_reserves(&mut worker, (1..=scene.jobs).filter(|id| *id != cold));
    scene.until_problems(0, "on member 1, job", 1);
    // It comes back from its delay, and is given back again.
    worker.expect("reserve-with-timeout 6", "TIMED_OUT");
    until_state(&mut worker, cold, "delayed");
    scene.start(2);
    expect_reserves(&mut worker, [cold]);
    scene.expect_whole();
}

#[test]
#[ignore = "release: damage"]
fn a_member_can_be_replaced_although_all_have_lost_a_body() {
    let mut scene = Scene::filled(Setup::Created);
    let (cold, id) = (scene.cold_job(), scene.id(2));
    (0..3).for_each(|host| drop(scene.flip(host)));
    scene.back_up(&[0, 1, 2]);
    until_state(&mut scene.client(1), cold, "buried");
    scene.stop(2);
    fs::remove_dir_all(scene.hosts[2].data()).unwrap();
    scene.replace(2, id);
    let mut worker = scene.client(2);
    expect_reserves(&mut worker, (1..=scene.jobs).filter(|id| *id != cold));
    worker.expect("peek-buried", "INTERNAL_ERROR");
    worker.expect(&format!("delete {cold}"), "DELETED");
    scene.until_healthy();
}

#[test]
#[ignore = "release: damage"]
fn a_worker_behind_an_agent_gets_all_jobs_but_the_one_that_every_member_has_lost() {
    let flags = ["--memory", "96M"].map(str::to_owned).to_vec();
    let cluster = Cluster::start_with(ClusterOptions { flags, ..cluster_options() }).unwrap();
    put_jobs(&mut cluster.client(0), JOBS);
    for member in 0..3 {
        Machine::new().output(&format!("backup --to backup -b {}", cluster.data(member).display()));
    }
    (0..3).for_each(|member| drop(flip_job(&cluster.data(member), COLD)));
    let agent = agent_before(&cluster);
    let mut worker = agent.client();
    expect_reserves(&mut worker, without_cold(1..=JOBS));
    (0..3).for_each(|member| until_state(&mut cluster.client(member), COLD, "buried"));
    // The kicked job goes to the waiting worker, whose wait continues.
    worker.send(b"reserve\r\n").unwrap();
    cluster.client(1).expect("kick 1", "KICKED 1");
    until_state(&mut cluster.client(1), COLD, "buried");
    cluster.client(1).put("0 0 60", b"next").unwrap();
    assert_eq!(worker.reply_line().unwrap(), "RESERVED 5001 4\r\nnext");
    assert!(!cluster.logs().contains("restarting"));
}
