//! Finds and reads records and bodies of a set. Any number of threads may do so.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::active::{ActiveRun, Found, Handle};
use super::reader::RunFile;
use super::run::Run;
use super::set::RunSet;
use super::{BodyPointer, Group, Place, RunUid};
use beanpole_wal::error::{Fault, Part, StorageError};

/// The number of ids whose pages are read in parallel. More would use the disk better, but would
/// search for ids that the successors of earlier ones reveal for free.
const PREFETCH_IDS: usize = 32;

/// The most runs in which the beginning of a group is read in parallel.
const PREFETCH_RUNS: usize = 64;

/// The next record of a run in a merge: its place, the serial of the run, and its ordinal. Without an
/// ordinal the run has not been read, and the place is a lower bound.
type Head = Reverse<(Place, u64, Option<u32>)>;

impl RunSet {
    /// The number of untaken records.
    pub fn records(&self) -> u64 {
        self.runs.values().map(|active| u64::from(active.tombstones.untaken())).sum()
    }

    /// The number of pages and blocks that lookups have read because they were not cached.
    pub fn page_reads(&self) -> u64 {
        self.files.page_reads.load(Ordering::Relaxed)
    }

    /// The untaken record with this id. Reads a page of ids in each run that may have it, and a
    /// block; only the block if the record was recently listed or [expected](Self::expect).
    ///
    /// # Errors
    /// `Fault::Damaged`, or an error of the disk.
    pub fn find(&self, id: u64) -> Result<Option<Found>, StorageError> {
        let handle = match self.hinted(id) {
            Some(handle) => Some(handle),
            None => {
                if self.spans.of(id).nth(1).is_some() {
                    self.expect_id(id);
                }
                self.search(id)?
            }
        };
        handle.map(|handle| self.found(handle)).transpose()
    }

    /// Locates records that will be looked up, with parallel reads. Ignores errors: the lookups
    /// will report them.
    ///
    /// Bulk commands name jobs in sort order, so the successor of one record is usually among the
    /// next ids. This keeps them cheap on followers and in a replay, where nothing was listed.
    pub fn expect(&self, ids: &[u64]) {
        let mut unknown = Vec::with_capacity(PREFETCH_IDS);
        for &id in ids {
            match self.hinted(id) {
                Some(handle) => self.hint_with_successor(id, handle),
                None => unknown.push(id),
            }
            if unknown.len() == PREFETCH_IDS {
                self.prefetch(&unknown);
                unknown.clear();
            }
        }
        self.prefetch(&unknown);
    }

    /// Has the system read, in parallel, where a group begins in the oldest runs that may have it.
    pub fn expect_group(&self, group: Group) {
        let runs = self.runs.values().filter(|it| it.may_have(group));
        let files: Vec<_> = runs.filter_map(|it| it.run.file()).take(PREFETCH_RUNS).collect();
        // A run that begins with the group has nothing before it, so its first record counts too.
        for file in files.iter().filter(|it| it.first() >= Some(group.start())) {
            file.expect_entry(0);
        }
        RunFile::expect_partitions(&files, |place| *place < group.start());
        for file in files.iter().filter(|it| it.first() >= Some(group.start())) {
            file.expect_record(0);
        }
    }

    /// All records that are untaken now, run by run, so that each block is read once.
    pub fn scan(&self) -> impl Iterator<Item = Result<Found, StorageError>> + use<> {
        let runs = self.runs.iter();
        let runs: Vec<_> =
            runs.map(|(serial, it)| (*serial, it.run.clone(), it.tombstones.clone())).collect();
        runs.into_iter().flat_map(|(serial, run, tombstones)| {
            let first = tombstones.next_untaken(0);
            let ordinals = std::iter::successors(first, move |it| tombstones.next_untaken(it + 1));
            ordinals.map(move |ordinal| read(&run, Handle { serial, ordinal }))
        })
    }

    /// The place of the first untaken record of a group.
    ///
    /// # Errors
    /// As [`find`](Self::find).
    pub fn first(&self, group: Group) -> Result<Option<Place>, StorageError> {
        let Some((place, handle)) = self.cursors.first(&self.runs, group)? else { return Ok(None) };
        let groups = self.cursors.groups();
        let mut hints = self.hints.lock();
        hints.groups = groups;
        hints.insert(place.id, handle);
        Ok(Some(place))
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
        let begun = runs.clone().filter(|(_, it)| is_before(&it.run.first));
        let begun: Vec<_> = begun.filter_map(|(_, it)| it.run.file()).collect();
        RunFile::expect_partitions(&begun, is_before);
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
        let mut hints = self.hints.lock();
        found.iter().for_each(|found| hints.insert(found.place.id, found.handle));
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
        self.needed_run(at.file)?.body(&self.files, at)
    }

    /// Reads a range within a body that was not let go. The checksum covers the whole body, so it is not checked.
    ///
    /// # Errors
    /// As [`body`](Self::body).
    ///
    /// # Panics
    /// When the range is not within the body.
    pub fn body_range(&self, at: &BodyPointer, range: Range<usize>) -> Result<Bytes, StorageError> {
        assert!(range.end <= at.length as usize, "{range:?} is not within {at:?}");
        match self.is_durable(at.file) {
            true => self.files.body_range(at, range),
            false => self.body(at).map(|body| body.slice(range)),
        }
    }

    /// Has the system begin to read a body.
    pub fn expect_body(&self, at: &BodyPointer) {
        if self.is_durable(at.file) {
            self.files.expect_body(at);
        }
    }

    fn is_durable(&self, uid: RunUid) -> bool {
        self.needed.get(&uid).is_some_and(|part| part.run.file().is_some())
    }

    /// Reads a file of the set and checks its checksum, which may take long. A file that is not
    /// durable yet is not checked.
    ///
    /// # Errors
    /// `Fault::Damaged`, or an error of the disk; `Fault::Missing` when the set does not have
    /// the file.
    pub fn verify(&self, uid: RunUid) -> Result<(), StorageError> {
        self.needed_run(uid)?.file().map_or(Ok(()), |file| file.verify(&AtomicU64::new(0)))
    }

    /// Reads the indexes and the records of a durable file of the set, without the bodies.
    ///
    /// # Errors
    /// As [`verify`](Self::verify).
    pub fn verify_records(&self, uid: RunUid) -> Result<(), StorageError> {
        self.needed_run(uid)?.file().map_or(Ok(()), |file| file.verify_records())
    }

    fn needed_run(&self, uid: RunUid) -> Result<&Run, StorageError> {
        let missing = || Part::Run.fault(self.files.path(uid), Fault::Missing);
        Ok(&self.needed.get(&uid).ok_or_else(missing)?.run)
    }

    /// The location of an untaken record, if a valid hint has it.
    fn hinted(&self, id: u64) -> Option<Handle> {
        let handle = self.hints.lock().get(id)?;
        let active = self.runs.get(&handle.serial)?;
        (!active.tombstones.is_taken(handle.ordinal)).then_some(handle)
    }

    /// The location of an untaken record according to the id indexes.
    fn search(&self, id: u64) -> Result<Option<Handle>, StorageError> {
        for serial in self.spans.of(id) {
            let active = &self.runs[&serial];
            let ordinal = active.run.find(id)?;
            if let Some(ordinal) = ordinal.filter(|ordinal| !active.tombstones.is_taken(*ordinal)) {
                return Ok(Some(Handle { serial, ordinal }));
            }
        }
        Ok(None)
    }

    /// Has the system read the pages that [`search`](Self::search) needs in parallel.
    fn expect_id(&self, id: u64) {
        let files = self.spans.of(id).filter_map(|serial| self.runs[&serial].run.file());
        files.for_each(|file| file.expect_id(id));
    }

    fn prefetch(&self, ids: &[u64]) {
        ids.iter().for_each(|id| self.expect_id(*id));
        let found: Vec<(u64, Handle)> =
            ids.iter().filter_map(|&id| Some((id, self.search(id).ok()??))).collect();
        let durable = found
            .iter()
            .filter_map(|(_, it)| Some((self.runs[&it.serial].run.file()?, it.ordinal)));
        durable.clone().for_each(|(file, ordinal)| file.expect_entry(ordinal));
        durable.for_each(|(file, ordinal)| file.expect_record(ordinal));
        for (id, handle) in found {
            self.hint_with_successor(id, handle);
        }
    }

    fn hint_with_successor(&self, id: u64, handle: Handle) {
        self.hints.lock().insert(id, handle);
        let active = &self.runs[&handle.serial];
        if let Some(ordinal) = active.tombstones.next_untaken(handle.ordinal + 1)
            && let Ok(place) = active.run.place(ordinal)
        {
            self.hints.lock().insert(place.id, Handle { ordinal, ..handle });
        }
    }

    fn found(&self, handle: Handle) -> Result<Found, StorageError> {
        read(&self.runs[&handle.serial].run, handle)
    }
}

fn read(run: &Run, handle: Handle) -> Result<Found, StorageError> {
    let stored = run.record(handle.ordinal)?;
    Ok(Found { place: stored.place, facts: stored.facts, body: stored.body, handle })
}

impl ActiveRun {
    /// The first untaken record from `ordinal` on, if it is in the group.
    fn head(&self, serial: u64, ordinal: u32, group: Group) -> Result<Option<Head>, StorageError> {
        let Some(ordinal) = self.tombstones.next_untaken(ordinal) else { return Ok(None) };
        let place = self.run.place(ordinal)?;
        Ok((place.group == group).then_some(Reverse((place, serial, Some(ordinal)))))
    }
}
