//! Notices that this process was frozen. What has waited in its sockets meanwhile may no longer be true: a reservation may
//! have ended, and a client that has left may have repeated its keyed put elsewhere.

use std::time::Duration;

use parking_lot::Mutex;

use beanpole_system::clock::since_boot;

/// Ticks that are further apart show a freeze. The cluster remembers keys for longer at any usual rate.
const FROZEN_AFTER: Duration = Duration::from_secs(3);

/// How long it takes at most to read what has waited in sockets and in the accept queue.
const BACKLOG_TIME: Duration = Duration::from_secs(1);

/// The boot times of the last tick, and of the last one that was late.
#[derive(Debug, Default)]
pub(super) struct Thaws(Mutex<(Option<Duration>, Option<Duration>)>);

impl Thaws {
    /// Whether input that was read at this boot time may have waited during a freeze.
    pub(super) fn may_have_delayed(&self, read_at: Duration) -> bool {
        // After a freeze, connections may run before the timer.
        self.tick().is_some_and(|thawed_at| read_at < thawed_at + BACKLOG_TIME)
    }

    /// Whether a reply that is read now, on a channel that was opened at this boot time, may have waited during a freeze.
    pub(super) fn may_have_outdated(&self, opened_at: Duration) -> bool {
        self.tick().is_some_and(|thawed_at| {
            opened_at < thawed_at && since_boot() < thawed_at + BACKLOG_TIME
        })
    }

    /// To be called at least every two seconds. Returns the time of the last thaw.
    pub(super) fn tick(&self) -> Option<Duration> {
        let (now, (ticked_at, thawed_at)) = (since_boot(), &mut *self.0.lock());
        if ticked_at.replace(now).is_some_and(|last| now > last + FROZEN_AFTER) {
            *thawed_at = Some(now);
        }
        *thawed_at
    }
}
