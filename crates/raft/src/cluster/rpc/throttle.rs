//! Limits how fast a member that is behind is sent old entries and snapshots, so that they do not
//! slow down new entries.

use std::time::Duration;

use crate::log_store::LogStore;

/// The most that is sent in a second while nothing is appended to the log, bytes.
const BYTES_PER_SECOND: u64 = 64_000_000;

/// How many more bytes may be sent for each byte that is appended meanwhile: with more than one,
/// the member catches up.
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

    /// True if entries from `first` on are old: the leader has them only on disk.
    pub(super) fn applies_to(&self, first: u64) -> bool {
        !self.log.is_recent(first)
    }

    /// Waits as long as `bytes` that were sent may take.
    pub(super) async fn wait_after(&mut self, bytes: usize) {
        let appended_bytes = self.log.appended_bytes();
        let before = std::mem::replace(&mut self.appended_bytes, appended_bytes);
        let allowed = (appended_bytes - before).saturating_mul(PER_APPENDED_BYTE);
        let rest = (bytes as u64).saturating_sub(allowed).saturating_mul(1_000_000_000);
        tokio::time::sleep(Duration::from_nanos(rest / BYTES_PER_SECOND)).await;
    }
}
