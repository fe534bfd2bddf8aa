//! Applies the steps of transfers.
//!
//! Limits are checked when a job is staged. Publishing never fails, because the source may have deleted the job by then.

use beanpole_protocol::TubeName;
use beanpole_protocol::admin::StagingRefusal;

use super::commands::NewJob;
use crate::ops::transfer::TransferStep;
use crate::state::outcome::OperatorOutcome;
use crate::state::transfers::{BatchCounts, StagedJob};
use crate::state::work::Work;
use crate::state::{Body, Job, JobState, Queue, Tallies};

impl Queue {
    pub(super) fn take_step(&mut self, step: &TransferStep, work: &mut Work) -> OperatorOutcome {
        if !self.transfers.is_next(step) {
            return OperatorOutcome::default();
        }
        let is_contended = self.transfers.contention(&step.transfer);
        let mut transfers = std::mem::take(&mut self.transfers);
        let published = transfers.apply(step, self.clock, |tube, batch| match is_contended(tube) {
            true => Err(StagingRefusal::Busy),
            false => self.admit_staged(tube, batch),
        });
        self.transfers = transfers;
        published.iter().for_each(|job| self.publish(job, work));
        OperatorOutcome {
            looked_at: 1,
            changed: published.len() as u64,
            ..OperatorOutcome::default()
        }
    }

    fn admit_staged(&self, name: &TubeName, batch: &BatchCounts) -> Result<(), StagingRefusal> {
        let tube = self.tube_ids.get(name).map(|id| self.tube(*id));
        if tube.is_none() && !batch.contains_key(name) {
            let new = batch.keys().filter(|name| !self.tube_ids.contains_key(*name)).count();
            if self.limits_used().tubes + new as u64 >= self.limits.tubes {
                return Err(StagingRefusal::TubeLimit);
            }
        }
        let jobs = tube.map_or(0, |tube| tube.jobs()) + batch.get(name).unwrap_or(&0);
        match self.rule_book.rules_of(name).max_jobs() {
            Some(max) if jobs >= *max => Err(StagingRefusal::TubeFull),
            _ => Ok(()),
        }
    }

    fn publish(&mut self, staged: &StagedJob, work: &mut Work) {
        let (facts, body) = (&staged.facts, staged.body());
        let tube = self.tube_beyond_limit(&facts.tube);
        let (priority, ttr) = (facts.priority, facts.ttr.max(1));
        if facts.is_buried {
            let (id, state) =
                (self.new_job(tube), JobState::Buried { sequence: self.next_burial() });
            let (created, tallies, body) = (self.clock, Tallies::default(), Body::Here(body));
            let job =
                Job { tube, priority, delay: 0, ttr, created, state, tallies, body, failure: None };
            self.insert_job(id, job);
        } else {
            let delay = staged.delay_at(self.clock);
            self.put_into(tube, &NewJob { priority, delay, ttr, body: &body }, work);
        }
    }
}
