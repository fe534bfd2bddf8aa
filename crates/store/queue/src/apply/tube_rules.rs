//! Enforces tube rules: failure limits, backoff, expiry, coalescing and schedules.
//!
//! A rule runs when a job changes state anyway, or from a timer, so tubes without rules cost
//! nothing. Each tube points at its own rules, so no command searches the patterns.
//!
//! A job *fails* when its TTR expires or its worker disconnects, and its `timeouts` counts the
//! failures. A disconnect that a server causes is not a failure. Neither is a `release`, which
//! workers use to postpone a job, nor a reservation that reached no worker (see `unreceived`).
//!
//! `max_deliveries` counts a job's `reserves` instead, however its reservations have ended.

use std::sync::Arc;
use std::time::Duration;

use beanpole_protocol::admin::TRASH_PREFIX;
use beanpole_protocol::{
    SCHEDULED_PRIORITY, SCHEDULED_TTR_DEFAULT, TubeName, TubePattern, TubeRules,
};
use bytes::Bytes;

use super::commands::NewJob;
use crate::ids::{JobId, LogicalTime, SessionId, TubeId};
use crate::level::Level;
use crate::state::work::Work;
use crate::state::{
    Failure, FailureCause, FailureEvent, Fate, Job, JobState, Lapse, Order, Queue, ReadySince,
    Shelf, Timer, tally,
};

/// The fractional part of the golden ratio, times 2^64.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// The side that ended a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EndedBy {
    /// Its client.
    Client,
    /// A server, or the cause is unknown.
    Server,
}

/// Why a scheduled run has put no job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MissedRun {
    /// The tube has reached its `max_jobs`, or the queue its limit of tubes.
    Skipped,
    /// The rule `coalesce` has found a job that is still waiting.
    Merged,
}

/// The most jobs of one state that a put looks at for one to be coalesced with. All members must agree on it.
const COALESCING_LOOKS_MAX: usize = 32;

impl Queue {
    /// The patterns that have rules, highest precedence first.
    pub fn rules(&self) -> impl Iterator<Item = (&TubePattern, &TubeRules)> {
        self.rule_book.rules()
    }

    /// The most specific pattern that matches a tube.
    pub fn pattern_of(&self, tube: &TubeName) -> Option<&TubePattern> {
        self.rule_book.pattern_of(tube)
    }

    /// The time after which the tube's schedule looks for its next run: that of its last scheduled
    /// run, or else when it was set. In minutes since 1970.
    pub fn last_turn(&self, tube: &TubeName) -> Option<u64> {
        self.rule_book.of_name(tube).map(|persisted| persisted.last_turn)
    }

    /// The last time that the tube's schedule put a job, in minutes since 1970, if it is recorded.
    pub fn last_run(&self, tube: &TubeName) -> Option<u64> {
        self.rule_book.last_runs.get(tube).copied()
    }

    /// [`Self::last_turn`] on the clock of the schedule's time zone, if that is recorded.
    pub fn last_local_turn(&self, tube: &TubeName) -> Option<u64> {
        self.rule_book.last_local_turns.get(tube).copied()
    }

    /// True if `has` accepts the own rules of any pattern, including those that a rollout is still
    /// replacing.
    pub fn has_rule(&self, has: impl Fn(&TubeRules) -> bool) -> bool {
        self.rules_in_use().any(has)
    }

    pub(super) fn rules_in_use(&self) -> impl Iterator<Item = &TubeRules> {
        let previous = self.rollout.as_ref().and_then(|rollout| rollout.previous.as_deref());
        self.rules().map(|(_, rules)| rules).chain(previous)
    }

    /// The tubes of a `failed_to` cycle that these rules would create, in order. A cycle that exists already is not
    /// reported, so that several can be repaired one by one.
    pub fn new_cycle(&self, pattern: &TubePattern, rules: &TubeRules) -> Option<Vec<TubeName>> {
        let mut book = self.rule_book.clone();
        book.change(pattern, rules, 0);
        let first = book.cyclic.difference(&self.rule_book.cyclic).next()?;
        let next = |tube: &&TubeName| book.dead_letter_tube(tube).filter(|next| *next != first);
        Some(std::iter::successors(Some(first), next).cloned().collect())
    }

    /// Ends a reservation whose TTR or overrun has expired at `deadline`.
    pub(super) fn time_out(&mut self, id: JobId, deadline: LogicalTime, work: &mut Work) {
        self.totals.job_timeouts += 1;
        self.note_lapse(id);
        self.note_loss(id);
        let is_counted = self.tube(self.job(id).tube).rules.as_deref().is_some_and(counts_failures);
        if is_counted && !self.could_be_finished(id, deadline) {
            return self.take_back(id, work);
        }
        self.fail(id, FailureCause::TtrExpired, work);
    }

    /// Ends a reservation without a failure.
    pub(super) fn take_back(&mut self, id: JobId, work: &mut Work) {
        if !self.give_up_at_last_delivery(id, work) {
            self.make_ready(id, work);
        }
    }

    /// Gives up on a reserved job if `max_deliveries` allows it no further delivery. Returns true if it has.
    pub(super) fn give_up_at_last_delivery(&mut self, id: JobId, work: &mut Work) -> bool {
        let job = self.job(id);
        let max = self.tube(job.tube).rules.as_ref().and_then(|rules| rules.max_deliveries());
        let is_last = max.is_some_and(|max| job.tallies.reserves >= *max)
            && !self.holder(job).is_some_and(|session| self.is_mover(session));
        if is_last {
            self.give_up(id, FailureCause::TooManyDeliveries, work);
        }
        is_last
    }

    /// Lets the deliveries of a hot job begin again, if its tube limits them.
    pub(super) fn renew_deliveries(&mut self, id: JobId) {
        let rules = self.tube(self.job(id).tube).rules.as_ref();
        if rules.is_some_and(|rules| rules.max_deliveries().is_some()) {
            self.job_mut(id).tallies.reserves = 0;
        }
    }

    /// Remembers a reservation that is about to end while its worker may still run the job.
    pub(super) fn note_lapse(&mut self, id: JobId) {
        let job = self.job(id);
        if let Some((worker, held)) = self.holder(job).zip(job.held(self.clock)) {
            let lapse = Lapse { reserved_at: self.clock.before(held), delay: job.delay };
            self.lapses.add(id, worker, lapse);
        }
    }

    /// Counts a lost worker for [`Self::poison_job`], whatever the tube's rules are.
    fn note_loss(&mut self, id: JobId) {
        let job = self.job(id);
        let (tube, ttr) = (job.tube, Duration::from_secs(job.ttr.into()));
        self.losses.add(id, tube, ttr, self.clock);
    }

    /// Ends a reservation, and counts one failure of its job.
    pub(super) fn fail(&mut self, id: JobId, cause: FailureCause, work: &mut Work) {
        tally(&mut self.job_mut(id).tallies.timeouts);
        match self.tube(self.job(id).tube).rules.clone().filter(|it| counts_failures(it)) {
            Some(rules) => self.handle_failure(id, cause, &rules, work),
            None => self.make_ready(id, work),
        }
    }

    /// True if the worker could have reached the cluster at the job's deadline. Otherwise, the
    /// expiry is not the job's fault.
    fn could_be_finished(&self, id: JobId, deadline: LogicalTime) -> bool {
        let JobState::Reserved { by, .. } = self.job(id).state else { return false };
        let is_heard = |connection: SessionId| {
            self.is_of_present_incarnation(connection)
                && self.member(connection.member).is_some_and(|member| member.is_heard)
        };
        let persisted = &self.session(by).persisted;
        deadline > self.returned
            && !persisted.closing
            && !self.is_mover(by)
            && persisted.connection_of(by).is_some_and(is_heard)
    }

    /// Releases a reserved job whose session is closing, and counts a failure if the client
    /// disconnected, and either the job is overdue or the rules ask for that.
    pub(super) fn return_job(&mut self, id: JobId, ended_by: EndedBy, work: &mut Work) {
        if ended_by == EndedBy::Client {
            self.note_loss(id);
        }
        let job = self.job(id);
        let is_overdue = job.is_overdue();
        let is_counted =
            is_overdue || self.tube(job.tube).rules.as_deref().is_some_and(counts_disconnects);
        if ended_by == EndedBy::Server || !is_counted {
            return self.take_back(id, work);
        }
        self.totals.job_timeouts += u64::from(is_overdue);
        self.fail(id, FailureCause::WorkerDisconnected, work);
    }

    /// Retries a failed job, or gives up on it at `max_failures` or `max_deliveries`. Its `timeouts` must already
    /// include this failure.
    fn handle_failure(
        &mut self,
        id: JobId,
        cause: FailureCause,
        rules: &TubeRules,
        work: &mut Work,
    ) {
        let failures = self.job(id).tallies.timeouts;
        if rules.max_failures().is_some_and(|max| failures >= *max) {
            return self.give_up(id, cause, work);
        }
        if self.give_up_at_last_delivery(id, work) {
            return;
        }
        let failure = self.new_failure(id, cause);
        self.failure_events.push(FailureEvent { job: id, failure, fate: Fate::Requeued });
        let is_past_ttr = cause == FailureCause::TtrExpired || self.job(id).is_overdue();
        let delays = rules.backoff().or(rules.retry_delays().filter(|_| is_past_ttr));
        match delays.and_then(|delays| delays.get(failures as usize - 1).or(delays.last())) {
            Some(delay) => self.delay(id, *delay, self.jitter(id, *delay, rules), work),
            None => self.make_ready(id, work),
        }
    }

    /// The time that `jitter` adds to a delay. Multiples of the golden ratio spread neighboring ids evenly.
    fn jitter(&self, id: JobId, seconds: u32, rules: &TubeRules) -> Duration {
        let Some(percent) = rules.jitter() else { return Duration::ZERO };
        let fraction = id.0.wrapping_add(self.clock.0).wrapping_mul(GOLDEN_RATIO);
        let micros_max = u128::from(seconds) * u128::from((*percent).min(100)) * 10_000;
        let micros = (micros_max * u128::from(fraction)) >> u64::BITS;
        Duration::from_micros(u64::try_from(micros).expect("it is at most the delay"))
    }

    /// The job that takes the place of a put with this delay, if the tube has `coalesce`. `by` is the client.
    pub(super) fn coalesce(
        &mut self,
        tube: TubeId,
        delay: u32,
        by: Option<SessionId>,
    ) -> Option<JobId> {
        let (tube_id, tube) = (tube, self.tube(tube));
        if !*tube.rules.as_ref()?.coalesce()? || by.is_some_and(|session| self.is_mover(session)) {
            return None;
        }
        let due = self.after_seconds(delay);
        let delayed = || tube.first(Order::Delayed).filter(|(until, _)| *until <= due.0);
        let (_, mut id) = tube.first(Order::Ready).or_else(delayed)?;
        let (skips_received, has_expiry) =
            (self.level >= Level::COALESCING_SKIPS_RECEIVED, tube.has_expiry());
        // A worker that has outlasted its TTR can still delete its job, and a framework may fail a retry without running it.
        if skips_received && self.find_job(id)?.tallies.reserves > 0 {
            id = self.unreceived_job(tube_id, due)?;
        }
        // The new request must not expire, or be cleared, with the age of the old one.
        if skips_received || has_expiry {
            let now = self.clock;
            self.load(id);
            let since = match self.job(id).state {
                JobState::Ready { .. } if has_expiry => Some(now),
                JobState::Ready { since: Some(ReadySince::Recorded(_)) } => None,
                // The tube's wait still counts from the first put, or a stalled tube would raise no alert.
                JobState::Ready { .. } => Some(self.job(id).due().min(now)),
                _ => None,
            };
            self.job_mut(id).created = now;
            if let Some(since) = since {
                self.move_job(id, JobState::Ready { since: Some(ReadySince::Recorded(since)) });
            }
        }
        Some(id)
    }

    /// A job that no worker has received, among the first that are ready or are delayed until `due` at the latest.
    fn unreceived_job(&self, tube: TubeId, due: LogicalTime) -> Option<JobId> {
        [Order::Ready, Order::Delayed].into_iter().find_map(|order| {
            let mut first = self
                .jobs_behind(Shelf { tube, order }, (0, JobId(0)))
                .into_iter()
                .take(COALESCING_LOOKS_MAX);
            let found = first.find(|((key, _), job)| {
                job.tallies.reserves == 0 && (order == Order::Ready || *key <= due.0)
            });
            found.map(|((_, id), _)| id)
        })
    }

    /// Describes a failure of a hot job in its current tube.
    fn new_failure(&self, id: JobId, cause: FailureCause) -> Failure {
        let job = self.job(id);
        let worker = self.holder(job).and_then(|session| self.peers.get(&session)).cloned();
        let (origin, attempts) = (self.tube_of(job).clone(), job.tallies.reserves);
        Failure { origin, cause, at: self.clock, attempts, worker }
    }

    /// Buries a hot job for a worker or an operator. An earlier failure says more about it, and stays.
    pub(super) fn bury_by_request(&mut self, id: JobId) -> &mut Job {
        let is_recorded = self.level >= Level::BURIAL_RECORDS && self.job(id).failure.is_none();
        let failure = is_recorded.then(|| Box::new(self.new_failure(id, FailureCause::Buried)));
        let sequence = self.next_burial();
        tally(&mut self.move_job(id, JobState::Buried { sequence }).tallies.buries);
        if failure.is_some() {
            self.set_failure(id, failure);
        }
        self.job_mut(id)
    }

    /// Reports the failure of a job that has just been buried or moved, and records it on the job.
    fn record_failure(
        &mut self,
        id: JobId,
        earlier: Option<Box<Failure>>,
        failure: Failure,
        fate: Fate,
    ) {
        self.failure_events.push(FailureEvent { job: id, failure: failure.clone(), fate });
        let record = match earlier {
            // Cleaning up a dead-letter tube must not hide why the job is there.
            Some(earlier) if failure.cause == FailureCause::JobExpired => earlier,
            Some(earlier) => Box::new(Failure { origin: earlier.origin, ..failure }),
            // Nor may it record the dead-letter tube as the origin of a job whose origin is
            // unknown.
            None if failure.cause == FailureCause::JobExpired
                && self.is_dead_letter_tube(&failure.origin) =>
            {
                return;
            }
            None if self.level >= Level::FAILURE_RECORDS => Box::new(failure),
            None => return,
        };
        self.set_failure(id, Some(record));
    }

    /// Moves a failed or expired job to its dead-letter tube, or buries it if that is not possible.
    fn give_up(&mut self, id: JobId, cause: FailureCause, work: &mut Work) {
        self.load(id);
        let (earlier, failure) = (self.set_failure(id, None), self.new_failure(id, cause));
        let tube = self.job(id).tube;
        let to = self.dead_letter_name(tube).cloned().and_then(|name| self.tube_named(&name));
        if let Some(to) = to.filter(|to| self.takes_dead_letters(*to, tube)) {
            self.change_tube(id, to);
            self.renew_deliveries(id);
            let fate = Fate::MovedTo(self.tube(to).persisted.name.clone());
            self.record_failure(id, earlier, failure, fate);
            self.make_ready(id, work);
        } else {
            to.into_iter().for_each(|to| self.drop_if_unused(to));
            let sequence = self.next_burial();
            tally(&mut self.move_job(id, JobState::Buried { sequence }).tallies.buries);
            self.record_failure(id, earlier, failure, Fate::Buried);
        }
        self.serve_next(tube, work);
    }

    /// The dead-letter tube that the rules name, unless the jobs have to stay where they are.
    pub(super) fn dead_letter_name(&self, id: TubeId) -> Option<&TubeName> {
        let tube = self.tube(id);
        let name = &tube.persisted.name;
        // A deleted job must stay in the trash, because elsewhere it could be retried.
        let must_stay = self.level >= Level::FAILED_TO_GUARDS
            && (self.rule_book.cyclic.contains(name) || name.as_str().starts_with(TRASH_PREFIX));
        tube.rules.as_ref()?.failed_to().filter(|_| !must_stay)
    }

    pub(super) fn takes_dead_letters(&self, to: TubeId, from: TubeId) -> bool {
        to != from && !self.tube(to).has_max_jobs()
    }

    /// Resets the failures, the deliveries and the age of a kicked job, if its tube's rules use them.
    pub(super) fn renew(&mut self, id: JobId) {
        let Some(rules) = self.tube(self.job(id).tube).rules.clone() else { return };
        self.renew_deliveries(id);
        let clock = self.clock;
        let job = self.job_mut(id);
        if counts_failures(&rules) {
            job.tallies.timeouts = 0;
        }
        if rules.expire().is_some() {
            job.created = clock;
        }
    }

    /// Updates the `expire` timers of the tubes whose *head*, the next ready job, may have changed.
    pub(crate) fn watch_heads(&mut self) {
        while let Some(id) = self.heads_changed.pop_first() {
            self.watch_head(id);
        }
    }

    /// Sets the `expire` timer for the tube's head. Other jobs are checked when they become the
    /// head, so a tube needs only one timer.
    fn watch_head(&mut self, id: TubeId) {
        let expires_at = self.head_expires_at(id);
        let Some(tube) = self.tubes.get(&id).filter(|tube| tube.expires_at != expires_at) else {
            return;
        };
        if let Some(earlier) = tube.expires_at {
            self.deadlines.remove(earlier, Timer::Age(id));
        }
        if let Some(at) = expires_at {
            self.deadlines.add(at, Timer::Age(id));
        }
        self.tube_mut(id).expires_at = expires_at;
    }

    /// The time at which the tube's head expires.
    fn head_expires_at(&self, id: TubeId) -> Option<LogicalTime> {
        let tube = self.tubes.get(&id)?;
        let expire = *tube.rules.as_ref()?.expire()?;
        let (_, head) = tube.first(Order::Ready)?;
        let job = self.find_job(head)?;
        Some(job.ages_from().after(Duration::from_secs(u64::from(expire))))
    }

    /// Gives up on the tube's head, which has expired.
    pub(super) fn fire_age(&mut self, tube: TubeId, work: &mut Work) {
        work.spend(1);
        let job = self.first_ready(tube).expect("the timer is that of a ready job");
        self.give_up(job, FailureCause::JobExpired, work);
    }

    /// Puts the job of a scheduled run, unless that run has been applied before. `local_minute` is its time on the
    /// clock of the schedule's time zone, if that is to be recorded.
    pub(super) fn put_scheduled(
        &mut self,
        name: &TubeName,
        minute: u64,
        local_minute: Option<u64>,
        work: &mut Work,
    ) -> Result<(), MissedRun> {
        let Some(persisted) = self.rule_book.of_name(name) else { return Ok(()) };
        if persisted.last_turn >= minute || persisted.rules.schedule().is_none() {
            return Ok(());
        }
        let rules = Arc::clone(&persisted.rules);
        self.rule_book.set_last_turn(name, minute);
        if let Some(local_minute) = local_minute {
            self.rule_book.last_local_turns.insert(name.clone(), local_minute);
        }
        let tube = self.tube_named(name).ok_or(MissedRun::Skipped)?;
        if self.coalesce(tube, 0, None).is_some() {
            return Err(MissedRun::Merged);
        }
        if self.tube(tube).has_max_jobs() {
            self.drop_if_unused(tube);
            return Err(MissedRun::Skipped);
        }
        let body = Bytes::from(rules.schedule_body().cloned().unwrap_or_default());
        let ttr = rules.schedule_ttr().copied().unwrap_or(SCHEDULED_TTR_DEFAULT);
        let new = NewJob { priority: SCHEDULED_PRIORITY, delay: 0, ttr, body: &body };
        self.put_into(tube, &new, work);
        if self.level >= Level::LAST_SCHEDULED_RUN {
            self.rule_book.last_runs.insert(name.clone(), minute);
        }
        Ok(())
    }
}

/// True if the rules depend on a job's failure count.
fn counts_failures(rules: &TubeRules) -> bool {
    counts_disconnects(rules) || rules.retry_delays().is_some()
}

/// True if a worker's disconnect counts as a failure of its jobs.
pub(super) fn counts_disconnects(rules: &TubeRules) -> bool {
    rules.max_failures().or(rules.max_deliveries()).is_some() || rules.backoff().is_some()
}
