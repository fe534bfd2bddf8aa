//! The sizes of log entries.

use std::collections::VecDeque;

use super::types::{Entry, Payload};
use beanpole_queue::{Action, Op, Part};

/// The memory of an entry without its bodies, bytes.
const ENTRY_OVERHEAD_BYTES: usize = 256;

/// The memory of an op without its body, bytes.
const OP_OVERHEAD_BYTES: usize = 96;

/// The memory of an entry with its bodies, bytes.
pub(super) fn entry_bytes(entry: &Entry) -> usize {
    let Payload::Normal(command) = &entry.payload else { return ENTRY_OVERHEAD_BYTES };
    let op_bytes = |op: &Op| OP_OVERHEAD_BYTES + op.action.body_bytes();
    let sizes = command.batch().parts.iter().map(|part| match part {
        Part::Ops { ops, .. } => ops.iter().map(op_bytes).sum(),
        Part::Operator { action, .. } => action.bytes(),
        _ => 0,
    });
    ENTRY_OVERHEAD_BYTES + sizes.sum::<usize>()
}

/// The length of the longest body that an entry puts. `None` if it puts no job.
pub(super) fn longest_body(entry: &Entry) -> Option<usize> {
    let Payload::Normal(command) = &entry.payload else { return None };
    let of_put = |op: &Op| matches!(op.action, Action::Put { .. }).then(|| op.action.body_bytes());
    let longest = command.batch().parts.iter().filter_map(|part| match part {
        Part::Ops { ops, .. } => ops.iter().filter_map(of_put).max(),
        Part::Operator { action, .. } => Some(action.bytes()).filter(|bytes| *bytes > 0),
        _ => None,
    });
    longest.max()
}

/// The sizes of consecutive entries at the end of the log.
#[derive(Default)]
pub(super) struct EntrySizes {
    /// The index of each entry, and the sum of all sizes before it.
    starts: VecDeque<(u64, u64)>,
    total: u64,
}

impl EntrySizes {
    pub(super) fn push(&mut self, index: u64, bytes: u64) {
        self.starts.push_back((index, self.total));
        self.total += bytes;
    }

    /// The sum of the known sizes after the entry `index`.
    pub(super) fn after(&self, index: u64) -> u64 {
        let first = self.starts.get(self.starts.partition_point(|(at, _)| *at <= index));
        first.map_or(0, |(_, start)| self.total - start)
    }

    pub(super) fn forget_up_to(&mut self, index: u64) {
        while self.starts.pop_front_if(|(at, _)| *at <= index).is_some() {}
    }

    pub(super) fn truncate_after(&mut self, index: u64) {
        while let Some((_, start)) = self.starts.pop_back_if(|(at, _)| *at > index) {
            self.total = start;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_follow_both_ends_of_the_log() {
        let mut sizes = EntrySizes::default();
        [(5, 1), (6, 10), (7, 100), (8, 1_000)]
            .into_iter()
            .for_each(|(at, bytes)| sizes.push(at, bytes));
        assert_eq!([0, 5, 7, 8].map(|index| sizes.after(index)), [1_111, 1_110, 1_000, 0]);
        sizes.forget_up_to(5);
        sizes.truncate_after(7);
        sizes.push(8, 2);
        assert_eq!([0, 7].map(|index| sizes.after(index)), [112, 2]);
    }
}
