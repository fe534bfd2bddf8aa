//! The lease under which this member may answer clients.
//!
//! It runs from the last ping that a leader with a majority has answered, counted from when the
//! ping was sent. (That this member hears the leader proves nothing: the leader must hear the
//! member.) Time is counted in this member's own ticks. They follow the clock, but stop when the
//! member's next beat is overdue, so that a pause of the whole machine ends no lease. But jobs may
//! have gone to other clients during a pause: after a very late beat the lease is suspect, and
//! clients get no answers until the leader has heard the member again and it has caught up.
//!
//! Some pauses of a virtual machine do not show in its boot time, others not in its wall clock, so
//! the longer of the two counts. A wall clock that is set forward therefore delays answers for a
//! moment.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use beanpole_planted::{self as planted, Bug};
use beanpole_system::clock::Clock;

/// The length of a tick.
pub const TICK: Duration = Duration::from_millis(20);

/// A member that has not been heard for so long does not keep up, though its lease is still valid.
const KEEPS_UP_FOR: Duration = Duration::from_millis(500);

/// Beats further apart than this leave the lease suspect.
const LATE_NANOS: u64 = 300_000_000;

const TICK_NANOS: u64 = TICK.as_nanos() as u64;

/// The state of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseState {
    /// The member may answer its clients.
    Valid,
    /// The process was paused: its copy of the queue may be old.
    Suspect,
    /// The leader has not heard the member for the length of the lease, or not yet.
    Expired,
}

/// The lease of one member.
#[derive(Debug)]
pub struct Lease {
    clock: Arc<dyn Clock>,
    length_ticks: u64,
    beat: Mutex<Beat>,
    /// The last tick at which the lease is valid.
    until: AtomicU64,
    /// The tick of the beat that was late. An answer to an earlier ping does not end the suspicion.
    suspect_since: AtomicU64,
    is_suspect: AtomicBool,
    is_held_up: AtomicBool,
    /// How many ticks the distance to the others adds to [`KEEPS_UP_FOR`].
    distance_ticks: AtomicU64,
    is_overtaken: AtomicBool,
    /// Until this tick, the member counts as receiving a snapshot.
    behind_until: AtomicU64,
    /// The state at the last beat.
    state: watch::Sender<LeaseState>,
}

/// The last time that the member did its periodic work. All fields are nanoseconds.
#[derive(Clone, Copy, Debug)]
struct Beat {
    boot: u64,
    wall: u64,
    /// The time that had been counted until then.
    counted: u64,
    /// The planned time until the next beat.
    pause: u64,
}

impl Beat {
    fn tick_at(&self, boot: u64) -> u64 {
        (self.counted + boot.saturating_sub(self.boot).min(self.pause)) / TICK_NANOS
    }

    fn is_late(&self, boot: u64, wall: u64) -> bool {
        boot.saturating_sub(self.boot).max(wall.saturating_sub(self.wall)) > LATE_NANOS
    }
}

impl Lease {
    /// An expired lease; each renewal is for `length`.
    pub fn new(clock: Arc<dyn Clock>, length: Duration) -> Self {
        let (boot, wall) = (clock.boot_nanos(), clock.wall_nanos());
        Self {
            clock,
            length_ticks: ticks(length),
            beat: Mutex::new(Beat { boot, wall, counted: TICK_NANOS, pause: 0 }),
            until: AtomicU64::new(0),
            suspect_since: AtomicU64::new(0),
            is_suspect: AtomicBool::new(false),
            is_held_up: AtomicBool::new(false),
            distance_ticks: AtomicU64::new(0),
            is_overtaken: AtomicBool::new(false),
            behind_until: AtomicU64::new(0),
            state: watch::Sender::new(LeaseState::Expired),
        }
    }

    /// The state at this moment. To be asked right before a client is answered.
    pub fn state(&self) -> LeaseState {
        if planted::is(Bug::LeaseIgnored) {
            return LeaseState::Valid;
        }
        let (beat, boot) = (*self.beat.lock(), self.clock.boot_nanos());
        if self.until.load(Ordering::Acquire) < beat.tick_at(boot) {
            return LeaseState::Expired;
        }
        let is_late = beat.is_late(boot, self.clock.wall_nanos());
        match self.is_suspect.load(Ordering::Acquire) || is_late {
            true => LeaseState::Suspect,
            false => LeaseState::Valid,
        }
    }

    /// True if this member can carry out commands soon: the leader has heard it a moment ago, and
    /// neither its disk nor a link holds it up. Else its clients are better served elsewhere, even if it leads.
    pub fn keeps_up(&self) -> bool {
        let heard = self.until.load(Ordering::Acquire).saturating_sub(self.length_ticks);
        let tick = self.tick();
        !self.is_held_up.load(Ordering::Acquire)
            && !self.is_overtaken()
            && heard + self.patience_ticks() >= tick
            && !self.receives_snapshot()
    }

    /// True for a moment after [`Self::note_snapshot`].
    pub fn receives_snapshot(&self) -> bool {
        self.behind_until.load(Ordering::Acquire) >= self.tick()
    }

    /// True from when this member has given up its leadership because of a stalled disk, until that works again.
    pub fn is_overtaken(&self) -> bool {
        self.is_overtaken.load(Ordering::Acquire)
    }

    /// Sets [`Self::is_overtaken`].
    pub fn set_overtaken(&self, is_overtaken: bool) {
        self.is_overtaken.store(is_overtaken, Ordering::Release);
    }

    /// Notes that a snapshot is arriving. The member applies no command until it is installed, so it does not keep
    /// up, and agents move their sessions away.
    pub fn note_snapshot(&self) {
        self.behind_until.store(self.tick() + self.patience_ticks(), Ordering::Release);
    }

    /// Notes whether a hung disk or a late link holds up this member's commands.
    pub fn set_held_up(&self, is_held_up: bool) {
        self.is_held_up.store(is_held_up, Ordering::Release);
    }

    /// Notes the round trip to the others. A renewal is one round trip old when it arrives, and may be backdated by two.
    pub fn set_round_trip(&self, round_trip: Duration) {
        self.distance_ticks.store(whole_ticks(round_trip * 3), Ordering::Release);
    }

    /// The state at the last beat, and its changes.
    pub fn watch(&self) -> watch::Receiver<LeaseState> {
        self.state.subscribe()
    }

    /// The current tick.
    pub fn tick(&self) -> u64 {
        self.beat.lock().tick_at(self.clock.boot_nanos())
    }

    /// Begins a beat, and returns its tick. The next beat is expected after one tick.
    pub fn beat(&self) -> u64 {
        let (boot, wall) = (self.clock.boot_nanos(), self.clock.wall_nanos());
        let mut beat = self.beat.lock();
        let is_late = beat.is_late(boot, wall);
        // The extra tick makes up for the jitter of timers. After a pause, it also tells later pings from earlier ones.
        let passed_max = beat.pause + TICK_NANOS;
        let passed =
            if is_late { passed_max } else { boot.saturating_sub(beat.boot).min(passed_max) };
        *beat = Beat { boot, wall, counted: beat.counted + passed, pause: TICK_NANOS };
        let tick = beat.tick_at(boot);
        drop(beat);
        if is_late {
            self.suspect_since.store(tick, Ordering::Release);
            self.is_suspect.store(true, Ordering::Release);
        }
        self.notify();
        tick
    }

    /// Expects the next beat only after so many ticks.
    pub fn rest(&self, ticks: u64) {
        self.beat.lock().pause = ticks * TICK_NANOS;
    }

    /// Renews the lease: a leader with a majority has heard what this member sent at tick `sent`.
    /// Returns true if the lease is suspect and the member has to catch up before it calls
    /// [`Self::caught_up`].
    pub fn renew(&self, sent: u64) -> bool {
        self.until.fetch_max(sent + self.length_ticks, Ordering::AcqRel);
        self.notify();
        self.is_suspect.load(Ordering::Acquire)
            && sent >= self.suspect_since.load(Ordering::Acquire)
    }

    /// Ends the lease at once.
    pub fn revoke(&self) {
        self.until.store(0, Ordering::Release);
        self.notify();
    }

    /// Ends the suspicion: the member has applied everything that was committed at tick `asked`. If
    /// the lease became suspect after that, it stays so.
    pub fn caught_up(&self, asked: u64) {
        if asked < self.suspect_since.load(Ordering::Acquire) {
            return;
        }
        self.is_suspect.store(false, Ordering::Release);
        self.notify();
    }

    fn patience_ticks(&self) -> u64 {
        ticks(KEEPS_UP_FOR) + self.distance_ticks.load(Ordering::Acquire)
    }

    fn notify(&self) {
        let state = self.state();
        self.state.send_if_modified(|last| std::mem::replace(last, state) != state);
    }
}

/// How many ticks `time` has, at least one.
pub fn ticks(time: Duration) -> u64 {
    whole_ticks(time).max(1)
}

/// How many whole ticks fit into `time`.
pub fn whole_ticks(time: Duration) -> u64 {
    u64::try_from(time.as_millis() / TICK.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Boot time and wall clock, moved by tests.
    #[derive(Debug)]
    struct ManualClock(AtomicU64, AtomicU64);

    impl Clock for ManualClock {
        fn boot_nanos(&self) -> u64 {
            self.0.load(Ordering::Relaxed)
        }
        fn wall_nanos(&self) -> u64 {
            self.1.load(Ordering::Relaxed)
        }
        fn boot_id(&self) -> u128 {
            1
        }
    }

    fn lease() -> (Lease, Arc<ManualClock>) {
        let clock = Arc::new(ManualClock(AtomicU64::new(1), AtomicU64::new(1)));
        (Lease::new(Arc::clone(&clock) as _, Duration::from_secs(2)), clock)
    }

    fn pass(lease: &Lease, clock: &ManualClock, ticks: u64) {
        for _ in 0..ticks {
            clock.0.fetch_add(20_000_000, Ordering::Relaxed);
            clock.1.fetch_add(20_000_000, Ordering::Relaxed);
            lease.beat();
        }
    }

    #[test]
    fn lease_is_valid_for_its_length_from_the_sending_of_the_ping() {
        let (lease, clock) = lease();
        assert_eq!(lease.state(), LeaseState::Expired);
        let sent = lease.tick();
        pass(&lease, &clock, 50);
        assert!(!lease.renew(sent));
        assert_eq!(lease.state(), LeaseState::Valid);
        pass(&lease, &clock, 50);
        assert_eq!(lease.state(), LeaseState::Valid);
        pass(&lease, &clock, 1);
        assert_eq!(lease.state(), LeaseState::Expired);
        assert_eq!(*lease.watch().borrow(), LeaseState::Expired);
    }

    #[test]
    fn member_does_not_keep_up_while_it_receives_a_snapshot() {
        let (lease, clock) = lease();
        lease.note_snapshot();
        lease.renew(lease.tick());
        assert!(!lease.keeps_up());
        pass(&lease, &clock, ticks(KEEPS_UP_FOR) + 1);
        lease.renew(lease.tick());
        assert!(lease.keeps_up());
    }

    #[test]
    fn member_keeps_up_while_it_is_heard_and_its_disk_works() {
        let (lease, clock) = lease();
        pass(&lease, &clock, 100);
        assert!(!lease.keeps_up(), "never heard");
        lease.renew(lease.tick());
        pass(&lease, &clock, 25);
        assert!(lease.keeps_up());
        pass(&lease, &clock, 1);
        assert!(!lease.keeps_up());
        assert_eq!(lease.state(), LeaseState::Valid, "it may speak all the same");
        lease.renew(lease.tick());
        assert!(lease.keeps_up());
        lease.set_held_up(true);
        assert!(!lease.keeps_up());
        lease.set_held_up(false);
        lease.set_overtaken(true);
        assert!(!lease.keeps_up());
        lease.set_overtaken(false);
        lease.revoke();
        assert!(!lease.keeps_up());
    }

    #[test]
    fn after_a_pause_lease_is_suspect_until_the_member_is_heard_and_has_caught_up() {
        // The boot time of a virtual machine may not show that it was stopped.
        for is_in_boot_time in [true, false] {
            let (lease, clock) = lease();
            let sent = lease.tick();
            lease.renew(sent);
            let clock = if is_in_boot_time { &clock.0 } else { &clock.1 };
            clock.fetch_add(60_000_000_000, Ordering::Relaxed);
            assert_eq!(lease.state(), LeaseState::Suspect, "before the first beat after the pause");
            lease.beat();
            assert_eq!(lease.state(), LeaseState::Suspect);
            assert!(!lease.renew(sent), "what was sent before the pause proves nothing");
            assert!(lease.renew(lease.tick()));
            assert_eq!(lease.state(), LeaseState::Suspect);
            lease.caught_up(lease.tick());
            assert_eq!(lease.state(), LeaseState::Valid);
        }
    }

    #[test]
    fn ticks_follow_the_clock_until_the_next_beat_is_overdue() {
        let (lease, clock) = lease();
        let wait = |millis: u64| clock.0.fetch_add(millis * 1_000_000, Ordering::Relaxed);
        let first = lease.beat();
        lease.rest(5);
        wait(61);
        assert_eq!(lease.tick(), first + 3, "between two beats");
        wait(40);
        for _ in 1..100 {
            lease.beat();
            lease.rest(5);
            wait(101);
        }
        assert_eq!(lease.beat(), first + 505, "late timers lose no time");
        lease.rest(5);
        lease.renew(lease.tick());
        wait(3_600_000);
        assert_eq!(lease.tick(), first + 510);
        assert_eq!(lease.beat(), first + 511, "a pause of the host counts as one beat");
        assert!(lease.keeps_up());
        assert!(!lease.renew(first + 510), "that ping may have been sent before the pause");
    }

    #[test]
    fn wall_clock_that_is_set_back_leaves_lease_valid() {
        let (lease, clock) = lease();
        pass(&lease, &clock, 100);
        lease.renew(lease.tick());
        clock.1.store(0, Ordering::Relaxed);
        assert_eq!(lease.state(), LeaseState::Valid);
        pass(&lease, &clock, 1);
        assert_eq!(lease.state(), LeaseState::Valid);
    }
}
