//! The promises Q1 to Q21. Each has a file with its check, and with tests in which the check must fail.
//!
//! A check reads a whole history, and uses only what is certain: an unanswered command may have had its
//! effect or not, at any time after it was sent. `index` finds the commands for a job, `existence` counts
//! jobs, and `ready` finds out when a job was surely ready. For all checks but those of replies, a put that
//! was sent again with its key is one put (`repeats`). `holding` judges the jobs of an agent that is away.

mod audits;
mod calm;
mod coverage;
mod existence;
mod exits;
mod expiry;
mod fate;
mod finding;
mod holding;
mod index;
mod kicks;
mod leaders;
mod q01_nothing_lost;
mod q02_deleted_stays_deleted;
mod q03_one_holder;
mod q04_redelivery_explained;
mod q05_keys;
mod q06_order;
mod q07_never_early;
mod q08_one_put_one_job;
mod q09_counts;
mod q10_memory;
mod q11_linearizable;
mod q12_fresh_reads;
mod q13_replicas_agree;
mod q14_liveness;
mod q15_legal_answers;
mod q16_agent;
mod q18_backups;
mod q20_failover;
mod ready;
mod repeats;
#[cfg(test)]
mod simulated;
#[cfg(test)]
mod testing;
mod verdict;

use crate::history::{History, Topic};

pub use coverage::{Exercise, coverage};
pub use finding::{DESCRIBED_MAX, Finding, Invariant, Repeats, Violation};
pub use holding::{Absence, Cause, Hold};
pub use verdict::{Standing, Verdict, standing, verdict};

/// All promises, in order.
pub const ALL: &[Invariant] = &[
    Invariant {
        name: "Q1",
        promise: "no acknowledged job is lost",
        check: q01_nothing_lost::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q2",
        promise: "a deleted job does not come back",
        check: q02_deleted_stays_deleted::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q3",
        promise: "a job has one holder",
        check: q03_one_holder::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q4",
        promise: "what is handed out again has a reason",
        check: q04_redelivery_explained::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q5",
        promise: "a put with a key is one job",
        check: q05_keys::check,
        repeats: Repeats::Apart,
    },
    Invariant {
        name: "Q6",
        promise: "the first job by priority and id is taken",
        check: q06_order::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q7",
        promise: "a delay never ends early",
        check: q07_never_early::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q8",
        promise: "one put, one job, one rising id",
        check: q08_one_put_one_job::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q9",
        promise: "the figures add up at every member",
        check: q09_counts::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q10",
        promise: "memory stays in bounds",
        check: q10_memory::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q11",
        promise: "what is done to a job has an order",
        check: q11_linearizable::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q12",
        promise: "reads show all that was acknowledged",
        check: q12_fresh_reads::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q13",
        promise: "members have the same state",
        check: q13_replicas_agree::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q14",
        promise: "work goes on, and times to run end",
        check: q14_liveness::check,
        repeats: Repeats::Apart,
    },
    Invariant {
        name: "Q15",
        promise: "every answer is legal and belongs to its command",
        check: q15_legal_answers::check,
        repeats: Repeats::Apart,
    },
    Invariant {
        name: "Q16",
        promise: "behind an agent nobody sees a member die",
        check: q16_agent::check,
        repeats: Repeats::Apart,
    },
    Invariant {
        name: "Q17",
        promise: "bulk commands and rules change exactly their jobs",
        check: |history| audits::check(history, Topic::Tubes),
        repeats: Repeats::Apart,
    },
    Invariant {
        name: "Q18",
        promise: "a backup holds every job once",
        check: q18_backups::check,
        repeats: Repeats::Merged,
    },
    Invariant {
        name: "Q19",
        promise: "no client exceeds its permissions",
        check: |history| audits::check(history, Topic::Permissions),
        repeats: Repeats::Apart,
    },
    Invariant {
        name: "Q20",
        promise: "a failover takes less than its limit",
        check: q20_failover::check,
        repeats: Repeats::Apart,
    },
    Invariant {
        name: "Q21",
        promise: "bad certificates and copied members are rejected",
        check: |history| audits::check(history, Topic::Safeguards),
        repeats: Repeats::Apart,
    },
];

/// Checks all promises for a history, which must be sorted by [`History::sort`].
pub fn judge(history: &History) -> Vec<(Invariant, Finding)> {
    let merged = repeats::merged(history);
    let find = |invariant: &Invariant| match invariant.repeats {
        Repeats::Apart => (invariant.check)(history),
        Repeats::Merged => (invariant.check)(&merged),
    };
    ALL.iter().map(|invariant| (*invariant, find(invariant))).collect()
}
