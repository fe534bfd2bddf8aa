//! Pools, and the indexes that find waiters for the jobs of shaped tubes.
//!
//! The tubes of a pool take turns by self-clocked fair queuing: a delivery costs a tube one round of virtual time,
//! divided by its weight. A tube without ready jobs needs no state, and saves up nothing.
//!
//! That is all under `share=deliveries`. Otherwise `time_share` orders the tubes, and those turns only break ties.
//!
//! At level 6, `share=workers` lets each reserved job postpone its tube's turn by many rounds, so the tube with the least
//! load goes first. No tube starves: the job that is about to be delivered does not count, and the postponed turn does come.

use std::collections::{BTreeMap, BTreeSet};

use beanpole_planted::{self as planted, Bug};
use serde::{Deserialize, Serialize};

use super::cold::Order;
use super::line::Line;
use super::shaping::{CurrentJobs, Rank, Ticket, TubeCounts};
use super::time_share::{Account, Demand, RunTimes, VirtualClock};
use super::tube::{Contended, Tube, Waiter};
use crate::ids::{LogicalTime, TubeId};
use crate::ops::work_scope::WorkScope;

/// The virtual time in which each tube delivers as many jobs as its weight. All weights up to 16 divide it.
const ROUND: u64 = 720_720;

/// Any reserved job postpones a tube's turn this long, so that a tube without one goes first whatever the weights are.
const LOAD_MIN: u64 = 4096 * ROUND;

/// With `n` reserved jobs for its weight, a tube's turn is postponed by another `n + n * n` times this. Each quick job
/// uses up a round, so the postponement must exceed the number of them that arrive while one slow job ends. Otherwise the slow
/// tube takes their worker before they are done, and their backlog grows without limit.
const LOAD_STEP: u64 = 4096 * ROUND;

/// What a checkpoint keeps of a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistedPool {
    /// The virtual time: the latest `finish` that was served.
    now: u64,
    /// The number of tickets that were issued.
    tickets: u64,
    /// These outlive the tubes in which they were counted.
    pub(crate) total_jobs: u64,
    pub(crate) deletes: u64,
}

/// What a pool shares among its tubes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Sharing {
    #[default]
    Deliveries,
    /// What `share=workers` means at level 6.
    Load,
    Time,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Pool {
    pub(crate) persisted: PersistedPool,
    /// Checkpoints keep this too.
    pub(crate) clock: VirtualClock,
    /// Its own tube is paused or throttled.
    is_stopped: bool,
    /// The rule of its own tube.
    max_reserved: Option<u64>,
    /// By the level and the rule `share` of its own tube.
    pub(crate) sharing: Sharing,
    /// Including its own.
    pub(crate) tubes: u64,
    pub(crate) jobs: CurrentJobs,
    pub(crate) line: Line,
    /// The waiters of its own tube, by their scopes. Those without one may get any job.
    pub(crate) waiters: BTreeMap<Option<WorkScope>, BTreeSet<Waiter>>,
    /// Its tubes that are watched directly.
    pub(crate) contended: Contended,
}

/// The indexes over shaped tubes.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Shaped {
    /// By their own tubes.
    pub(crate) pools: BTreeMap<TubeId, Pool>,
    /// The open pools that have both a job to deliver and a waiter.
    pub(crate) contended_pools: BTreeSet<TubeId>,
    /// Tubes with a rate limit, outside pools.
    pub(crate) contended: Contended,
}

impl Shaped {
    /// Updates all indexes after a change of a tube's jobs, waiters, pause or pace. `plain` is for tubes that are not
    /// shaped.
    #[inline]
    pub(crate) fn look(&mut self, plain: &mut Contended, id: TubeId, tube: &mut Tube) {
        self.contended_of(plain, tube).look(id, tube);
        if let Some(own) = tube.pool() {
            self.pool_mut(own).look(id, tube);
            self.look_at_pool(own);
        }
    }

    /// Takes a tube out of all indexes, and out of its pool.
    pub(crate) fn remove(&mut self, plain: &mut Contended, id: TubeId, tube: &mut Tube) {
        self.contended_of(plain, tube).remove(id, tube);
        let Some(shaping) = &mut tube.shaping else { return };
        let Some(own) = shaping.pool.take() else { return };
        let pool = self.pool_mut(own);
        pool.tubes -= 1;
        pool.jobs.replace(std::mem::take(&mut shaping.counted).current, CurrentJobs::default());
        if let Some(rank) = shaping.in_line.take() {
            pool.line.remove((rank, id));
        }
        (shaping.persisted.ticket, shaping.account) = (None, Account::default());
        self.look_at_pool(own);
    }

    /// Adds a tube to a pool. [`Self::look`] must follow.
    pub(crate) fn join(&mut self, own: TubeId, tube: &mut Tube) {
        let counted = TubeCounts { current: CurrentJobs::default(), ..counts_of(tube) };
        let shaping = tube.shaping.get_or_insert_default();
        (shaping.pool, shaping.counted) = (Some(own), counted);
        self.pool_mut(own).tubes += 1;
    }

    /// Charges a tube for a reservation that has ended. [`Self::look`] must follow.
    #[inline]
    pub(crate) fn end_run(&mut self, tube: &mut Tube, sequence: u64, times: RunTimes) {
        if let Some(own) = tube.pool() {
            self.pool_mut(own).end_run(tube, sequence, times);
        }
    }

    pub(crate) fn pool_mut(&mut self, own: TubeId) -> &mut Pool {
        self.pools.get_mut(&own).expect("a pool outlives its tubes")
    }

    /// True if no shaped tube can have a job for a waiter.
    pub(crate) fn is_idle(&self) -> bool {
        self.contended_pools.is_empty() && self.contended.is_empty()
    }

    fn contended_of<'a>(&'a mut self, plain: &'a mut Contended, tube: &Tube) -> &'a mut Contended {
        match tube.shaping.as_ref().map(|shaping| shaping.pool) {
            None => plain,
            Some(None) => &mut self.contended,
            Some(Some(own)) => &mut self.pool_mut(own).contended,
        }
    }

    fn look_at_pool(&mut self, own: TubeId) {
        let pool = &self.pools[&own];
        let has_waiters = !(pool.waiters.is_empty() && pool.contended.is_empty());
        match has_waiters && pool.is_open() && pool.line.first().is_some() {
            true => self.contended_pools.insert(own),
            false => self.contended_pools.remove(&own),
        };
    }
}

impl Pool {
    pub(crate) fn new(persisted: PersistedPool) -> Self {
        Self { persisted, ..Self::default() }
    }

    /// Whether its pause and rules let its tubes deliver.
    pub(crate) fn is_open(&self) -> bool {
        !self.is_stopped && !self.is_full()
    }

    /// Whether it has reached its `max_reserved`.
    pub(crate) fn is_full(&self) -> bool {
        self.max_reserved.is_some_and(|max| self.jobs.reserved >= max)
    }

    /// Charges a tube for a delivery. [`Shaped::look`] must follow.
    pub(crate) fn charge(&mut self, tube: &mut Tube) {
        let weight = weight_of(tube);
        let Some(ticket) = tube.shaping.as_mut().and_then(|it| it.persisted.ticket.as_mut()) else {
            return;
        };
        self.persisted.now = self.persisted.now.max(ticket.finish);
        // A tube may catch up on one round. Otherwise `max_reserved=1` would cancel its weight.
        *ticket = self.issue(ticket.finish.max(self.persisted.now.saturating_sub(ROUND)), weight);
    }

    /// Begins to charge a tube for the time of a reservation. [`Shaped::look`] must follow.
    pub(crate) fn begin_run(&mut self, tube: &mut Tube, sequence: u64, now: LogicalTime) {
        let weight = weight_of(tube);
        if let Some(shaping) = tube.shaping.as_mut().filter(|_| self.sharing == Sharing::Time) {
            self.clock.begin(&mut shaping.account, weight, sequence, now);
        }
    }

    fn end_run(&mut self, tube: &mut Tube, sequence: u64, times: RunTimes) {
        let weight = weight_of(tube);
        let shaping = tube.shaping.as_mut().expect("a tube of a pool is shaped");
        let demand = Demand {
            workers: self.jobs.reserved,
            tubes: self.line.len() as u64 + u64::from(shaping.in_line.is_none()),
            has_ready: self.jobs.ready > 0,
            tube_has_ready: shaping.counted.current.ready > 0,
        };
        self.clock.end(&mut shaping.account, weight, sequence, times, demand);
    }

    pub(crate) fn add_waiter(&mut self, scope: Option<WorkScope>, waiter: Waiter) {
        self.line.candidates.get_mut().insert(scope.clone());
        self.waiters.entry(scope).or_default().insert(waiter);
    }

    pub(crate) fn remove_waiter(&mut self, scope: &Option<WorkScope>, waiter: Waiter) {
        let Some(waiters) = self.waiters.get_mut(scope) else { return };
        waiters.remove(&waiter);
        if waiters.is_empty() {
            self.waiters.remove(scope);
            self.line.candidates.get_mut().remove(scope);
        }
    }

    fn look(&mut self, id: TubeId, tube: &mut Tube) {
        let is_own = tube.pool() == Some(id);
        if is_own {
            self.is_stopped = tube.is_paused() || tube.is_throttled();
            self.max_reserved = tube.max_reserved();
        }
        let (counts, weight, hands_out) = (counts_of(tube), weight_of(tube), tube.hands_out());
        let shaping = tube.shaping.as_mut().expect("a tube of a pool is shaped");
        self.count(std::mem::replace(&mut shaping.counted, counts), counts);
        let ticket = &mut shaping.persisted.ticket;
        if self.sharing == Sharing::Time && ticket.is_none() && counts.current.ready > 0 {
            self.clock.wake(&mut shaping.account, weight);
        }
        *ticket = (counts.current.ready > 0)
            .then(|| ticket.unwrap_or_else(|| self.issue(self.persisted.now, weight)));
        let turn = |ticket: Ticket| match self.sharing {
            Sharing::Deliveries => ticket.finish,
            Sharing::Load => ticket.finish.saturating_add(load_of(counts.current.reserved, weight)),
            Sharing::Time => shaping.account.turn(weight),
        };
        let in_line =
            ticket.filter(|_| hands_out).map(|ticket| Rank { turn: turn(ticket), ticket });
        let before = std::mem::replace(&mut shaping.in_line, in_line);
        if before == in_line {
            return;
        }
        if let Some(rank) = in_line {
            let is_within = |scope: &WorkScope| is_own || scope.permits(&tube.persisted.name);
            self.line.insert((rank, id), is_within);
            let served = self.waiters.keys().filter(|scope| scope.as_ref().is_none_or(is_within));
            self.line.candidates.get_mut().extend(served.cloned());
        }
        if let Some(rank) = before {
            self.line.remove((rank, id));
        }
    }

    fn count(&mut self, old: TubeCounts, new: TubeCounts) {
        self.jobs.replace(old.current, new.current);
        let PersistedPool { total_jobs, deletes, .. } = &mut self.persisted;
        *total_jobs = total_jobs.saturating_add(new.total_jobs - old.total_jobs);
        *deletes = deletes.saturating_add(new.deletes - old.deletes);
    }

    /// If the virtual time ever runs out, after 10^13 rounds, the sequence still gives a round robin.
    fn issue(&mut self, start: u64, weight: u64) -> Ticket {
        self.persisted.tickets = self.persisted.tickets.wrapping_add(1);
        Ticket { finish: start.saturating_add(ROUND / weight), sequence: self.persisted.tickets }
    }
}

fn load_of(reserved: u64, weight: u64) -> u64 {
    let weight = if planted::is(Bug::ShareIgnoresWeight) { 1 } else { weight };
    let steps = reserved.saturating_mul(weight + reserved);
    let least = if reserved > 0 { LOAD_MIN } else { 0 };
    least.saturating_add(steps.saturating_mul(LOAD_STEP) / (weight * weight))
}

fn weight_of(tube: &Tube) -> u64 {
    let weight = tube.rules.as_ref().and_then(|rules| rules.weight());
    weight.map_or(1, |weight| u64::from(*weight).max(1))
}

fn counts_of(tube: &Tube) -> TubeCounts {
    let current = CurrentJobs {
        urgent: tube.urgent,
        ready: tube.count(Order::Ready),
        reserved: tube.reserved,
        delayed: tube.count(Order::Delayed),
        buried: tube.count(Order::Buried),
        bytes: tube.bytes,
    };
    TubeCounts { current, total_jobs: tube.persisted.total_jobs, deletes: tube.persisted.deletes }
}
