//! Judges at every beat whether this member's disk keeps up, from how far the log is synced.

use std::time::Duration;

use super::lease::ticks;
use super::timing::Timing;

/// A leader that has synced nothing for so long hands over to a member that has synced more. After twice that, a member
/// does not keep up, whoever leads. Longer election timeouts extend both.
const SLOW_AFTER: Duration = Duration::from_millis(300);

/// A log that has synced nothing for so long will not resume soon.
const STUCK_AFTER: Duration = Duration::from_secs(5);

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
    /// Nothing was synced for so long that this member is not ready.
    Stuck,
    /// The log waits for free space: this member serves no clients until it has some.
    Full,
}

/// What earlier beats have shown.
#[derive(Debug, Default)]
pub struct DiskWatch {
    synced: u64,
    /// The tick at which entries were first seen waiting, if none was synced since.
    stuck_since: Option<u64>,
    /// The tick at which the log was first seen waiting for free space, if it still does.
    full_since: Option<u64>,
    is_logged_as_full: bool,
    /// How many ticks of a wait the size of the entries explains.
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

    /// Judges the disk at `tick`: `synced` is the last entry on disk, `last` the last one of the log.
    pub fn judge(&mut self, tick: u64, synced: u64, last: u64, waits_for_room: bool) -> DiskHealth {
        let has_synced = std::mem::replace(&mut self.synced, synced) != synced;
        let stuck_since = self.stuck_since.filter(|_| !has_synced);
        self.stuck_since = (synced < last).then(|| stuck_since.unwrap_or(tick));
        self.full_since = waits_for_room.then(|| self.full_since.unwrap_or(tick));
        let stuck_ticks = self.stuck_since.map_or(0, |since| tick - since);
        let full_ticks = self.full_since.map_or(0, |since| tick - since);
        self.log_full_disk(full_ticks >= ticks(LOGGED_AFTER));
        let slow_after = SLOW_AFTER + self.extension;
        match stuck_ticks.saturating_sub(self.allowed_ticks) {
            _ if full_ticks >= ticks(FULL_AFTER) => DiskHealth::Full,
            stuck if stuck >= ticks(STUCK_AFTER + self.extension * 2) => DiskHealth::Stuck,
            stuck if stuck >= ticks(slow_after * 2) => DiskHealth::Hung,
            stuck if stuck >= ticks(slow_after) => DiskHealth::Slow,
            _ => DiskHealth::Well,
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    /// How long after it first sees this log the watch reports `health`, in ms, with beats that are `step` ticks apart.
    fn after(
        mut watch: DiskWatch,
        step: usize,
        log: (u64, u64, bool),
        health: DiskHealth,
    ) -> Option<u64> {
        let (synced, last, waits) = log;
        assert_eq!(watch.judge(1, 7, 7, false), DiskHealth::Well);
        let mut beats = (0..1_000).step_by(step);
        Some(beats.find(|tick| watch.judge(50 + tick, synced, last, waits) == health)? * 20)
    }

    #[test]
    fn a_disk_that_syncs_nothing_is_slow_and_then_hung_however_often_it_is_judged() {
        for step in [1, 5] {
            let after = |log, health| after(DiskWatch::default(), step, log, health);
            assert_eq!(after((7, 7, false), DiskHealth::Slow), None, "nothing to write");
            assert_eq!(after((7, 8, false), DiskHealth::Slow), Some(300));
            assert_eq!(after((7, 8, false), DiskHealth::Hung), Some(600));
            assert_eq!(after((8, 9, false), DiskHealth::Hung), Some(600));
            assert_eq!(after((7, 8, false), DiskHealth::Stuck), Some(5000));
            assert_eq!(after((7, 8, true), DiskHealth::Full), Some(1000));
        }
    }

    #[test]
    fn the_first_synced_entry_makes_a_disk_well_again() {
        let mut watch = DiskWatch::default();
        watch.judge(1, 7, 9, true);
        assert_eq!(watch.judge(100, 7, 9, true), DiskHealth::Full);
        assert_eq!(watch.judge(101, 8, 9, false), DiskHealth::Well);
        assert_eq!(watch.judge(115, 8, 9, false), DiskHealth::Well);
        assert_eq!(watch.judge(116, 8, 9, false), DiskHealth::Slow);
    }

    #[test]
    fn only_a_longer_election_timeout_changes_the_limits() {
        for (election_max, slow_after) in [(100, 300), (400, 300), (800, 600)] {
            let election_max = Duration::from_millis(election_max);
            let watch = || DiskWatch::new(&Timing { election_max, ..Timing::default() });
            assert_eq!(after(watch(), 1, (7, 8, false), DiskHealth::Slow), Some(slow_after));
            assert_eq!(after(watch(), 1, (7, 8, false), DiskHealth::Hung), Some(2 * slow_after));
        }
    }

    #[test]
    fn a_large_entry_may_take_longer_but_not_forever() {
        let mut watch = DiskWatch::default();
        watch.allow_for(32 << 20);
        assert_eq!(after(watch, 1, (7, 8, false), DiskHealth::Slow), Some(2300));
    }
}
