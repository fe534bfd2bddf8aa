//! The set of all runs, and the tombstones of their taken records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use super::active::{ActiveRun, Found, Handle, NeededFile};
use super::compaction::Compaction;
use super::cursors::Cursors;
use super::files::{Files, RunOptions};
use super::hints::Hints;
use super::record::{BodyPointer, Group, Place, Record, RecordBody, RunUid};
use super::run::{self, Run};
use super::sealed::Sealed;
use super::spans::Spans;
use super::state::{Live, RunState};
use super::tombstones::Tombstones;
use beanpole_wal::error::{Fault, Part, StorageError};

/// The group of records that exist only for their bodies. They are never looked up.
const BODIES_GROUP: Group = Group { tube: 0, kind: u8::MAX };

/// The free space of the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskRoom {
    /// The free space, bytes.
    pub free_bytes: u64,
    /// The part of it that is not reserved, bytes.
    pub spare_bytes: u64,
}

impl Default for DiskRoom {
    /// Unlimited, until the disk is measured.
    fn default() -> Self {
        Self { free_bytes: u64::MAX, spare_bytes: u64::MAX }
    }
}

/// All cold records of a member. Any number of threads can read it.
///
/// A body exists from the moment its record is sealed until it is [let go](Self::let_go). Taking
/// the record does not remove the body, so that the record can be sealed again without writing the
/// body again.
pub struct RunSet {
    pub(super) options: RunOptions,
    pub(super) files: Arc<Files>,
    /// Runs with untaken records, by their serials, which only grow.
    pub(super) runs: BTreeMap<u64, ActiveRun>,
    /// Runs that may not be durable yet.
    pub(super) sealed: Mutex<Vec<Arc<Run>>>,
    /// The range of ids of each run.
    pub(super) spans: Spans,
    /// The files with untaken records or needed bodies.
    pub(super) needed: BTreeMap<RunUid, NeededFile>,
    /// Files that the set does not need, but that may still be on the disk. With the run if this
    /// process has made it, because it may still be written.
    pub(super) dropped: BTreeMap<RunUid, Option<Arc<Run>>>,
    /// Damaged files that compactions empty.
    pub(super) abandoned: BTreeSet<RunUid>,
    pub(super) cursors: Cursors,
    pub(super) hints: Mutex<Hints>,
    /// Files that frozen sets and transfers hold.
    pub(super) held: Mutex<Vec<Weak<BTreeSet<RunUid>>>>,
    pub(super) compaction: Option<Compaction>,
    /// Unfinished compactions of sets that this one has replaced.
    pub(super) aborted: Vec<Compaction>,
    pub(super) room: DiskRoom,
    /// The size of the run for which the disk had no space at the last attempt; 0 if there was
    /// space.
    pub(super) no_room_for: u64,
    serial: u64,
    uids: u64,
}

impl RunSet {
    /// Opens the files that a checkpoint lists. Reads only their feet and summaries, about 6 bytes
    /// for each hundred records. Changes nothing on the disk: [`claim`](Self::claim) must be called
    /// before records are sealed.
    ///
    /// # Errors
    /// When a listed file is missing or damaged, or an error of the disk.
    pub fn open(options: RunOptions, listed: Vec<RunState>) -> Result<Self, StorageError> {
        Self::open_arrived(options, listed, &BTreeSet::new())
    }

    /// Like [`open`](Self::open), with [received](super::Exchange::begin) files that do not have their
    /// final names yet.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_arrived(
        options: RunOptions,
        listed: Vec<RunState>,
        arrived: &BTreeSet<RunUid>,
    ) -> Result<Self, StorageError> {
        let files = Files::new(&options);
        files.arriving.lock().clone_from(arrived);
        let mut set = Self {
            files: Arc::new(files),
            runs: BTreeMap::new(),
            sealed: Mutex::default(),
            spans: Spans::default(),
            needed: BTreeMap::new(),
            dropped: BTreeMap::new(),
            abandoned: BTreeSet::new(),
            cursors: Cursors::new(options.cursor_bytes_max),
            hints: Mutex::default(),
            held: Mutex::default(),
            compaction: None,
            aborted: Vec::new(),
            room: DiskRoom::default(),
            no_room_for: 0,
            serial: 0,
            uids: 0,
            options,
        };
        for state in listed {
            set.open_file(state)?;
        }
        Ok(set)
    }

    /// Adds records as a new run. They can be found at once; their memory is free once the
    /// background writer has written them. A record may refer to a body that [is in the
    /// set](RecordBody::At). If the file of that body is not durable yet, the body moves to the new
    /// run, because no file may refer to one that may never be written.
    ///
    /// # Panics
    /// When there are no records, an id occurs twice or is in another sealed run, or a body is in a
    /// file that the set does not have.
    pub fn seal(&mut self, mut records: Vec<Record>) -> RunUid {
        assert!(!records.is_empty(), "a run has a record at least");
        self.check_new(&records);
        self.bring_bodies(&mut records);
        let uid = self.next_uid();
        let mut live = Live::default();
        for record in &records {
            if let RecordBody::Given(body) = &record.body {
                live.add(u32::try_from(body.len()).expect("a body is shorter than 4 GiB"));
            }
        }
        let run = Arc::new(Run::sealed(uid, Sealed::new(uid, records)));
        self.add(run, live, None);
        self.submit_waiting();
        uid
    }

    /// Adds bodies without records, each with an id. Returns their locations in the same order. A
    /// body stays until it is let go, or a record is sealed with it and takes it over.
    ///
    /// # Panics
    /// When there are no bodies, one is empty, or an id occurs twice.
    pub fn seal_bodies(&mut self, bodies: Vec<(u64, Bytes)>) -> Vec<BodyPointer> {
        let ids: Vec<u64> = bodies.iter().map(|(id, _)| *id).collect();
        let mut live = Live::default();
        let record = |(id, body): (u64, Bytes)| {
            assert!(!body.is_empty(), "the body of {id} is empty");
            live.add(u32::try_from(body.len()).expect("a body is shorter than 4 GiB"));
            let place = Place { group: BODIES_GROUP, order: 0, id };
            Record { place, facts: Bytes::new(), body: RecordBody::Given(body) }
        };
        let records = bodies.into_iter().map(record).collect();
        let uid = self.next_uid();
        let sealed = Sealed::new(uid, records);
        let find = |id: &u64| {
            let ordinal = sealed.find(*id).expect("it was just sealed");
            sealed.records()[ordinal as usize].body
        };
        let places = ids.iter().map(find).collect();
        let run = Arc::new(Run::sealed(uid, sealed));
        let mut tombstones = Tombstones::new(run.records);
        (0..run.records).for_each(|ordinal| tombstones.take(ordinal));
        self.add(run, live, Some(tombstones));
        self.submit_waiting();
        places
    }

    /// Passes all waiting sealed runs to the background writer. Returns the errors of the last
    /// attempts. Failed runs are tried again at once, or, if the disk was full, when there is
    /// [free space](Self::measured). Until they are written they are read from memory.
    pub fn write_sealed(&mut self) -> Vec<StorageError> {
        let mut failures = Vec::new();
        let mut no_room_for = self.no_room_for;
        for run in self.known_runs() {
            let Some(failure) = run.take_failure() else { continue };
            if failure.is_full() {
                no_room_for = no_room_for.max(run.resident_bytes().1 as u64);
            }
            failures.push(failure);
        }
        self.no_room_for = no_room_for;
        self.submit_waiting();
        failures
    }

    /// Like [`write_sealed`](Self::write_sealed), for a caller that cannot continue until runs are
    /// written: it tries even if the disk was full. Returns the number of runs that are not durable
    /// yet.
    ///
    /// # Errors
    /// The error of a failed run, or `Fault::NoWriter`.
    pub fn press_writer(&mut self) -> Result<usize, StorageError> {
        self.no_room_for = 0;
        if let Some(error) = self.write_sealed().pop() {
            return Err(error);
        }
        match self.sealed_runs() {
            waiting if waiting > 0 && self.options.background.has_ended() => {
                Err(Part::Run.fault(&self.files.dir, Fault::NoWriter))
            }
            waiting => Ok(waiting),
        }
    }

    /// The number of runs that are not durable yet.
    pub fn sealed_runs(&self) -> usize {
        let mut sealed = self.sealed.lock();
        sealed.retain(|run| run.file().is_none() && self.needed.contains_key(&run.uid));
        sealed.len()
    }

    /// Takes a record out of the set. Returns the location of its body, which a compaction may have
    /// moved since the record was found. The body stays until it is let go.
    ///
    /// # Errors
    /// As [`find`](Self::find), which is called if the record was moved.
    ///
    /// # Panics
    /// When the record was already taken.
    pub fn take(&mut self, found: &Found) -> Result<BodyPointer, StorageError> {
        if self.runs.contains_key(&found.handle.serial) {
            self.take_found(found);
            return Ok(found.body);
        }
        let now = self.find(found.place.id)?.filter(|now| now.place == found.place);
        let now = now.unwrap_or_else(|| panic!("{:?} is taken twice", found.place));
        self.take_found(&now);
        Ok(now.body)
    }

    /// Counts a body once more, for a second record. Each of the two is let go by itself.
    ///
    /// # Panics
    /// When the set does not have the file.
    pub fn share(&mut self, at: &BodyPointer) {
        let part = self.needed.get_mut(&at.file);
        part.unwrap_or_else(|| panic!("{at:?} is shared and was not there")).live.add(at.length);
    }

    /// Removes the body of a taken record. It must not be read or sealed afterwards.
    ///
    /// # Panics
    /// When the set does not have the file, or the body was already let go.
    pub fn let_go(&mut self, at: &BodyPointer) {
        let part = self.needed.get_mut(&at.file);
        let part = part.unwrap_or_else(|| panic!("{at:?} is let go and was not there"));
        part.live.remove(Live { bodies: 1, bytes: u64::from(at.length) });
        self.drop_unneeded(at.file);
    }

    /// The runs of all needed files, and of unneeded ones that this process has made.
    pub(super) fn known_runs(&self) -> impl Iterator<Item = &Arc<Run>> {
        self.needed.values().map(|part| &part.run).chain(self.dropped.values().flatten())
    }

    /// Adds a run. Without `tombstones`, all its records are untaken.
    pub(super) fn add(&mut self, run: Arc<Run>, live: Live, tombstones: Option<Tombstones>) {
        self.serial += 1;
        let (uid, serial) = (run.uid, self.serial);
        let tombstones = tombstones.unwrap_or_else(|| Tombstones::new(run.records));
        let file = NeededFile { run: run.clone(), live, serial: Some(serial) };
        assert!(self.needed.insert(uid, file).is_none(), "{uid:?} is there twice");
        if run.file().is_none() {
            self.sealed.lock().push(Arc::clone(&run));
        }
        self.spans.add(serial, run.ids());
        self.runs.insert(serial, ActiveRun { run, tombstones });
        self.drop_taken(serial);
    }

    /// Removes a run that has no untaken records. Its file may still have needed bodies.
    pub(super) fn drop_run(&mut self, serial: u64) {
        let active = self.runs.remove(&serial).expect("a run is dropped once");
        self.spans.remove(serial);
        let uid = active.run.uid;
        self.needed.get_mut(&uid).expect("a run has its file").serial = None;
        self.drop_unneeded(uid);
    }

    /// Moves a file to `dropped` if it has no untaken records and no needed bodies.
    pub(super) fn drop_unneeded(&mut self, uid: RunUid) {
        let part = self.needed.get(&uid);
        if part.is_some_and(|part| part.serial.is_none() && part.live.is_none()) {
            let part = self.needed.remove(&uid).expect("it was just seen");
            if !self.is_held(uid) {
                part.run.cancel_writing();
            }
            self.dropped.insert(uid, Some(part.run));
        }
    }

    /// Marks a file that may exist as not needed.
    pub(super) fn drop_file(&mut self, uid: RunUid) {
        self.dropped.insert(uid, None);
    }

    pub(super) fn next_uid(&mut self) -> RunUid {
        self.uids += 1;
        let member = u128::from(self.options.member & u64::from(u32::MAX));
        // After 2^32 runs, the count carries into `life`, which is a random number.
        let serial = (u128::from(self.options.life) << 32) + u128::from(self.uids);
        RunUid((member << 96) | (serial % (1 << 96)))
    }

    fn take_found(&mut self, found: &Found) {
        let Handle { serial, ordinal } = found.handle;
        let active = self.runs.get_mut(&serial).expect("the run was just looked up");
        active.tombstones.take(ordinal);
        self.drop_taken(serial);
        if let Some(compaction) = &self.compaction {
            compaction.note_taken(serial, found);
        }
    }

    fn drop_taken(&mut self, serial: u64) {
        if self.runs[&serial].tombstones.untaken() == 0 {
            self.drop_run(serial);
        }
    }

    /// Passes needed sealed runs to the background writer. Failed ones wait until the caller has
    /// their errors.
    fn submit_waiting(&self) {
        if self.is_out_of_room() {
            return;
        }
        let RunOptions { background, on_change, .. } = &self.options;
        let is_needed =
            |run: &&Arc<Run>| self.needed.contains_key(&run.uid) || self.is_held(run.uid);
        for run in self.known_runs().filter(|run| run.is_waiting()).filter(is_needed) {
            if !run::write(run, &self.files, background, on_change) {
                return;
            }
        }
    }

    /// Copies bodies from files that are not durable, so that they become part of the new run.
    fn bring_bodies(&mut self, records: &mut [Record]) {
        for record in records {
            let RecordBody::At(pointer) = record.body else { continue };
            let part = self.needed.get_mut(&pointer.file).expect("it was just checked");
            if part.run.file().is_some() {
                continue;
            }
            let body = part.run.body(&self.files, &pointer);
            // If the run has become durable meanwhile, its file is read. That may fail; then the
            // body stays there.
            let Ok(body) = body else { continue };
            part.live.remove(Live { bodies: 1, bytes: u64::from(pointer.length) });
            record.body = RecordBody::Given(body);
            self.drop_unneeded(pointer.file);
        }
    }

    fn check_new(&self, records: &[Record]) {
        let is_sealed = |active: &&ActiveRun| active.run.file().is_none();
        let sealed: Vec<_> = self.runs.values().filter(is_sealed).collect();
        for record in records {
            let id = record.place.id;
            for active in &sealed {
                let ordinal = active.run.find_sealed(id);
                let is_there = ordinal.is_some_and(|ordinal| !active.tombstones.is_taken(ordinal));
                assert!(!is_there, "id {id} is sealed already");
            }
            if let RecordBody::At(pointer) = &record.body {
                assert!(self.needed.contains_key(&pointer.file), "{pointer:?} is not in the set");
            }
        }
    }
}

impl std::fmt::Debug for RunSet {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let runs = self.runs.len();
        formatter.debug_struct("RunSet").field("runs", &runs).finish_non_exhaustive()
    }
}
