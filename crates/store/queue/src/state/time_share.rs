//! How a pool shares its workers' time: start-time fair queuing, in which a job's cost is known only when it ends.
//!
//! Each tube has an [`Account`] of the time that it has used, divided by its weight, and the lowest account goes next. A
//! delivery takes a fixed *deposit*, which the end of the reservation replaces by the real time. So the order of the
//! tubes changes only with their own jobs, and needs neither a timer nor a look at the clock.
//!
//! An account ends with its tube. A tube that returns starts at the pool's [`VirtualClock`], like any that was idle.

use std::collections::BTreeMap;
use std::time::Duration;

use beanpole_planted::{self as planted, Bug};
use serde::{Deserialize, Serialize};

use crate::ids::LogicalTime;

/// What a running job costs until it ends, however long it hangs. It spreads idle workers over the tubes.
const DEPOSIT: Duration = Duration::from_secs(5);

/// The least that a delivery costs. A reserve and a delete in one log entry take no logical time.
const CHARGE_MIN: Duration = Duration::from_millis(5);

/// A tube owes at most what the other tubes take about this long to catch up on.
const REPAYMENT_MAX: Duration = Duration::from_secs(60);

/// A tube can always owe this much. Otherwise a pool with far more tubes than workers would not charge for slow jobs.
const DEBT_LIMIT_MIN: Duration = Duration::from_secs(10);

/// The most time that the other tubes are credited with for one job. Tubes that were idle wait until that is used up.
const CREDIT_MAX: Duration = Duration::from_secs(60);

/// The progress of a pool, in microseconds of a worker's time per unit of weight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VirtualClock {
    /// Where a tube starts that was idle.
    now: u64,
    /// The highest account that was served. `now` can be far ahead of it, and of the tubes that wait.
    served: u64,
    /// The highest account.
    furthest: u64,
    /// When a charged job has last begun or ended.
    last_charge: LogicalTime,
}

/// What a tube has had of its pool's workers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// On the pool's [`VirtualClock`], without the deposits.
    used: u64,
    /// When each running job was delivered, by the sequence of its reservation.
    runs: BTreeMap<u64, LogicalTime>,
    /// The deposits of runs below this sequence are part of `used`.
    spent_below: u64,
    /// The number of the other runs.
    deposits: u64,
}

/// When a run ends.
#[derive(Clone, Copy)]
pub(crate) struct RunTimes {
    /// The end of the last outage, before which no time is charged.
    pub(crate) returned: LogicalTime,
    pub(crate) now: LogicalTime,
}

/// The pool at the end of a run.
#[derive(Clone, Copy)]
pub(crate) struct Demand {
    /// The jobs that are reserved, with the one that ends.
    pub(crate) workers: u64,
    /// The tubes that wait for a worker, and the one whose run ends.
    pub(crate) tubes: u64,
    pub(crate) has_ready: bool,
    pub(crate) tube_has_ready: bool,
}

impl Account {
    /// The tube's place in the line. If the clock ever runs out, the tickets still give a round robin.
    pub(crate) fn turn(&self, weight: u64) -> u64 {
        self.used.saturating_add(self.deposits.saturating_mul(cost(DEPOSIT, weight)))
    }

    /// Whether a restored account fits a tube with so many reserved jobs.
    pub(crate) fn is_valid(&self, reserved: u64, next_reservation: u64) -> bool {
        self.runs.len() as u64 <= reserved
            && self.runs.range(self.spent_below..).count() as u64 == self.deposits
            && self.runs.keys().all(|sequence| *sequence < next_reservation)
            && self.spent_below <= next_reservation
    }
}

impl VirtualClock {
    /// Takes away the credit of a tube that had no ready job until now.
    pub(crate) fn wake(&self, account: &mut Account, weight: u64) {
        // Otherwise the deposit of a hung job would delay its tube again after each idle moment.
        for (sequence, began) in account.runs.range(account.spent_below..) {
            if self.last_charge.since(*began) < DEPOSIT {
                break;
            }
            account.used = account.used.saturating_add(cost(DEPOSIT, weight));
            (account.spent_below, account.deposits) = (sequence + 1, account.deposits - 1);
        }
        account.used = account.used.max(self.now);
    }

    /// Takes the deposit for a delivery.
    pub(crate) fn begin(
        &mut self,
        account: &mut Account,
        weight: u64,
        sequence: u64,
        now: LogicalTime,
    ) {
        // A tube that a pause, a limit or a permission has held back may catch up on one deposit.
        let floor = self.served.saturating_sub(cost(DEPOSIT, weight));
        account.used += floor.saturating_sub(account.turn(weight));
        account.runs.insert(sequence, now);
        account.deposits += 1;
        self.served = self.served.max(account.used);
        (self.now, self.last_charge) = (self.now.max(self.served), now);
    }

    /// Charges a run that has ended, if [`Self::begin`] has seen it.
    pub(crate) fn end(
        &mut self,
        account: &mut Account,
        weight: u64,
        sequence: u64,
        RunTimes { returned, now }: RunTimes,
        demand: Demand,
    ) {
        let Some(began) = account.runs.remove(&sequence) else { return };
        if account.runs.is_empty() {
            // An emptied map keeps its node, which each of many tubes would pay for.
            account.runs = BTreeMap::new();
        }
        let held = match planted::is(Bug::TimeNotCharged) {
            true => CHARGE_MIN,
            false => now.since(began.max(returned)).max(CHARGE_MIN),
        };
        let is_spent = sequence < account.spent_below;
        account.deposits -= u64::from(!is_spent);
        let unpaid = if is_spent { held.saturating_sub(DEPOSIT) } else { held };
        let repayable = cost(REPAYMENT_MAX, weight).saturating_mul(demand.workers) / demand.tubes;
        let limit = self.now.saturating_add(repayable.max(cost(DEBT_LIMIT_MIN, weight)));
        account.used += cost(unpaid, weight).min(limit.saturating_sub(account.used));
        (self.furthest, self.last_charge) = (self.furthest.max(account.used), now);
        if !demand.has_ready {
            // Nobody waits, so nobody is owed anything.
            self.now = self.now.max(self.furthest);
        } else if !demand.tube_has_ready {
            // An emptied tube can disappear with its debt, so the others are credited instead. Otherwise tubes with one
            // job each would hold back the clock, and starve all that are ahead of it.
            let credit = cost(held.min(CREDIT_MAX), weight).div_ceil(demand.tubes);
            self.now = self.now.saturating_add(credit);
        }
    }
}

fn cost(time: Duration, weight: u64) -> u64 {
    let weight = if planted::is(Bug::ShareIgnoresWeight) { 1 } else { weight };
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX) / weight
}
