//! Applies a log entry to the state, and estimates what replaying it would cost.

use beanpole_queue::{Applying, Batch, Observer, Part};
use beanpole_system::simulated::{Event, observe, world};

use crate::state::{State, Unfinished};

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
        while !self.apply_step(index, batch, observer) {
            self.queue.renew_read_budget();
        }
    }

    /// Like [`Self::apply`], for one [step](beanpole_queue::Queue::apply_step). Returns false if the entry is unfinished: the
    /// caller must then repeat the call after [`SharedState::read_turn`](crate::SharedState::read_turn).
    pub fn apply_step(&mut self, index: u64, batch: &Batch, observer: &mut impl Observer) -> bool {
        let _guard = AbortOnPanic(index);
        let (page_reads, hot_bytes) = (self.page_reads(), self.queue.hot_bytes());
        let mut entry = self.unfinished.take().unwrap_or_else(|| Unfinished {
            applying: Applying::default(),
            digest_before: self.queue.running_digest(),
        });
        let bulk_work = self.queue.apply_step(&mut entry.applying, batch, observer);
        self.applied_ops += (self.page_reads() - page_reads) * PAGE_READ_OPS
            + self.queue.hot_bytes().saturating_sub(hot_bytes) / OP_BYTES;
        let Some(bulk_work) = bulk_work else {
            self.unfinished = Some(entry);
            return false;
        };
        observe(|| Event::Applied { index, digest: self.queue.running_digest() });
        let ops = batch.parts.iter().map(|part| match part {
            Part::Ops { ops, .. } => ops.len() as u64,
            _ => 0,
        });
        self.applied_ops += 1 + ops.sum::<u64>() + u64::from(bulk_work);
        true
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
