//! Logical time: the clock of the cluster, by which delays, TTRs and leases of the queue run.
//!
//! The leader's boot time drives it, and the others follow. It stands still while there is no
//! leader. The log keeps an anchor from which a restarted member continues.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use beanpole_system::clock::Clock;
use serde::{Deserialize, Serialize};

use beanpole_planted::{self as planted, Bug};
use beanpole_queue::LogicalTime;

/// A new anchor is due if the wall clock has drifted so far from boot time since the last one,
/// nanoseconds.
const WALL_STEP_NANOS: u64 = 100_000_000;

/// The greatest age of the last anchor while the log is written to, nanoseconds.
const ANCHOR_AGE_NANOS: u64 = 1_000_000_000;

/// A new anchor is also due if logical time has fallen this far behind the last one, as it does during an election,
/// nanoseconds. A restart would otherwise make up for the difference, and end delays early.
const STEP_BACK_NANOS: i64 = 500_000;

/// A smaller setback of a follower's clock is put down to jitter or drift, nanoseconds.
const SETBACK_MIN_NANOS: u64 = 1_000_000_000;

/// Marks a time as outdated by an unknown amount. It is the least setback, so that it moves no estimate ahead.
const SETBACK_UNKNOWN: u64 = 1;

/// A note in the log from which a restarted member computes how long it was down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Anchor {
    /// The boot of the machine in which the other three were read.
    pub boot_id: u128,
    /// [`Clock::boot_nanos`] of that moment.
    pub boot_nanos: u64,
    /// [`Clock::wall_nanos`] of that moment.
    pub wall_nanos: u64,
    /// Logical time of that moment.
    pub logical: LogicalTime,
}

/// Logical time: boot time plus an offset.
#[derive(Debug)]
pub struct LogicalClock {
    clock: Arc<dyn Clock>,
    /// Logical time minus boot time, wrapping.
    offset: AtomicU64,
    /// The greatest logical time that the latest leader is known to have reached, this member
    /// included; 0 if none is known.
    reached: AtomicU64,
    /// The Raft term of that leader.
    term: AtomicU64,
    /// How long the message with `reached` waited, as when this process was frozen, nanoseconds; 0 if only briefly.
    setback: AtomicU64,
    /// This member leads, so that its time is the cluster's.
    leads: AtomicBool,
    last_anchor_boot: AtomicU64,
    last_anchor_wall: AtomicU64,
    last_anchor_offset: AtomicU64,
}

impl LogicalClock {
    /// Continues from the last anchor: by boot time if the machine has not rebooted, else by wall
    /// time, and never before `floor`, the greatest time in the state.
    pub fn resume(clock: Arc<dyn Clock>, anchor: Option<Anchor>, floor: LogicalTime) -> Self {
        let start = resumed_time(clock.as_ref(), anchor).max(floor);
        let offset = AtomicU64::new(start.0.wrapping_sub(clock.boot_nanos()));
        Self {
            clock,
            offset,
            reached: AtomicU64::new(0),
            term: AtomicU64::new(0),
            setback: AtomicU64::new(0),
            leads: AtomicBool::new(false),
            last_anchor_boot: AtomicU64::new(0),
            last_anchor_wall: AtomicU64::new(0),
            last_anchor_offset: AtomicU64::new(0),
        }
    }

    /// Logical time by this member's clock. An estimate unless [`Self::is_running`].
    pub fn now(&self) -> LogicalTime {
        LogicalTime(self.clock.boot_nanos().wrapping_add(self.offset.load(Ordering::Relaxed)))
    }

    /// Time since 1970 by this member's wall clock, which may jump.
    pub fn wall(&self) -> Duration {
        Duration::from_nanos(self.clock.wall_nanos())
    }

    /// The wall clock less the logical time, milliseconds. It grows with each period without a leader.
    pub fn epoch_ms(&self) -> i64 {
        self.clock.wall_nanos().wrapping_sub(self.expected().0).cast_signed() / 1_000_000
    }

    /// The time to send as the leader; 0 until [`Self::begin_leading`]. Followers would take a time of an earlier term
    /// for one of the current term.
    pub fn leader_time(&self) -> LogicalTime {
        if self.leads.load(Ordering::Relaxed) { self.now() } else { LogicalTime(0) }
    }

    /// The time to tell a new leader: this member's own while it leads, else the greatest that a
    /// leader is known to have reached, or 0. Not a follower's own time, which runs on without a
    /// leader: a member that took it over would be ahead of the next leader.
    pub fn cluster_time(&self) -> LogicalTime {
        match self.leads.load(Ordering::Relaxed) {
            true => self.now(),
            false if self.is_outdated() => LogicalTime(0),
            false => LogicalTime(self.reached.load(Ordering::Relaxed)),
        }
    }

    /// Moves time forward to `floor` if it is behind.
    pub fn raise(&self, floor: LogicalTime) {
        let behind = floor.0.saturating_sub(self.now().0);
        self.offset.fetch_add(behind, Ordering::Relaxed);
    }

    /// Takes over the time of the same leader again, unless an earlier message had a greater one.
    pub fn follow(&self, leader: LogicalTime) {
        let before = self.reached.fetch_max(leader.0, Ordering::Relaxed);
        if leader.0 > before {
            let setback = self.expected().0.saturating_sub(leader.0);
            let is_late = before > 0 && setback >= SETBACK_MIN_NANOS;
            self.setback.store(if is_late { setback } else { 0 }, Ordering::Relaxed);
            self.set(leader);
        }
    }

    /// Takes over the time of the leader of `term`, if that knows one. It replaces the time of an earlier term even
    /// if that is greater: a deposed leader counts the time of the election, and the next leader does not.
    pub fn follow_in(&self, term: u64, leader: LogicalTime) {
        if leader.0 == 0 || term < self.term() {
            return;
        }
        if self.term.swap(term, Ordering::Relaxed) < term {
            self.reached.store(leader.0, Ordering::Relaxed);
            self.setback.store(0, Ordering::Relaxed);
            self.set(leader);
        }
        self.follow(leader);
    }

    /// Takes over the time of an entry of `term`, unless a time of that term is known. The clock of an earlier term
    /// can be ahead, and would end the entry's timers early. The entry may be old, so the clock is then outdated.
    pub fn follow_entry(&self, term: u64, at: LogicalTime) {
        if at.0 > 0 && self.term() < term {
            self.follow_in(term, at);
            self.setback.store(SETBACK_UNKNOWN, Ordering::Relaxed);
        }
    }

    /// Logical time as it would be if no message from the leader had waited.
    pub fn expected(&self) -> LogicalTime {
        LogicalTime(self.now().0.saturating_add(self.setback.load(Ordering::Relaxed)))
    }

    /// True if other members probably know a much later time of the same leader.
    pub fn is_outdated(&self) -> bool {
        self.setback.load(Ordering::Relaxed) > 0
    }

    /// The term that [`Self::cluster_time`] belongs to; 0 if none is known.
    pub fn term(&self) -> u64 {
        self.term.load(Ordering::Relaxed)
    }

    /// True if the cluster's time is known: since its start, the process has heard a leader or has
    /// led.
    pub fn is_running(&self) -> bool {
        self.reached.load(Ordering::Relaxed) > 0
    }

    /// Begins to lead. Time continues from the greatest that a leader is known to have reached, and
    /// at least from `floor` and `estimate`: time without a leader does not count. If none is known,
    /// it continues from `estimate`, or this member's own.
    pub fn begin_leading(&self, floor: LogicalTime, estimate: Option<LogicalTime>) {
        let start = match self.is_running() {
            true => {
                LogicalTime(self.reached.load(Ordering::Relaxed)).max(estimate.unwrap_or(floor))
            }
            false => estimate.unwrap_or_else(|| self.now()),
        };
        let ahead =
            if planted::is(Bug::ClockAhead) { Duration::from_secs(10) } else { Duration::ZERO };
        self.set(start.max(floor).after(ahead));
        self.remember();
        self.leads.store(true, Ordering::Relaxed);
    }

    /// Another member leads from here on, or nobody.
    pub fn stop_leading(&self) {
        self.leads.store(false, Ordering::Relaxed);
    }

    /// Remembers the time that this member has reached as the leader.
    pub fn remember(&self) {
        self.reached.fetch_max(self.now().0.max(1), Ordering::Relaxed);
    }

    fn set(&self, now: LogicalTime) {
        self.offset.store(now.0.wrapping_sub(self.clock.boot_nanos()), Ordering::Relaxed);
    }

    /// A new anchor if one is due: the last is a second old, ahead or far behind, or the wall clock was set.
    pub fn due_anchor(&self) -> Option<Anchor> {
        let (boot, wall) = (self.clock.boot_nanos(), self.clock.wall_nanos());
        let boot_passed = boot.wrapping_sub(self.last_anchor_boot.load(Ordering::Relaxed));
        let wall_passed = wall.wrapping_sub(self.last_anchor_wall.load(Ordering::Relaxed));
        let offset = self.offset.load(Ordering::Relaxed);
        let ahead =
            self.last_anchor_offset.load(Ordering::Relaxed).wrapping_sub(offset).cast_signed();
        if boot_passed < ANCHOR_AGE_NANOS
            && boot_passed.abs_diff(wall_passed) < WALL_STEP_NANOS
            && (-SETBACK_MIN_NANOS.cast_signed()..STEP_BACK_NANOS).contains(&ahead)
        {
            return None;
        }
        self.last_anchor_offset.store(offset, Ordering::Relaxed);
        self.last_anchor_boot.store(boot, Ordering::Relaxed);
        self.last_anchor_wall.store(wall, Ordering::Relaxed);
        Some(Anchor {
            boot_id: self.clock.boot_id(),
            boot_nanos: boot,
            wall_nanos: wall,
            // From the same reading of the clock: an anchor that is ahead would end delays early
            // after a restart.
            logical: LogicalTime(boot.wrapping_add(offset)),
        })
    }
}

fn resumed_time(clock: &dyn Clock, anchor: Option<Anchor>) -> LogicalTime {
    let Some(anchor) = anchor else { return LogicalTime(0) };
    let same_boot = anchor.boot_id != 0 && anchor.boot_id == clock.boot_id();
    let away = if same_boot {
        clock.boot_nanos().saturating_sub(anchor.boot_nanos)
    } else {
        let away = clock.wall_nanos().saturating_sub(anchor.wall_nanos);
        tracing::info!(
            target: "beanpole",
            seconds = Duration::from_nanos(away).as_secs(),
            "the host has restarted, so the downtime is taken from the wall clock. Unless another member has kept the time, \
             delays and pauses end that much sooner"
        );
        away
    };
    LogicalTime(anchor.logical.0.saturating_add(away))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct FixedClock {
        boot: AtomicU64,
        wall: AtomicU64,
        boot_id: u128,
    }

    impl Clock for FixedClock {
        fn boot_nanos(&self) -> u64 {
            self.boot.load(Ordering::Relaxed)
        }
        fn wall_nanos(&self) -> u64 {
            self.wall.load(Ordering::Relaxed)
        }
        fn boot_id(&self) -> u128 {
            self.boot_id
        }
    }

    fn fixed(boot: u64, wall: u64, boot_id: u128) -> Arc<FixedClock> {
        Arc::new(FixedClock { boot: boot.into(), wall: wall.into(), boot_id })
    }

    fn anchor() -> Anchor {
        Anchor { boot_id: 7, boot_nanos: 100, wall_nanos: 1_000, logical: LogicalTime(50) }
    }

    #[test]
    fn restart_in_one_boot_goes_on_by_boot_time_whatever_the_wall_says() {
        let clock = fixed(130, 999_999_999, 7);
        let logical = LogicalClock::resume(clock, Some(anchor()), LogicalTime(0));
        assert_eq!(logical.now(), LogicalTime(80));
    }

    #[test]
    fn reboot_goes_on_by_wall_time() {
        let clock = fixed(5, 1_400, 8);
        let logical = LogicalClock::resume(clock, Some(anchor()), LogicalTime(0));
        assert_eq!(logical.now(), LogicalTime(450));
    }

    #[test]
    fn a_wall_clock_that_went_back_does_not_take_time_back() {
        let clock = fixed(5, 0, 8);
        let logical = LogicalClock::resume(clock.clone(), Some(anchor()), LogicalTime(70));
        assert_eq!(logical.now(), LogicalTime(70));
        clock.boot.store(6, Ordering::Relaxed);
        assert_eq!(logical.now(), LogicalTime(71));
    }

    #[test]
    fn anchor_is_due_once_a_second_or_when_the_wall_steps() {
        let clock = fixed(2 * ANCHOR_AGE_NANOS, 5 * ANCHOR_AGE_NANOS, 7);
        let logical = LogicalClock::resume(clock.clone(), None, LogicalTime(9));
        assert!(logical.due_anchor().is_some());
        assert!(logical.due_anchor().is_none());
        clock.wall.fetch_add(WALL_STEP_NANOS, Ordering::Relaxed);
        let stepped = logical.due_anchor().expect("the wall clock has stepped");
        assert_eq!(stepped.logical, LogicalTime(9));
        clock.boot.fetch_add(ANCHOR_AGE_NANOS, Ordering::Relaxed);
        clock.wall.fetch_add(ANCHOR_AGE_NANOS, Ordering::Relaxed);
        assert!(logical.due_anchor().is_some());
    }

    #[test]
    fn an_anchor_is_due_after_time_has_stood_still() {
        let clock = fixed(2 * ANCHOR_AGE_NANOS, 5 * ANCHOR_AGE_NANOS, 7);
        let logical = LogicalClock::resume(clock.clone(), None, LogicalTime(0));
        logical.follow(LogicalTime(9));
        assert!(logical.due_anchor().is_some());
        clock.boot.fetch_add(50_000_000, Ordering::Relaxed);
        assert!(logical.due_anchor().is_none());
        logical.begin_leading(LogicalTime(0), None);
        assert_eq!(logical.due_anchor().map(|it| it.logical), Some(LogicalTime(9)));
    }

    #[test]
    fn an_anchor_is_due_when_an_old_time_is_corrected() {
        let clock = fixed(2 * ANCHOR_AGE_NANOS, 5 * ANCHOR_AGE_NANOS, 7);
        let logical = LogicalClock::resume(clock, None, LogicalTime(0));
        logical.follow_entry(1, LogicalTime(9));
        assert!(logical.due_anchor().is_some());
        let corrected = LogicalTime(30 * SETBACK_MIN_NANOS);
        logical.follow_in(2, corrected);
        assert_eq!(logical.due_anchor().map(|it| it.logical), Some(corrected));
    }

    #[test]
    fn raising_moves_on_but_never_back() {
        let clock = fixed(10, 10, 7);
        let logical = LogicalClock::resume(clock, None, LogicalTime(100));
        logical.raise(LogicalTime(90));
        assert_eq!(logical.now(), LogicalTime(100));
        logical.raise(LogicalTime(150));
        assert_eq!(logical.now(), LogicalTime(150));
    }

    #[test]
    fn the_time_without_a_leader_is_not_counted() {
        let clock = fixed(10, 10, 7);
        let logical = LogicalClock::resume(clock.clone(), None, LogicalTime(500));
        assert!(!logical.is_running());
        logical.follow(LogicalTime(100));
        assert_eq!(logical.now(), LogicalTime(100));
        clock.boot.store(40, Ordering::Relaxed);
        assert_eq!(logical.now(), LogicalTime(130));
        logical.follow(LogicalTime(90));
        assert_eq!(logical.now(), LogicalTime(130));
        logical.begin_leading(LogicalTime(0), None);
        assert_eq!(logical.now(), LogicalTime(100));
        clock.boot.store(60, Ordering::Relaxed);
        logical.remember();
        clock.boot.store(90, Ordering::Relaxed);
        logical.begin_leading(LogicalTime(0), None);
        assert_eq!(logical.now(), LogicalTime(120));
        logical.begin_leading(LogicalTime(900), None);
        assert_eq!(logical.now(), LogicalTime(900));
    }

    #[test]
    fn nobody_is_told_of_time_that_went_by_without_a_leader() {
        let clock = fixed(100, 0, 7);
        let logical = LogicalClock::resume(clock.clone(), None, LogicalTime(9));
        assert_eq!(logical.cluster_time(), LogicalTime(0));
        logical.follow(LogicalTime(50));
        clock.boot.store(9_000, Ordering::Relaxed);
        assert_eq!((logical.now(), logical.cluster_time()), (LogicalTime(8_950), LogicalTime(50)));
        logical.begin_leading(LogicalTime(40), None);
        clock.boot.store(9_001, Ordering::Relaxed);
        assert_eq!((logical.now(), logical.cluster_time()), (LogicalTime(51), LogicalTime(51)));
        logical.stop_leading();
        clock.boot.store(9_500, Ordering::Relaxed);
        assert_eq!(logical.cluster_time(), LogicalTime(50));
    }

    #[test]
    fn the_time_of_a_deposed_leader_is_forgotten() {
        let logical = LogicalClock::resume(fixed(10, 10, 7), None, LogicalTime(0));
        logical.follow_in(1, LogicalTime(900));
        // A restarted leader knows no time yet.
        logical.follow_in(2, LogicalTime(0));
        assert_eq!((logical.term(), logical.cluster_time()), (1, LogicalTime(900)));
        logical.follow_in(2, LogicalTime(500));
        logical.follow_in(1, LogicalTime(950));
        logical.follow_in(2, LogicalTime(490));
        logical.begin_leading(LogicalTime(0), None);
        assert_eq!((logical.term(), logical.now()), (2, LogicalTime(500)));
    }

    #[test]
    fn a_time_that_waited_in_a_buffer_is_told_to_nobody() {
        let seconds = |count: u64| LogicalTime(count * 1_000_000_000);
        let clock = fixed(0, 0, 7);
        let logical = LogicalClock::resume(clock.clone(), None, LogicalTime(0));
        logical.follow_in(1, seconds(10));
        clock.boot.store(seconds(60).0, Ordering::Relaxed);
        logical.follow_in(1, seconds(11));
        logical.follow_in(1, seconds(12));
        assert_eq!((logical.is_outdated(), logical.cluster_time()), (true, LogicalTime(0)));
        assert_eq!((logical.now(), logical.expected()), (seconds(12), seconds(70)));
        // A backlog of messages catches up in small steps.
        (121..=700).for_each(|tenths| logical.follow_in(1, LogicalTime(tenths * 100_000_000)));
        assert_eq!((logical.is_outdated(), logical.cluster_time()), (false, seconds(70)));
        logical.begin_leading(LogicalTime(0), Some(seconds(80)));
        assert_eq!(logical.now(), seconds(80));
    }

    #[test]
    fn an_entry_replaces_the_time_of_an_earlier_term() {
        let logical = LogicalClock::resume(fixed(10, 10, 7), None, LogicalTime(0));
        logical.follow_in(1, LogicalTime(900));
        logical.follow_entry(1, LogicalTime(800));
        assert_eq!((logical.now(), logical.is_outdated()), (LogicalTime(900), false));
        logical.follow_entry(2, LogicalTime(400));
        assert_eq!((logical.now(), logical.is_outdated()), (LogicalTime(400), true));
        assert_eq!(logical.leader_time(), LogicalTime(0));
        logical.begin_leading(LogicalTime(0), Some(LogicalTime(500)));
        assert_eq!(logical.leader_time(), LogicalTime(500));
    }

    #[test]
    fn an_estimate_stays_until_something_better_is_known() {
        let logical = LogicalClock::resume(fixed(10, 10, 7), None, LogicalTime(500));
        logical.begin_leading(LogicalTime(0), Some(LogicalTime(300)));
        assert_eq!(logical.now(), LogicalTime(300));
        assert!(logical.is_running());
    }
}
