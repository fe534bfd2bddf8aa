//! Finds and reads records and bodies of a set. Any number of threads may do so.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use std::sync::atomic::AtomicU64;

use bytes::Bytes;

use super::active::{ActiveRun, Found, Handle};
use super::set::RunSet;
use super::{BodyPointer, Group, Place, RunUid};
use beanpole_storage::error::{Fault, Part, StorageError};

/// The next record of a run in a merge: its place, the serial of the run, and its ordinal. Without an
/// ordinal the run has not been read, and the place is a lower bound.
type Head = Reverse<(Place, u64, Option<u32>)>;

impl RunSet {
    /// The number of untaken records.
    pub fn records(&self) -> u64 {
        self.runs.values().map(|active| u64::from(active.tombstones.untaken())).sum()
    }

    /// The untaken record with this id. Usually reads a page of ids and a block; only the block if
    /// [`first`](Self::first) has just returned the record.
    ///
    /// # Errors
    /// `Fault::Damaged`, or an error of the disk.
    pub fn find(&self, id: u64) -> Result<Option<Found>, StorageError> {
        if let Some(found) = self.find_recent(id)? {
            return Ok(Some(found));
        }
        for serial in self.spans.of(id) {
            let active = &self.runs[&serial];
            let ordinal = active.run.find(id)?;
            if let Some(ordinal) = ordinal.filter(|ordinal| !active.tombstones.is_taken(*ordinal)) {
                return self.found(Handle { serial, ordinal }).map(Some);
            }
        }
        Ok(None)
    }

    /// Announces that these ids will be looked up, so that the disk reads the pages for all of them
    /// at the same time. Ignores errors: the lookups will report them.
    pub fn expect(&self, ids: &[u64]) {
        let runs = |id| self.spans.of(id).map(|serial| &self.runs[&serial]);
        for &id in ids {
            runs(id).for_each(|active| active.run.expect_id(id));
        }
        for &id in ids {
            for active in runs(id) {
                if let Ok(Some(ordinal)) = active.run.find(id) {
                    active.run.expect_record(ordinal);
                }
            }
        }
    }

    /// The place of the first untaken record of a group.
    ///
    /// # Errors
    /// As [`find`](Self::find).
    pub fn first(&self, group: Group) -> Result<Option<Place>, StorageError> {
        self.cursors.first(&self.runs, group)
    }

    /// The untaken records of a group after `place`, or from the start, in sort order; at most
    /// `limit`.
    ///
    /// # Errors
    /// As [`find`](Self::find).
    pub fn after(
        &self,
        group: Group,
        place: Option<Place>,
        limit: usize,
    ) -> Result<Vec<Found>, StorageError> {
        let is_before = |other: &Place| match place {
            Some(place) => *other <= place,
            None => *other < group.start(),
        };
        // A run is read when its turn comes: a long first-in, first-out queue has thousands.
        let runs =
            self.runs.iter().filter(|(_, it)| it.may_have(group) && !is_before(&it.run.last));
        let mut heads: BinaryHeap<Head> =
            runs.map(|(serial, it)| Reverse((it.run.first, *serial, None))).collect();
        let mut found = Vec::new();
        while found.len() < limit {
            let Some(Reverse((_, serial, ordinal))) = heads.pop() else { break };
            let active = &self.runs[&serial];
            let next = match ordinal {
                None => active.run.partition(is_before)?,
                Some(ordinal) => {
                    found.push(self.found(Handle { serial, ordinal })?);
                    ordinal + 1
                }
            };
            heads.extend(active.head(serial, next, group)?);
        }
        Ok(found)
    }

    /// The groups that have untaken records, and their numbers. Reads an index page and a block for
    /// each group in each run.
    ///
    /// # Errors
    /// As [`find`](Self::find).
    pub fn groups(&self) -> Result<BTreeMap<Group, u64>, StorageError> {
        let mut counts = BTreeMap::new();
        for active in self.runs.values() {
            let mut start = 0;
            while let Some(ordinal) = active.tombstones.next_untaken(start) {
                let group = active.run.place(ordinal)?.group;
                start = active.run.partition(|place| *place <= group.end())?;
                let count = active.tombstones.untaken_in(ordinal..start);
                *counts.entry(group).or_default() += u64::from(count);
            }
        }
        Ok(counts)
    }

    /// Reads a body that was not let go, and checks its checksum.
    ///
    /// # Errors
    /// `Fault::Damaged`, or an error of the disk; `Fault::Missing` when the set does not have
    /// the file.
    pub fn body(&self, at: &BodyPointer) -> Result<Bytes, StorageError> {
        match self.needed.get(&at.file) {
            Some(part) => part.run.body(&self.files, at),
            None => Err(Part::Run.fault(self.files.path(at.file), Fault::Missing)),
        }
    }

    /// Reads a file of the set and checks its checksum, which may take long. A file that is not
    /// durable yet is not checked.
    ///
    /// # Errors
    /// `Fault::Damaged`, or an error of the disk; `Fault::Missing` when the set does not have
    /// the file.
    pub fn verify(&self, uid: RunUid) -> Result<(), StorageError> {
        match self.needed.get(&uid) {
            Some(part) => part.run.file().map_or(Ok(()), |file| file.verify(&AtomicU64::new(0))),
            None => Err(Part::Run.fault(self.files.path(uid), Fault::Missing)),
        }
    }

    /// Reads the indexes and the records of a durable file of the set, without the bodies.
    ///
    /// # Errors
    /// As [`verify`](Self::verify).
    pub fn verify_records(&self, uid: RunUid) -> Result<(), StorageError> {
        match self.needed.get(&uid) {
            Some(part) => part.run.file().map_or(Ok(()), |file| file.verify_records()),
            None => Err(Part::Run.fault(self.files.path(uid), Fault::Missing)),
        }
    }

    /// The untaken record with this id, if [`first`](Self::first) has recently returned it.
    fn find_recent(&self, id: u64) -> Result<Option<Found>, StorageError> {
        let is_there = |handle: &Handle| {
            let active = self.runs.get(&handle.serial);
            active.is_some_and(|active| !active.tombstones.is_taken(handle.ordinal))
        };
        let Some(handle) = self.cursors.recent(id).filter(is_there) else { return Ok(None) };
        self.found(handle).map(|found| Some(found).filter(|found| found.place.id == id))
    }

    fn found(&self, handle: Handle) -> Result<Found, StorageError> {
        let stored = self.runs[&handle.serial].run.record(handle.ordinal)?;
        Ok(Found { place: stored.place, facts: stored.facts, body: stored.body, handle })
    }
}

impl ActiveRun {
    /// The first untaken record from `ordinal` on, if it is in the group.
    fn head(&self, serial: u64, ordinal: u32, group: Group) -> Result<Option<Head>, StorageError> {
        let Some(ordinal) = self.tombstones.next_untaken(ordinal) else { return Ok(None) };
        let place = self.run.place(ordinal)?;
        Ok((place.group == group).then_some(Reverse((place, serial, Some(ordinal)))))
    }
}
