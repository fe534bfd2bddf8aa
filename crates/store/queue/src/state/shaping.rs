//! The additional state of a *shaped* tube: one that is in a pool or has a rate limit.

use std::num::Wrapping;
use std::time::Duration;

use beanpole_protocol::TubeRules;
use serde::{Deserialize, Serialize};

use super::time_share::Account;
use crate::ids::{LogicalTime, TubeId};

/// How long a pace is kept after it has stopped mattering, so that steady deliveries fire no timers.
const PACE_LINGER: Duration = Duration::from_secs(1);

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Shaping {
    pub(crate) persisted: PersistedShaping,
    /// Checkpoints keep this too.
    pub(crate) account: Account,
    /// The pool's own tube, which is in the pool too.
    pub(crate) pool: Option<TubeId>,
    /// Where it stands in the pool's line.
    pub(crate) in_line: Option<Rank>,
    /// Its counts as the pool last saw them.
    pub(crate) counted: TubeCounts,
}

/// What a checkpoint keeps of a shaped tube.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistedShaping {
    /// Present while the tube is in a pool and has ready jobs.
    pub(crate) ticket: Option<Ticket>,
    pub(crate) pace: Option<Pace>,
}

/// Orders the next delivery of a tube among those of its pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Ticket {
    /// In the pool's virtual time.
    pub(crate) finish: u64,
    /// Breaks ties, first come, first served.
    pub(crate) sequence: u64,
}

/// The position of a tube in its pool's line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    /// By what the pool shares.
    pub(crate) turn: u64,
    pub(crate) ticket: Ticket,
}

/// The counts that a pool adds up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TubeCounts {
    pub(crate) current: CurrentJobs,
    pub(crate) total_jobs: u64,
    pub(crate) deletes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CurrentJobs {
    pub(crate) urgent: u64,
    pub(crate) ready: u64,
    pub(crate) reserved: u64,
    pub(crate) delayed: u64,
    pub(crate) buried: u64,
    pub(crate) bytes: Wrapping<u64>,
}

impl CurrentJobs {
    /// Replaces one summand of this sum.
    pub(crate) fn replace(&mut self, old: Self, new: Self) {
        self.urgent = self.urgent - old.urgent + new.urgent;
        self.ready = self.ready - old.ready + new.ready;
        self.reserved = self.reserved - old.reserved + new.reserved;
        self.delayed = self.delayed - old.delayed + new.delayed;
        self.buried = self.buried - old.buried + new.buried;
        self.bytes += new.bytes - old.bytes;
    }
}

/// A rate limit in use, as in the generic cell rate algorithm (GCRA).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pace {
    /// When the next delivery would be due if there were no bursts.
    pub(crate) due: LogicalTime,
    /// A timer clears this, so that no index depends on the clock.
    pub(crate) throttled_until: Option<LogicalTime>,
}

impl Pace {
    /// The pace after a delivery. `None` if the rules have no rate.
    pub(crate) fn after_delivery(
        before: Option<Self>,
        rules: &TubeRules,
        now: LogicalTime,
    ) -> Option<Self> {
        let rate = rules.rate()?;
        let burst = rules.burst().copied().unwrap_or_else(|| rate.default_burst());
        let due = before.map_or(now, |pace| pace.due.max(now)).after(rate.interval());
        let next = due.before(rate.interval().saturating_mul(burst.saturating_sub(1)));
        Some(Self { due, throttled_until: (next > now).then_some(next) })
    }

    /// The time of its timer.
    pub(crate) fn deadline(self) -> LogicalTime {
        self.throttled_until.unwrap_or(self.due.after(PACE_LINGER))
    }

    /// The pace after its timer has fired.
    pub(crate) fn after_deadline(self) -> Option<Self> {
        self.throttled_until.map(|_| Self { throttled_until: None, ..self })
    }
}
