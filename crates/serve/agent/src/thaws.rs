//! Notices that this process was frozen. A client that has left meanwhile may have repeated its keyed put elsewhere, and
//! the agent cannot know whether the cluster still remembers that key.

use std::time::Duration;

use parking_lot::Mutex;

use beanpole_system::clock::since_boot;
use beanpole_system::periodic;

const TICK: Duration = Duration::from_secs(1);

/// Ticks that are further apart show a freeze. The cluster remembers keys for longer at any usual rate.
const FROZEN_AFTER: Duration = Duration::from_secs(3);

/// How long it takes at most to read what has waited in sockets and in the accept queue.
const BACKLOG_TIME: Duration = Duration::from_secs(1);

/// The boot times of the last tick, and of the last one that was late.
#[derive(Default)]
pub(super) struct Thaws(Mutex<(Option<Duration>, Option<Duration>)>);

impl Thaws {
    pub(super) async fn watch(&self) -> ! {
        loop {
            self.tick();
            periodic::next(TICK).await;
        }
    }

    /// Whether input that was read at this boot time may have waited during a freeze.
    pub(super) fn may_have_delayed(&self, read_at: Duration) -> bool {
        // After a freeze, connections may run before the timer.
        self.tick().is_some_and(|thawed_at| read_at < thawed_at + BACKLOG_TIME)
    }

    /// Returns the time of the last thaw.
    fn tick(&self) -> Option<Duration> {
        let (now, (ticked_at, thawed_at)) = (since_boot(), &mut *self.0.lock());
        if ticked_at.replace(now).is_some_and(|last| now > last + FROZEN_AFTER) {
            *thawed_at = Some(now);
        }
        *thawed_at
    }
}
