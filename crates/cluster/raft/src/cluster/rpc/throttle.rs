//! Rate-limits the old entries and snapshots that a lagging member is sent, so that they do not
//! slow down the replication of new entries.

use std::time::Duration;

use crate::log_store::LogStore;

/// The base rate, which applies while nothing is appended to the log.
const BYTES_PER_SECOND: u64 = 64_000_000;

/// The extra allowance for each byte that is appended meanwhile. It must exceed 1, or the member
/// might never catch up.
const PER_APPENDED_BYTE: u64 = 2;

pub(super) struct Throttle {
    log: LogStore,
    /// [`LogStore::appended_bytes`] at the last wait.
    appended_bytes: u64,
}

impl Throttle {
    pub(super) fn new(log: LogStore) -> Self {
        let appended_bytes = log.appended_bytes();
        Self { log, appended_bytes }
    }

    /// True if the entry at `first` is old, which means that the leader no longer has it in memory.
    pub(super) fn applies_to(&self, first: u64) -> bool {
        !self.log.is_recent(first)
    }

    /// Sleeps long enough to keep to the rate after `bytes` were sent.
    pub(super) async fn wait_after(&mut self, bytes: usize) {
        let appended_bytes = self.log.appended_bytes();
        let before = std::mem::replace(&mut self.appended_bytes, appended_bytes);
        let allowed = (appended_bytes - before).saturating_mul(PER_APPENDED_BYTE);
        let rest = (bytes as u64).saturating_sub(allowed).saturating_mul(1_000_000_000);
        tokio::time::sleep(Duration::from_nanos(rest / BYTES_PER_SECOND)).await;
    }
}
