//! An interrupted move of many tubes, whose workers are faster than the move, and each way of finishing it.
//!
//! A second trap stands for a large backlog. When the move reaches those tubes, it is held until the pauses of the others
//! have ended, and their workers have nothing left.

use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;

use super::scene::{Scene, job_in, put, source, take_jobs};
use super::trap::Trap;
use crate::support::{Client, PATIENCE, Process, Server, Target};

/// The tubes with workers. A pass reaches them last.
const BUSY: [&str; 3] = ["work0", "work1", "work2"];
const BACKLOG_TUBES: usize = 8;
const JOBS_PER_TUBE: usize = 3;

/// The requests that have points. Pauses have none, because their number depends on the speed of the machine.
const CHANGES: &[&str] = &["delete ", r#""what":"step""#];

/// The points up to the end of the first batch, which all busy tubes share, and the one before its first delete.
const POINTS: usize = 6 + 2 * JOBS_PER_TUBE * BUSY.len();
const FIRST_DELETE: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    CutConnection,
    CloseTerminal,
    KillLeader,
    SecondCommand,
    Kill(Sequel),
}

/// What the operator tries next. If that is refused, they do what the refusal says.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Sequel {
    Repeat,
    MoveChosenTubes,
    MoveToAddress,
    Import,
    ResumeAndImport,
    ResumeAndMove,
}

#[test]
fn workers_get_no_job_of_a_batch_whose_connection_was_lost() {
    try_fault(&mut Scene::new(1), Fault::CutConnection, FIRST_DELETE);
}

#[test]
fn workers_get_no_job_of_a_killed_move_that_is_repeated() {
    try_fault(&mut Scene::new(1), Fault::Kill(Sequel::Repeat), FIRST_DELETE);
}

#[test]
fn an_import_does_not_bring_the_jobs_that_a_move_has_staged() {
    try_fault(&mut Scene::new(1), Fault::Kill(Sequel::Import), FIRST_DELETE);
}

#[test]
fn an_import_does_not_bring_the_jobs_that_a_resumed_move_has_published() {
    try_fault(&mut Scene::new(1), Fault::Kill(Sequel::ResumeAndImport), FIRST_DELETE);
}

#[test]
fn a_source_that_returns_does_not_bring_the_jobs_that_were_published_without_it() {
    try_fault(&mut Scene::new(1), Fault::Kill(Sequel::ResumeAndMove), FIRST_DELETE);
}

#[test]
fn a_move_by_puts_does_not_bring_the_jobs_that_another_has_staged() {
    try_fault(&mut Scene::new(1), Fault::Kill(Sequel::MoveToAddress), FIRST_DELETE);
}

#[test]
#[ignore = "release: transfers"]
fn a_move_of_many_busy_tubes_survives_every_fault_at_every_step() {
    use Fault::*;
    let mut scene = Scene::new(3);
    try_at_each_point(
        &[CutConnection, CloseTerminal, SecondCommand, KillLeader, Kill(Sequel::Repeat)],
        |fault, point| try_fault(&mut scene, fault, point),
    );
}

#[test]
#[ignore = "release: transfers"]
fn a_change_of_method_survives_every_fault_at_every_step() {
    use Sequel::*;
    let sequels = [MoveChosenTubes, MoveToAddress, Import, ResumeAndImport, ResumeAndMove];
    // A move takes a step for each receipt at its target, so those of earlier trials would use up the points.
    try_at_each_point(&sequels.map(Fault::Kill), |fault, point| {
        try_fault(&mut Scene::new(1), fault, point);
    });
}

fn try_at_each_point(faults: &[Fault], mut trial: impl FnMut(Fault, usize)) {
    for &fault in faults {
        (0..POINTS).for_each(|point| trial(fault, point));
        writeln!(std::io::stderr(), "| Many tubes, {fault:?} | {POINTS} points |")
            .expect("stderr is open");
    }
}

/// Checks that each job either runs at the source or arrives at the target, and only once.
fn try_fault(scene: &mut Scene, fault: Fault, point: usize) {
    let binlog = tempfile::tempdir().expect("a temporary directory can be made");
    let Some((mut server, address)) = source(Target::Beanstalkd, Some(binlog.path())) else {
        return;
    };
    let (mut client, backlog) = (server.connect(), Arc::<Trap>::default());
    backlog.set(&["use backlog"], 0);
    let line = format!("move --from {}", scene.trap.before_port(backlog.before_port(address)));
    let label = format!("{fault:?}-{point}");
    let mut tubes = BUSY.map(str::to_owned).to_vec();
    let mut expected = fill(&mut client, &tubes, &label);
    let process = scene.start(&line, CHANGES, point);
    let caught = scene.trap.caught().expect("the move reaches the point");
    // However slow this machine is, the move's pauses last until the backlog.
    for tube in BUSY {
        let stats = client.ask(&format!("stats-tube {tube}")).expect("the server answers");
        if stats.starts_with("OK ") && !stats.contains("\ncmd-pause-tube: 0\n") {
            client.expect(&format!("pause-tube {tube} 3600"), "PAUSED");
        }
    }
    tubes.extend((0..BACKLOG_TUBES).map(|number| format!("backlog{number}")));
    expected.extend(fill(&mut client, &tubes[BUSY.len()..], &label));
    let worker = Some(Worker::start(address, backlog));
    let mut trial = Trial { scene, server, binlog, line, worker, finished: Vec::new() };
    trial.inject(process, fault);
    trial.stop_source();
    trial.resume_without_source();
    let (mut found, mut client) = (trial.finished, trial.scene.target.client(0));
    for tube in &tubes {
        client.expect_prefix(&format!("use {tube}"), "USING ");
        found.extend(
            take_jobs(&mut client).iter().filter_map(|it| Some(it.split_once(' ')?.0.to_owned())),
        );
    }
    found.sort();
    expected.sort();
    assert_eq!(found, expected, "{caught}");
}

/// Returns the bodies.
fn fill(client: &mut Client, tubes: &[String], label: &str) -> Vec<String> {
    let mut bodies = Vec::new();
    for tube in tubes {
        client.expect_prefix(&format!("use {tube}"), "USING ");
        for body in (0..JOBS_PER_TUBE).map(|number| format!("{tube}-{number}-{label}")) {
            put(client, &body, (1, 0), 0);
            bodies.push(body);
        }
    }
    bodies
}

struct Trial<'a> {
    scene: &'a mut Scene,
    server: Server,
    binlog: TempDir,
    line: String,
    worker: Option<Worker>,
    /// The bodies of the jobs that have run at the source.
    finished: Vec<String>,
}

impl Trial<'_> {
    fn inject(&mut self, mut process: Process, fault: Fault) {
        match fault {
            Fault::CutConnection => {}
            Fault::CloseTerminal => process.signal(Signal::HUP).expect("it runs"),
            Fault::KillLeader => self.scene.restart_leader(),
            Fault::SecondCommand => self.repeat(),
            Fault::Kill(_) => process.kill(),
        }
        self.scene.trap.release(matches!(fault, Fault::CloseTerminal | Fault::SecondCommand));
        let status = process.wait_for_end(PATIENCE).expect("the command ends");
        match fault {
            Fault::CutConnection | Fault::KillLeader => assert!(status.success()),
            Fault::CloseTerminal | Fault::SecondCommand => self.repeat(),
            Fault::Kill(sequel) => self.finish(sequel),
        }
    }

    fn finish(&mut self, sequel: Sequel) {
        let address = self.scene.target.address(0);
        let import = format!("import --from {} --to", self.binlog.path().display());
        let line = match sequel {
            Sequel::Repeat => return self.repeat(),
            Sequel::MoveChosenTubes => {
                self.scene.expect(&format!("{} --tube backlog0 --tube work0", self.line), 0, "");
                return self.repeat();
            }
            Sequel::ResumeAndMove => self.line.clone(),
            Sequel::MoveToAddress => format!("{} --to {address}", self.line),
            Sequel::Import | Sequel::ResumeAndImport => import,
        };
        let is_import = line.starts_with("import ");
        if sequel != Sequel::MoveToAddress {
            self.stop_source();
        }
        if matches!(sequel, Sequel::ResumeAndImport | Sequel::ResumeAndMove) {
            self.resume_without_source();
        }
        if sequel == Sequel::ResumeAndMove {
            self.start_source();
        }
        let ended = self.scene.run(&line);
        drop(std::fs::remove_file(self.scene.host.path("beanpole-import")));
        if ended.code == Some(0) {
            return;
        }
        if is_import {
            self.start_source();
        }
        let Some((_, rest)) = ended
            .stderr
            .split_once("Their ids: ")
            .filter(|(cause, _)| cause.contains("already delivered"))
        else {
            assert!(ended.stderr.contains("interrupted move has staged jobs"), "{ended:?}");
            return self.repeat();
        };
        for id in rest.split_once('.').expect("the list ends").0.split(", ") {
            self.server.connect().expect(&format!("delete {id}"), "DELETED");
        }
        if is_import {
            self.stop_source();
        }
        self.scene.expect(&line, 0, "");
    }

    fn repeat(&self) {
        self.scene.expect(&self.line, 0, "");
    }

    fn start_source(&mut self) {
        self.server.restart();
        self.server.connect().expect_prefix("stats", "OK ");
    }

    fn stop_source(&mut self) {
        self.finished.extend(self.worker.take().into_iter().flat_map(Worker::stop));
        self.server.kill();
    }

    /// Does what the status advises, if it lists a transfer.
    fn resume_without_source(&self) {
        let status = self.scene.run("cluster status").stdout;
        if let Some(name) = status.split(' ').find(|word| word.starts_with("move-")) {
            self.scene.expect(&format!("move --resume {name}"), 0, "");
        }
    }
}

/// Finishes every job of [`BUSY`] as soon as it can get it.
struct Worker {
    running: mpsc::Sender<()>,
    thread: JoinHandle<Vec<String>>,
}

impl Worker {
    fn start(address: SocketAddr, backlog: Arc<Trap>) -> Self {
        let (running, stopped) = mpsc::channel();
        let mut client = Client::to(address).expect("the server answers");
        for tube in BUSY {
            client.expect_prefix(&format!("watch {tube}"), "WATCHING ");
        }
        let thread = thread::spawn(move || {
            let mut finished = Vec::new();
            while stopped.recv_timeout(Duration::from_millis(1)) == Err(RecvTimeoutError::Timeout) {
                if backlog.caught().is_some() {
                    end_pauses(&mut client);
                    finished.extend(finish_all(&mut client));
                    backlog.release(true);
                }
                finished.extend(finish_all(&mut client));
            }
            backlog.release(true);
            finished
        });
        Self { running, thread }
    }

    fn stop(self) -> Vec<String> {
        drop(self.running);
        self.thread.join().expect("the worker gets its replies")
    }
}

fn end_pauses(client: &mut Client) {
    for tube in BUSY {
        client.expect(&format!("pause-tube {tube} 0"), "PAUSED");
    }
}

fn finish_all(worker: &mut Client) -> Vec<String> {
    let finish = || {
        let (id, body) =
            job_in(&worker.ask("reserve-with-timeout 0").expect("the server answers"))?;
        worker.expect(&format!("delete {id}"), "DELETED");
        Some(body)
    };
    std::iter::from_fn(finish).collect()
}
