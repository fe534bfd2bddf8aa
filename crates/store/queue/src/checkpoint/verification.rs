//! Checks that a checkpoint can be loaded and agrees with its cold jobs, in bounded memory and
//! without writing anything.

use std::collections::BTreeMap;

use bytes::Bytes;
use roaring::RoaringTreemap;

use super::loading::HotLimit;
use crate::ids::{JobId, TubeId};
use crate::state::validation::{Item, RestoreError, check_job, contradiction, require};
use crate::state::{ColdBody, ColdJobs, ColdShelves, Job, Place, Queue, Record, Shelf};

/// The most memory for jobs, in bytes. Further jobs are checked and dropped.
const HOT_BYTES_MAX: u64 = 16 << 20;

/// A cold store that discards its jobs. That is safe because its queue never applies an entry.
#[derive(Debug)]
struct Discard;

impl Queue {
    /// Restores `records` as a starting member would, and compares the result with `cold`, which
    /// must yield all cold jobs.
    ///
    /// # Errors
    ///
    /// The first inconsistency.
    pub fn verify(
        records: impl Iterator<Item = Record>,
        cold: impl Iterator<Item = (JobId, Job)>,
    ) -> Result<(), RestoreError> {
        let mut ids = RoaringTreemap::new();
        // For each tube, the summary of cold jobs in its record, and the one computed from `cold`.
        let mut tubes: BTreeMap<TubeId, [ColdShelves; 2]> = BTreeMap::new();
        let records = records.inspect(|record| match record {
            Record::Tube(id, _, cold) if *cold != ColdShelves::default() => {
                tubes.entry(*id).or_default()[0] = *cold;
            }
            Record::Job(id, _) => _ = ids.insert(id.0),
            _ => {}
        });
        let limit = HotLimit {
            bytes_max: HOT_BYTES_MAX,
            evicted_bytes: HOT_BYTES_MAX / 8,
            before_eviction: &mut || true,
        };
        let next = Self::restore_within(records, Box::new(Discard), limit)?.next;
        for (id, job) in cold {
            check_job(&next, id, &job)?;
            require(ids.insert(id.0), Item::Job(id), "is recorded twice")?;
            let at = job
                .shelf(id)
                .ok_or(contradiction(Item::Job(id), "is reserved but not in memory"))?;
            tubes.entry(job.tube).or_default()[1].add(&job, at);
        }
        tubes.into_iter().try_for_each(|(id, [recorded, found])| {
            // The bytes are only shown, so they are no reason to refuse a backup.
            let is_same = recorded == found.without_bytes();
            require(is_same, Item::Tube(id), "does not match its jobs in the run files")
        })
    }
}

impl ColdJobs for Discard {
    fn store(&mut self, _: Vec<(JobId, Job)>) {}

    fn first(&self, _: Shelf) -> Option<Place> {
        None
    }

    fn behind(&self, _: Shelf, _: Place, _: usize) -> Vec<(JobId, Job)> {
        Vec::new()
    }

    fn find(&self, _: JobId) -> Option<Job> {
        None
    }

    fn take(&mut self, _: JobId) -> Option<Job> {
        None
    }

    fn keep(&mut self, bodies: Vec<(JobId, Bytes)>) -> Vec<ColdBody> {
        vec![ColdBody { file: 0, offset: 0, length: 0, crc: 0 }; bodies.len()]
    }

    fn body(&self, _: ColdBody) -> Option<Bytes> {
        unreachable!("loading reads no bodies")
    }

    fn let_go(&mut self, _: ColdBody) {}

    fn all(&self) -> Vec<(JobId, Job)> {
        Vec::new()
    }
}
