//! A tube, with the indexes over its jobs and over those who wait for them.

use std::collections::{BTreeMap, BTreeSet};
use std::num::Wrapping;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::time::Duration;

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::{TubeName, TubeRules};
use serde::{Deserialize, Serialize};

use super::cold::{ColdShelves, Order, Place};
use super::pause::Pause;
use super::shaping::{Pace, PersistedShaping, Shaping};
use super::table::Recorded;
use super::time_share::Account;
use crate::ids::{ConnectionNumber, Incarnation, JobId, LogicalTime, MemberId, SessionId, TubeId};

/// What a checkpoint keeps of a tube.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistedTube {
    pub(crate) name: TubeName,
    /// Its place in the list of tubes.
    pub(crate) place: u64,
    #[serde(with = "super::pause")]
    pub(crate) pause: Option<Pause>,
    /// Jobs put into it since it was made.
    pub(crate) total_jobs: u64,
    /// Jobs deleted from it by `delete`.
    pub(crate) deletes: u64,
    /// Pauses that it was given.
    pub(crate) pauses: u64,
}

/// A tube with the indexes over its jobs and its sessions.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Tube {
    pub(crate) persisted: PersistedTube,
    /// Hot jobs, as in the next two.
    pub(crate) ready: BTreeSet<(u32, JobId)>,
    pub(crate) delayed: BTreeSet<(LogicalTime, JobId)>,
    /// In order of burying.
    pub(crate) buried: BTreeMap<u64, JobId>,
    pub(crate) cold: ColdShelves,
    pub(crate) reserved: u64,
    /// Ready jobs that count as urgent.
    pub(crate) urgent: u64,
    /// The total length of its jobs' bodies. See `index::bytes`.
    pub(crate) bytes: Wrapping<u64>,
    /// Sessions that use it.
    pub(crate) using: u64,
    /// Sessions that watch it.
    pub(crate) watching: u64,
    /// Sessions that wait for a job from it, those of incarnations that are over among them.
    pub(crate) waiters: BTreeSet<Waiter>,
    /// Its places among the contended tubes.
    pub(crate) contended: Box<[Waiter]>,
    /// The rules that are in force for it.
    pub(crate) rules: Option<Arc<TubeRules>>,
    /// When its next ready job is too old.
    pub(crate) expires_at: Option<LogicalTime>,
    /// Present if it is in a pool or has a rate limit.
    pub(crate) shaping: Option<Box<Shaping>>,
    /// Present if it has overdue jobs.
    pub(crate) overdue: Option<Box<Overdue>>,
}

/// The overdue jobs of a tube. They share one timer, so a change of `overrun` need not visit them.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Overdue {
    /// By the ends of their TTRs.
    pub(crate) jobs: BTreeSet<(LogicalTime, JobId)>,
    /// When the first of them reaches its limit.
    pub(crate) timer: Option<LogicalTime>,
}

impl Recorded for Tube {
    type Persisted = (PersistedTube, ColdShelves, Option<PersistedShaping>, Option<Account>);

    fn persisted(&self) -> Self::Persisted {
        let shaping = self.shaping.as_ref().map(|shaping| shaping.persisted);
        let shaping = shaping.filter(|it| *it != PersistedShaping::default());
        let account = self.shaping.as_ref().map(|shaping| &shaping.account);
        let account = account.filter(|it| **it != Account::default()).cloned();
        (self.persisted.clone(), self.cold, shaping, account)
    }
}

impl PersistedTube {
    pub(crate) fn new(name: TubeName, place: u64) -> Self {
        Self { name, place, pause: None, total_jobs: 0, deletes: 0, pauses: 0 }
    }

    /// Whether an operator has paused the tube. It exists then even if it is empty.
    pub(crate) fn has_operator_pause(&self) -> bool {
        self.pause.is_some_and(|pause| pause.operator_until.is_some())
    }
}

impl Tube {
    pub(crate) fn new(persisted: PersistedTube) -> Self {
        Self {
            persisted,
            ready: BTreeSet::new(),
            delayed: BTreeSet::new(),
            buried: BTreeMap::new(),
            cold: ColdShelves::default(),
            reserved: 0,
            urgent: 0,
            bytes: Wrapping(0),
            using: 0,
            watching: 0,
            waiters: BTreeSet::new(),
            contended: Box::default(),
            rules: None,
            expires_at: None,
            shaping: None,
            overdue: None,
        }
    }

    /// How many jobs are in an order, hot and cold.
    pub(crate) fn count(&self, order: Order) -> u64 {
        let hot = match order {
            Order::Ready => self.ready.len(),
            Order::Delayed => self.delayed.len(),
            Order::Buried => self.buried.len(),
        };
        hot as u64 + self.cold[order].count
    }

    /// The first of the jobs in an order, hot or cold.
    pub(crate) fn first(&self, order: Order) -> Option<Place> {
        let hot = match order {
            Order::Ready if planted::is(Bug::PriorityReversed) && !self.ready.is_empty() => {
                return self.ready.last().map(|(priority, id)| (u64::from(*priority), *id));
            }
            Order::Ready => self.ready.first().map(|(priority, id)| (u64::from(*priority), *id)),
            Order::Delayed => self.delayed.first().map(|(until, id)| (until.0, *id)),
            Order::Buried => self.buried.first_key_value().map(|(sequence, id)| (*sequence, *id)),
        };
        [hot, self.cold[order].first].into_iter().flatten().min()
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.persisted.pause.is_some()
    }

    /// Whether its own pause and rules let it deliver. Its pool may still prevent that.
    pub(crate) fn hands_out(&self) -> bool {
        !self.is_paused() && !self.is_full() && !self.is_throttled()
    }

    /// Whether it has reached its `max_reserved`.
    pub(crate) fn is_full(&self) -> bool {
        self.max_reserved().is_some_and(|max| self.reserved >= max)
    }

    /// Whether it has reached its `rate`.
    pub(crate) fn is_throttled(&self) -> bool {
        self.pace().is_some_and(|pace| pace.throttled_until.is_some())
    }

    pub(crate) fn pace(&self) -> Option<Pace> {
        self.shaping.as_ref()?.persisted.pace
    }

    /// The own tube of its pool.
    pub(crate) fn pool(&self) -> Option<TubeId> {
        self.shaping.as_ref()?.pool
    }

    /// How many of its jobs may be reserved at a time.
    pub(crate) fn max_reserved(&self) -> Option<u64> {
        self.rules.as_ref()?.max_reserved().copied()
    }

    /// How long its jobs may be overdue.
    pub(crate) fn overrun(&self) -> Option<Duration> {
        Some(Duration::from_secs(u64::from(*self.rules.as_ref()?.overrun()?)))
    }

    /// Whether it has as many jobs as a rule allows.
    pub(crate) fn has_max_jobs(&self) -> bool {
        let max = self.rules.as_ref().and_then(|rules| rules.max_jobs());
        max.is_some_and(|max| self.jobs() >= *max)
    }

    /// The number of its jobs in all states.
    pub(crate) fn jobs(&self) -> u64 {
        let orders = [Order::Ready, Order::Delayed, Order::Buried];
        self.reserved + orders.map(|order| self.count(order)).iter().sum::<u64>()
    }

    /// Whether its ready jobs can become too old.
    pub(crate) fn has_expiry(&self) -> bool {
        self.rules.as_ref().is_some_and(|rules| rules.expire().is_some())
    }

    /// Whether hot jobs are in it that nobody holds.
    pub(crate) fn has_hot(&self) -> bool {
        !(self.ready.is_empty() && self.delayed.is_empty() && self.buried.is_empty())
    }

    /// Whether the tube, whose id is `id`, can be dropped. A recent delivery keeps it, or its rate limit would start
    /// over with each new job.
    pub(crate) fn is_unused(&self, id: TubeId) -> bool {
        id != TubeId::DEFAULT
            && self.using == 0
            && self.watching == 0
            && self.reserved == 0
            && !self.has_hot()
            && self.cold.jobs() == 0
            && !self.persisted.has_operator_pause()
            && self.pace().is_none()
            && self.pool() != Some(id)
    }
}

/// Somebody who waits for a job of a tube. The order keeps the waiters of one incarnation together,
/// so that all of them are passed over in one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Waiter {
    pub(crate) member: MemberId,
    pub(crate) incarnation: Incarnation,
    /// The order of waiting in the whole state.
    pub(crate) sequence: u64,
    pub(crate) connection: ConnectionNumber,
}

impl Waiter {
    pub(crate) fn new(connection: SessionId, sequence: u64) -> Self {
        let SessionId { member, incarnation, connection } = connection;
        Self { member, incarnation, sequence, connection }
    }

    pub(crate) fn connection(self) -> SessionId {
        let Self { member, incarnation, connection, .. } = self;
        SessionId { member, incarnation, connection }
    }

    /// Behind all of its incarnation.
    fn last_of_incarnation(self) -> Self {
        Self { sequence: u64::MAX, connection: ConnectionNumber(u64::MAX), ..self }
    }

    pub(crate) fn is_of_incarnation_of(self, other: Self) -> bool {
        (self.member, self.incarnation) == (other.member, other.incarnation)
    }
}

/// The tubes that hand out jobs and have both ready jobs and waiters, each under its first waiter of
/// every incarnation. So the tubes of a silent member are passed over in one step, and nothing here
/// changes when it falls silent.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Contended(BTreeSet<(Waiter, TubeId)>);

impl Contended {
    /// The tube, its ready jobs, its waiters or its pause may have changed.
    pub(crate) fn look(&mut self, id: TubeId, tube: &mut Tube) {
        let is_contended =
            !tube.waiters.is_empty() && tube.hands_out() && tube.first(Order::Ready).is_some();
        if !is_contended {
            self.remove(id, tube);
        } else if !firsts_of_incarnations(&tube.waiters).eq(&tube.contended) {
            self.remove(id, tube);
            tube.contended = firsts_of_incarnations(&tube.waiters).copied().collect();
            self.0.extend(tube.contended.iter().map(|first| (*first, id)));
        }
    }

    pub(crate) fn remove(&mut self, id: TubeId, tube: &mut Tube) {
        for first in std::mem::take(&mut tube.contended) {
            self.0.remove(&(first, id));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The tubes of each incarnation for which `is_wanted` holds, in the order of its first waiters in them.
    pub(crate) fn by_incarnation(
        &self,
        is_wanted: impl Fn(Waiter) -> bool,
    ) -> impl Iterator<Item = impl Iterator<Item = &(Waiter, TubeId)>> {
        let end = |&(first, tube): &(Waiter, TubeId)| (first.last_of_incarnation(), tube);
        std::iter::successors(self.0.first(), move |start| self.0.range(end(start)..).next())
            .filter(move |(first, _)| is_wanted(*first))
            .map(move |start| self.0.range(*start..end(start)))
    }
}

/// The first waiter of each incarnation, in order of the incarnations.
pub(crate) fn firsts_of_incarnations(waiters: &BTreeSet<Waiter>) -> impl Iterator<Item = &Waiter> {
    std::iter::successors(waiters.first(), |first| {
        waiters.range((Excluded(first.last_of_incarnation()), Unbounded)).next()
    })
}
