//! The rule that says who holds a job.
//!
//! Until its TTR ends, a job stays with its worker unless we know that the worker is gone. Beyond its TTR, it stays only
//! while we know that the worker is alive. A job that is late does less harm than one that runs twice.

/// What the queue knows of a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    /// Its host has been heard recently.
    Alive,
    /// Nothing has been heard, which proves nothing: its host may be paused or cut off.
    Silent,
    /// Its connection was closed, or it has been silent for the lease that its user has chosen.
    Gone,
}

/// How much of its time a reserved job has used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Period {
    Ttr,
    /// The time that the rule `overrun` adds.
    Overrun,
    Over,
}

impl Presence {
    pub(crate) fn keeps_job(self, period: Period) -> bool {
        match period {
            Period::Ttr => self != Self::Gone,
            Period::Overrun => self == Self::Alive,
            Period::Over => false,
        }
    }
}
