//! Judges at every tick whether this member's disk keeps up, from how far the log is synced.

use std::time::Duration;

use super::lease::ticks;
use super::timing::Timing;

/// A leader that has synced nothing for so long hands over to a member that has synced more. After twice that, a member
/// does not keep up, whoever leads. Longer election timeouts extend both.
const SLOW_AFTER: Duration = Duration::from_millis(300);

/// The slowest rate at which a healthy disk writes a large entry, bytes per second: the largest job may take 4 s.
const WRITE_RATE_MIN: u64 = 16 << 20;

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
    /// Nothing was synced for a while: another member should lead.
    Slow,
    /// Nothing was synced for so long that this member does not keep up.
    Hung,
    /// The log waits for free space: this member serves no clients until it has some.
    Full,
}

/// What earlier ticks have shown.
#[derive(Debug, Default)]
pub struct DiskWatch {
    synced: u64,
    /// For how many ticks nothing was synced though entries waited.
    stuck_ticks: u64,
    /// For how many ticks the log has waited for free space.
    full_ticks: u64,
    /// How many of the `stuck_ticks` the size of the waiting entries explains.
    allowed_ticks: u64,
    /// What the cluster's timeouts add to [`SLOW_AFTER`].
    extension: Duration,
}

impl DiskWatch {
    /// Operators raise the election timeout for slow disks, where a transfer would only find another slow disk.
    pub fn new(timing: &Timing) -> Self {
        Self { extension: timing.heartbeat_limit().saturating_sub(SLOW_AFTER), ..Self::default() }
    }

    /// Gives the disk time to write `bytes` of large entries, before it counts as slow.
    pub fn allow_for(&mut self, bytes: usize) {
        self.allowed_ticks = bytes as u64 * ticks(Duration::from_secs(1)) / WRITE_RATE_MIN;
    }

    /// Judges the disk at a tick: `synced` is the last entry on disk, `last` the last one of the
    /// log.
    pub fn tick(&mut self, synced: u64, last: u64, waits_for_room: bool) -> DiskHealth {
        let is_syncing = synced != self.synced || synced >= last;
        self.synced = synced;
        self.stuck_ticks = if is_syncing { 0 } else { self.stuck_ticks + 1 };
        self.log_full_disk(waits_for_room);
        self.full_ticks = if waits_for_room { self.full_ticks + 1 } else { 0 };
        let slow_after = SLOW_AFTER + self.extension;
        match self.stuck_ticks.saturating_sub(self.allowed_ticks) {
            _ if self.full_ticks > ticks(FULL_AFTER) => DiskHealth::Full,
            stuck if stuck >= ticks(slow_after * 2) => DiskHealth::Hung,
            stuck if stuck >= ticks(slow_after) => DiskHealth::Slow,
            _ => DiskHealth::Well,
        }
    }

    /// Logs when the write-ahead log begins to wait for free space and when it goes on. Nothing
    /// else says why this member falls behind.
    fn log_full_disk(&self, waits_for_room: bool) {
        let logged_after = ticks(LOGGED_AFTER);
        if waits_for_room && self.full_ticks + 1 == logged_after {
            tracing::error!(target: "beanpole", "the disk is full: log writes are blocked");
        }
        if !waits_for_room && self.full_ticks >= logged_after {
            tracing::info!(target: "beanpole", "disk space is available: log writes resume");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HUNG_AFTER: Duration = Duration::from_millis(600);

    /// The first tick with this health, if all ticks see the same log.
    fn after(watch: &mut DiskWatch, log: (u64, u64, bool), health: DiskHealth) -> Option<u64> {
        let (synced, last, waits) = log;
        (1..=1_000).find(|_| watch.tick(synced, last, waits) == health)
    }

    #[test]
    fn a_disk_that_syncs_nothing_is_slow_and_then_hung() {
        let mut watch = DiskWatch::default();
        assert_eq!(after(&mut watch, (7, 7, false), DiskHealth::Slow), None, "nothing to write");
        assert_eq!(after(&mut watch, (7, 8, false), DiskHealth::Slow), Some(ticks(SLOW_AFTER)));
        assert_eq!(
            after(&mut watch, (7, 8, false), DiskHealth::Hung),
            Some(ticks(HUNG_AFTER) - ticks(SLOW_AFTER))
        );
        assert_eq!(watch.tick(8, 9, false), DiskHealth::Well, "it has synced");
        assert_eq!(after(&mut watch, (8, 9, false), DiskHealth::Hung), Some(ticks(HUNG_AFTER)));
    }

    #[test]
    fn only_a_longer_election_timeout_changes_the_limits() {
        for (election_max, slow_after) in [(100, 300), (400, 300), (800, 600)] {
            let election_max = Duration::from_millis(election_max);
            let mut watch = DiskWatch::new(&Timing { election_max, ..Timing::default() });
            watch.tick(7, 7, false);
            let limit = Some(ticks(Duration::from_millis(slow_after)));
            assert_eq!(after(&mut watch, (7, 8, false), DiskHealth::Slow), limit);
            assert_eq!(after(&mut watch, (7, 8, false), DiskHealth::Hung), limit);
        }
    }

    #[test]
    fn a_large_entry_may_take_longer_but_not_forever() {
        let mut watch = DiskWatch::default();
        watch.tick(7, 7, false);
        watch.allow_for(32 << 20);
        let limit = ticks(Duration::from_secs(2)) + ticks(SLOW_AFTER);
        assert_eq!(after(&mut watch, (7, 8, false), DiskHealth::Slow), Some(limit));
    }

    #[test]
    fn a_log_without_room_is_full_after_a_while_and_well_with_the_first_entry() {
        let mut watch = DiskWatch::default();
        watch.tick(7, 7, false);
        assert_eq!(after(&mut watch, (7, 8, true), DiskHealth::Full), Some(ticks(FULL_AFTER) + 1));
        assert_eq!(watch.tick(8, 8, false), DiskHealth::Well);
    }
}
