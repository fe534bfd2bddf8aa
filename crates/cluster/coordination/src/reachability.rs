//! Which members' ports refuse connections, and since when: no process listens there. And which
//! members have links to this one.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// Since when connections to each member are refused, and how many links each has opened.
#[derive(Debug, Default)]
pub struct Reachability {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    tick: u64,
    refused_since: BTreeMap<u64, u64>,
    links: BTreeMap<u64, u32>,
}

impl Reachability {
    /// Notes the current tick.
    pub fn tick(&self, tick: u64) {
        self.inner.lock().tick = tick;
    }

    /// Counts a link that `member` has opened.
    pub fn linked(&self, member: u64) {
        *self.inner.lock().links.entry(member).or_default() += 1;
    }

    /// Discounts a link that has ended.
    pub fn unlinked(&self, member: u64) {
        if let Some(links) = self.inner.lock().links.get_mut(&member) {
            *links -= 1;
        }
    }

    /// True if a link that `member` has opened has not ended.
    pub fn is_linked(&self, member: u64) -> bool {
        self.inner.lock().links.get(&member).is_some_and(|links| *links > 0)
    }

    /// The members that have had links to this one, all of which have ended.
    pub fn disconnected(&self) -> Vec<u64> {
        let inner = self.inner.lock();
        inner.links.iter().filter(|(_, links)| **links == 0).map(|(member, _)| *member).collect()
    }

    /// Forgets all refusals: a new leader finds out by itself.
    pub fn reset(&self) {
        self.inner.lock().refused_since.clear();
    }

    /// Notes an attempt to connect to `member`. If it failed in another way than by a refusal, a process may
    /// listen there.
    pub fn dialled(&self, member: u64, is_refused: bool) {
        let mut inner = self.inner.lock();
        let tick = inner.tick;
        match is_refused {
            true => drop(inner.refused_since.entry(member).or_insert(tick)),
            false => drop(inner.refused_since.remove(&member)),
        }
    }

    /// For how many ticks every connection has been refused; `None` if the last one was not, or
    /// there was none.
    pub fn refused_for(&self, member: u64) -> Option<u64> {
        let inner = self.inner.lock();
        inner.refused_since.get(&member).map(|since| inner.tick - since)
    }
}
