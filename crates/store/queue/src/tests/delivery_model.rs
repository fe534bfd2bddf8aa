//! Random work on pools, rate limits, coalescing, jitter and overruns, judged by [`promises`]. Meanwhile rules and permissions
//! change, jobs are evicted and dead-lettered, the member restarts, and checkpoints and backups are restored.
//! Runs at level 7 also check [`time_shares`], and all check who keeps a job ([`holding`]).
//!
//! `BEANPOLE_SEED` repeats a run, and `BEANPOLE_SEEDS` is the number of runs.
//! With the feature `beanpole-planted/planted`, `BEANPOLE_PLANTED` names a bug that must fail the test.

mod holding;
mod promises;
mod time_shares;

use std::collections::BTreeSet;

use beanpole_protocol::MOVER_TUBE;
use beanpole_testing::random::Random;

use self::holding::{Absence, LEASES};
use self::promises::{Job, Model, Name, Rules, SECOND, State, TUBES};
use self::time_shares::TimeShares;
use super::random::from_environment;
use super::script::{Player, name};
use crate::state::JobState;
use crate::{Backup, ColdInMemory, JobId, Queue, Record};

const RUNS: u64 = 48;
const STEPS: u64 = 400;
const WORKERS: usize = 6;

/// The connections that are not workers.
const PRODUCER: u64 = 1;
const MOVER: u64 = 2;

/// Longer than a run, as a TTR in seconds and as a lease in milliseconds.
const LONG: u64 = 3_000_000;

const SCOPES: [Name; 4] = ["*", "p.a,p.b", "p.b,p.c,p.8", "other"];

/// Each key, in one of how many changes it is set, and its values.
const RULES: [(Name, u64, &[Name]); 11] = [
    ("weight", 2, &["2", "3", "5"]),
    ("rate", 3, &["1/s", "4/s", "25/s"]),
    ("burst", 3, &["1", "4"]),
    ("max_reserved", 4, &["1", "2"]),
    ("coalesce", 2, &["true", "true", "false"]),
    ("max_failures", 2, &["1", "2"]),
    ("dead_letter", 1, &["failed"]),
    ("backoff", 2, &["1s", "2s"]),
    ("jitter", 2, &["20%", "100%"]),
    ("overrun", 2, &["1s", "2s", "9s", "30s"]),
    ("share", 2, &["workers", "workers", "deliveries"]),
];

/// The runs together must reach all of these.
const COVERAGE: [Name; 30] = [
    "abandoned",
    "backup",
    "coalesced",
    "cold delivery",
    "dead letter",
    "detached by the leader",
    "freed after a close",
    "freed by a chosen lease",
    "freed in silence at level 6",
    "jitter",
    "kept in silence",
    "least load",
    "least time",
    "max_reserved",
    "max_reserved of a pool",
    "overdue in a backup",
    "overdue in a checkpoint",
    "overdue in silence",
    "overdue without a connection",
    "overdue worker crashed",
    "overdue worker finished",
    "overrun cut",
    "overrun limit",
    "rate",
    "rate of a pool",
    "released by an operator",
    "resumed after its lease",
    "resumed wait",
    "timeout",
    "turn",
];

#[derive(Clone, Copy, Debug, Default)]
struct Worker {
    connection: Option<u64>,
    /// The token and the last command number of a leased session, as an agent has them.
    lease: Option<(u64, u64)>,
    lease_millis: u64,
    absence: Option<Absence>,
    watched: Name,
    scope: Option<Name>,
    is_waiting: bool,
    held: Option<u64>,
    /// These describe the job that it holds.
    ttr_end: u64,
    is_overdue: bool,
}

struct Run {
    random: Random,
    player: Player,
    model: Model,
    shares: TimeShares,
    workers: [Worker; WORKERS],
    last_connection: u64,
    last_job: u64,
    /// The jobs that were cold after the last eviction.
    cold: BTreeSet<u64>,
    reached: BTreeSet<Name>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let level = 6 + seed / 2 % 2;
        let player = super::play(&format!("! level {level}"));
        let model = Model::new(level, player.now.0);
        let (shares, workers, cold, reached) = Default::default();
        Self {
            random: Random(seed),
            player,
            model,
            shares,
            workers,
            last_connection: MOVER,
            last_job: 0,
            cold,
            reached,
        }
    }

    fn step(&mut self) {
        let (worker, tube) = (self.random.index(WORKERS), self.random.pick(&TUBES[..6]));
        match self.random.below(200) {
            0 => self.restore_backup(),
            1..3 => self.restart(),
            3..5 => self.work_off_burst(worker),
            5..11 => self.restore_checkpoint(),
            11..19 => self.evict(),
            19..31 => self.change_rules(),
            31..34 => self.pause(tube),
            34..44 => self.reserve_job(tube),
            44..64 => self.pass_time(),
            64..96 => self.put(PRODUCER, tube),
            96..99 => self.fall_silent(),
            99..102 => self.release(worker),
            _ => self.work(worker),
        }
        assert_eq!(self.player.queue.overdue_jobs(), self.overdue_jobs(), "the overdue jobs");
        for tube in ["p", "q", tube] {
            let counts = self.player.queue.tube_stats(&name(tube), self.player.now).map(|it| {
                [
                    it.current_jobs_ready,
                    it.current_jobs_delayed,
                    it.current_jobs_reserved,
                    it.current_jobs_buried,
                ]
            });
            assert_eq!(counts.unwrap_or_default(), self.model.counts(tube), "the jobs of {tube}");
        }
    }

    fn send(&mut self, line: &str) -> String {
        let said = self.player.line(line);
        println!("{} {line} = {said}", self.model.now);
        said
    }

    /// Applies a line whose direct effect is in the model already.
    fn play(&mut self, line: &str) {
        let said = self.send(line);
        self.judge(&said, self.model.now);
    }

    fn ask(&mut self, worker: usize, command: &str) {
        let line = self.workers[worker].line(command);
        self.play(&line);
    }

    /// Checks the deliveries among the outcomes, and that none is missing. No job that was due by `settled` may be
    /// overtaken in its tube.
    fn judge(&mut self, said: &str, settled: u64) {
        if settled < self.model.now {
            self.shares.forget_turns();
        }
        self.shares.settle(&self.model);
        for outcome in said.split(", ") {
            if let [connection, "RESERVED", id, _] = outcome.split(' ').collect::<Vec<_>>()[..] {
                self.deliver(connection.parse().unwrap(), id.parse().unwrap(), settled);
            }
        }
        for worker in self.workers.iter().filter(|it| it.is_waiting && it.connection.is_some()) {
            let offers = self.model.offers(worker.watched, worker.scope);
            assert!(offers.is_empty(), "{worker:?} idles beside {offers:?}");
        }
    }

    fn deliver(&mut self, connection: u64, id: u64, settled: u64) {
        let worker = self.workers.iter_mut().find(|it| it.connection == Some(connection)).unwrap();
        assert!(worker.is_waiting, "{worker:?} has not asked for job {id}");
        (worker.is_waiting, worker.held) = (false, Some(id));
        (worker.ttr_end, worker.is_overdue) =
            (self.model.now + self.model.job(id).ttr * SECOND, false);
        let (from, offers) =
            (self.model.tube_of(id), self.model.offers(worker.watched, worker.scope));
        assert!(offers.contains(&from), "{worker:?} got a job of {from}, not of {offers:?}");
        let tube = &self.model.tubes[from];
        let place = tube.due_by(self.model.now).find(|it| it.1 == id).expect("the job is ready");
        assert!(tube.due_by(settled).all(|other| place <= other), "job {id} is out of order");
        if tube.pool == Some(worker.watched) && self.model.shares_time(worker.watched) {
            let is_constrained = self.shares.take_turn(&self.model, id, &offers);
            self.model.skip_turns(worker.watched);
            self.reached.extend(is_constrained.then_some("least time"));
        } else if tube.pool == Some(worker.watched) {
            let rivals = self.model.rivals(worker.watched, from, &offers, settled);
            self.reached.extend((rivals.len() < offers.len()).then_some("least load"));
            self.model.take_turn(worker.watched, from, &rivals, settled);
            self.reached.extend((rivals.len() > 1).then_some("turn"));
        }
        self.model.reserve(id);
        if settled < self.model.now {
            self.shares.forget_turns();
        }
        self.shares.settle(&self.model);
        self.reached.extend(self.cold.remove(&id).then_some("cold delivery"));
    }

    fn pass_time(&mut self) {
        let span = self.random.pick(&[SECOND / 20, SECOND / 2, 3 * SECOND]);
        let end = self.model.now + self.random.below(span);
        self.pass_time_until(end);
    }

    fn pass_time_until(&mut self, end: u64) {
        while self.model.now < end {
            let timer = self.player.queue.next_deadline().map_or(end, |at| at.0);
            let timeouts = (0..WORKERS).filter_map(|worker| self.next_timeout(worker));
            let timeouts = timeouts.chain((0..WORKERS).filter_map(|it| self.next_lease_end(it)));
            let now = timeouts.chain(self.model.next_event()).fold(timer.min(end), u64::min);
            (self.model.now, self.player.now.0) = (now, now);
            // Without a timer, a real member would write no entry.
            let said = if now == timer { self.send("+0") } else { String::new() };
            (0..WORKERS).for_each(|worker| self.time_out_if_due(worker));
            (0..WORKERS).for_each(|worker| self.end_absence_if_due(worker));
            // Timers of the same moment may fire in any order.
            self.judge(&said, now - u64::from(now == timer));
        }
    }

    fn put(&mut self, by: u64, tube: Name) {
        let priority = self.random.small(3);
        let ttr = self.random.pick(&[1, 1, 12, 12, LONG]);
        let delay = if by == MOVER { 0 } else { self.random.pick(&[0, 0, 1, 2]) };
        self.send(&format!("{by} use {tube}"));
        let said = self.send(&format!("{by} put {priority} {delay} {ttr} x"));
        let id = said.split([' ', ',']).nth(2).unwrap().parse().unwrap();
        let due = self.model.now + delay * SECOND;
        let tube = self.model.tube(tube);
        let unreceived = tube
            .due_by(due)
            .filter(|it| !tube.jobs[&it.1].was_received)
            .map(|it| it.1)
            .collect::<Vec<_>>();
        if by != MOVER && tube.rules.get("coalesce") == Some(&"true") && !unreceived.is_empty() {
            assert!(unreceived.contains(&id), "job {id} cannot stand for this put");
            self.reached.insert("coalesced");
        } else {
            assert!(id > self.last_job, "the put was lost to job {id}");
            self.last_job = id;
            tube.jobs.insert(
                id,
                Job { priority, ttr, failures: 0, was_received: false, state: State::Due(due) },
            );
        }
        self.judge(&said, self.model.now);
    }

    /// Wrong shares show only while several tubes have a backlog.
    fn work_off_burst(&mut self, worker: usize) {
        self.send(&format!("{MOVER} watch {MOVER_TUBE}"));
        self.send(&format!("{MOVER} ignore default"));
        for (place, tube) in TUBES.into_iter().enumerate().rev() {
            let backlog = if place < 3 { 12 } else { 1 };
            (self.model.tubes[tube].jobs.len()..backlog).for_each(|_| self.put(MOVER, tube));
        }
        // Shares of workers show only while several of them hold a job.
        (0..4 * WORKERS).for_each(|turn| self.work(turn % WORKERS));
        for _ in 0..80 {
            self.work(worker);
            // Shares of time show only if jobs take some.
            if self.model.level >= 7 && self.workers[worker].held.is_some() {
                let length = self.random.below(SECOND / 10);
                self.pass_time_until(self.model.now + length);
            }
        }
    }

    fn work(&mut self, index: usize) {
        let worker = &mut self.workers[index];
        match *worker {
            Worker { connection: None, .. } => self.connect(index),
            Worker { held: Some(id), is_overdue: true, .. } if self.random.one_in(2) => {
                self.linger(index, id)
            }
            Worker { held: Some(id), .. } => self.finish(index, id),
            Worker { is_waiting: false, .. } => {
                let line = worker.reserve();
                self.play(&line);
            }
            Worker { connection: Some(connection), lease, .. } => match self.random.below(6) {
                0 => {
                    *worker = Worker::default();
                    self.play(&format!("{connection} close"));
                }
                1 if lease.is_some() => {
                    self.lose_connection(index, false);
                    self.play(&format!("{connection} detach"));
                }
                _ => {}
            },
        }
    }

    /// Opens a session, or resumes one with other permissions.
    fn connect(&mut self, index: usize) {
        self.end_absence_if_due(index);
        let is_late = self.workers[index].absence.is_some() && self.next_lease_end(index).is_none();
        self.reached.extend(is_late.then_some("resumed after its lease"));
        self.last_connection += 1;
        let (connection, scope) = (self.last_connection, self.random.pick(&SCOPES));
        let worker = &mut self.workers[index];
        (worker.connection, worker.scope, worker.absence) = (Some(connection), Some(scope), None);
        if let Some((token, last)) = worker.lease {
            self.reached.extend(worker.is_waiting.then_some("resumed wait"));
            // It has received a job that has timed out since, so that reply is not lost.
            let answered = last - u64::from(worker.is_waiting || worker.held.is_some());
            let lease = worker.lease_millis;
            self.send(&format!("{connection} rescope {token} {scope}"));
            let said = self.send(&format!("{connection} resume {token} {lease} {answered}"));
            assert!(said.contains(" resumed "), "the session has ended early");
            return self.judge(&said, self.model.now);
        }
        let watched = self.random.pick(&["p", "p", "p", "p", "q", "p.a", "failed"]);
        (worker.watched, worker.scope) = (watched, self.random.pick(&[None, Some(scope)]));
        if self.random.one_in(2) {
            let lease = self.random.pick(&LEASES);
            (worker.lease, worker.lease_millis) = (Some((connection, 0)), lease);
            self.send(&format!("{connection} open {connection} {lease}"));
        }
        self.ask(index, &format!("watch {watched}"));
    }

    fn finish(&mut self, worker: usize, id: u64) {
        self.workers[worker].held = None;
        let now = self.model.now;
        let job = self.model.job(id);
        let command = match self.random.below(16) {
            0 | 1 => return self.crash(worker, id),
            2 | 3 => {
                let delay = self.random.below(2);
                job.state = State::Due(now + delay * SECOND);
                format!("release {id} {} {delay}", job.priority)
            }
            4 => {
                job.state = State::Buried;
                format!("bury {id} 0")
            }
            _ => {
                self.model.tube(self.model.tube_of(id)).jobs.remove(&id);
                format!("delete {id}")
            }
        };
        self.reached.extend(self.workers[worker].is_overdue.then_some("overdue worker finished"));
        self.ask(worker, &command);
    }

    /// A worker dies of its job.
    fn crash(&mut self, worker: usize, id: u64) {
        let Worker { connection, is_overdue, .. } = std::mem::take(&mut self.workers[worker]);
        let said = self.send(&format!("{} leave", connection.unwrap()));
        self.reached.extend(is_overdue.then_some("overdue worker crashed"));
        self.take_back(id, is_overdue || self.model.tube_with(id).counts_failures());
        self.judge(&said, self.model.now);
    }

    /// Follows the queue, which has just ended a reservation.
    fn take_back(&mut self, id: u64, is_failure: bool) {
        let (now, mut home) = (self.model.now, self.model.tube_of(id));
        let tube = self.model.tube(home);
        let mut job = Job { state: State::Due(now), ..tube.jobs.remove(&id).unwrap() };
        let [failures_max, backoff] =
            ["max_failures", "backoff"].map(|key| tube.number(key).filter(|_| is_failure));
        job.failures += u64::from(is_failure);
        if failures_max.is_some_and(|max| job.failures >= max) {
            (home, job.failures) = ("failed", 0);
            self.reached.insert("dead letter");
        } else if let Some(delay) = backoff.map(|seconds| seconds * SECOND) {
            let state = self.player.queue.find_job(JobId(id)).unwrap().state;
            let JobState::Delayed { until } = state else { panic!("job {id} is {state:?}") };
            let longest = delay + delay * tube.number("jitter").unwrap_or(0) / 100;
            assert!((now + delay..=now + longest).contains(&until.0), "job {id} is {state:?}");
            self.reached.extend((until.0 > now + delay).then_some("jitter"));
            job.state = State::Due(until.0);
        }
        let timeouts = self.player.queue.find_job(JobId(id)).unwrap().tallies.timeouts;
        assert_eq!(u64::from(timeouts), job.failures, "the failures of job {id}");
        self.model.tube(home).jobs.insert(id, job);
    }

    /// Limits bind `reserve-job`, but a pause does not.
    fn reserve_job(&mut self, tube: Name) {
        let mut jobs = self.model.tubes[tube].jobs.iter();
        let Some((&id, _)) = jobs.find(|(_, job)| job.state != State::Reserved) else { return };
        let said = self.send(&format!("{PRODUCER} reserve-job {id}"));
        if let Some(limit) = self.model.limit(tube) {
            self.reached.insert(limit);
            return assert_eq!(said, format!("{PRODUCER} OUT_OF_MEMORY"), "despite {limit}");
        }
        assert_eq!(said, format!("{PRODUCER} RESERVED {id} x"));
        self.model.reserve(id);
        self.model.tube(tube).jobs.remove(&id);
        self.play(&format!("{PRODUCER} delete {id}"));
    }

    fn pause(&mut self, tube: Name) {
        let seconds = self.random.below(3);
        self.send(&format!("{PRODUCER} use {tube}"));
        self.model.tube(tube).paused_until = self.model.now + seconds * SECOND;
        self.play(&format!("! operator pause {seconds} {tube}"));
    }

    fn change_rules(&mut self) {
        let pattern = self.random.pick(&["p.*", "p.a", "p.b", "p", "q", "failed"]);
        let mut rules = Rules::new();
        for (key, rarity, values) in RULES {
            rules.extend(self.random.one_in(rarity).then(|| (key, self.random.pick(values))));
        }
        if pattern == "failed" {
            rules.retain(|key, _| !["max_failures", "dead_letter"].contains(key));
            rules.extend(self.random.one_in(2).then_some(("pool", "q")));
        } else if pattern.starts_with("p.") && !self.random.one_in(8) {
            rules.insert("pool", self.random.pick(&["p", "p", "p", "p", "q"]));
        }
        if self.random.one_in(10) {
            rules.clear();
        }
        self.set_rules(pattern, rules);
    }

    fn set_rules(&mut self, pattern: Name, rules: Rules) {
        let typed: String = rules.iter().map(|(key, value)| format!(" {key}={value}")).collect();
        let pools = TUBES.map(|tube| self.model.tubes[tube].pool);
        self.model.set_rules(pattern, rules);
        self.shares.forget_turns();
        for (tube, _) in
            TUBES.iter().zip(pools).filter(|(it, was)| self.model.tubes[*it].pool != *was)
        {
            self.shares.forget_runs_of(tube);
        }
        self.play(&format!("! rules {pattern}{typed}"));
        self.cut_overruns();
    }

    fn evict(&mut self) {
        self.player.queue.evict(self.random.below(9000), self.random.below(200));
        self.cold = self.player.queue.cold.all().into_iter().map(|(id, _)| id.0).collect();
    }

    fn restore_checkpoint(&mut self) {
        self.reached.extend((self.overdue_jobs() > 0).then_some("overdue in a checkpoint"));
        self.player.queue.check_invariants();
        self.player.restore();
        self.cold.clear();
    }

    /// Only leased sessions survive their member.
    fn restart(&mut self) {
        (0..WORKERS).for_each(|worker| self.lose_connection(worker, false));
        for worker in &mut self.workers {
            if worker.lease.is_none()
                && let Some(id) = std::mem::take(worker).held
            {
                self.model.job(id).state = State::Due(self.model.now);
            }
        }
        self.play("! open");
    }

    fn restore_backup(&mut self) {
        self.reached.extend((self.overdue_jobs() > 0).then_some("overdue in a backup"));
        let mut backup = Backup::default();
        self.player.queue.records().for_each(|record| backup.look(&record));
        let mut records = backup.head().unwrap();
        records.extend(self.player.queue.records().filter_map(Record::for_new_queue));
        self.player.queue =
            Queue::restore(records.into_iter(), Box::new(ColdInMemory::default())).unwrap();
        self.model.restore_backup();
        self.shares = TimeShares::default();
        self.cold.clear();
        self.workers.iter_mut().for_each(|worker| worker.lease = None);
        self.reached.insert("backup");
        self.restart();
    }
}

impl Worker {
    fn reserve(&mut self) -> String {
        self.is_waiting = true;
        self.line(&self.scope.map_or("reserve".into(), |it| format!("reserve-within {it}")))
    }

    fn line(&mut self, command: &str) -> String {
        let connection = self.connection.unwrap();
        let Some((_, last)) = &mut self.lease else { return format!("{connection} {command}") };
        *last += 1;
        format!("{connection}#{last}/{} {command}", *last - 1)
    }
}

fn run(seed: u64) -> BTreeSet<Name> {
    println!("repeat with: BEANPOLE_SEED={seed} cargo test --workspace --lib delivery_model");
    let mut run = Run::new(seed);
    run.set_rules("p.*", [("pool", "p"), ("overrun", "2s")].into());
    if seed % 2 == 1 {
        run.set_rules("p", [("share", "workers")].into());
        run.set_rules("p.a", [("pool", "p"), ("weight", "3")].into());
    }
    (0..STEPS).for_each(|_| run.step());
    run.reached
}

#[test]
fn deliveries_keep_shares_rates_and_permissions() {
    beanpole_planted::choose(std::env::var_os(beanpole_planted::VARIABLE).as_deref()).unwrap();
    if let Some(seed) = from_environment("BEANPOLE_SEED") {
        return drop(run(seed));
    }
    let runs = from_environment("BEANPOLE_SEEDS").unwrap_or(RUNS).max(RUNS);
    let reached: BTreeSet<_> = (0..runs).flat_map(run).collect();
    let coverage = COVERAGE.into();
    let differences: Vec<_> = reached.symmetric_difference(&coverage).collect();
    assert!(differences.is_empty(), "not reached, or not listed: {differences:?}");
}
