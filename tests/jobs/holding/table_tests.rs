//! Each kind of application meets each fault on each route, with default settings. beanstalkd checks the expectations.

use std::collections::BTreeSet;
use std::ops::Range;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::application::{Application, Role};
use super::scene::{Place, Route, Scene, play_all};
use crate::support::{Client, Target, left_out, now};

/// The times of each case, in seconds since just before the application has reserved its jobs.
const FAULT_AT: u64 = 3;
const THAW_AT: u64 = 25;
const DONE_AT: u64 = 30;
/// After a thaw, TCP may wait as long again before it retransmits.
const TTR: u64 = 60;

/// How long an agent's sessions outlast its process, seconds.
const LEASE: u64 = 10;

/// How much later than expected a job may return, seconds. All cases share the machine.
const MARGIN: u64 = 6;

/// More would overload two cores. A server that is overloaded from its start extends the leases of its sessions, so
/// this test also needs a machine that is otherwise idle.
const CASES_AT_ONCE: usize = 32;

const STEP: Duration = Duration::from_millis(200);

const ROLES: [Role; 4] = [Role::Producer, Role::Worker, Role::BatchConsumer, Role::PollingConsumer];
const FAULTS: [Fault; 4] = [Fault::Crash, Fault::PowerLoss, Fault::Freeze, Fault::Restart];
const ROUTES: [Route; 4] =
    [Route::Beanstalkd, Route::Direct, Route::LocalAgent, Route::SharedAgent];

/// All but the last happen to the application's host, which includes a local agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// Its processes are killed, and its kernel closes their sockets.
    Crash,
    /// It never sends another packet.
    PowerLoss,
    /// It sends no packet until [`THAW_AT`], and then continues.
    Freeze,
    /// The agent is restarted, or else the server.
    Restart,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    role: Role,
    fault: Fault,
    route: Route,
}

/// What the table shows of a case. An error breaks the rule.
type Cell = Result<String, String>;

#[test]
#[ignore = "release: holding"]
fn a_job_stays_with_its_worker_until_its_ttr_unless_the_worker_is_known_to_be_gone() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("beanstalkd is not installed");
    }
    let rows = ROLES.into_iter().flat_map(|role| FAULTS.map(|fault| (role, fault)));
    let cases: Vec<Case> =
        rows.flat_map(|(role, fault)| ROUTES.map(|route| Case { role, fault, route })).collect();
    let play = |cases| play_all(cases, |case: &Case, place| case.play(place));
    let Some(cells) = cases.chunks(CASES_AT_ONCE).map(play).collect::<Option<Vec<_>>>() else {
        return;
    };
    let cells = cells.concat();
    println!("The fault is at {FAULT_AT} s, the thaw at {THAW_AT} s, and the TTR ends at {TTR} s.");
    print_row("", ROUTES.iter().map(|route| format!("{route:?}")));
    for (cases, cells) in cases.chunks(ROUTES.len()).zip(cells.chunks(ROUTES.len())) {
        let text = |cell: &Cell| cell.clone().unwrap_or_else(|_| "WRONG".to_owned());
        print_row(&format!("{:?}, {:?}", cases[0].role, cases[0].fault), cells.iter().map(text));
    }
    let wrong = cases
        .iter()
        .zip(cells)
        .filter_map(|(case, cell)| cell.err().map(|why| format!("{case:?}: {why}")));
    let wrong: Vec<String> = wrong.collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn print_row(title: &str, cells: impl Iterator<Item = String>) {
    println!("{}", cells.fold(format!("{title:<27}"), |row, cell| format!("{row} | {cell:<17}")));
}

impl Case {
    /// When another worker gets the jobs, in seconds. `None` if they run only once.
    fn expected_return(self) -> Option<Range<u64>> {
        match (self.fault, self.route) {
            (Fault::Crash, Route::LocalAgent) => Some(FAULT_AT..FAULT_AT + LEASE + MARGIN),
            (Fault::Crash, _) => Some(FAULT_AT..FAULT_AT + MARGIN),
            (Fault::PowerLoss, _) => Some(TTR..TTR + MARGIN),
            (Fault::Freeze, _) | (Fault::Restart, Route::LocalAgent | Route::SharedAgent) => None,
            // The server has closed the connection, and needs a moment to start.
            (Fault::Restart, _) => Some(FAULT_AT..FAULT_AT + 2 * MARGIN),
        }
    }

    fn play(self, place: Place<'_>) -> Cell {
        let mut scene = Scene::start(place, self.route);
        let mut producer = scene.bystander().expect("it listens");
        for _ in 0..self.role.jobs() {
            producer.expect_prefix(&format!("put 0 0 {TTR} 1\r\nx"), "INSERTED ");
        }
        drop(producer);
        let began = now();
        let application = Application::start(self.role, &mut scene);
        let mut run =
            Run { scene, application, began, is_running: true, other: None, returns: vec![] };
        run.until(FAULT_AT, self.role);
        let acknowledged_before = run.application.acknowledged.len();
        run.suffer(self.fault, self.role);
        run.until(TTR + MARGIN, self.role);
        let cell = match self.role {
            Role::Producer => run.judge_puts(acknowledged_before),
            _ => run.judge_deliveries(self),
        };
        cell.map_err(|why| format!("{why}\n{}", run.scene.log()))
    }
}

struct Run<'a> {
    scene: Scene<'a>,
    application: Application,
    began: Instant,
    /// Whether the application runs.
    is_running: bool,
    /// A second worker, which waits in `reserve`.
    other: Option<Client>,
    /// When that has got a job, seconds.
    returns: Vec<u64>,
}

impl Run<'_> {
    fn seconds(&self) -> u64 {
        (now() - self.began).as_secs()
    }

    fn suffer(&mut self, fault: Fault, role: Role) {
        match fault {
            Fault::Crash | Fault::PowerLoss => {
                if fault == Fault::PowerLoss {
                    self.scene.set_cut(true);
                }
                self.scene.kill_host();
                self.application.kill();
                self.is_running = false;
            }
            Fault::Freeze => {
                self.scene.set_frozen(true);
                self.is_running = false;
                let frozen_at = self.seconds();
                self.until(frozen_at + THAW_AT - FAULT_AT, role);
                self.scene.set_frozen(false);
                self.is_running = true;
            }
            Fault::Restart => self.scene.begin_restart(),
        }
    }

    fn until(&mut self, second: u64, role: Role) {
        while self.seconds() < second {
            self.scene.supervise();
            if self.is_running {
                let is_done = self.seconds() >= if role == Role::Producer { TTR } else { DONE_AT };
                self.application.step(&mut self.scene, is_done);
            }
            if role != Role::Producer {
                self.step_other_worker();
            }
            sleep(STEP);
        }
    }

    fn step_other_worker(&mut self) {
        let Some(other) = &mut self.other else {
            self.other = self.scene.bystander().ok();
            self.other.take_if(|it| it.send(b"reserve\r\n").is_err());
            return;
        };
        match other.reply(Duration::ZERO) {
            Some(reply) => {
                let reply = String::from_utf8_lossy(&reply);
                let job = reply.strip_prefix("RESERVED ").and_then(|it| it.split(' ').next());
                other.expect(&format!("delete {}", job.expect("it is a job")), "DELETED");
                other.send(b"reserve\r\n").expect("it is connected");
                self.returns.push(self.seconds());
            }
            None => drop(self.other.take_if(|it| it.is_closed_within(Duration::ZERO))),
        }
    }

    fn judge_deliveries(&self, case: Case) -> Cell {
        let (jobs, returns, deleted) = (case.role.jobs(), &self.returns, self.application.deleted);
        match case.expected_return() {
            None if returns.is_empty() && deleted == jobs => Ok("runs once".to_owned()),
            Some(range) if returns.len() == jobs && returns.iter().all(|at| range.contains(at)) => {
                Ok(format!("returns at {} s", returns[0]))
            }
            // Now and then, beanstalkd misses the end of a TTR while that job's connection is silent.
            Some(range)
                if (case.route, case.fault) == (Route::Beanstalkd, Fault::PowerLoss)
                    && returns.iter().all(|at| range.contains(at)) =>
            {
                Ok(format!("{} of {jobs} return", returns.len()))
            }
            expected => Err(format!(
                "expected a return at {expected:?}, got {returns:?}, and {deleted} of {jobs} were deleted"
            )),
        }
    }

    /// A producer that survives must also have continued.
    fn judge_puts(&self, acknowledged_before: usize) -> Cell {
        let (mut reader, mut stored) =
            (self.scene.bystander().expect("it listens"), BTreeSet::new());
        for _ in 0..=self.application.sent {
            let reply = reader.ask("reserve-with-timeout 0").expect("a reply");
            let Some((_, body)) = reply.split_once("\r\n") else { break };
            if !stored.insert(body.parse::<usize>().expect("each body is a number")) {
                return Err(format!("job {body} is doubled"));
            }
        }
        let acknowledged = &self.application.acknowledged;
        if let Some(lost) = acknowledged.iter().find(|it| !stored.contains(it)) {
            return Err(format!("job {lost} is lost"));
        }
        if acknowledged_before == 0
            || self.is_running && acknowledged.len() < acknowledged_before + 2
        {
            return Err(format!(
                "{acknowledged_before} puts before, {} in all",
                acknowledged.len()
            ));
        }
        Ok(format!("all {} kept once", acknowledged.len()))
    }
}
