//! Remembers that members of a cluster have asked a process without data for one of them.

use std::sync::Arc;

use parking_lot::Mutex;

use beanpole_system::clock::{Clock, SystemClock};

/// Peers probe twice per second, so after this time they have stopped, or have removed the member.
const REMEMBERED_NANOS: u64 = 5_000_000_000;

/// The member that authenticated peers expect at this port.
#[derive(Clone, Debug, Default)]
pub struct ExpectedMember(Arc<Mutex<Option<(u64, u64)>>>);

impl ExpectedMember {
    pub(super) fn note(&self, member: u64) {
        *self.0.lock() = Some((member, now()));
    }

    /// Its id, if a peer has asked for it recently.
    pub fn id(&self) -> Option<u64> {
        self.0
            .lock()
            .filter(|(_, at)| now().saturating_sub(*at) < REMEMBERED_NANOS)
            .map(|(member, _)| member)
    }
}

fn now() -> u64 {
    SystemClock::new(None).boot_nanos()
}
