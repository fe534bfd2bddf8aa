//! Reports on transfers.

use std::cmp::Reverse;

use beanpole_protocol::admin::{STAGING_ITEMS_MAX, StagingJob, StagingReply, TransferStatus};

use crate::ids::LogicalTime;
use crate::ops::transfer::{SAMPLE_MAX, TransferChange, TransferStep};
use crate::state::Queue;
use crate::state::transfers::StagedJob;

/// The most imports that a move recognizes. Their samples fit into one message.
const IMPORTS_MAX: usize = 32;

impl Queue {
    /// The transfers that have staged jobs.
    pub fn transfers(&self, now: LogicalTime) -> Vec<TransferStatus> {
        let mut found = Vec::new();
        for (name, row) in self.transfers.iter().filter(|(_, row)| !row.staged.is_empty()) {
            found.push(TransferStatus {
                name: name.clone(),
                source: row.source.clone(),
                host: row.host.clone(),
                jobs: row.staged.len() as u64,
                age: now.since(row.created).as_secs(),
                idle: now.since(row.used).as_secs(),
            });
        }
        found
    }

    /// The names of the imports that have published jobs, and whose binlogs have jobs in common with that of this sample.
    pub fn related_transfers(&self, sample: &[u64]) -> Vec<String> {
        let sample = &sample[..sample.len().min(STAGING_ITEMS_MAX)];
        let related = self
            .transfers
            .iter()
            .filter(|(_, row)| !row.done.is_empty() && are_related(&row.sample, sample));
        related.take(STAGING_ITEMS_MAX).map(|(name, _)| name.clone()).collect()
    }

    /// The samples of the last imports that have published jobs.
    pub fn import_samples(&self) -> Vec<Vec<u64>> {
        let is_import = |name: &str| name.starts_with("import-");
        let imports =
            self.transfers.iter().filter(|(name, it)| is_import(name) && !it.done.is_empty());
        let mut imports = Vec::from_iter(imports.map(|(_, row)| row));
        imports.sort_by_key(|row| Reverse(row.used));
        imports
            .iter()
            .take(IMPORTS_MAX)
            .map(|row| row.sample.iter().copied().take(SAMPLE_MAX).collect())
            .collect()
    }

    /// A page of a transfer's staged jobs, without their bodies.
    pub fn staged_jobs(&self, transfer: &str, from: usize, now: LogicalTime) -> Vec<StagingJob> {
        let report = |staged: &StagedJob| {
            let facts = &staged.facts;
            StagingJob {
                id: facts.id,
                tube: facts.tube.to_string(),
                priority: facts.priority,
                ttr: facts.ttr,
                delay: staged.delay_at(now),
                is_buried: facts.is_buried,
                age: facts.age.saturating_add(now.since(staged.at).as_secs()),
                hash: facts.hash,
                bytes: facts.bytes,
                ..StagingJob::default()
            }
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

/// Whether the binlogs of two samples have a job in common.
///
/// A sample that was cut short may lack the few jobs that beanstalkd has not finished since. But one server gives later
/// jobs higher ids, so those jobs fit between the sampled ones. All jobs of another server hardly ever do.
fn are_related(imported: &[u64], new: &[u64]) -> bool {
    let is_cut = imported.len() >= SAMPLE_MAX;
    let (imported, new) = (imported.as_chunks::<2>().0, new.as_chunks::<2>().0);
    let ([first, last, ..], [oldest, ..]) = (imported, new) else { return false };
    let fits = |[id, created]: &[u64; 2]| {
        imported
            .iter()
            .all(|other| *created == other[1] || id.cmp(&other[0]) == created.cmp(&other[1]))
    };
    new.iter().any(|job| imported.contains(job))
        || is_cut && (first..last).contains(&oldest) && new.iter().all(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A sample from a server that creates a job every 10 ticks from `start`.
    fn sample(ids: &[u64], start: u64) -> Vec<u64> {
        let ends = [ids[0], ids[ids.len() - 1]];
        ends.iter().chain(ids).flat_map(|id| [*id, start + id * 10]).collect()
    }

    #[test]
    fn one_remaining_job_reveals_an_imported_binlog() {
        let imported = sample(&Vec::from_iter((1..=30).map(|it| it * 100)), 5000);
        for id in 100..=3000 {
            assert!(are_related(&imported, &sample(&[id, 9000], 5000)), "{id}");
            for other_server in [3995, 6005] {
                assert!(!are_related(&imported, &sample(&[id, 9000], other_server)), "{id}");
            }
        }
        assert!(!are_related(&imported, &sample(&[3001, 9000], 5000)), "all were finished");
        assert!(!are_related(&sample(&[1, 9], 0), &sample(&[5], 0)), "the sample has every job");
        assert!(!are_related(&imported, &[]) && !are_related(&[], &imported));
    }
}
