//! The bytes of each tube: the total length of its jobs' bodies, in all states, hot and cold.
//!
//! `jobs` and `cold` keep the sums up to date. A checkpoint below level 7 lacks the cold part, and a start must not wait until all cold
//! jobs are read. So the sums of such a queue lack a constant, and are hidden until a [`ByteCount`] has added it. They wrap around,
//! because they can be negative until then. No outcome or digest may depend on them.

use std::collections::BTreeMap;
use std::num::Wrapping;
use std::ops::Bound::{Excluded, Unbounded};

use beanpole_protocol::TubeName;

use crate::ids::TubeId;
use crate::state::{Queue, Tube};

/// A count of the jobs that were cold when it began. The queue may change meanwhile.
#[derive(Debug)]
pub struct ByteCount {
    /// What the sum of each tube lacks, once all those jobs are added.
    missing: BTreeMap<TubeId, Wrapping<u64>>,
}

impl ByteCount {
    /// Adds a job with a body of `length` bytes, in the tube with this [number](TubeId::number).
    pub fn add(&mut self, tube: u64, length: u64) {
        *self.missing.entry(TubeId(tube)).or_default() += length;
    }
}

impl Queue {
    /// Begins a count, which visits all tubes. `None` if their bytes are known.
    pub fn begin_byte_count(&self) -> Option<ByteCount> {
        if self.are_bytes_known {
            return None;
        }
        let tubes = self.tubes.iter().filter(|(_, tube)| tube.cold.bytes.0 != 0);
        Some(ByteCount { missing: tubes.map(|(id, tube)| (*id, -tube.cold.bytes)).collect() })
    }

    /// Makes the bytes known. `count` must be complete, and the only one that is finished on the queue that began it.
    pub fn finish_byte_count(&mut self, count: ByteCount) {
        for (id, missing) in count.missing {
            self.add_cold_bytes(id, missing);
        }
        self.are_bytes_known = true;
    }

    /// Does nothing if the tube was dropped. Its id is never used again.
    pub(crate) fn add_cold_bytes(&mut self, id: TubeId, bytes: Wrapping<u64>) {
        let Some(tube) = self.tubes.change(&id) else { return };
        tube.bytes += bytes;
        tube.cold.bytes += bytes;
        // `look_at_tube` could change replicated state outside of an entry.
        if let Some(shaping) = &mut tube.shaping
            && let Some(own) = shaping.pool
        {
            shaping.counted.current.bytes += bytes;
            self.shaped.pool_mut(own).jobs.bytes += bytes;
        }
    }

    /// A sum of a tube or a pool, if it is right.
    pub(crate) fn known_bytes(&self, sum: Wrapping<u64>) -> Option<u64> {
        self.are_bytes_known.then_some(sum.0)
    }

    /// The tubes whose ids are greater than `last`, in that order, with their bytes. There are none while those are unknown.
    pub fn tube_bytes_behind(
        &self,
        last: Option<TubeId>,
    ) -> impl Iterator<Item = (TubeId, &TubeName, u64)> {
        let tubes = self.tubes.range((last.map_or(Unbounded, Excluded), Unbounded));
        tubes.map_while(|(id, tube)| {
            Some((*id, &tube.persisted.name, self.known_bytes(tube.bytes)?))
        })
    }
}

impl Tube {
    /// Whether no bytes are left over from jobs that have left the tube, or its cold part.
    pub(super) fn has_no_stray_bytes(&self) -> bool {
        (self.bytes.0 == 0 || self.jobs() > 0) && (self.cold.bytes.0 == 0 || self.cold.jobs() > 0)
    }
}
