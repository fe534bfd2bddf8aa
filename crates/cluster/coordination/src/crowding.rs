//! What a member does when more clients want to connect than it has time for.
//!
//! After an outage, all clients return at once. Their TLS handshakes can use up the member's CPU quota, so that it misses
//! heartbeats and disconnects them again. Therefore handshakes are paced while ticks are late. A client that waits for
//! its turn cannot resume its sessions, so the leader restarts their leases for as long as clients are locked out.

use std::time::Duration;

use parking_lot::Mutex;

use super::lease::ticks;

/// A tick is late if it comes this long after its time. Shorter delays do not endanger a heartbeat.
const LATE: Duration = Duration::from_millis(40);

/// The pause between handshakes after one late tick. It is so short that a single hiccup costs nothing.
const PAUSE_MIN: Duration = Duration::from_micros(250);

/// The longest pause, so that a port always admits 50 handshakes per second.
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// From this pause on, the member is overloaded: it takes six late ticks in quick succession.
const PAUSE_OVERLOADED: Duration = Duration::from_millis(5);

/// A late tick doubles the pause, and any other shortens it by this part, which halves it in 0.4 s.
const DECAY_PART: u32 = 32;

/// The time between two restarts of the leases: half of the shortest lease.
const RESTART_INTERVAL: Duration = Duration::from_millis(500);

/// A lockout is over when no client has been locked out for this long. Clients retry more often.
const LOCKOUT_ENDS_AFTER: Duration = Duration::from_secs(10);

/// Leases restart for at most this long in one lockout, or the sessions of dead clients would never end on an overloaded
/// member. By default, clients give up their sessions after half of it.
const LOCKOUT_MAX: Duration = Duration::from_secs(120);

/// How crowded a member is.
#[derive(Debug, Default)]
pub struct Crowding(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    tick: u64,
    pause: Duration,
    lockout: Option<Lockout>,
    /// The tick at which the leases were last restarted.
    restarted_at: u64,
}

/// The ticks at which clients were first and last locked out.
#[derive(Clone, Copy, Debug)]
struct Lockout {
    first: u64,
    last: u64,
}

impl Crowding {
    /// Begins `tick`, which has come `delay` after its time. Without a lease, the member locks out all clients.
    pub fn tick(&self, tick: u64, delay: Duration, has_lease: bool) {
        let mut state = self.0.lock();
        state.tick = tick;
        state.pause = match state.pause {
            pause if delay >= LATE => (pause * 2).clamp(PAUSE_MIN, PAUSE_MAX),
            pause if pause > PAUSE_MIN / 2 => pause - pause / DECAY_PART,
            _ => Duration::ZERO,
        };
        state.lockout.take_if(|lockout| tick > lockout.last + ticks(LOCKOUT_ENDS_AFTER));
        if !has_lease {
            state.lockout = Some(Lockout { first: tick, last: tick });
        } else if state.pause >= PAUSE_OVERLOADED
            && let Some(lockout) = &mut state.lockout
        {
            // Clients also give up where nobody counts them: before they are accepted, and after their handshake.
            lockout.last = tick;
        }
    }

    /// True if handshakes are paced. The pace then has to be adjusted at every tick.
    pub fn is_pacing(&self) -> bool {
        !self.0.lock().pause.is_zero()
    }

    /// The least time between two handshakes at one port. Clients drop a new connection to a member that does not keep
    /// up, so it spends little time on them.
    pub fn handshake_pause(&self, keeps_up: bool) -> Duration {
        if keeps_up { self.0.lock().pause } else { PAUSE_MAX }
    }

    /// Notes that a client has given up while it waited for its handshake.
    pub fn note_locked_out(&self) {
        let mut state = self.0.lock();
        let tick = state.tick;
        state.lockout.get_or_insert(Lockout { first: tick, last: tick }).last = tick;
    }

    /// Calls `restart` if a leader has to restart the leases of all sessions now, and returns whether that has succeeded.
    /// Otherwise the restart stays due. The leader need not know about the followers: a client that can reach it resumes
    /// its sessions there.
    pub fn restart_leases_if_due(&self, restart: impl FnOnce() -> bool) -> bool {
        let mut state = self.0.lock();
        let is_due = state.lockout.is_some_and(|Lockout { first, last }| {
            last > state.restarted_at
                && last <= first + ticks(LOCKOUT_MAX)
                && (state.restarted_at < first
                    || state.tick >= state.restarted_at + ticks(RESTART_INTERVAL))
        });
        let is_done = is_due && restart();
        if is_done {
            state.restarted_at = state.tick;
        }
        is_done
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// The number of restarts in these ticks, in each of which a client may be locked out.
    fn restarts(crowding: &Crowding, range: Range<u64>, locks_out: bool) -> usize {
        let restarts = |tick: &u64| {
            crowding.tick(*tick, Duration::ZERO, true);
            if locks_out {
                crowding.note_locked_out();
            }
            crowding.restart_leases_if_due(|| true)
        };
        range.filter(restarts).count()
    }

    #[test]
    fn late_ticks_slow_handshakes_down_to_a_bound_and_punctual_ones_end_that() {
        let crowding = Crowding::default();
        crowding.tick(1, LATE - Duration::from_millis(1), true);
        assert_eq!(crowding.handshake_pause(true), Duration::ZERO);
        assert_eq!(crowding.handshake_pause(false), PAUSE_MAX);
        crowding.tick(2, Duration::from_secs(3), true);
        assert_eq!(crowding.handshake_pause(true), PAUSE_MIN, "a long stall is one late tick");
        (3..100).for_each(|tick| crowding.tick(tick, LATE, true));
        assert_eq!(crowding.handshake_pause(true), PAUSE_MAX);
        restarts(&crowding, 100..100 + ticks(Duration::from_secs(4)), false);
        assert_eq!(crowding.handshake_pause(true), Duration::ZERO);
    }

    #[test]
    fn leases_restart_during_a_lockout_but_not_for_ever() {
        let crowding = Crowding::default();
        assert_eq!(restarts(&crowding, 1..100, false), 0);
        assert_eq!(restarts(&crowding, 100..200, true), 4);
        assert_eq!(restarts(&crowding, 200..1000, false), 1, "for the last client");
        let end = 1000 + ticks(LOCKOUT_MAX);
        assert_eq!(restarts(&crowding, 1000..end, true), 240);
        restarts(&crowding, end..end + 1, true);
        assert_eq!(restarts(&crowding, end + 1..2 * end, true), 0);
    }

    #[test]
    fn a_lockout_lasts_while_the_member_is_overloaded_but_does_not_begin_with_that() {
        for (had_lease, expected) in [(false, 240..=241), (true, 0..=0)] {
            let crowding = Crowding::default();
            crowding.tick(1, Duration::ZERO, had_lease);
            let restarts = (2..2 * ticks(LOCKOUT_MAX)).filter(|tick| {
                crowding.tick(*tick, LATE, true);
                crowding.restart_leases_if_due(|| true)
            });
            let count = restarts.count();
            assert!(expected.contains(&count), "{count} restarts");
        }
    }

    #[test]
    fn a_restart_that_a_full_inbox_has_refused_stays_due() {
        let crowding = Crowding::default();
        crowding.tick(1, Duration::ZERO, false);
        assert!(!crowding.restart_leases_if_due(|| false));
        assert_eq!(restarts(&crowding, 2..100, false), 1);
    }

    #[test]
    fn leases_restart_once_after_an_outage_of_any_length() {
        let crowding = Crowding::default();
        let end = 2 * ticks(LOCKOUT_MAX);
        (1..end).for_each(|tick| crowding.tick(tick, Duration::ZERO, false));
        assert_eq!(restarts(&crowding, end..end + 1, false), 1);
        assert_eq!(restarts(&crowding, end + 1..2 * end, false), 0);
    }
}
