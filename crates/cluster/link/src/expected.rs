//! Remembers that members of a cluster have asked a process without data for one of them.

use std::sync::Arc;

use parking_lot::Mutex;

use beanpole_system::clock::{Clock, SystemClock};

/// Peers probe twice per second, so after this time they have stopped, or have removed the member.
const REMEMBERED_NANOS: u64 = 5_000_000_000;

/// The member that peers expect at this port.
#[derive(Clone, Debug, Default)]
pub struct ExpectedMember(Arc<Mutex<Contacts>>);

/// Times are boot time, nanoseconds.
#[derive(Debug, Default)]
struct Contacts {
    /// The member that an authenticated peer has asked for, and when.
    asked: Option<(u64, u64)>,
    other_keys_at: Option<u64>,
}

impl ExpectedMember {
    pub(super) fn note(&self, member: u64) {
        self.0.lock().asked = Some((member, now()));
    }

    pub(super) fn note_other_keys(&self) {
        self.0.lock().other_keys_at = Some(now());
    }

    /// Its id, if an authenticated peer has asked for it recently.
    pub fn id(&self) -> Option<u64> {
        self.0.lock().asked.filter(|(_, at)| is_recent(*at)).map(|(member, _)| member)
    }

    /// Whether a member with another CA or secret has dialled recently, as when ours were lost with the data.
    pub fn has_other_keys(&self) -> bool {
        self.0.lock().other_keys_at.is_some_and(is_recent)
    }
}

fn is_recent(at: u64) -> bool {
    now().saturating_sub(at) < REMEMBERED_NANOS
}

fn now() -> u64 {
    SystemClock::new(None).boot_nanos()
}
