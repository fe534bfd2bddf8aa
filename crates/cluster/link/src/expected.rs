//! Remembers that members of a cluster have asked a process without data for one of them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use beanpole_system::clock::since_boot;

/// Peers probe twice per second, so after this time they have stopped, or have removed the member.
const REMEMBERED_FOR: Duration = Duration::from_secs(5);

/// The member that peers expect at this port.
#[derive(Clone, Debug, Default)]
pub struct ExpectedMember(Arc<Mutex<Contacts>>);

/// Times are since boot.
#[derive(Debug, Default)]
struct Contacts {
    /// The member that an authenticated peer has asked for, and when.
    asked: Option<(u64, Duration)>,
    other_keys_at: Option<Duration>,
}

impl ExpectedMember {
    pub(super) fn note(&self, member: u64) {
        self.0.lock().asked = Some((member, since_boot()));
    }

    pub(super) fn note_other_keys(&self) {
        self.0.lock().other_keys_at = Some(since_boot());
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

fn is_recent(at: Duration) -> bool {
    since_boot().saturating_sub(at) < REMEMBERED_FOR
}
