//! A set on a full disk.
//!
//! Runs that cannot be written stay in memory. A checkpoint cannot wait for them, because only a
//! checkpoint frees space. So the caller takes their records out of the set again
//! ([`RunSet::unwritten`]).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::compaction::Compaction;
use super::record::{Place, RunUid};
use super::run::Run;
use super::set::{DiskRoom, RunSet};

/// A run's file is not longer than the run in memory. A failed run is tried again when there is
/// space for that and so many bytes more.
const MARGIN_BYTES: u64 = 1 << 20;

/// Records and bodies that are only in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unwritten {
    /// The ids of untaken records, the last in sort order first.
    pub ids: Vec<u64>,
    /// The files that are not durable. They may also have bodies of other records.
    pub files: BTreeSet<RunUid>,
}

/// A checkpoint lists a run file in so many bytes, and a bit for each record.
const LISTED_BYTES: u64 = 96;

/// What a set has on the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUse {
    /// The untaken records.
    pub records: u64,
    /// The most that its list takes in a checkpoint, bytes.
    pub listed_bytes: u64,
    /// The files that it needs, bytes.
    pub needed_bytes: u64,
    /// The files that it no longer needs, as far as their size is known, bytes.
    pub dropped_bytes: u64,
}

impl RunSet {
    /// Adds up its files.
    pub fn disk_use(&self) -> DiskUse {
        let bytes = |run: &Arc<Run>| run.file().map_or(0, |file| file.footer.file_bytes);
        let listed = |run: &Run| LISTED_BYTES + u64::from(run.records) / 8;
        DiskUse {
            records: self.runs.values().map(|it| u64::from(it.tombstones.untaken())).sum(),
            listed_bytes: self.needed.values().map(|it| listed(&it.run)).sum(),
            needed_bytes: self.needed.values().map(|it| bytes(&it.run)).sum(),
            dropped_bytes: self.dropped.values().flatten().map(bytes).sum(),
        }
    }

    /// Reports the free space of the disk. Runs for which it was too full are tried again when
    /// there is enough, and a compaction is aborted when there is no spare space.
    pub fn measured(&mut self, room: DiskRoom) {
        self.room = room;
        if room.free_bytes >= self.no_room_for.saturating_add(MARGIN_BYTES) {
            self.no_room_for = 0;
        }
        if room.spare_bytes == 0
            && let Some(compaction) = &self.compaction
        {
            compaction.abort();
        }
    }

    /// Whether the disk was too full for a run, and no free space was reported since.
    pub fn is_out_of_room(&self) -> bool {
        self.no_room_for > 0
    }

    /// The disk space that will be needed, bytes: for runs that are not durable, and for the
    /// current compaction.
    pub fn needed_bytes(&self) -> (u64, u64) {
        let sealed = self.sealed.lock();
        let waiting =
            sealed.iter().filter(|run| run.file().is_none() && self.needed.contains_key(&run.uid));
        let runs = waiting.map(|run| run.resident_bytes().1 as u64).sum();
        (runs, self.compaction.as_ref().map_or(0, Compaction::bytes_left))
    }

    /// The contents of runs that are not durable, with at most `ids_max` ids. It is complete: no
    /// record of another run has its body there.
    pub fn unwritten(&self, ids_max: usize) -> Unwritten {
        let mut unwritten = Unwritten::default();
        let mut places: Vec<Place> = Vec::new();
        for (uid, part) in self.needed.iter().filter(|(_, part)| part.run.file().is_none()) {
            unwritten.files.insert(*uid);
            let Some(active) = part.serial.map(|serial| &self.runs[&serial]) else { continue };
            let untaken = (0..active.run.records).filter(|at| !active.tombstones.is_taken(*at));
            // An error means that the run has become durable meanwhile. Its records may stay.
            let found = untaken.rev().take(ids_max).map_while(|at| active.run.place(at).ok());
            places.extend(found);
        }
        places.sort_unstable_by(|one, other| other.cmp(one));
        places.truncate(ids_max);
        unwritten.ids = places.iter().map(|place| place.id).collect();
        unwritten
    }
}
