//! A cache of the first untaken record of each group in each run.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use parking_lot::Mutex;

use super::active::{ActiveRun, Handle};
use super::excerpts::Advance;
use super::lru::Lru;
use super::reader::RunFile;
use super::{Group, Place};
use beanpole_wal::error::StorageError;

/// The cursors of recently used groups that have records.
pub(super) struct Cursors {
    groups: Mutex<Lru<Group, GroupCursors>>,
}

/// The cursors of one group. Each is a lower bound for the untaken places of the group in a run,
/// and the ordinal of that record once the run was read. A run is read only when its bound is the
/// lowest, so later runs of a first-in, first-out queue stay closed until their turn.
#[derive(Default)]
struct GroupCursors {
    /// Runs up to this serial have cursors if they need them.
    last_serial: u64,
    cursors: BinaryHeap<Reverse<Cursor>>,
}

/// It is compact, because a pool reads from tens of thousands of groups in turn.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Cursor {
    order: u64,
    id: u64,
    serial: u64,
    ordinal: Option<u32>,
}

impl Cursors {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { groups: Mutex::new(Lru::new(bytes_max)) }
    }

    /// The first untaken place of a group in all the runs.
    pub(super) fn first(
        &self,
        runs: &BTreeMap<u64, ActiveRun>,
        group: Group,
    ) -> Result<Option<(Place, Handle)>, StorageError> {
        // The lock is not held while runs are read. Two threads may build the same cursors, which
        // does no harm.
        let mut cursors = self.groups.lock().remove(&group).unwrap_or_default();
        let groups = self.groups() + 1;
        let capacity = cursors.cursors.capacity();
        cursors.add_new_runs(runs, group);
        let Some(first) = cursors.first(runs, group, groups)? else { return Ok(None) };
        if cursors.cursors.capacity() != capacity {
            cursors.cursors.shrink_to_fit();
        }
        let bytes = cursors.cursors.capacity() * size_of::<Cursor>()
            + Lru::<Group, GroupCursors>::entry_bytes();
        self.groups.lock().insert(group, cursors, bytes);
        Ok(Some(first))
    }

    /// The number of groups that have cursors.
    pub(super) fn groups(&self) -> usize {
        self.groups.lock().len()
    }

    /// Their memory, bytes.
    pub(super) fn resident_bytes(&self) -> usize {
        self.groups.lock().cost()
    }
}

impl GroupCursors {
    /// Adds cursors for new runs, and removes those of the runs that they have replaced. The others
    /// outlast a compaction, because finding them again reads a block of each run for each group.
    fn add_new_runs(&mut self, runs: &BTreeMap<u64, ActiveRun>, group: Group) {
        if runs.last_key_value().is_none_or(|(last, _)| *last <= self.last_serial) {
            return;
        }
        self.cursors.retain(|Reverse(cursor)| runs.contains_key(&cursor.serial));
        // The runs that begin with an earlier group have the lowest bound, so all of them are read next.
        let mut begun = Vec::new();
        for (&serial, active) in runs.range(self.last_serial + 1..) {
            if active.may_have(group) {
                let Place { order, id, .. } = active.run.first.max(group.start());
                self.cursors.push(Reverse(Cursor { order, id, serial, ordinal: None }));
                begun.extend(active.run.file().filter(|_| active.run.first < group.start()));
            }
            self.last_serial = serial;
        }
        RunFile::expect_partitions(&begun, |place| *place < group.start());
    }

    /// Advances the lowest cursor until it is at an untaken record. `groups` share the cache of excerpts.
    fn first(
        &mut self,
        runs: &BTreeMap<u64, ActiveRun>,
        group: Group,
        groups: usize,
    ) -> Result<Option<(Place, Handle)>, StorageError> {
        while let Some(&Reverse(Cursor { order, id, serial, ordinal })) = self.cursors.peek() {
            let active = runs.get(&serial);
            let is_free =
                |ordinal: &u32| active.is_some_and(|it| !it.tombstones.is_taken(*ordinal));
            if let Some(ordinal) = ordinal.filter(is_free) {
                return Ok(Some((Place { group, order, id }, Handle { serial, ordinal })));
            }
            let next = match active {
                Some(active) => active.first_of(group, ordinal, groups)?,
                None => None,
            };
            self.cursors.pop();
            if let Some((Place { order, id, .. }, ordinal)) = next {
                self.cursors.push(Reverse(Cursor { order, id, serial, ordinal: Some(ordinal) }));
            }
        }
        Ok(None)
    }
}

impl ActiveRun {
    /// The first untaken record of a group, from the ordinal `from` on if it is given.
    fn first_of(
        &self,
        group: Group,
        from: Option<u32>,
        groups: usize,
    ) -> Result<Option<(Place, u32)>, StorageError> {
        let start = match from {
            Some(ordinal) => ordinal,
            None => self.run.partition(|place| *place < group.start())?,
        };
        let Some(ordinal) = self.tombstones.next_untaken(start) else { return Ok(None) };
        let place = match from {
            Some(from) => self.run.advance(Advance { group, from, to: ordinal, groups })?,
            None => self.run.place(ordinal)?,
        };
        Ok((place.group == group).then_some((place, ordinal)))
    }
}
