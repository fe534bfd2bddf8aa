//! A cache of the locations of records that will probably be looked up by id soon.
//!
//! Without a hint, a lookup reads a page of ids in every run whose range contains the id.

use std::collections::HashMap;

use hashlink::DefaultHashBuilder;

use super::active::Handle;

/// At least this many hints are kept: enough for the jobs of one log entry and their successors.
const GENERATION_HINTS: usize = 3500;

/// Handles by id. Two generations approximate LRU eviction without any bookkeeping on reads.
#[derive(Default)]
pub(super) struct Hints {
    current: HashMap<u64, Handle, DefaultHashBuilder>,
    previous: HashMap<u64, Handle, DefaultHashBuilder>,
    /// At least so many are kept too, so that the hint for a group's first record lasts until the group's next turn.
    pub(super) groups: usize,
}

impl Hints {
    pub(super) fn insert(&mut self, id: u64, handle: Handle) {
        if self.current.len() >= GENERATION_HINTS.max(self.groups) {
            std::mem::swap(&mut self.current, &mut self.previous);
            self.current.clear();
        }
        self.current.insert(id, handle);
    }

    /// The last known location. The record may have been taken or compacted since.
    pub(super) fn get(&self, id: u64) -> Option<Handle> {
        self.current.get(&id).or_else(|| self.previous.get(&id)).copied()
    }

    /// Its memory, bytes. A hash map has 8 slots for each 7 entries, and a control byte per slot.
    pub(super) fn heap_bytes(&self) -> usize {
        let slots = (self.current.capacity() + self.previous.capacity()).div_ceil(7) * 8;
        slots * (size_of::<(u64, Handle)>() + 1)
    }
}
