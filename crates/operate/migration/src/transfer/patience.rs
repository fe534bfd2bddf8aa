//! How long a command waits for a server to return, and where it looks for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use super::report::warn;
use super::watchdog::Watchdog;
use beanpole_admin::AtMember;
use beanpole_admin::plain::ClientPorts;
use beanpole_system::clock::since_boot;

/// How long a command waits for a server to return, unless it follows its source.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// A shorter outage, such as a failover, is not worth a warning.
const OUTAGE_SILENT: Duration = Duration::from_secs(2);

/// The pause between two attempts is this part of the outage so far, within these bounds.
const RETRY_PAUSE_PART: u32 = 20;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The current addresses and certificates for both ends of a move. For `None`, the move keeps those it began with.
#[derive(Debug, Default)]
pub struct Routes {
    /// The source.
    pub from: Option<ClientPorts>,
    /// The target.
    pub to: Option<ClientPorts>,
    /// A member of the target.
    pub member: Option<Arc<AtMember>>,
}

/// What all requests of one command share.
pub(crate) struct Control<'a> {
    is_stopped: &'a AtomicBool,
    /// The command runs until it is stopped, however long an outage lasts.
    pub(crate) follows: bool,
    pub(crate) routes: Option<&'a watch::Receiver<Routes>>,
    pub(crate) watchdog: Watchdog,
}

/// Paces the attempts during one outage.
pub(crate) struct Patience<'a> {
    control: &'a Control<'a>,
    began: Duration,
    pub(crate) is_endless: bool,
    has_warned: bool,
}

impl<'a> Control<'a> {
    pub(crate) fn new(is_stopped: &'a AtomicBool) -> Self {
        Self { is_stopped, follows: false, routes: None, watchdog: Watchdog::default() }
    }

    /// Whether a signal has asked the command to stop.
    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// One of the current [`Routes`].
    pub(crate) fn route<T: Clone>(&self, select: fn(&Routes) -> &Option<T>) -> Option<T> {
        select(&self.routes?.borrow()).clone()
    }
}

impl<'a> Patience<'a> {
    pub(crate) fn new(control: &'a Control<'a>) -> Self {
        Self { control, began: since_boot(), is_endless: control.follows, has_warned: false }
    }

    /// Pauses after an attempt has failed for the reason `why`. Returns false if the command should give up.
    pub(crate) fn waits(&mut self, why: &str) -> bool {
        let waited = since_boot().saturating_sub(self.began);
        let limit = match (self.control.is_stopped(), self.is_endless) {
            (true, _) => OUTAGE_SILENT,
            (false, true) => Duration::MAX,
            (false, false) => OUTAGE_MAX,
        };
        if waited >= limit {
            return false;
        }
        if self.is_endless {
            self.control.watchdog.note_failure(why);
        } else if waited >= OUTAGE_SILENT && !std::mem::replace(&mut self.has_warned, true) {
            warn(&format!("retrying for up to {} s: {why}", OUTAGE_MAX.as_secs()));
        }
        std::thread::sleep((waited / RETRY_PAUSE_PART).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX));
        true
    }
}
