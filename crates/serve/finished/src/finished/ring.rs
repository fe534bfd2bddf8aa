//! Keeps the newest blocks, and knows which periods it lacks.
//!
//! Every deletion in the log is either recorded exactly once, or lies in a gap. Positions in the log decide that, because
//! they are the same in every replay.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use beanpole_protocol::admin::{Moment, Period};
use serde::{Deserialize, Serialize};

use super::block::{BLOCK_BYTES, Block, OpenBlock, Record};

/// The most gaps. Beyond that, the two oldest become one.
const GAPS_MAX: usize = 32;

/// A new block begins when the wall clock and logical time have moved this far apart, milliseconds.
const DRIFT_MS_MAX: u64 = 1000;

/// An entry of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Position {
    index: u64,
    logical: u64,
    epoch_ms: i64,
}

impl Position {
    /// The entry `index`, with the arguments of [`Moment::new`] for its time.
    pub fn new(index: u64, logical: u64, epoch_ms: i64) -> Self {
        Self { index, logical, epoch_ms }
    }

    /// Its time.
    pub fn moment(self) -> Moment {
        Moment::new(self.logical, self.epoch_ms)
    }
}

/// Which part of the log a ring has seen.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Coverage {
    /// An entry up to which every deletion is recorded or in a gap.
    complete: Option<Position>,
    /// The entry of the newest record, and the number of that deletion in it. A shutdown can interrupt an entry.
    newest: (u64, u64),
    gaps: Vec<Period>,
}

/// The records of one member.
#[derive(Debug, Default)]
pub struct Ring {
    bytes_max: usize,
    /// The oldest first.
    pub(crate) blocks: VecDeque<Arc<Block>>,
    /// The memory of `blocks`.
    bytes: usize,
    open: OpenBlock,
    pub(crate) coverage: Coverage,
    /// The entry that is being applied, and how many jobs it has deleted.
    current: Option<(Position, u64)>,
    /// No entry has followed the last gap yet.
    is_in_gap: bool,
}

/// The blocks of a ring, for a search in another thread. It keeps none of them from being dropped.
#[derive(Debug)]
pub struct Snapshot {
    pub(super) open: Block,
    /// The newest first.
    pub(super) sealed: Vec<Weak<Block>>,
}

impl Ring {
    /// An empty ring. With 0 bytes, it records nothing.
    pub fn new(bytes_max: u64) -> Self {
        Self { bytes_max: usize::try_from(bytes_max).unwrap_or(usize::MAX), ..Self::default() }
    }

    /// Whether it keeps records.
    pub fn is_recording(&self) -> bool {
        self.bytes_max > 0
    }

    /// The memory of its records.
    pub fn bytes(&self) -> u64 {
        (self.bytes + if self.open.block.is_empty() { 0 } else { self.open.block.bytes() }) as u64
    }

    /// The last entry that it has seen.
    pub fn last_index(&self) -> u64 {
        self.coverage.newest.0.max(self.coverage.complete.map_or(0, |it| it.index))
    }

    /// Must be called before each entry that can delete jobs. It may be repeated within one.
    pub fn enter(&mut self, entry: Position) {
        if self.current.is_none_or(|(current, _)| current.index != entry.index) {
            self.current = Some((entry, 0));
        }
        // The state of a restored queue is as old as its backup, and the lost queue has deleted jobs since.
        if std::mem::take(&mut self.is_in_gap)
            && let Some(gap) = self.coverage.gaps.last_mut()
        {
            gap.until = gap.until.max(entry.moment());
        }
    }

    /// Must be called for each deletion of that entry, in order. Those that a replay repeats are ignored.
    pub fn add(&mut self, record: &Record<'_>) {
        let Some((at, count)) = self.current else { return };
        self.current = Some((at, count + 1));
        if (at.index, count + 1) <= self.coverage.newest || !self.is_recording() {
            return;
        }
        self.coverage.newest = (at.index, count + 1);
        if self.open.block.head.epoch_ms.abs_diff(at.epoch_ms) > DRIFT_MS_MAX {
            self.seal();
        }
        self.open.push(record, at.logical, at.epoch_ms);
        if self.open.block.bytes() >= BLOCK_BYTES {
            self.seal();
        }
    }

    /// Notes that all entries up to this one were applied. It must precede saving.
    pub fn reach(&mut self, applied: Position) {
        if self.coverage.complete.is_none_or(|it| it.index <= applied.index) {
            self.coverage.complete = Some(applied);
        }
    }

    /// Notes that the state comes from a checkpoint or a snapshot, so that entries up to this one will not be applied.
    pub fn skip_to(&mut self, state: Position) {
        if let Some((last, _)) = self.current.take() {
            self.reach(last);
        }
        let Coverage { complete, gaps, .. } = &mut self.coverage;
        if complete.is_some_and(|it| it.index >= state.index) {
            return;
        }
        self.is_in_gap = true;
        let from = complete.replace(state).map(Position::moment);
        let adjacent =
            gaps.pop_if(|last| from.is_none_or(|from| last.until.logical >= from.logical));
        gaps.push(Period { from: adjacent.map_or(from, |it| it.from), until: state.moment() });
        if gaps.len() > GAPS_MAX {
            let oldest = gaps.remove(0);
            gaps[0].from = oldest.from;
        }
    }

    /// The periods up to `applied` whose records it may lack, the oldest first.
    pub fn gaps(&self, applied: Moment) -> Vec<Period> {
        if self.is_recording() {
            self.coverage.gaps.clone()
        } else {
            vec![Period { from: None, until: applied }]
        }
    }

    /// Its blocks. Ask for [`Self::gaps`] after the search, because the oldest blocks may be dropped meanwhile.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot {
            open: self.open.block.clone(),
            sealed: self.blocks.iter().rev().map(Arc::downgrade).collect(),
        }
    }

    pub(crate) fn seal(&mut self) {
        if self.open.block.is_empty() {
            return;
        }
        let block = self.open.seal();
        self.bytes += block.bytes();
        self.blocks.push_back(Arc::new(block));
        while self.bytes + BLOCK_BYTES > self.bytes_max
            && let Some(oldest) = self.blocks.pop_front()
        {
            self.bytes -= oldest.bytes();
            self.forget_until(oldest.moment(oldest.head.times.1));
        }
    }

    /// Takes over what was saved: `count` blocks, the newest first. The older ones may be missing, or may not fit.
    pub(crate) fn restore(
        &mut self,
        coverage: Coverage,
        count: usize,
        blocks: impl Iterator<Item = Block>,
    ) {
        for block in blocks.take(count) {
            if self.bytes + block.bytes() + BLOCK_BYTES > self.bytes_max {
                break;
            }
            self.bytes += block.bytes();
            self.blocks.push_front(Arc::new(block));
        }
        if self.blocks.len() == count {
            self.coverage = coverage;
        } else if let Some(oldest) = self.blocks.front() {
            self.coverage = coverage;
            self.forget_until(oldest.moment(oldest.head.times.0));
        }
    }

    fn forget_until(&mut self, end: Moment) {
        let gaps = &mut self.coverage.gaps;
        let touched =
            gaps.extract_if(.., |gap| gap.from.is_none_or(|from| from.logical <= end.logical));
        let end = touched.map(|gap| gap.until).fold(end, Moment::max);
        gaps.insert(0, Period { from: None, until: end });
    }
}
