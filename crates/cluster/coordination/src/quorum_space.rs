//! How much disk space a quorum has left for puts.
//!
//! A member cannot refuse a replicated put if the leader needs it for a quorum. So one with more space could use up the
//! reserves of the others, after which no quorum could write the deletes that free them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::roster::Members;

/// A member reports its space only while that is low, so a report that is not repeated ends after this time.
pub const REPORT_LIFE: Duration = Duration::from_secs(1);

/// A member counts toward a quorum for this long after it has shown that it writes its log.
const WRITING_LIFE: Duration = Duration::from_secs(2);

/// A member with less space than this counts as full, because puts would soon have used it, bytes.
const FULL_BYTES: u64 = 1 << 20;

/// A member with less space than this is no better leader than one that is full, bytes.
const SPACIOUS_BYTES: u64 = 32 << 20;

/// The recent reports of other members.
#[derive(Debug, Default)]
pub struct SpaceReports {
    shortages: BTreeMap<u64, Report>,
    /// When each member has last shown that it writes its log. A frozen one reports no shortage, but is of no use.
    writing_at: BTreeMap<u64, Duration>,
}

#[derive(Debug)]
struct Report {
    left_bytes: u64,
    at: Duration,
}

impl SpaceReports {
    /// Adds a report, and forgets those that have ended by the boot time `now`.
    pub fn note(&mut self, member: u64, left_bytes: u64, now: Duration) {
        self.shortages.retain(|_, report| now < report.at + REPORT_LIFE);
        self.shortages.insert(member, Report { left_bytes, at: now });
    }

    /// Notes that a member's log has advanced, or is complete.
    pub fn note_writing(&mut self, member: u64, now: Duration) {
        self.writing_at.retain(|_, at| now < *at + WRITING_LIFE);
        self.writing_at.insert(member, now);
    }

    /// The members that have no space left for puts.
    pub fn full_members(&self, now: Duration) -> Members {
        let is_full =
            |report: &Report| report.left_bytes < FULL_BYTES && now < report.at + REPORT_LIFE;
        self.shortages.iter().filter(|(_, report)| is_full(report)).map(|(id, _)| *id).collect()
    }

    /// True if `member` has reported no shortage that would soon make it refuse puts.
    pub fn has_space(&self, member: u64, now: Duration) -> bool {
        let is_short = |it: &Report| it.left_bytes < SPACIOUS_BYTES && now < it.at + REPORT_LIFE;
        !self.shortages.get(&member).is_some_and(is_short)
    }

    /// The most bytes that each member of some running quorum has left. `None` if one such quorum has reported no
    /// shortage, or if there is none.
    pub fn left_at_quorum(&self, voters: &Members, own: u64, now: Duration) -> Option<u64> {
        let is_writing =
            |id: u64| self.writing_at.get(&id).is_some_and(|at| now < *at + WRITING_LIFE);
        let is_running = |id: u64| id == own || is_writing(id);
        let left = |id: &u64| self.shortages.get(id).map_or(u64::MAX, |report| report.left_bytes);
        let mut running = Vec::from_iter(voters.iter().filter(|id| is_running(**id)).map(left));
        running.sort_unstable();
        running.into_iter().nth_back(voters.len() / 2).filter(|bytes| *bytes < u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shortage_that_every_quorum_has_limits_puts() {
        for (voters, stopped, reported, expected) in [
            (3, &[][..], &[(2, 0)][..], None),
            (3, &[], &[(2, 0), (3, 7)], Some(7)),
            (3, &[3], &[(2, 5)], Some(5)),
            (3, &[2], &[(2, 0)], None),
            (3, &[2, 3], &[(2, 0)], None),
            (3, &[], &[(2, 0), (4, 0)], None),
            (2, &[], &[(2, 5)], Some(5)),
            (5, &[], &[(2, 0), (3, 0)], None),
            (5, &[5], &[(2, 0), (3, 9)], Some(9)),
        ] {
            let mut reports = SpaceReports::default();
            reports.note(3, 1, Duration::ZERO);
            reported.iter().for_each(|(member, left)| reports.note(*member, *left, WRITING_LIFE));
            for id in 2..=voters {
                reports.note_writing(
                    id,
                    if stopped.contains(&id) { Duration::ZERO } else { WRITING_LIFE },
                );
            }
            let left = reports.left_at_quorum(&(1..=voters).collect(), 1, WRITING_LIFE);
            assert_eq!(left, expected, "{voters}, {stopped:?}, {reported:?}");
        }
    }
}
