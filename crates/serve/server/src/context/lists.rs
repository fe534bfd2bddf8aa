//! Limits the memory for lists of tubes: with 100,000 tubes, a command of a few bytes gets a reply of up to 20 MB.
//!
//! A connection has at most one list in its output (see `pipeline`), and all lists together may use half of the
//! connection memory. A single list is always admitted, however long it is, and others wait for capacity. So if two do
//! not fit, a client that does not read its list delays the lists of others.

use std::sync::Arc;

use parking_lot::Mutex;

use super::wake::Wake;
use beanpole_system::memory::Memory;

/// Lists may use this fraction of the connection memory: half.
const LISTS_PART: u64 = 2;

/// Admits lists, and wakes connections whose lists wait.
#[derive(Debug)]
pub(crate) struct Lists {
    memory: Arc<Memory>,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// The total size of the unsent lists.
    bytes: u64,
    /// The size of the last list that was measured. It serves as an estimate, because measuring the list of every
    /// waiting connection would be slow.
    last_bytes: u64,
    /// Connections whose lists wait, each at most once.
    waiting: Vec<Arc<Wake>>,
}

/// The permit for one list. Dropping it frees its bytes for others.
#[derive(Debug)]
pub(crate) struct ListPass {
    lists: Arc<Lists>,
    bytes: u64,
}

impl Lists {
    /// Admits lists within `memory`.
    pub(crate) fn new(memory: Arc<Memory>) -> Arc<Self> {
        Arc::new(Self { memory, inner: Mutex::default() })
    }

    /// Admits a list whose length is the result of `measure`. Returns `None` if it has to wait.
    pub(crate) fn admit(self: &Arc<Self>, measure: impl FnOnce() -> u64) -> Option<ListPass> {
        let mut inner = self.inner.lock();
        if !self.has_room(&inner) {
            return None;
        }
        inner.last_bytes = measure();
        if !self.has_room(&inner) {
            return None;
        }
        let bytes = inner.last_bytes;
        inner.bytes += bytes;
        Some(ListPass { lists: Arc::clone(self), bytes })
    }

    /// Queues a connection whose list has to wait, to be woken when there may be capacity.
    pub(crate) fn park(&self, connection: &Arc<Wake>) {
        connection.park_list();
        self.inner.lock().waiting.push(Arc::clone(connection));
        self.wake();
    }

    /// Removes a connection that has left while its list waited.
    pub(crate) fn forget(&self, connection: &Arc<Wake>) {
        self.inner.lock().waiting.retain(|waiting| !Arc::ptr_eq(waiting, connection));
    }

    fn has_room(&self, inner: &Inner) -> bool {
        inner.bytes == 0 || self.memory.fits_connections(inner.bytes + inner.last_bytes, LISTS_PART)
    }

    fn wake(&self) {
        let mut inner = self.inner.lock();
        if !self.has_room(&inner) {
            return;
        }
        let woken = std::mem::take(&mut inner.waiting);
        drop(inner);
        woken.iter().for_each(|connection| connection.unpark_list());
    }
}

impl Drop for ListPass {
    fn drop(&mut self) {
        self.lists.inner.lock().bytes -= self.bytes;
        self.lists.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn lists(budget: u64, available: u64) -> Arc<Lists> {
        Lists::new(Arc::new(Memory::new(budget, true).within(move || Some(available))))
    }

    #[test]
    fn lists_have_half_of_the_memory_for_connections_and_the_others_wait() {
        let share = Memory::new(96 * MIB, true).connections.limit;
        for (lists, half) in [(lists(96 * MIB, 1 << 40), share / 2), (lists(1 << 40, 0), 4 * MIB)] {
            let first = lists.admit(|| 40).expect("nothing is under way");
            let second = lists.admit(|| half - 40).expect("there is room");
            assert!(lists.admit(|| 1).is_none());
            drop((first, second));
            assert!(lists.admit(|| 60).is_some());
        }
    }

    #[test]
    fn a_list_larger_than_the_limit_is_admitted_alone() {
        let lists = lists(96 * MIB, 1 << 40);
        let large = lists.admit(|| 20 * MIB).expect("it is alone");
        assert!(lists.admit(|| 1).is_none(), "measured again only when there is room");
        drop(large);
        let small = lists.admit(|| 1).expect("it is alone");
        assert!(lists.admit(|| 20 * MIB).is_none());
        drop(small);
        assert!(lists.admit(|| 20 * MIB).is_some());
    }
}
