//! A fault before and after each request that changes the source or the target. A fault at a read is the same as one at the
//! next of those.

use std::io::Write;
use std::net::SocketAddr;

use rustix::process::Signal;

use super::scene::{Scene, bury, job_in, put, source, take_jobs};
use crate::support::{Client, PATIENCE, Process, Target, alone};

const CHANGES: &[&str] = &["delete ", "pause-tube ", r#""what":"step""#];

/// The jobs of [`fill`], in the order of [`take_jobs`].
const JOBS: [&str; 8] = [
    "r1 ready 1 2",
    "r2 ready 5 100000",
    "r3 ready 5 2",
    "b1 buried 3 2",
    "b2 buried 3 2",
    "b3 buried 3 2",
    "d1 delayed-1h 8 2",
    "d2 delayed-24h 9 2",
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Kill,
    /// Afterwards, a worker at the source finishes one job and postpones another.
    KillAndWork,
    KillAndRestartSource,
    CloseTerminal,
    CutConnection,
    KillLeader,
    RestartSource,
    /// The command is frozen while a second one runs, and then goes on.
    SecondCommand,
}

const FAULTS: [Fault; 8] = [
    Fault::Kill,
    Fault::KillAndWork,
    Fault::KillAndRestartSource,
    Fault::CloseTerminal,
    Fault::CutConnection,
    Fault::KillLeader,
    Fault::RestartSource,
    Fault::SecondCommand,
];

#[test]
#[ignore = "release: long"]
fn a_killed_move_is_completed_from_each_step() {
    from_beanstalkd(&[Fault::KillAndWork]);
}

#[test]
#[ignore = "release: transfers"]
fn a_move_from_beanstalkd_survives_every_fault_at_every_step() {
    from_beanstalkd(&FAULTS);
}

#[test]
#[ignore = "release: transfers"]
fn a_move_from_a_cluster_survives_every_fault_at_every_step() {
    let _alone = alone();
    let mut source = Scene::new(3).target;
    let address = source.address(0);
    let mut restart = || {
        source.kill(0);
        source.restart(0);
        source.wait_in_step();
    };
    try_moves(&FAULTS, address, &mut restart, true);
}

#[test]
#[ignore = "release: transfers"]
fn an_import_survives_every_fault_at_every_step() {
    let (_alone, mut scene) = (alone(), Scene::new(3));
    for fault in [
        Fault::Kill,
        Fault::CloseTerminal,
        Fault::CutConnection,
        Fault::KillLeader,
        Fault::SecondCommand,
    ] {
        for point in 0.. {
            let dir = tempfile::tempdir().expect("a temporary directory can be made");
            let Some((mut server, _)) = source(Target::Beanstalkd, Some(dir.path())) else {
                return;
            };
            fill(&mut server.connect());
            server.kill();
            // The first command locks its directory.
            let copy = tempfile::tempdir().expect("a temporary directory can be made");
            std::fs::copy(dir.path().join("binlog.1"), copy.path().join("binlog.1"))
                .expect("there is a binlog");
            let [first, second] =
                [&dir, &copy].map(|dir| format!("import --from {} --to", dir.path().display()));
            scene.expect("tube set default coalesce=true max_jobs=7", 0, "");
            let mut process = scene.start(&first, CHANGES, point);
            let caught = scene.trap.caught();
            inject(&mut scene, &mut process, fault, &second, &mut || ());
            scene.expect("tube set default max_jobs=100", 0, "");
            scene.expect(&second, 0, "");
            // The order of a restarted beanstalkd.
            let mut expected = JOBS;
            expected[3..6].swap(1, 2);
            assert_eq!(scene.take_jobs(), expected, "{fault:?} {caught:?}");
            if caught.is_none() {
                assert!(point >= 10, "only {point} points");
                break;
            }
        }
    }
}

fn from_beanstalkd(faults: &[Fault]) {
    let (_alone, dir) = (alone(), tempfile::tempdir().expect("a temporary directory can be made"));
    let Some((mut server, address)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    let mut restart = || {
        server.restart();
        server.connect().expect_prefix("stats", "OK ");
    };
    try_moves(faults, address, &mut restart, false);
}

/// `keeps_order` is false for beanstalkd, which forgets the order of buried jobs when it restarts.
fn try_moves(faults: &[Fault], address: SocketAddr, restart: &mut dyn FnMut(), keeps_order: bool) {
    let mut scene = Scene::new(3);
    let line = format!("move --from {}", scene.trap.before_port(address));
    let connect = || Client::to(address).expect("the server answers");
    for &fault in faults {
        for point in 0.. {
            let [r2, r3] = fill(&mut connect());
            scene.expect("tube set default coalesce=true max_jobs=7", 0, "");
            let mut process = scene.start(&line, CHANGES, point);
            let (caught, mut expected) = (scene.trap.caught(), JOBS.map(str::to_owned).to_vec());
            let context = format!("{fault:?} at point {point}, {caught:?}");
            work(&mut connect(), &mut expected, &context);
            work(&mut scene.target.client(1), &mut expected, &context);
            inject(&mut scene, &mut process, fault, &line, restart);
            let has_finished = fault == Fault::KillAndWork
                && finish_and_postpone(&mut connect(), [r2, r3], &mut expected);
            work(&mut scene.target.client(1), &mut expected, &context);
            scene.expect("tube set default max_jobs=100", 0, "");
            let result: serde_json::Value =
                serde_json::from_str(&scene.expect(&format!("{line} --json"), 0, "").stdout)
                    .expect("it is JSON");
            if has_finished
                && !result["may_run_twice"].as_array().expect("it is a list").contains(&r2.into())
            {
                expected.retain(|job| !job.starts_with("r2 "));
            }
            let mut found = scene.take_jobs();
            if matches!(fault, Fault::RestartSource | Fault::KillAndRestartSource) && !keeps_order {
                found.sort();
                expected.sort();
            }
            assert_eq!((found, take_jobs(&mut connect())), (expected, Vec::new()), "{context}");
            assert!(!scene.run("cluster status").stdout.contains("has staged"), "{context}");
            if caught.is_none() {
                assert!(point >= 40, "only {point} points");
                writeln!(std::io::stderr(), "| {fault:?} | {point} points |")
                    .expect("stderr is open");
                break;
            }
        }
    }
}

/// Returns the ids of `r2` and `r3`. Neither the ready nor the buried jobs are in order of their ids.
fn fill(client: &mut Client) -> [u64; 2] {
    client.expect("pause-tube default 0", "PAUSED");
    let ids = [put(client, "r2", (5, 0), 100_000), put(client, "r3", (5, 0), 0)];
    for (name, settings) in [("d2", (9, 86_400)), ("r1", (1, 0)), ("d1", (8, 3600))] {
        put(client, name, settings, 0);
    }
    let [b1, b3, b2] = ["b1", "b3", "b2"].map(|name| put(client, name, (0, 0), 0));
    [b1, b2, b3].into_iter().for_each(|id| bury(client, id));
    ids
}

/// Lets a worker finish a job, if it gets one. That must be a ready one which has not run yet.
fn work(worker: &mut Client, expected: &mut Vec<String>, context: &str) {
    let Some((id, body)) =
        job_in(&worker.ask("reserve-with-timeout 0").expect("the server answers"))
    else {
        return;
    };
    worker.expect(&format!("delete {id}"), "DELETED");
    let position =
        expected.iter().position(|job| job.starts_with(&format!("{} ready ", body.trim_end())));
    expected.remove(position.unwrap_or_else(|| panic!("{body:.2} runs early or twice: {context}")));
}

/// Does what workers can do once the pause has ended. Returns whether `r2` was still there.
fn finish_and_postpone(
    worker: &mut Client,
    [r2, r3]: [u64; 2],
    expected: &mut Vec<String>,
) -> bool {
    if job_in(&worker.ask(&format!("reserve-job {r3}")).expect("the server answers")).is_some() {
        worker.expect(&format!("release {r3} 4 172800"), "RELEASED");
        expected.retain(|job| !job.starts_with("r3 "));
        expected.push("r3 delayed-48h 4 2".to_owned());
    }
    worker.ask(&format!("delete {r2}")).expect("the server answers") == "DELETED"
}

fn inject(
    scene: &mut Scene,
    process: &mut Process,
    fault: Fault,
    line: &str,
    restart: &mut dyn FnMut(),
) {
    match fault {
        _ if scene.trap.caught().is_none() => {}
        Fault::Kill | Fault::KillAndWork => process.kill(),
        Fault::KillAndRestartSource => {
            process.kill();
            restart();
        }
        Fault::CloseTerminal => process.signal(Signal::HUP).expect("it runs"),
        Fault::CutConnection => {}
        Fault::KillLeader => scene.restart_leader(),
        Fault::RestartSource => restart(),
        Fault::SecondCommand => drop(scene.run(line)),
    }
    scene.trap.release(matches!(
        fault,
        Fault::CloseTerminal | Fault::RestartSource | Fault::SecondCommand
    ));
    let status = process.wait_for_end(PATIENCE).expect("the command ends");
    if matches!(fault, Fault::CutConnection | Fault::KillLeader | Fault::RestartSource) {
        // It has gone on by itself, as far as `max_jobs` allows.
        assert!(
            status.success() || scene.host.log().contains("did not take the jobs"),
            "{}",
            scene.host.log()
        );
    }
}
