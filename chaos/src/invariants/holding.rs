//! The holding rule, for a worker whose agent is killed or falls silent.
//!
//! Until its TTR ends, a job stays with its worker unless the worker is known to be gone. Beyond its TTR, it stays only
//! while the worker is known to be alive. Q3 checks the first half for agents that run. No fault of a history stops an
//! agent, because its clients would only wait, so the simulation follows such a job and describes it as a [`Hold`].

use std::ops::Range;
use std::time::Duration;

use super::fate::NEVER;
use beanpole_testbed::clock::Moment;

/// The lease of an agent without `--lease`.
const LEASE_DEFAULT: Duration = Duration::from_secs(10);
/// How long members may take to notice silence, including an election.
const DETECTION_MAX: Duration = Duration::from_secs(6);
/// How long an agent may take to resume its sessions once it can.
const RESUMPTION_MAX: Duration = Duration::from_secs(5);
/// How long a job may stay with a silent worker beyond its TTR.
const OVERDUE_MAX: Duration = Duration::from_secs(30);
/// How late a timer of the cluster may be.
const SLACK: Duration = Duration::from_millis(1_500);

/// What happens to an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Its process ends, and its kernel closes its connections.
    Kill,
    /// Members hear nothing of it.
    Silence,
}

/// The time in which an agent is away.
#[derive(Clone, Copy, Debug)]
pub struct Absence {
    /// Why it is away.
    pub cause: Cause,
    /// Its `--lease`.
    pub lease: Option<Duration>,
    /// Whether the network may have reset its connections, which members cannot tell from the end of its process.
    pub was_reset: bool,
    /// When it left.
    pub began: Moment,
    /// When it returned, if it did.
    pub ended: Option<Moment>,
    /// The end of other faults, if there were any since its jobs were reserved. They may have stopped the cluster's
    /// clock, or have started the lease.
    pub faults_ended: Option<Moment>,
}

/// What was seen of a job that a worker has reserved through an agent, before that agent was away.
#[derive(Clone, Debug)]
pub struct Hold {
    /// The job's TTR.
    pub ttr: Duration,
    /// Whether its tube has an `overrun` that outlasts the run.
    pub has_overrun: bool,
    /// From the command to its reply.
    pub reserved: Range<Moment>,
    /// The worker still had the job at this moment or later.
    pub held_at: Moment,
    /// The worker had lost the job by this moment.
    pub lost_by: Option<Moment>,
}

impl Absence {
    /// Whether the end of the lease counts as proof that the workers are gone.
    fn ends_sessions(&self) -> bool {
        self.cause == Cause::Kill || self.lease.is_some()
    }

    fn lease(&self) -> Duration {
        self.lease.unwrap_or(LEASE_DEFAULT)
    }

    fn after_faults(&self, moment: Moment) -> Moment {
        moment.max(self.faults_ended.unwrap_or_default())
    }
}

impl Hold {
    /// How the rule was broken, if it was.
    pub fn violation(&self, absence: &Absence) -> Option<String> {
        let (earliest, latest) = (self.earliest_loss(absence), self.latest_loss(absence));
        match self.lost_by {
            Some(lost_by) if lost_by < earliest && earliest == NEVER => {
                Some(format!("it was lost by {lost_by}, although its agent was back in time"))
            }
            Some(lost_by) if lost_by < earliest => {
                Some(format!("it was lost by {lost_by}, but must stay until {earliest}"))
            }
            _ if self.held_at > latest => {
                Some(format!("it was held at {}, but must be free by {latest}", self.held_at))
            }
            _ => None,
        }
    }

    fn earliest_loss(&self, absence: &Absence) -> Moment {
        let ttr_end = self.reserved.start.after(self.ttr);
        let heard_at = absence.faults_ended.map_or(absence.began, |_| self.reserved.start);
        let lease_end = heard_at.after(absence.lease());
        let may_be_gone = absence.ends_sessions() || absence.was_reset;
        let by_absence = if may_be_gone { lease_end } else { lease_end.max(ttr_end) };
        let back_by = absence.ended.map(|it| absence.after_faults(it).after(RESUMPTION_MAX));
        let by_absence = if back_by.is_some_and(|it| it < by_absence) { NEVER } else { by_absence };
        if self.has_overrun { by_absence } else { by_absence.min(ttr_end) }
    }

    fn latest_loss(&self, absence: &Absence) -> Moment {
        let ttr_end = absence.after_faults(self.reserved.end).after(self.ttr);
        let began = absence.after_faults(absence.began);
        let by_absence = match absence.cause {
            Cause::Kill => began.after(absence.lease() + SLACK),
            _ if absence.ends_sessions() => began.after(DETECTION_MAX + absence.lease() + SLACK),
            _ => began.max(ttr_end).after(OVERDUE_MAX),
        };
        let is_back = absence.ended.is_some_and(|it| it < by_absence);
        let by_absence = if is_back { NEVER } else { by_absence };
        if self.has_overrun { by_absence } else { by_absence.min(ttr_end.after(SLACK)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment(0).after(Duration::from_secs(seconds))
    }

    /// An agent without options falls silent for good at 100 s.
    fn silence() -> Absence {
        let (cause, began) = (Cause::Silence, at(100));
        Absence { cause, lease: None, was_reset: false, began, ended: None, faults_ended: None }
    }

    /// The first and the last second in which a job that was reserved at 90 s may be lost, up to 999.
    fn allowed(absence: &Absence, ttr: u64, has_overrun: bool) -> Option<(u64, u64)> {
        let is_allowed = |second: &u64| {
            let (ttr, reserved, lost) = (Duration::from_secs(ttr), at(90)..at(90), at(*second));
            let hold = Hold { ttr, has_overrun, reserved, held_at: lost, lost_by: Some(lost) };
            hold.violation(absence).is_none()
        };
        let mut seconds = (90..1_000).filter(is_allowed);
        let first = seconds.next()?;
        Some((first, seconds.next_back().unwrap_or(first)))
    }

    #[test]
    fn a_loss_that_is_too_early_or_too_late_is_noticed() {
        let leased = Absence { lease: Some(Duration::from_secs(3)), ..silence() };
        let table = [
            (silence(), 600, false, Some((690, 691))),
            (silence(), 600, true, Some((690, 720))),
            (silence(), 1, true, Some((110, 130))),
            (Absence { cause: Cause::Kill, ..silence() }, 600, true, Some((110, 111))),
            (leased, 600, false, Some((103, 110))),
            (Absence { was_reset: true, ..silence() }, 600, false, Some((110, 691))),
            (leased, 5, false, Some((95, 96))),
            (Absence { ended: Some(at(104)), ..silence() }, 1, true, None),
            (Absence { ended: Some(at(600)), ..silence() }, 600, true, None),
            (Absence { ended: Some(at(108)), ..silence() }, 1, true, Some((110, 999))),
            (Absence { faults_ended: Some(at(120)), ..silence() }, 600, false, Some((690, 721))),
            (Absence { faults_ended: Some(at(120)), ..leased }, 600, false, Some((93, 130))),
        ];
        for (absence, ttr, has_overrun, expected) in table {
            let found = allowed(&absence, ttr, has_overrun);
            assert_eq!(found, expected, "{absence:?}, TTR {ttr}, overrun {has_overrun}");
        }
    }
}
