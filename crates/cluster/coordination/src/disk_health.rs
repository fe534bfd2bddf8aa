//! How this member's disk is doing. `progress` judges that at every beat.

use std::time::Duration;

use super::lease::ticks;

/// A log that has waited for free space for so long will not get any soon.
const FULL_AFTER: Duration = Duration::from_secs(1);

/// A shorter wait for free space is not logged.
const LOGGED_AFTER: Duration = Duration::from_millis(100);

/// The health of the disk, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskHealth {
    /// Writes are synced in time.
    #[default]
    Well,
    /// The other members commit entries much sooner than this one syncs them, so one of them should lead.
    Slow,
    /// Nothing was synced for so long that this member does not keep up.
    Hung,
    /// Nothing was synced for so long that this member is not ready.
    Stuck,
    /// The log waits for free space: this member serves no clients until it has some.
    Full,
}

/// Since when the log has waited for free space.
#[derive(Debug, Default)]
pub(super) struct SpaceWatch {
    full_since: Option<u64>,
    is_logged_as_full: bool,
}

impl SpaceWatch {
    /// Whether the disk counts as [`DiskHealth::Full`] at `tick`.
    pub(super) fn is_full(&mut self, tick: u64, waits_for_space: bool) -> bool {
        self.full_since = waits_for_space.then(|| self.full_since.unwrap_or(tick));
        let full_ticks = self.full_since.map_or(0, |since| tick - since);
        self.log_full_disk(full_ticks >= ticks(LOGGED_AFTER));
        full_ticks >= ticks(FULL_AFTER)
    }

    /// Logs when the write-ahead log begins to wait for free space and when it goes on. Nothing
    /// else says why this member falls behind.
    fn log_full_disk(&mut self, is_full: bool) {
        match (std::mem::replace(&mut self.is_logged_as_full, is_full), is_full) {
            (false, true) => {
                tracing::error!(target: "beanpole", "the disk is full: log writes are blocked");
            }
            (true, false) => {
                tracing::info!(target: "beanpole", "disk space is available: log writes resume");
            }
            _ => {}
        }
    }
}
