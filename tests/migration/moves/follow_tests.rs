//! `move --follow` through what happens to its servers in the course of days.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use super::scene::{Scene, put, source};
use crate::support::{
    CREATED, Client, MEMBER, Machine, PATIENCE, Process, Server, Target, wait_for_log, wait_until,
};

const STALLED: &str = "the move has stalled for ";
const RECOVERED: &str = "the move is running again";

/// Longer than a move without `--follow` waits, and than the shortest life of a certificate.
const LONG_OUTAGE: Duration = Duration::from_secs(68);

/// A source, and the command that follows it.
struct Follower {
    process: Process,
    host: Machine,
    source: Server,
    jobs: usize,
}

impl Follower {
    /// Returns when the command has moved its first job.
    fn start(host: Machine, options: &str, target: Client) -> Self {
        let (source, address) = source(Target::Beanpole, None).expect("it was built");
        let line = format!("move --follow --from {address} {options}");
        let mut follower = Self { process: host.start(&line, "Jobs get"), host, source, jobs: 0 };
        follower.put();
        follower.expect_arrival(target);
        follower
    }

    fn on_member(scene: &Scene) -> Self {
        let options = format!("-b {}", scene.target.data(0).display());
        Self::start(Machine::new(), &options, scene.target.client(0))
    }

    fn as_operator(member: &Machine) -> Self {
        Self::start(
            member.log_in(&format!("--admin ops {MEMBER}")),
            "--profile default",
            client_of(member),
        )
    }

    fn put(&mut self) {
        self.jobs += 1;
        put(&mut self.source.connect(), &format!("job-{}", self.jobs), (1, 0), 0);
    }

    /// Finishes the last job at the target, where it must be the only one.
    #[track_caller]
    fn expect_arrival(&mut self, mut worker: Client) {
        let reply = worker.expect_prefix("reserve-with-timeout 25", "RESERVED ");
        assert!(reply.ends_with(&format!("job-{}", self.jobs)), "{reply}");
        worker.expect(
            &format!("delete {}", reply.split(' ').nth(1).expect("it has an id")),
            "DELETED",
        );
        worker.expect("reserve-with-timeout 0", "TIMED_OUT");
    }

    #[track_caller]
    fn expect_log(&self, words: &str) {
        wait_for_log(|| self.host.log(), words);
    }

    fn stop(mut self) {
        self.process.signal(Signal::TERM).expect("it runs");
        assert!(self.process.wait_for_end(PATIENCE).is_some_and(|it| it.success()));
    }
}

fn client_of(member: &Machine) -> Client {
    Client::unix(&member.data().join("client.sock")).expect("the member serves")
}

#[test]
fn an_idle_follow_ends_as_soon_as_a_newer_command_has_taken_over() {
    let scene = Scene::new(1);
    let mut follower = Follower::on_member(&scene);
    scene.expect(&format!("move --from {}", follower.source.address()), 0, "Moved: 0.");
    follower.expect_log("a newer command has taken over");
    assert_eq!(follower.process.wait_for_end(PATIENCE).unwrap().code(), Some(1));
}

#[test]
fn follow_ignores_the_user_signals() {
    let scene = Scene::new(1);
    let mut follower = Follower::on_member(&scene);
    for signal in [Signal::USR1, Signal::USR2] {
        follower.process.signal(signal).unwrap();
        follower.put();
        follower.expect_arrival(scene.target.client(0));
    }
    follower.stop();
}

#[test]
fn follow_reports_a_frozen_source_and_goes_on_at_once() {
    let scene = Scene::new(1);
    let (mut server, address) = source(Target::Beanpole, None).unwrap();
    let line = format!("move --follow --from {}", scene.trap.before_port(address));
    // It freezes while the command counts its jobs.
    let _process = scene.start(&line, &["stats-tube default"], 3);
    sleep(Duration::from_secs(5));
    put(&mut server.connect(), "a", (1, 0), 0);
    scene.trap.release(true);
    scene.target.client(0).expect_prefix("reserve-with-timeout 20", "RESERVED ");
    assert!(scene.host.log().contains(STALLED) && scene.host.log().contains("does not answer"));
}

#[test]
#[ignore = "release: transfers"]
fn follow_outlasts_a_long_outage_of_either_server() {
    let mut scenes = [(); 3].map(|()| Scene::new(1));
    let address = format!("--to {}", scenes[2].target.address(0));
    let by_puts = Follower::start(Machine::new(), &address, scenes[2].target.client(0));
    let mut followers = [Follower::on_member(&scenes[0]), Follower::on_member(&scenes[1]), by_puts];
    followers[0].source.kill();
    for number in [1, 2] {
        scenes[number].target.kill(0);
        followers[number].put();
    }
    sleep(LONG_OUTAGE);
    followers[0].source.restart();
    followers[0].put();
    scenes[1..].iter_mut().for_each(|scene| scene.target.restart(0));
    for (mut follower, scene) in followers.into_iter().zip(&scenes) {
        follower.expect_arrival(scene.target.client(0));
        follower.expect_log(RECOVERED);
        assert!(follower.host.log().matches(STALLED).count() >= 2, "it reminds the operator");
        follower.stop();
    }
}

#[test]
#[ignore = "release: transfers"]
fn follow_outlasts_its_certificate() {
    let member = Machine::with_variables(&[("BEANPOLE_TLS_CERTIFICATE_LIFE", "1m")]);
    let mut server = member.create("");
    let mut follower = Follower::as_operator(&member);
    sleep(LONG_OUTAGE);
    server.kill();
    let _server = member.serve(&member.on_loopback("cluster create"), CREATED);
    follower.source.restart();
    follower.put();
    follower.expect_arrival(client_of(&member));
    follower.stop();
}

#[test]
#[ignore = "release: transfers"]
fn follow_outlasts_a_rotation_and_the_replacement_of_all_members() {
    let ((old, mut old_server), new) = (Machine::created(""), Machine::new());
    let mut follower = Follower::as_operator(&old);
    old.output(&format!("cluster rotate --wait 0 {MEMBER}"));
    follower.source.restart();
    follower.put();
    follower.expect_arrival(client_of(&old));
    let _server = new.join(&old, "");
    wait_until("the profile has the new member", PATIENCE, || {
        let members =
            std::fs::read_to_string(follower.host.path("beanpole/profiles/default/members"));
        members.unwrap().contains(&format!(":{}", new.port + 90))
    });
    old.output(&format!("cluster transfer 2 {MEMBER}"));
    new.output(&format!("cluster remove 1 {MEMBER}"));
    old_server.kill();
    follower.put();
    follower.expect_arrival(client_of(&new));
    follower.stop();
}

#[test]
#[ignore = "release: transfers"]
fn follow_outlasts_a_restore_but_yields_to_a_newer_command() {
    let ((lost, mut server), mut heir) = (Machine::created(""), Machine::new());
    let mut follower = Follower::as_operator(&lost);
    lost.output(&format!("backup --to backup {MEMBER}"));
    let key = lost.output(&format!("cluster recovery-key {MEMBER}"));
    follower.put();
    follower.expect_arrival(client_of(&lost));
    server.kill();
    follower.put();
    heir.port = lost.port;
    let _server = heir.restore(&lost.path("backup"), &key);
    follower.expect_arrival(client_of(&heir));
    heir.output(&format!("move --from {} {MEMBER}", follower.source.address()));
    follower.put();
    follower.expect_log("a newer command has taken over");
}

#[test]
#[ignore = "release: transfers"]
fn follow_outlasts_a_size_limit_that_is_raised() {
    let (mut member, mut server) = Machine::created("");
    let mut follower = Follower::as_operator(&member);
    put(&mut follower.source.connect(), "big", (1, 0), 100_000);
    follower.expect_log("exceeds the job size limit");
    server.kill();
    member.variables.push(("BEANPOLE_JOB_SIZE_MAX".to_owned(), "200000".to_owned()));
    let _server = member.serve(&member.on_loopback("cluster create"), CREATED);
    let mut worker = client_of(&member);
    wait_until("the job arrives", PATIENCE * 2, || {
        worker.ask("reserve-with-timeout 1").unwrap().starts_with("RESERVED ")
    });
    follower.stop();
}

#[test]
#[ignore = "release: transfers"]
fn follow_outlasts_a_full_tube_and_leaves_its_jobs_to_the_source() {
    let scene = Scene::new(1);
    let mut follower = Follower::on_member(&scene);
    scene.expect("tube set default max_jobs=1", 0, "");
    put(&mut scene.target.client(0), "own", (1, 3600), 0);
    let mut worker = follower.source.connect();
    follower.put();
    follower.expect_log("has reached its max_jobs");
    // The command has to prolong this pause at each attempt, but not forever.
    worker.expect("pause-tube default 4", "PAUSED");
    worker.expect_prefix("reserve-with-timeout 20", "RESERVED ");
    drop(worker);
    scene.expect("tube set default max_jobs=2", 0, "");
    follower.expect_arrival(scene.target.client(0));
    follower.stop();
}

#[test]
#[ignore = "release: transfers"]
fn follow_outlasts_a_draining_target_without_reserving_a_job() {
    let mut scene = Scene::new(1);
    let address = format!("--to {}", scene.target.address(0));
    let mut follower = Follower::start(Machine::new(), &address, scene.target.client(0));
    scene.target.signal(0, Signal::USR1);
    wait_until("the target drains", PATIENCE, || {
        scene.target.client(0).ask("stats").unwrap().contains("draining: true")
    });
    follower.put();
    follower.expect_log(STALLED);
    assert!(follower.source.connect().ask("stats-job 2").unwrap().contains("\nreserves: 0\n"));
    scene.target.kill(0);
    scene.target.restart(0);
    follower.expect_arrival(scene.target.client(0));
    follower.stop();
}
