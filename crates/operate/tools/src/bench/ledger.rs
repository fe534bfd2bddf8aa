//! Decides which jobs are lost or repeated.
//!
//! Threads report in any order: a job can be deleted before its producer has read `INSERTED`, and the audit can miss a job
//! whose worker has not read `DELETED` yet. The final counts do not depend on that order. A job that is done takes no memory.

use std::collections::BTreeMap;
use std::time::Duration;

use roaring::RoaringTreemap;
use serde::Serialize;

/// What became of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PutOutcome {
    /// The job has this id.
    Acknowledged(u64),
    Refused,
    /// The job may or may not exist.
    Unanswered,
}

/// What became of a worker's delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeleteOutcome {
    Deleted,
    /// The server denied the reservation within its TTR.
    Denied,
    /// There was no answer within the TTR, so a correct server may deliver the job again.
    Unanswered,
}

/// An acknowledged job.
#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    pub(super) number: u64,
    pub(super) id: u64,
    pub(super) acknowledged_at: Duration,
}

/// The totals. Their names are keys of the JSON output.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Counts {
    pub(super) acknowledged: u64,
    pub(super) refused: u64,
    pub(super) unanswered: u64,
    pub(super) delivered: u64,
    /// Jobs that the audit has deleted before any worker received them.
    pub(super) withheld: u64,
    /// Acknowledged jobs that were neither deleted nor accounted for by the audit.
    pub(super) unchecked: u64,
    /// Further deliveries that an unanswered delete explains.
    pub(super) redelivered: u64,
    pub(super) lost: u64,
    pub(super) repeated: u64,
}

/// What is known of each job, by its number.
#[derive(Default)]
pub(super) struct Ledger {
    next_number: u64,
    /// The jobs that should be in the queue. `None` while the put is in flight.
    backlog: BTreeMap<u64, Option<Job>>,
    undelivered: RoaringTreemap,
    /// Delivered jobs of which no delete was answered.
    may_return: RoaringTreemap,
    /// Jobs of which no delete can have succeeded.
    undeleted: RoaringTreemap,
    /// Undeleted jobs that the server does not have.
    missing: RoaringTreemap,
    /// Undelivered jobs for which the audit has sent a delete.
    withheld: RoaringTreemap,
    counts: Counts,
}

impl Ledger {
    pub(super) fn next_number(&self) -> u64 {
        self.next_number
    }

    pub(super) fn backlog_len(&self) -> usize {
        self.backlog.len()
    }

    /// The acknowledged jobs that should be in the queue, oldest first.
    pub(super) fn backlog(&self) -> impl Iterator<Item = Job> {
        self.backlog.values().flatten().copied()
    }

    pub(super) fn job(&self, number: u64) -> Option<Job> {
        *self.backlog.get(&number)?
    }

    /// Returns the number of the new job.
    pub(super) fn begin_put(&mut self) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        self.backlog.insert(number, None);
        self.undelivered.insert(number);
        self.undeleted.insert(number);
        number
    }

    pub(super) fn end_put(&mut self, number: u64, outcome: PutOutcome, now: Duration) {
        let is_in_backlog = self.backlog.remove(&number).is_some();
        match outcome {
            PutOutcome::Acknowledged(id) => {
                self.counts.acknowledged += 1;
                if is_in_backlog {
                    self.backlog.insert(number, Some(Job { number, id, acknowledged_at: now }));
                }
            }
            PutOutcome::Refused => {
                self.counts.refused += 1;
                self.undeleted.remove(number);
                // An application would put this job again, so even its first delivery is a repeat.
                if !self.undelivered.remove(number) {
                    self.counts.repeated += 1;
                }
            }
            PutOutcome::Unanswered => self.counts.unanswered += 1,
        }
    }

    /// A worker has received a job, and tried to delete it. Only one such delete of each job may be answered.
    pub(super) fn note_delivery(&mut self, number: u64, delete: DeleteOutcome) {
        let is_answered = delete != DeleteOutcome::Unanswered;
        if self.undelivered.remove(number) {
            self.counts.delivered += 1;
            self.withheld.remove(number);
            if !is_answered {
                self.may_return.insert(number);
            }
        } else if !is_answered || self.may_return.remove(number) {
            self.counts.redelivered += 1;
        } else {
            self.counts.repeated += 1;
        }
        if delete != DeleteOutcome::Denied {
            self.undeleted.remove(number);
            self.missing.remove(number);
        }
        if delete == DeleteOutcome::Deleted {
            self.backlog.remove(&number);
        }
    }

    /// The audit is about to delete a job. Even if that gets no answer, the job's absence is no loss from now on.
    pub(super) fn note_removal(&mut self, number: u64) {
        self.undeleted.remove(number);
        if self.undelivered.contains(number) {
            self.withheld.insert(number);
        }
    }

    /// The audit has deleted a job that was not in the backlog. If it was done, it has come back.
    pub(super) fn note_stray(&mut self, number: u64) {
        if !self.undelivered.contains(number) {
            self.note_delivery(number, DeleteOutcome::Deleted);
        }
    }

    /// The server does not have this job.
    pub(super) fn note_absence(&mut self, number: u64) {
        self.backlog.remove(&number);
        if self.undeleted.contains(number) {
            self.missing.insert(number);
        }
    }

    /// The totals, which are final when all threads have reported.
    pub(super) fn counts(&self) -> Counts {
        let unchecked =
            self.backlog().filter(|job| self.undeleted.contains(job.number)).count() as u64;
        Counts { lost: self.missing.len(), withheld: self.withheld.len(), unchecked, ..self.counts }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(events: &str) -> Ledger {
        let mut ledger = Ledger::default();
        let number = ledger.begin_put();
        for event in events.split(' ') {
            match event {
                "inserted" => ledger.end_put(number, PutOutcome::Acknowledged(7), Duration::ZERO),
                "refused" => ledger.end_put(number, PutOutcome::Refused, Duration::ZERO),
                "put?" => ledger.end_put(number, PutOutcome::Unanswered, Duration::ZERO),
                "deleted" => ledger.note_delivery(number, DeleteOutcome::Deleted),
                "denied" => ledger.note_delivery(number, DeleteOutcome::Denied),
                "delete?" => ledger.note_delivery(number, DeleteOutcome::Unanswered),
                "removal" => ledger.note_removal(number),
                "stray" => ledger.note_stray(number),
                "absent" => ledger.note_absence(number),
                _ => panic!("unknown event {event}"),
            }
        }
        ledger
    }

    #[test]
    fn each_history_of_a_job_has_its_verdict() {
        for (events, verdict) in [
            ("inserted deleted", ""),
            ("deleted inserted", ""),
            ("refused", ""),
            ("put?", ""),
            ("put? deleted", ""),
            ("inserted", "unchecked"),
            ("inserted absent", "lost"),
            ("inserted denied absent", "lost"),
            ("inserted absent denied", "lost"),
            ("refused deleted", "repeated"),
            ("deleted refused", "repeated"),
            ("put? removal absent stray", "withheld"),
            ("inserted deleted removal absent stray", "repeated"),
            ("inserted absent deleted", ""),
            ("inserted deleted absent", ""),
            ("inserted delete? absent", ""),
            ("inserted absent delete?", ""),
            ("inserted removal absent", "withheld"),
            ("inserted removal deleted", ""),
            ("inserted delete? removal absent", ""),
            ("inserted delete? deleted", "redelivered"),
            ("inserted deleted delete?", "redelivered"),
            ("inserted delete? delete? deleted", "redelivered redelivered"),
            ("inserted deleted deleted", "repeated"),
            ("inserted denied deleted", "repeated"),
            ("inserted deleted denied", "repeated"),
            ("put? deleted deleted", "repeated"),
            ("inserted delete? deleted deleted", "redelivered repeated"),
            ("inserted deleted delete? deleted", "redelivered repeated"),
        ] {
            let ledger = after(events);
            let counts = ledger.counts();
            let words = [
                ("unchecked ", counts.unchecked),
                ("lost ", counts.lost),
                ("withheld ", counts.withheld),
                ("redelivered ", counts.redelivered),
                ("repeated ", counts.repeated),
            ];
            let found = words.map(|(word, count)| word.repeat(count as usize)).concat();
            assert_eq!(found.trim_end(), verdict, "{events}");
            assert_eq!(ledger.backlog_len() as u64, counts.unchecked, "{events}");
        }
    }

    #[test]
    fn a_job_that_is_done_takes_no_memory() {
        let Ledger { backlog, undelivered, undeleted, may_return, missing, withheld, .. } =
            after("inserted absent removal delete? deleted");
        assert!(backlog.is_empty());
        assert!(
            [undelivered, undeleted, may_return, missing, withheld]
                .iter()
                .all(RoaringTreemap::is_empty)
        );
    }
}
