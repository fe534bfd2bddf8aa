//! A pool of many tubes fits into a small memory budget, and its reserves cost little more than those of one tube.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use super::measure::{self, STEP_LIMIT};
use super::scenario::has_jobs;
use crate::support::{
    Client, Random, Server, ServerOptions, Target, alone, number_from_environment, run_to_end,
    tube_command,
};

const BODY_BYTES: usize = 200;

/// The commands that a pipelining client sends before it reads their replies.
const PIPELINED: u64 = 500;

/// The backlog is drained in steps. Each has some reserves of `WORKERS` connections with one command in flight each,
/// as applications send them. The rest is pipelined, which takes less time.
const STEP_JOBS: u64 = 40_000;
const STEP_WORKER_JOBS: u64 = 4000;
const WORKERS: usize = 16;

const RATIO_MAX: f64 = 2.0;

/// The server's CPU time per reserve in microseconds, and its memory.
struct Figures {
    of_workers: f64,
    pipelined: f64,
    peak_mib: u64,
}

/// A server with a backlog.
struct Backlog {
    workers: Vec<Client>,
    server: Server,
    /// The CPU time of the workers' reserves, and of the pipelined ones.
    cpu: [Duration; 2],
    dir: tempfile::TempDir,
}

#[test]
#[ignore = "release: pools"]
fn a_pool_of_many_tubes_costs_little_more_than_one_tube() {
    let _alone = alone();
    let steps = number_from_environment("BEANPOLE_JOBS").unwrap_or(2_000_000) / STEP_JOBS;
    let cases = [(1, 1024), (5000, 1024), (50_000, 1024), (50_000, 256)];
    let mut backlogs = cases.map(|(tubes, mib)| Backlog::new(steps * STEP_JOBS, tubes, mib));
    // The servers take turns, because the machine's speed drifts.
    for _ in 0..steps {
        backlogs.iter_mut().for_each(Backlog::step);
    }
    let figures = backlogs.map(|backlog| backlog.figures(steps));
    let mut table = "| Tubes | Budget, MiB | Peak, MiB | µs per reserve | Pipelined |\n".to_owned();
    for ((tubes, mib), it) in cases.iter().zip(&figures) {
        table += &format!(
            "| {tubes} | {mib} | {} | {:.1} | {:.1} |\n",
            it.peak_mib, it.of_workers, it.pipelined
        );
    }
    // The output of `eprintln!` is hidden if the test passes.
    writeln!(std::io::stderr(), "\n{table}").expect("stderr is open");
    assert!(
        cases.iter().zip(&figures).all(|((_, mib), it)| it.peak_mib <= *mib),
        "over the budget"
    );
    let [one, few, many, _] = figures;
    assert!(many.of_workers <= RATIO_MAX * one.of_workers, "a pool costs too much");
    assert!(many.of_workers < RATIO_MAX * few.of_workers, "more tubes cost too much");
    assert!(many.pipelined < RATIO_MAX * few.pipelined, "more tubes cost too much when pipelined");
}

#[test]
#[ignore = "release: pools"]
fn overrun_and_shares_of_time_add_at_most_a_tenth_to_the_cost_of_a_pool() {
    let _alone = alone();
    let steps = number_from_environment("BEANPOLE_JOBS").unwrap_or(400_000) / STEP_WORKER_JOBS;
    let mut backlogs = [5000; 2].map(|tubes| Backlog::new(steps * STEP_WORKER_JOBS, tubes, 1024));
    // This pool runs the code that was the default before level 7.
    set(backlogs[0].dir.path(), "shop", "share=deliveries");
    set(backlogs[1].dir.path(), "shop.*", "overrun=10m");
    // Deletes count too, because each of them moves a tube in the line.
    let cpu = |backlog: &Backlog| measure::process(backlog.server.pid()).cpu;
    let before = backlogs.each_ref().map(cpu);
    for _ in 0..steps {
        for backlog in &mut backlogs {
            backlog.drain(STEP_WORKER_JOBS, WORKERS, 1);
        }
    }
    let commands = (2 * steps * STEP_WORKER_JOBS) as f64;
    let [without, with] =
        [0, 1].map(|at| (cpu(&backlogs[at]) - before[at]).as_secs_f64() * 1e6 / commands);
    println!("| µs per command | {without:.1} by deliveries | {with:.1} by time, with overrun |");
    assert!(with <= 1.1 * without);
}

impl Backlog {
    /// One tube has no rules. Jobs go to random tubes, as those of customers do.
    fn new(jobs: u64, tubes: u64, mib: u64) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (data, flags) = (dir.path().join("data"), vec![format!("--memory={mib}M")]);
        let options = ServerOptions { data: Some(data), flags, ..Default::default() };
        let mut server = Server::start(Target::Beanpole, options);
        let mut workers: Vec<_> = (0..WORKERS).map(|_| server.connect()).collect();
        let watch = if tubes == 1 { "watch shop.0" } else { "watch shop" };
        workers.iter_mut().for_each(|worker| worker.expect(watch, "WATCHING 2"));
        if tubes > 1 {
            set(dir.path(), "shop.*", "pool=shop");
        }
        let (mut random, body) = (Random::new(1), "x".repeat(BODY_BYTES));
        let mut put = || {
            format!(
                "use shop.{}\r\nput 1024 0 600 {BODY_BYTES}\r\n{body}\r\n",
                random.within(0..tubes)
            )
        };
        for _ in 0..jobs / PIPELINED {
            let puts: String = (0..PIPELINED).map(|_| put()).collect();
            workers[0].send(puts.as_bytes()).expect("the server reads");
            for _ in 0..PIPELINED {
                expect(&mut workers[0], "USING");
                expect(&mut workers[0], "INSERTED");
            }
        }
        Self { workers, server, cpu: Default::default(), dir }
    }

    fn step(&mut self) {
        let of_workers = self.drain(STEP_WORKER_JOBS, WORKERS, 1);
        let pipelined = self.drain(STEP_JOBS - STEP_WORKER_JOBS, 1, PIPELINED as usize);
        self.cpu = [self.cpu[0] + of_workers, self.cpu[1] + pipelined];
    }

    /// Reserves jobs, and then deletes them. Returns the CPU time of the reserves.
    fn drain(&mut self, jobs: u64, connections: usize, depth: usize) -> Duration {
        let (workers, reserves) = (&mut self.workers[..connections], "reserve\r\n".repeat(depth));
        let mut deletes = vec![Vec::new(); connections];
        let before = measure::process(self.server.pid()).cpu;
        for _ in 0..jobs as usize / connections / depth {
            workers
                .iter_mut()
                .for_each(|it| it.send(reserves.as_bytes()).expect("the server reads"));
            for (worker, deletes) in workers.iter_mut().zip(&mut deletes) {
                deletes.extend((0..depth).map(|_| delete_of(&expect(worker, "RESERVED"))));
            }
        }
        let cpu = measure::process(self.server.pid()).cpu - before;
        for (worker, deletes) in workers.iter_mut().zip(&deletes) {
            for deletes in deletes.chunks(PIPELINED as usize) {
                worker.send(deletes.concat().as_bytes()).expect("the server reads");
                deletes.iter().for_each(|_| drop(expect(worker, "DELETED")));
            }
        }
        cpu
    }

    fn figures(mut self, steps: u64) -> Figures {
        assert!(has_jobs(&mut self.workers[0], "stats", "ready", 0));
        let micros = |cpu: Duration, jobs: u64| cpu.as_secs_f64() * 1e6 / (jobs * steps) as f64;
        Figures {
            of_workers: micros(self.cpu[0], STEP_WORKER_JOBS),
            pipelined: micros(self.cpu[1], STEP_JOBS - STEP_WORKER_JOBS),
            peak_mib: measure::process(self.server.pid()).peak_bytes.div_ceil(1 << 20),
        }
    }
}

fn set(dir: &Path, pattern: &str, rule: &str) {
    let ended = run_to_end(&mut tube_command(&dir.join("data"), &["set", pattern, rule]));
    assert_eq!(ended.expect("it ends").code, Some(0));
}

fn expect(client: &mut Client, start: &str) -> String {
    let reply =
        String::from_utf8(client.reply(STEP_LIMIT).expect("the server answers")).expect("text");
    assert!(reply.starts_with(start), "{reply}");
    reply
}

fn delete_of(reserved: &str) -> String {
    format!("delete {}\r\n", reserved.split(' ').nth(1).expect("it has an id"))
}
