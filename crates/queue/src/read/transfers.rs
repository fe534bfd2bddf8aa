//! Reports on transfers.

use std::collections::BTreeSet;

use beanpole_protocol::admin::{STAGING_ITEMS_MAX, StagingJob, StagingReply, TransferStatus};

use crate::ids::LogicalTime;
use crate::ops::transfer::{TransferChange, TransferStep};
use crate::state::Queue;
use crate::state::transfers::StagedJob;

impl Queue {
    /// The transfers that have staged jobs.
    pub fn transfers(&self, now: LogicalTime) -> Vec<TransferStatus> {
        let mut found = Vec::new();
        for (name, row) in self.transfers.iter().filter(|(_, row)| !row.staged.is_empty()) {
            let mut status = TransferStatus::default();
            (status.name, status.source, status.host) =
                (name.clone(), row.source.clone(), row.host.clone());
            (status.age, status.idle) =
                (now.since(row.created).as_secs(), now.since(row.used).as_secs());
            status.jobs = row.staged.len() as u64;
            found.push(status);
        }
        found
    }

    /// The names of the imports that have published jobs, and whose samples share a hash with this one.
    pub fn related_transfers(&self, sample: &[u64]) -> Vec<String> {
        let sample = BTreeSet::from_iter(sample.iter().take(STAGING_ITEMS_MAX));
        let related = self.transfers.iter().filter(|(_, row)| {
            !row.done.is_empty() && row.sample.iter().any(|hash| sample.contains(hash))
        });
        related.take(STAGING_ITEMS_MAX).map(|(name, _)| name.clone()).collect()
    }

    /// A page of a transfer's staged jobs, without their bodies.
    pub fn staged_jobs(&self, transfer: &str, from: usize, now: LogicalTime) -> Vec<StagingJob> {
        let report = |staged: &StagedJob| {
            let (mut job, facts) = (StagingJob::default(), &staged.facts);
            (job.id, job.tube, job.priority, job.ttr) =
                (facts.id, facts.tube.to_string(), facts.priority, facts.ttr);
            (job.hash, job.bytes, job.is_buried) = (facts.hash, facts.bytes, facts.is_buried);
            job.delay = staged.delay_at(now);
            job.age = facts.age.saturating_add(now.since(staged.at).as_secs());
            job
        };
        let staged = self.transfers.get(transfer).into_iter().flat_map(|row| &row.staged);
        staged.skip(from).take(STAGING_ITEMS_MAX).map(report).collect()
    }

    /// The answer to a step; `None` if it has yet to be applied.
    pub fn answer_step(&self, step: &TransferStep) -> Option<StagingReply> {
        let is_opening = matches!(step.change, TransferChange::Open { .. });
        (!self.transfers.is_next(step)).then(|| match self.transfers.get(&step.transfer) {
            Some(row)
                if row.command == step.command && (is_opening || row.number == step.number) =>
            {
                StagingReply::Applied {
                    number: row.number,
                    refused: row.refused.clone(),
                    done: row.done.clone(),
                }
            }
            _ => StagingReply::Fenced,
        })
    }

    /// The lengths of the bodies for which a step needs room.
    pub fn bodies_of_step(&self, step: &TransferStep) -> Vec<u64> {
        let (TransferChange::Stage { jobs, job_size_max }, Some(row)) =
            (&step.change, self.transfers.get(&step.transfer))
        else {
            return Vec::new();
        };
        let new = jobs.iter().filter(|(facts, _)| row.position(facts.id).is_none());
        new.map(|(facts, _)| facts.bytes).filter(|bytes| bytes <= job_size_max).collect()
    }
}
