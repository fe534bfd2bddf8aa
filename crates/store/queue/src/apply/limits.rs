//! Limits on tubes, watches, sessions and reserved jobs.
//!
//! Outcomes depend on the limits, so they are replicated state and change only through the log. A
//! limit only prevents additions. Lowering it removes nothing, and commands that free capacity
//! still work.

use beanpole_protocol::TubeName;

use crate::ids::{SessionId, TubeId};
use crate::log::{Limits, LimitsChange};
use crate::state::Queue;
use crate::state::work::Work;

impl Queue {
    /// The current limits.
    pub fn limits(&self) -> Limits {
        self.limits
    }

    /// The usage of each limit. It can exceed a limit that was lowered.
    pub fn limits_used(&self) -> Limits {
        Limits {
            tubes: self.tubes_used(),
            watches: self.watches,
            reserved_jobs: self.job_counts.reserved,
            sessions: self.sessions.len() as u64,
        }
    }

    /// True if the connection has a session, or the session limit allows it to open one.
    pub fn admits(&self, connection: SessionId) -> bool {
        self.sessions.contains(&self.session_of(connection)) || self.has_room_for_session()
    }

    /// The tube that the connection uses, if it has reached its `max_jobs`.
    pub fn used_tube_if_full(&self, connection: SessionId) -> Option<&TubeName> {
        let tube = self.used_tube(connection);
        tube.has_max_jobs().then_some(&tube.persisted.name)
    }

    fn has_room_for_session(&self) -> bool {
        (self.sessions.len() as u64) < self.limits.sessions
    }

    /// True if another leased session may be opened. Leased sessions get at most half of the
    /// session limit, because one connection can open thousands of them and would lock other
    /// clients out.
    pub(super) fn has_room_for_leased(&self) -> bool {
        self.has_room_for_session() && self.leased_sessions() < self.limits.sessions / 2
    }

    pub(super) fn has_room_for_tube(&self) -> bool {
        self.tubes_used() < self.limits.tubes
    }

    fn tubes_used(&self) -> u64 {
        self.tubes.len() as u64 - 1
    }

    /// Whether a session may watch another tube.
    pub(super) fn has_room_for_watch(&self, tube: Option<TubeId>) -> bool {
        tube == Some(TubeId::DEFAULT) || self.watches < self.limits.watches
    }

    /// Whether another job may be reserved.
    pub(super) fn has_room_for_reserved(&self) -> bool {
        self.job_counts.reserved < self.limits.reserved_jobs
    }

    /// Changes the limits, and serves the waiters that the limit on reserved jobs has held back.
    pub(super) fn change_limits(&mut self, change: LimitsChange, work: &mut Work) {
        self.limits = change.of(self.limits);
        self.running_digest.add_limits(&self.limits);
        if !self.serving && !self.continue_serving(work) {
            self.begin_serving();
        }
    }
}
