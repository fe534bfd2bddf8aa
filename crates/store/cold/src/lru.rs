//! A bounded map that removes the least recently used entries.

use std::hash::Hash;

use hashlink::LruCache;

/// The memory of an entry besides its key and value, bytes: two links, the allocator's header, and two slots of a
/// table that may be half empty.
const ENTRY_OVERHEAD_BYTES: usize = 56;

/// A map whose values have costs. The sum of the costs is bounded.
pub(super) struct Lru<K, V> {
    entries: LruCache<K, (V, usize)>,
    cost: usize,
    cost_max: usize,
}

impl<K: Eq + Hash, V> Lru<K, V> {
    /// An empty map. A value that costs more than `cost_max` is kept as the only one.
    pub(super) fn new(cost_max: usize) -> Self {
        Self { entries: LruCache::new_unbounded(), cost: 0, cost_max }
    }

    /// The overhead of an entry, bytes.
    pub(super) const fn entry_bytes() -> usize {
        size_of::<(K, V, usize)>() + ENTRY_OVERHEAD_BYTES
    }

    pub(super) fn get(&mut self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|(value, _)| value)
    }

    /// Inserts or replaces a value, and removes old entries if the costs are too high.
    pub(super) fn insert(&mut self, key: K, value: V, cost: usize) {
        let replaced = self.entries.insert(key, (value, cost));
        self.cost = self.cost + cost - replaced.map_or(0, |(_, cost)| cost);
        self.trim_to(self.cost_max);
    }

    /// Removes old entries until the costs are at most `cost_max`, or one entry is left.
    pub(super) fn trim_to(&mut self, cost_max: usize) {
        while self.cost > cost_max && self.entries.len() > 1 {
            let (_, (_, cost)) = self.entries.remove_lru().expect("there are two entries");
            self.cost -= cost;
        }
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        let (value, cost) = self.entries.remove(key)?;
        self.cost -= cost;
        Some(value)
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&K) -> bool) {
        self.entries.retain(|key, (_, cost)| {
            let is_kept = is_kept(key);
            self.cost -= if is_kept { 0 } else { *cost };
            is_kept
        });
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The sum of the costs.
    pub(super) fn cost(&self) -> usize {
        self.cost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_used_last_is_kept() {
        let mut lru = Lru::new(3);
        for key in 0..3 {
            lru.insert(key, key * 10, 1);
        }
        assert_eq!(lru.get(&0), Some(&0));
        lru.insert(3, 30, 1);
        assert_eq!(lru.get(&0), Some(&0));
        assert_eq!(lru.get(&1), None);
        assert_eq!(lru.cost(), 3);
        lru.insert(4, 40, 9);
        assert_eq!(lru.get(&4), Some(&40));
        assert_eq!(lru.get(&0), None);
        assert_eq!(lru.cost(), 9);
        lru.insert(4, 41, 2);
        assert_eq!(lru.cost(), 2);
        lru.insert(5, 50, 1);
        lru.retain(|key| *key == 4);
        assert_eq!(lru.remove(&4), Some(41));
        assert_eq!((lru.cost(), lru.entries.len()), (0, 0));
    }
}
