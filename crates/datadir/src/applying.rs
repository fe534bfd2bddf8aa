//! Applies a log entry to the state, and estimates what replaying it would cost.

use beanpole_queue::{Batch, Observer, Part};
use beanpole_system::simulated::{Event, observe, world};

use crate::state::State;

/// Reading a page of a run file counts as this many ops. It takes as long as about 4 ops from the
/// page cache, and as 50 or more from an SSD.
const PAGE_READ_OPS: u64 = 16;

/// This many bytes of new jobs count as one op: a replay reads them and may write them again.
const OP_BYTES: u64 = 4096;

/// If it is dropped by a panic, logs the index of the entry and aborts the process. The panic would
/// only end one task, and others could serve the half-applied state or write it to a checkpoint.
struct AbortOnPanic(u64);

impl State {
    /// Applies the batch of the entry `index`, and adds its cost to `applied_ops`.
    pub fn apply(&mut self, index: u64, batch: &Batch, observer: &mut impl Observer) {
        let _guard = AbortOnPanic(index);
        let (page_reads, hot_bytes) = (self.page_reads(), self.queue.hot_bytes());
        let bulk_work = self.queue.apply(batch, observer);
        observe(|| Event::Applied { index, digest: self.queue.running_digest() });
        let ops = batch.parts.iter().map(|part| match part {
            Part::Ops { ops, .. } => ops.len() as u64,
            _ => 0,
        });
        self.applied_ops += 1
            + ops.sum::<u64>()
            + u64::from(bulk_work)
            + (self.page_reads() - page_reads) * PAGE_READ_OPS
            + self.queue.hot_bytes().saturating_sub(hot_bytes) / OP_BYTES;
    }

    fn page_reads(&self) -> u64 {
        self.evictor.as_ref().map_or(0, |evictor| evictor.runs.with(|set| set.page_reads()))
    }
}

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        // In the simulation, a real panic has ended the run, and an abort unwinds.
        if std::thread::panicking() && world().is_none() {
            tracing::error!("{}", crate::error::OpenError::Apply { index: self.0 });
            beanpole_system::stderr::abort();
        }
    }
}
