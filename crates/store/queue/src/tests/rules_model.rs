//! Random commands on tubes with random rules, beside a model: a list of jobs that is searched each time, written from
//! what the rules promise. Replies, the times at which something happens by itself, and each job are equal.
//!
//! `BEANPOLE_SEED` repeats a run.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use beanpole_protocol::{TubeRule, TubeRules};

use super::random::from_environment;
use super::script::{Player, rules_of};
use crate::JobId;
use beanpole_testing::random::Random;

/// Runs with a new queue, and commands in each.
const RUNS: u64 = 30;
const COMMANDS: u64 = 400;

const TUBES: [&str; 3] = ["a", "b", "failed"];
const CONNECTIONS: [u64; 5] = [1, 2, 3, 4, 5];
const PATTERNS: [&str; 3] = ["a", "b", "*"];
pub(super) const RULES: [&str; 12] = [
    "max_failures=1",
    "max_failures=3",
    "failed_to=failed",
    "failed_to=a",
    "retry_delays=2,5",
    "backoff=3,6",
    "expire=4",
    "expire=20",
    "max_jobs=3",
    "max_jobs=0",
    "max_reserved=1",
    "max_reserved=2",
];

/// Drawn at level 7, besides those.
const LATER_RULES: [&str; 6] = [
    "max_deliveries=1",
    "max_deliveries=2",
    "max_deliveries=off",
    "max_failures=off",
    "backoff=off",
    "failed_to=off",
];

/// Milliseconds.
type Time = u64;

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Ready,
    Reserved { by: u64, until: Time },
    Delayed { until: Time },
    Buried { order: u64 },
}

#[derive(Clone, Debug)]
struct Job {
    id: u64,
    tube: String,
    priority: u32,
    delay: u64,
    ttr: u64,
    created: Time,
    failures: u32,
    deliveries: u32,
    /// When it last became ready.
    ready_at: Time,
    state: State,
}

#[derive(Debug, Default)]
struct Session {
    used: String,
    /// Since when it waits, and until when.
    waits: Option<(u64, Time)>,
}

#[derive(Default)]
struct Model {
    level: u64,
    now: Time,
    jobs: Vec<Job>,
    rules: BTreeMap<&'static str, TubeRules>,
    /// All watch all tubes.
    sessions: BTreeMap<u64, Session>,
    last_job: u64,
    order: u64,
    said: String,
}

impl Model {
    fn rules(&self, tube: &str) -> TubeRules {
        let own = self.rules.get(tube).or(self.rules.get("*")).cloned().unwrap_or_default();
        let is_delay = |rule: &TubeRule| ["backoff", "retry_delays"].contains(&rule.key());
        let is_inherited = |rule: &&TubeRule| {
            self.level >= 7
                && rule.key() != "expire"
                && !(is_delay(rule) && own.iter().any(is_delay))
        };
        let broad = self.rules.get("*").into_iter().flat_map(TubeRules::iter);
        broad.filter(is_inherited).chain(own.iter()).cloned().collect()
    }

    fn say(&mut self, connection: u64, word: &str) {
        let comma = if self.said.is_empty() { "" } else { ", " };
        write!(self.said, "{comma}{connection} {word}").expect("a string takes everything");
    }

    fn next_order(&mut self) -> u64 {
        self.order += 1;
        self.order
    }

    fn is_full(&self, tube: &str) -> bool {
        let jobs = self.jobs.iter().filter(|job| job.tube == tube).count() as u64;
        self.rules(tube).max_jobs().is_some_and(|max| jobs >= *max)
    }

    /// The ready job that a worker gets.
    fn best(&self) -> Option<usize> {
        let reserved = |tube: &str| {
            let held = |job: &&Job| job.tube == tube && matches!(job.state, State::Reserved { .. });
            self.jobs.iter().filter(held).count() as u64
        };
        let hands_out =
            |tube: &str| self.rules(tube).max_reserved().is_none_or(|max| reserved(tube) < *max);
        let ready = (0..self.jobs.len())
            .filter(|at| self.jobs[*at].state == State::Ready && hands_out(&self.jobs[*at].tube));
        ready.min_by_key(|at| (self.jobs[*at].priority, self.jobs[*at].id))
    }

    fn reserve(&mut self, at: usize, by: u64) {
        let now = self.now;
        let job = &mut self.jobs[at];
        job.state = State::Reserved { by, until: now + job.ttr * 1000 };
        job.deliveries += 1;
        let word = format!("RESERVED {} body", job.id);
        self.say(by, &word);
    }

    /// Who waits gets the jobs that can be had, the longest wait first.
    fn serve(&mut self) {
        while let Some(at) = self.best()
            && let Some((by, _)) = self
                .sessions
                .iter()
                .filter_map(|(by, session)| Some((*by, session.waits?.0)))
                .min_by_key(|(_, since)| *since)
        {
            self.sessions.get_mut(&by).expect("it waits").waits = None;
            self.reserve(at, by);
        }
    }

    fn make_ready(&mut self, at: usize) {
        (self.jobs[at].state, self.jobs[at].ready_at) = (State::Ready, self.now);
    }

    fn is_on_cycle(&self, tube: &str) -> bool {
        let next = |tube: &String| {
            let rules = self.rules(tube);
            let gives_up =
                rules.expire().or(rules.max_failures()).or(rules.max_deliveries()).is_some();
            rules.failed_to().filter(|_| gives_up).map(ToString::to_string)
        };
        let path = std::iter::successors(Some(tube.to_owned()), next);
        self.level >= 3 && path.skip(1).take(TUBES.len()).any(|other| other == tube)
    }

    /// A job goes to the tube for failed ones, or is buried.
    fn give_up(&mut self, at: usize) {
        let tube = self.jobs[at].tube.clone();
        let to = self.rules(&tube).failed_to().map(ToString::to_string);
        match to.filter(|to| *to != tube && !self.is_full(to) && !self.is_on_cycle(&tube)) {
            Some(to) => {
                let begins_again = self.rules(&to).max_deliveries().is_some();
                let job = &mut self.jobs[at];
                job.deliveries *= u32::from(!begins_again);
                (job.tube, job.created, job.failures) = (to, self.now, 0);
                (job.state, job.ready_at) = (State::Ready, self.now);
            }
            None => {
                let order = self.next_order();
                self.jobs[at].state = State::Buried { order };
            }
        }
    }

    /// Gives up on a job that has come back from its last delivery. Returns false if it has more.
    fn end_delivery(&mut self, at: usize) -> bool {
        let job = &self.jobs[at];
        let is_last =
            self.rules(&job.tube).max_deliveries().is_some_and(|max| job.deliveries >= *max);
        if is_last {
            self.give_up(at);
        }
        is_last
    }

    fn fail(&mut self, at: usize, has_timed_out: bool) {
        let rules = self.rules(&self.jobs[at].tube);
        let now = self.now;
        let job = &mut self.jobs[at];
        (job.state, job.ready_at) = (State::Ready, self.now);
        if !has_timed_out
            && rules.max_failures().or(rules.max_deliveries()).is_none()
            && rules.backoff().is_none()
        {
            return;
        }
        job.failures += 1;
        if rules.max_failures().is_some_and(|max| job.failures >= *max) {
            return self.give_up(at);
        }
        if self.end_delivery(at) {
            return;
        }
        let job = &mut self.jobs[at];
        if let Some(delays) = rules.backoff().or(rules.retry_delays().filter(|_| has_timed_out)) {
            let nth = (job.failures as usize).min(delays.len()) - 1;
            job.delay = u64::from(delays[nth]);
            job.state = State::Delayed { until: now + job.delay * 1000 };
        }
    }

    /// What happens next by itself: at a time, to the job at a place or to a session.
    fn next_event(&self) -> Option<(Time, Result<usize, u64>)> {
        let job = |at: usize| {
            let job = &self.jobs[at];
            let time = match job.state {
                State::Reserved { until, .. } | State::Delayed { until } => until,
                State::Buried { .. } => return None,
                State::Ready => {
                    let first = self
                        .jobs
                        .iter()
                        .filter(|other| other.tube == job.tube && other.state == State::Ready);
                    let first = first.min_by_key(|job| (job.priority, job.id))?;
                    let expire = u64::from(*self.rules(&job.tube).expire()?);
                    let due = job.created + job.delay * 1000;
                    let from = if self.level >= 3 { due.min(job.ready_at) } else { due };
                    (first.id == job.id).then_some(from + expire * 1000)?
                }
            };
            Some((time, Ok(at)))
        };
        let wait = |(by, session): (&u64, &Session)| Some((session.waits?.1, Err(*by)));
        let events = (0..self.jobs.len()).filter_map(job);
        // Of all that is due, jobs expire last.
        let order = |(time, event): &(Time, Result<usize, u64>)| {
            let expires = event.is_ok_and(|at| self.jobs[at].state == State::Ready);
            (self.now.max(*time), expires, *time, *event)
        };
        events.chain(self.sessions.iter().filter_map(wait)).min_by_key(order)
    }

    fn happen(&mut self, event: Result<usize, u64>) {
        match event {
            Err(by) => {
                self.sessions.get_mut(&by).expect("it waits").waits = None;
                self.say(by, "TIMED_OUT");
            }
            Ok(at) => match self.jobs[at].state {
                State::Reserved { .. } => self.fail(at, true),
                State::Delayed { .. } => self.make_ready(at),
                _ => self.give_up(at),
            },
        }
        self.serve();
    }

    fn put(&mut self, tube: &str, priority: u32, delay: u64, ttr: u64) -> Option<u64> {
        if self.is_full(tube) {
            return None;
        }
        self.last_job += 1;
        let state = match delay {
            0 => State::Ready,
            _ => State::Delayed { until: self.now + delay * 1000 },
        };
        let (id, tube, created) = (self.last_job, tube.to_owned(), self.now);
        self.jobs.push(Job {
            id,
            tube,
            priority,
            delay,
            ttr,
            created,
            failures: 0,
            deliveries: 0,
            ready_at: created,
            state,
        });
        Some(id)
    }

    /// The place of the job that a connection has reserved.
    fn held(&self, by: u64) -> Option<usize> {
        let is_held =
            |job: &Job| matches!(job.state, State::Reserved { by: other, .. } if other == by);
        self.jobs.iter().position(is_held)
    }

    /// Returns the words of the command.
    fn release(&mut self, at: usize, priority: u32, delay: u64) -> String {
        let job = &mut self.jobs[at];
        let delayed = State::Delayed { until: self.now + delay * 1000 };
        job.state = if delay == 0 { State::Ready } else { delayed };
        (job.priority, job.delay) = (priority, delay);
        self.end_delivery(at);
        format!("release {} {priority} {delay}", self.jobs[at].id)
    }

    fn kick(&mut self, tube: &str, bound: usize) -> usize {
        let place = |job: &Job| match job.state {
            State::Buried { order } => Some((0, order, 0)),
            State::Delayed { until } => Some((1, until, job.id)),
            _ => None,
        };
        let of_tube = (0..self.jobs.len()).filter(|at| self.jobs[*at].tube == tube);
        let mut places: Vec<_> =
            of_tube.filter_map(|at| Some((place(&self.jobs[at])?, at))).collect();
        places.sort_unstable();
        let kind = places.first().map(|((kind, ..), _)| *kind);
        places.retain(|((other, ..), _)| Some(*other) == kind);
        places.truncate(bound);
        let rules = self.rules(tube);
        for (_, at) in &places {
            let job = &mut self.jobs[*at];
            (job.state, job.ready_at) = (State::Ready, self.now);
            job.deliveries *= u32::from(rules.max_deliveries().is_none());
            if rules.max_failures().or(rules.max_deliveries()).is_some()
                || rules.retry_delays().or(rules.backoff()).is_some()
            {
                job.failures = 0;
            }
            if rules.expire().is_some() {
                job.created = self.now;
            }
            self.serve();
        }
        places.len()
    }
}

/// A command of a connection, carried out by the model. Returns its words; `None` if it is not for this moment.
fn command(model: &mut Model, random: &mut Random, by: u64) -> Option<String> {
    if model.sessions.get(&by).is_some_and(|session| session.waits.is_some()) {
        return None;
    }
    let held = model.held(by);
    let session = model.sessions.get(&by)?;
    let used = session.used.clone();
    let (text, reply) = match random.below(16) {
        0..5 => {
            let (priority, delay) = (random.pick(&[1, 2]), random.pick(&[0, 0, 3]));
            let ttr = random.pick(&[1, 2, 9]);
            let put = model.put(&used, priority, delay, ttr);
            let reply = put.map_or("OUT_OF_MEMORY".into(), |id| format!("INSERTED {id}"));
            (format!("put {priority} {delay} {ttr} body"), reply)
        }
        5..10 if held.is_none() => match model.best() {
            Some(at) => {
                model.reserve(at, by);
                return Some("reserve-with-timeout 7".into());
            }
            None => {
                let since = model.next_order();
                let until = model.now + 7000;
                model.sessions.get_mut(&by).expect("it is there").waits = Some((since, until));
                ("reserve-with-timeout 7".into(), "waits".into())
            }
        },
        10 => return Some(kick(model, random, by, &used)),
        kind => {
            let at = held?;
            let id = model.jobs[at].id;
            match kind {
                5..9 => {
                    model.jobs.remove(at);
                    (format!("delete {id}"), "DELETED".to_owned())
                }
                9 | 11 => {
                    let order = model.next_order();
                    let job = &mut model.jobs[at];
                    (job.state, job.priority) = (State::Buried { order }, 1);
                    (format!("bury {id} 1"), "BURIED".to_owned())
                }
                12 => (model.release(at, 1, 2), "RELEASED".to_owned()),
                13 => (model.release(at, 2, 0), "RELEASED".to_owned()),
                _ => {
                    let by_client = random.one_in(2);
                    match by_client {
                        true => model.fail(at, false),
                        false if model.end_delivery(at) => {}
                        false => model.make_ready(at),
                    }
                    model.sessions.remove(&by);
                    model.serve();
                    return Some(if by_client { "leave" } else { "close" }.into());
                }
            }
        }
    };
    model.say(by, &reply);
    model.serve();
    Some(text)
}

fn kick(model: &mut Model, random: &mut Random, by: u64, used: &str) -> String {
    let bound = random.pick(&[1, 9]);
    // The reply comes first.
    let kicked = model.kick(used, bound);
    let others = std::mem::take(&mut model.said);
    model.say(by, &format!("KICKED {kicked}"));
    if !others.is_empty() {
        write!(model.said, ", {others}").expect("a string takes everything");
    }
    format!("kick {bound}")
}

/// Lets a connection that is not there yet use a tube, and watch all.
fn connect(model: &mut Model, player: &mut Player, random: &mut Random, by: u64) {
    if model.sessions.contains_key(&by) {
        return;
    }
    // Nobody may get a job before all tubes are watched.
    let used = random.pick(&TUBES);
    player.line(&format!("{by} use {used}"));
    TUBES.iter().for_each(|tube| drop(player.line(&format!("{by} watch {tube}"))));
    let session = Session { used: used.to_owned(), waits: None };
    model.sessions.insert(by, session);
}

/// Lets time pass up to `now`. All that happens by itself is expected at its time.
fn pass(model: &mut Model, player: &mut Player, now: Time) {
    while let Some((first, _)) = model.next_event().filter(|(at, _)| *at <= now) {
        let due = player.queue.next_deadline().map(|at| at.0 / 1_000_000);
        assert_eq!(due, Some(first), "something happens at another time");
        // With new rules, something may have been due for long.
        model.now = model.now.max(first);
        while let Some((_, event)) = model.next_event().filter(|(at, _)| *at <= model.now) {
            model.happen(event);
        }
        player.now.0 = model.now * 1_000_000;
        let said = player.apply(vec![]);
        println!("{} {said}", model.now);
        assert_eq!(said, std::mem::take(&mut model.said));
        compare(model, player);
    }
    model.now = now;
    player.now.0 = now * 1_000_000;
}

fn compare(model: &Model, player: &Player) {
    for job in &model.jobs {
        let stats = player.queue.job_stats(JobId(job.id), player.now).expect("it is there");
        let state = match job.state {
            State::Ready => "ready",
            State::Reserved { .. } => "reserved",
            State::Delayed { .. } => "delayed",
            State::Buried { .. } => "buried",
        };
        let expected = (job.tube.as_str(), state, job.failures, job.deliveries);
        assert_eq!(
            (stats.tube.as_str(), stats.state.as_str(), stats.timeouts, stats.reserves),
            expected,
            "{job:?}"
        );
    }
    assert_eq!(player.queue.job_counts.jobs(), model.jobs.len() as u64);
    player.queue.check_invariants();
}

fn run(seed: u64) {
    let (mut random, mut model, mut player) = (Random(seed), Model::default(), Player::new());
    model.now = player.now.0 / 1_000_000;
    model.level = [2, 3, 7][(seed % 3) as usize];
    player.line(&format!("! level {}", model.level));
    for step in 1..=COMMANDS {
        // Each command has a millisecond of its own within the second, so that nothing happens together by chance.
        let second = model.now / 1000 + random.pick(&[1, 1, 1, 2, 5]);
        pass(&mut model, &mut player, second * 1000 + step);
        if random.one_in(12) {
            let pattern = random.pick(&PATTERNS);
            let mut rules: Vec<&str> = (0..random.below(4)).map(|_| random.pick(&RULES)).collect();
            if model.level >= 7 && !rules.is_empty() {
                // `delivery_model` has the overruns, which `max_reserved` would imply.
                rules.extend([random.pick(&LATER_RULES), "overrun=off"]);
            }
            let mut typed = TubeRules::default();
            for rule in &rules {
                let (key, value) = rule.split_once('=').expect("a rule");
                typed.change(key, value).expect("a rule that is right");
            }
            match typed.is_empty() {
                true => drop(model.rules.remove(pattern)),
                false => drop(model.rules.insert(pattern, typed)),
            }
            model.serve();
            let said = player.apply(vec![rules_of(pattern, &rules)]);
            assert_eq!(said, std::mem::take(&mut model.said), "after {pattern} {rules:?}");
            let now = model.now;
            pass(&mut model, &mut player, now);
        }
        let by = random.pick(&CONNECTIONS);
        connect(&mut model, &mut player, &mut random, by);
        let Some(text) = command(&mut model, &mut random, by) else { continue };
        let said = player.line(&format!("{by} {text}"));
        assert_eq!(said, std::mem::take(&mut model.said), "of {by} {text}");
        compare(&model, &player);
        if random.one_in(20) {
            player.restore();
        }
    }
}

#[test]
fn tubes_do_what_their_rules_promise() {
    if let Some(seed) = from_environment("BEANPOLE_SEED") {
        return run(seed);
    }
    for seed in 0..RUNS {
        println!("repeat with: BEANPOLE_SEED={seed} cargo test --workspace --lib rules_promise");
        run(seed);
    }
}
