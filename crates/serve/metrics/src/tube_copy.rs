//! The copy of the figures of all tubes, made in slices and kept small.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use beanpole_system::histogram::HistogramFigures;
use beanpole_system::memory::Memory;

/// A copy may take up this part of the memory for connections. For a moment there are two.
const MEMORY_PART: u64 = 8;

/// The name of a tube or pool, with its wait times and run times.
pub(super) type Times = (String, [HistogramFigures; 2]);

/// The name of a tube, its figures, and the rule that holds back its ready jobs.
type Row<'a> = (&'a str, TubeFigures, Option<&'a str>);

/// The figures of a tube, or of several that are added up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TubeFigures {
    /// Jobs, by state.
    pub ready: u64,
    /// As above.
    pub reserved: u64,
    /// As above.
    pub delayed: u64,
    /// As above.
    pub buried: u64,
    /// The total length of the jobs' bodies, if it is known.
    pub bytes: Option<u64>,
    /// Jobs put into it since it exists.
    pub created: u64,
    /// Jobs deleted from it since it exists.
    pub deletes: u64,
    /// Connections that use it.
    pub using: u64,
    /// Connections that watch it.
    pub watching: u64,
    /// Connections that wait for a job from it.
    pub waiting: u64,
    /// How long it stays paused.
    pub pause: Duration,
    /// How long its next ready job has waited.
    pub head_wait: Duration,
}

/// The figures of all tubes at about one moment.
#[derive(Debug)]
pub struct TubeCopy {
    /// Encoded, because most figures are small. One large buffer would be moved when it grows.
    slices: Vec<Vec<u8>>,
    /// The length of all slices, which counts in the memory for connections.
    bytes: u64,
    memory: Arc<Memory>,
    /// The tubes that `dead_letter` rules name: at most one for each pattern with rules.
    pub dead_letter_tubes: BTreeSet<String>,
    /// The wait times and run times of pools, by name. The server bounds their number.
    pub pool_times: Vec<Times>,
    /// The same for tubes.
    pub tube_times: Vec<Times>,
    /// How many runs of each tube with a schedule were skipped, and how many were merged.
    pub missed_runs: Vec<(String, [u64; 2])>,
    /// Tubes for which there was no room.
    pub(super) left_out: u64,
    /// When the copy was begun, as time since the boot of the machine.
    pub(super) at: Duration,
}

impl TubeFigures {
    /// Jobs in all states.
    pub(super) fn jobs(&self) -> u64 {
        self.ready + self.reserved + self.delayed + self.buried
    }

    /// Adds the figures of another tube. Of times, the longer one counts.
    pub(super) fn add(&mut self, other: &Self) {
        self.ready += other.ready;
        self.reserved += other.reserved;
        self.delayed += other.delayed;
        self.buried += other.buried;
        self.bytes = other.bytes.map(|bytes| bytes.saturating_add(self.bytes.unwrap_or(0)));
        self.created += other.created;
        self.deletes += other.deletes;
        self.using += other.using;
        self.watching += other.watching;
        self.waiting += other.waiting;
        self.pause = self.pause.max(other.pause);
        self.head_wait = self.head_wait.max(other.head_wait);
    }
}

impl TubeCopy {
    /// An empty copy that is begun at this time since the boot of the machine.
    pub fn new(at: Duration, memory: Arc<Memory>) -> Self {
        Self {
            slices: Vec::new(),
            bytes: 0,
            memory,
            dead_letter_tubes: BTreeSet::new(),
            pool_times: Vec::new(),
            tube_times: Vec::new(),
            missed_runs: Vec::new(),
            left_out: 0,
            at,
        }
    }

    /// Adds the next tubes, each with the rule that holds back its ready jobs, or counts them if there is no room.
    pub fn add<'a>(&mut self, tubes: impl ExactSizeIterator<Item = Row<'a>>) {
        if self.bytes >= self.memory.connections.limit / MEMORY_PART {
            self.left_out += tubes.len() as u64;
            return;
        }
        let mut slice = Vec::new();
        for tube in tubes {
            postcard::to_extend(&tube, &mut slice).expect("a vector takes everything");
        }
        slice.shrink_to_fit();
        self.bytes += slice.len() as u64;
        self.memory.connections.add(slice.len() as u64);
        self.slices.push(slice);
    }

    /// The tubes, in the slices in which they were added.
    pub(super) fn slices(&self) -> impl Iterator<Item = impl Iterator<Item = Row<'_>>> {
        self.slices.iter().map(|slice| {
            let mut rest = slice.as_slice();
            std::iter::from_fn(move || {
                let (tube, left) = postcard::take_from_bytes(rest).ok()?;
                rest = left;
                Some(tube)
            })
        })
    }
}

impl Drop for TubeCopy {
    fn drop(&mut self) {
        self.memory.connections.remove(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use beanpole_system::memory::BUDGET_FLOOR_BYTES;

    use super::*;

    #[test]
    fn a_copy_returns_what_was_added_and_counts_its_memory() {
        let memory = Arc::new(Memory::new(BUDGET_FLOOR_BYTES, true));
        let mut copy = TubeCopy::new(Duration::ZERO, Arc::clone(&memory));
        let figures = TubeFigures { ready: 3, created: 70_000, ..TubeFigures::default() };
        let tubes = [("mail", figures), ("default", TubeFigures::default()), ("video", figures)];
        copy.add(tubes[..2].iter().map(|&(name, it)| (name, it, None)));
        copy.add(tubes[2..].iter().map(|&(name, it)| (name, it, None)));
        assert_eq!(
            copy.slices().flatten().collect::<Vec<_>>(),
            tubes.map(|(name, it)| (name, it, None))
        );
        assert!((30..70).contains(&memory.connections.used()), "{}", memory.connections.used());
        drop(copy);
        assert_eq!(memory.connections.used(), 0);
    }

    #[test]
    fn a_copy_leaves_out_what_has_no_room() {
        let memory = Arc::new(Memory::new(BUDGET_FLOOR_BYTES, true));
        let mut copy = TubeCopy::new(Duration::ZERO, Arc::clone(&memory));
        let name = "n".repeat(200);
        let slice = vec![(name.as_str(), TubeFigures::default()); 1000];
        for _ in 0..20 {
            copy.add(slice.iter().map(|&(name, it)| (name, it, None)));
        }
        let there = copy.slices().flatten().count() as u64;
        assert!((1000..10_000).contains(&there), "{there}");
        assert_eq!(there + copy.left_out, 20_000);
    }
}
