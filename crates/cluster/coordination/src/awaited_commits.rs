//! Where somebody waits for a commit.
//!
//! Members learn with each entry how far the log is committed. A message that says nothing else costs almost
//! as much as an entry, so the leader sends it at once only to members where somebody waits for it.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A member counts as having active clients for so many entries after one of them has waited.
const ACTIVE_ENTRIES: u64 = 64;

/// The last entry that somebody waits for, at each member.
#[derive(Default)]
pub struct AwaitedCommits {
    indexes: Mutex<BTreeMap<u64, u64>>,
    raised: Notify,
}

impl AwaitedCommits {
    /// Notes that somebody at `member` waits until the entry `index` is committed there.
    pub fn note(&self, member: u64, index: u64) {
        let mut indexes = self.indexes.lock();
        let awaited = indexes.entry(member).or_default();
        if *awaited < index {
            *awaited = index;
            drop(indexes);
            self.raised.notify_waiters();
        }
    }

    /// Whether somebody at `member` has waited for an entry shortly before `index`. Polls there decide by its local state.
    pub fn has_active_clients(&self, member: u64, index: u64) -> bool {
        self.indexes.lock().get(&member).is_some_and(|awaited| awaited + ACTIVE_ENTRIES >= index)
    }

    /// Completes when somebody at `member` waits for an entry after `index`.
    pub async fn beyond(&self, member: u64, index: u64) {
        loop {
            let raised = self.raised.notified();
            if self.indexes.lock().get(&member).is_some_and(|awaited| *awaited > index) {
                return;
            }
            raised.await;
        }
    }
}
