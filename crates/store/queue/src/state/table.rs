//! An ordered map from which a consistent snapshot can be read while it changes.
//!
//! A checkpoint needs each table as it was at one moment, without stalling clients.
//! [`Table::freeze`] marks that moment without copying anything, and [`Table::slice`] then *walks*
//! the keys in order and copies a few entries per call. An entry that changes before the walk
//! reaches it is copied first (copy-on-write), and one that is added after the freeze is left out.
//! The copies are therefore not in key order.
//!
//! A walk needs memory for two things:
//!
//! - The *early* keys, which were changed ahead of it. Above [`EARLY_KEYS_MAX`] of them, each new
//!   one advances the walk by [`WALK_ON`] entries, so a table of n entries has at most
//!   `EARLY_KEYS_MAX + n / WALK_ON`.
//! - The copies that have not been fetched, at most one per entry at the freeze. The caller must
//!   watch [`Table::copies_waiting`], and either fetch them or abandon the walk.

use std::collections::{BTreeMap, BTreeSet, VecDeque, btree_map};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;

/// The number of early keys above which changes also advance the walk.
pub(crate) const EARLY_KEYS_MAX: usize = 4096;

/// The number of entries by which such a change advances the walk. Clients wait for these copies: one eviction changes
/// 4,096 jobs, and a copy takes about 0.3 µs. A copy also needs much more memory than the early key that it may save.
pub(crate) const WALK_ON: usize = 3;

/// A table entry. Only part of it is persisted; a restore derives the rest from other tables.
pub(crate) trait Recorded {
    /// The part that a checkpoint stores.
    type Persisted;

    /// Copies that part.
    fn persisted(&self) -> Self::Persisted;
}

/// An entry that can be cloned has no derived part, and is persisted whole.
impl<T: Clone> Recorded for T {
    type Persisted = Self;

    fn persisted(&self) -> Self {
        self.clone()
    }
}

/// An ordered map that intercepts every change, so that a walk sees the state at the freeze.
#[derive(Debug)]
pub(crate) struct Table<K, V: Recorded> {
    entries: BTreeMap<K, V>,
    walk: Option<Walk<K, V::Persisted>>,
}

#[derive(Debug)]
struct Walk<K, F> {
    /// The last key that the walk has visited.
    passed: Option<K>,
    /// The greatest key at the freeze. Greater keys were added later, and are ignored.
    last: K,
    /// Unvisited keys that the walk must skip, because they are copied already or were added after
    /// the freeze.
    early: BTreeSet<K>,
    /// Copies that have not been fetched yet.
    copies: VecDeque<(K, F)>,
    /// True when all keys have been visited.
    over: bool,
}

impl<K: Ord + Copy, V: Recorded> Table<K, V> {
    pub(crate) fn new() -> Self {
        Self { entries: BTreeMap::new(), walk: None }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key)
    }

    pub(crate) fn contains(&self, key: &K) -> bool {
        self.entries.contains_key(key)
    }

    pub(crate) fn iter(&self) -> btree_map::Iter<'_, K, V> {
        self.entries.iter()
    }

    pub(crate) fn range(&self, keys: impl RangeBounds<K>) -> btree_map::Range<'_, K, V> {
        self.entries.range(keys)
    }

    /// Returns an entry for modification, after copying it if the walk needs it.
    pub(crate) fn change(&mut self, key: &K) -> Option<&mut V> {
        self.copy_early(key);
        self.entries.get_mut(key)
    }

    /// Adds an entry. Returns false, and leaves the existing entry, if the key is in use.
    pub(crate) fn insert(&mut self, key: K, value: V) -> bool {
        self.copy_early(&key);
        match self.entries.entry(key) {
            btree_map::Entry::Vacant(place) => {
                place.insert(value);
                true
            }
            btree_map::Entry::Occupied(_) => false,
        }
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.copy_early(key);
        self.entries.remove(key)
    }

    /// Starts a walk over the current contents.
    pub(crate) fn freeze(&mut self) {
        self.walk = self.entries.last_key_value().map(|(last, _)| Walk {
            passed: None,
            last: *last,
            early: BTreeSet::new(),
            copies: VecDeque::new(),
            over: false,
        });
    }

    /// Abandons the walk and drops its copies.
    pub(crate) fn thaw(&mut self) {
        self.walk = None;
    }

    /// Passes up to `budget` copies to `take`, and subtracts their number from `budget`. Returns
    /// true when the walk is complete.
    pub(crate) fn slice(
        &mut self,
        budget: &mut usize,
        mut take: impl FnMut(K, V::Persisted),
    ) -> bool {
        let Some(walk) = &mut self.walk else {
            return true;
        };
        while *budget > 0 {
            if let Some((key, persisted)) = walk.copies.pop_front() {
                take(key, persisted);
                *budget -= 1;
            } else if walk.over {
                self.walk = None;
                return true;
            } else {
                walk.walk_on(&self.entries, *budget);
            }
        }
        false
    }

    /// Copies that have not been fetched yet.
    pub(crate) fn copies_waiting(&self) -> usize {
        self.walk.as_ref().map_or(0, |walk| walk.copies.len())
    }

    /// Copies the entry of `key` before it changes, if the walk still needs it.
    fn copy_early(&mut self, key: &K) {
        let Some(walk) = &mut self.walk else {
            return;
        };
        if !walk.awaits(key) {
            return;
        }
        walk.early.insert(*key);
        if let Some(value) = self.entries.get(key) {
            walk.copies.push_back((*key, value.persisted()));
        }
        if walk.early.len() > EARLY_KEYS_MAX {
            walk.walk_on(&self.entries, WALK_ON);
        }
    }
}

impl<K: Ord + Copy, F> Walk<K, F> {
    /// True if the walk has yet to copy this key.
    fn awaits(&self, key: &K) -> bool {
        !self.over
            && *key <= self.last
            && self.passed.is_none_or(|passed| *key > passed)
            && !self.early.contains(key)
    }

    /// Advances by at most `entries_max` entries.
    fn walk_on<V>(&mut self, entries: &BTreeMap<K, V>, entries_max: usize)
    where
        V: Recorded<Persisted = F>,
    {
        let from = self.passed.map_or(Unbounded, Excluded);
        let mut walked = 0;
        for (key, value) in entries.range((from, Included(self.last))).take(entries_max) {
            if !self.early.remove(key) {
                self.copies.push_back((*key, value.persisted()));
            }
            self.passed = Some(*key);
            walked += 1;
        }
        if walked < entries_max {
            self.over = true;
            self.early.clear();
        }
        // The loop above never visits the early keys of removed entries.
        while self.early.first().is_some_and(|key| Some(*key) <= self.passed) {
            self.early.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(entries: impl IntoIterator<Item = (u32, u32)>) -> Table<u32, u32> {
        let mut table = Table::new();
        for (key, value) in entries {
            assert!(table.insert(key, value));
        }
        table
    }

    fn fetch(table: &mut Table<u32, u32>, mut budget: usize) -> (Vec<(u32, u32)>, bool) {
        let mut copies = Vec::new();
        let over = table.slice(&mut budget, |key, value| copies.push((key, value)));
        (copies, over)
    }

    fn sorted(mut copies: Vec<(u32, u32)>) -> Vec<(u32, u32)> {
        copies.sort_unstable();
        copies
    }

    #[test]
    fn walk_of_an_empty_table_is_over_at_once() {
        let mut table = table([]);
        table.freeze();
        assert!(table.insert(1, 1));
        assert_eq!(fetch(&mut table, 10), (vec![], true));
    }

    #[test]
    fn walk_sees_the_table_as_it_was_at_the_freeze() {
        let mut table = table((1..=6).map(|key| (key * 10, key)));
        table.freeze();
        let (mut copies, over) = fetch(&mut table, 2);
        assert_eq!((copies.as_slice(), over), ([(10, 1), (20, 2)].as_slice(), false));
        *table.change(&10).expect("it is there") = 99;
        *table.change(&40).expect("it is there") = 99;
        assert_eq!(table.remove(&60), Some(6));
        assert!(table.insert(60, 99));
        assert!(table.insert(35, 99));
        assert_eq!(table.remove(&35), Some(99));
        assert!(table.insert(70, 99));
        assert_eq!(table.copies_waiting(), 2);
        loop {
            let (more, over) = fetch(&mut table, 1);
            copies.extend(more);
            if over {
                break;
            }
        }
        let expected: Vec<_> = (1..=6).map(|key| (key * 10, key)).collect();
        assert_eq!(sorted(copies), expected);
        assert_eq!(table.get(&60), Some(&99));
    }

    #[test]
    fn changes_push_a_walk_on_that_nobody_fetches() {
        let entries = 3 * u32::try_from(EARLY_KEYS_MAX).expect("it is small");
        let mut table = table((0..entries).map(|key| (key, key)));
        table.freeze();
        for key in (0..entries).rev() {
            table.remove(&key);
            let walk = table.walk.as_ref().expect("it is under way");
            assert!(walk.early.len() <= EARLY_KEYS_MAX + entries as usize / WALK_ON);
        }
        let (copies, over) = fetch(&mut table, usize::MAX);
        assert!(over);
        assert_eq!(sorted(copies), (0..entries).map(|key| (key, key)).collect::<Vec<_>>());
    }

    #[test]
    fn a_change_copies_at_most_four_entries() {
        let entries = 100 * u32::try_from(EARLY_KEYS_MAX).expect("it is small");
        let mut table = table((0..entries).map(|key| (key, key)));
        table.freeze();
        for key in (0..entries).rev().take(2 * EARLY_KEYS_MAX) {
            let before = table.copies_waiting();
            table.remove(&key);
            assert!(table.copies_waiting() <= before + 4);
        }
    }

    #[test]
    fn thawed_table_keeps_no_copies() {
        let mut table = table([(1, 1), (2, 2)]);
        table.freeze();
        table.remove(&2);
        table.thaw();
        assert_eq!(table.copies_waiting(), 0);
        assert_eq!(fetch(&mut table, 1), (vec![], true));
    }
}
