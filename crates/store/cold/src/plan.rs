//! Decides which runs are compacted, and when.
//!
//! The number of overlapping runs is limited, not the number of runs: the runs of a first-in,
//! first-out queue do not overlap, and compacting them would be useless. Eight runs of similar size
//! are compacted at once, so a record is copied only once while its run grows by a factor of eight.
//!
//! Runs can overlap in two ways: by place, which slows down reading a tube in order, and by id,
//! which slows down every lookup. Jobs that are evicted in priority order overlap only by id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::RunUid;
use super::active::ActiveRun;
use super::reader::RunFile;
use super::run::Run;
use super::set::RunSet;

/// The most runs that may overlap at one place, or at one id.
pub const OVERLAP_MAX: usize = 16;

/// The number of runs that are compacted at once.
pub const COMPACTION_RUNS: usize = 8;

/// The most records that a compaction may write: its indexes are in memory, and the tombstones of
/// records that are taken meanwhile have to be added.
pub const COMPACTION_RECORDS_MAX: u64 = 8_000_000;

/// A compaction moves at most so many bytes of bodies, or twice the bytes of the records that it
/// copies, if that is more.
pub const MOVED_BYTES_MAX: u64 = 256 << 20;

/// The first tier has the runs with up to eight times this many records. Those that an eviction
/// writes are in it, and eight of them together are not.
const TIER_RECORDS: u64 = 1 << 11;

/// Runs with fewer records are not rewritten only because records were taken.
const REWRITTEN_RECORDS_MIN: u64 = 1 << 16;

/// Bodies are moved when this part of all bytes of bodies is dead, in files that are mostly dead.
const DEAD_PART: u64 = 8;

/// A compaction may use this part of the spare disk space, so that no puts are refused because of
/// it.
const ROOM_PART: u64 = 2;

/// The input of a compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactionPlan {
    /// The serials of the runs.
    pub(super) inputs: Vec<u64>,
    /// The files whose bodies are moved.
    pub(super) rewrites: BTreeSet<RunUid>,
}

impl CompactionPlan {
    /// Whether the compaction reads bodies, and not only records.
    pub fn moves_bodies(&self) -> bool {
        !self.rewrites.is_empty()
    }
}

impl RunSet {
    /// The next compaction; `None` if none is needed, one is running, or it would need too much of
    /// the [spare disk space](Self::measured).
    pub fn plan_compaction(&self) -> Option<CompactionPlan> {
        if self.compaction.is_some() {
            return None;
        }
        let room = self.room.spare_bytes / ROOM_PART;
        let fits = |plan: &CompactionPlan| self.compaction_bytes(plan) <= room;
        self.plan_abandoned().filter(fits).or_else(|| self.plan_any_compaction().filter(fits))
    }

    /// The most disk space that a compaction needs, bytes: for bodies, records, and the sorting of
    /// ids.
    pub(super) fn compaction_bytes(&self, plan: &CompactionPlan) -> u64 {
        let records = plan.inputs.iter().map(|serial| {
            let file = self.runs[serial].run.file().expect("a plan is of durable runs");
            file.records_bytes() * 2
        });
        let bodies = plan.rewrites.iter().map(|uid| self.needed[uid].live.bytes);
        records.chain(bodies).sum()
    }

    /// Chooses a run that has records or bodies in an [abandoned](Self::abandon) file.
    fn plan_abandoned(&self) -> Option<CompactionPlan> {
        let uid = self.abandoned.iter().filter(|uid| self.needed.contains_key(uid));
        uid.copied().find_map(|uid| {
            let uses = |file: Arc<RunFile>| file.uid() == uid || file.references().contains(&uid);
            let (serial, _) = self.runs.iter().find(|(_, it)| it.run.file().is_some_and(uses))?;
            Some(CompactionPlan { inputs: vec![*serial], rewrites: [uid].into() })
        })
    }

    fn plan_any_compaction(&self) -> Option<CompactionPlan> {
        let durable = self.runs.iter().filter(|(_, active)| active.run.file().is_some());
        let durable: BTreeMap<u64, &ActiveRun> =
            durable.map(|(serial, it)| (*serial, it)).collect();
        let records_only = |inputs| CompactionPlan { inputs, rewrites: BTreeSet::new() };
        let overlap = plan_overlap(&durable, |run| (run.first, run.last))
            .or_else(|| plan_overlap(&durable, Run::ids))
            .map(records_only);
        overlap.or_else(|| self.plan_moving(&durable)).or_else(|| {
            let mostly_taken = plan_mostly_taken(&durable);
            (!mostly_taken.is_empty()).then(|| records_only(mostly_taken))
        })
    }

    /// The files whose bodies are mostly dead, each with its live bytes, and the dead bytes of all of them. `None` if moving
    /// the live bodies would free too little.
    pub fn wasted_files(&self) -> Option<(BTreeMap<RunUid, u64>, u64)> {
        let (mut all, mut dead, mut wasted) = (0, 0, BTreeMap::new());
        for (uid, part) in &self.needed {
            let bytes = part.run.bodies_bytes();
            all += bytes;
            if part.run.file().is_some() && part.live.bytes < bytes / 2 {
                dead += bytes - part.live.bytes;
                wasted.insert(*uid, part.live.bytes);
            }
        }
        (dead > 0 && dead >= all / DEAD_PART).then_some((wasted, dead))
    }

    /// Chooses a run with bodies in files that are mostly dead.
    fn plan_moving(&self, durable: &BTreeMap<u64, &ActiveRun>) -> Option<CompactionPlan> {
        let (wasted, _) = self.wasted_files()?;
        let wasted_by = |active: &ActiveRun| -> Vec<RunUid> {
            let file = active.run.file().expect("only durable runs were given");
            let files = file.references().iter().copied().chain([active.run.uid]);
            files.filter(|uid| wasted.contains_key(uid)).collect()
        };
        let refers = durable.iter().map(|(serial, active)| (wasted_by(active), *serial));
        let (mut files, serial) = refers.max_by_key(|(files, _)| files.len())?;
        files.sort_by_key(|uid| wasted[uid]);
        let file = durable[&serial].run.file().expect("only durable runs were given");
        let moved_max = MOVED_BYTES_MAX.max(file.records_bytes() * 2);
        let (mut rewrites, mut moved) = (BTreeSet::new(), 0);
        for uid in files {
            moved += wasted[&uid];
            if rewrites.is_empty() || moved <= moved_max {
                rewrites.insert(uid);
            }
        }
        (!rewrites.is_empty()).then(|| CompactionPlan { inputs: vec![serial], rewrites })
    }
}

/// Chooses runs whose ranges overlap at one key, if there are too many.
fn plan_overlap<K: Copy + Ord>(
    durable: &BTreeMap<u64, &ActiveRun>,
    range: fn(&Run) -> (K, K),
) -> Option<Vec<u64>> {
    let deepest = deepest_overlap(durable, range);
    if deepest.len() <= OVERLAP_MAX {
        return None;
    }
    let mut by_size: Vec<_> =
        deepest.iter().map(|serial| (durable[serial].untaken(), *serial)).collect();
    by_size.sort_unstable();
    let mut tiers: BTreeMap<u32, Vec<(u64, u64)>> = BTreeMap::new();
    for run in &by_size {
        tiers.entry(tier(run.0)).or_default().push(*run);
    }
    // The smallest ones, if there are not eight of similar size.
    let chosen = tiers.into_values().find(|runs| runs.len() >= COMPACTION_RUNS).unwrap_or(by_size);
    let mut records = 0;
    let fits = |run: &&(u64, u64)| {
        records += run.0;
        records <= COMPACTION_RECORDS_MAX
    };
    let inputs: Vec<_> =
        chosen.iter().take(COMPACTION_RUNS).take_while(fits).map(|(_, serial)| *serial).collect();
    (inputs.len() > 1).then_some(inputs)
}

/// The runs at the key where the most overlap.
fn deepest_overlap<K: Copy + Ord>(
    durable: &BTreeMap<u64, &ActiveRun>,
    range: fn(&Run) -> (K, K),
) -> BTreeSet<u64> {
    // At the same key, starts sort before ends, since runs that share a key overlap.
    let mut ends: Vec<(K, bool, u64)> = Vec::with_capacity(durable.len() * 2);
    for (&serial, active) in durable {
        let (first, last) = range(&active.run);
        ends.extend([(first, false, serial), (last, true, serial)]);
    }
    ends.sort_unstable();
    let (mut open, mut deepest) = (BTreeSet::new(), BTreeSet::new());
    for (position, &(_, is_end, serial)) in ends.iter().enumerate() {
        if is_end {
            open.remove(&serial);
            continue;
        }
        open.insert(serial);
        // The overlap is only copied at its local maximum: before the next end.
        let falls = ends.get(position + 1).is_some_and(|(_, is_end, _)| *is_end);
        if falls && open.len() > deepest.len() {
            deepest.clone_from(&open);
        }
    }
    deepest
}

/// Chooses large runs of which three in four records are taken.
fn plan_mostly_taken(durable: &BTreeMap<u64, &ActiveRun>) -> Vec<u64> {
    let mostly_taken = durable.iter().filter(|(_, active)| {
        let records = u64::from(active.tombstones.records());
        records >= REWRITTEN_RECORDS_MIN && active.untaken() < records / 4
    });
    mostly_taken.map(|(serial, _)| *serial).take(COMPACTION_RUNS).collect()
}

impl ActiveRun {
    fn untaken(&self) -> u64 {
        u64::from(self.tombstones.untaken())
    }
}

fn tier(records: u64) -> u32 {
    (records / TIER_RECORDS).max(1).ilog(COMPACTION_RUNS as u64)
}
