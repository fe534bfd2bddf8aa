//! What a proxy's session does when its user must not wait for a member any longer.

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::Reply;
use beanpole_protocol::trunk::Token;

use super::entry::{Entry, Progress};
use super::{Input, SessionCore};

impl SessionCore {
    /// Answers the next command if it is a put or concerns only the used tube. A put behind a command that waits is kept,
    /// because its refusal could not be delivered either.
    ///
    /// The session must be detached: the next `resume` then ignores the commands that are given up.
    pub(crate) fn fail_fast(&mut self) {
        // A refused put would fail the job that has dispatched it, although its work is done. A job can also dispatch
        // after its delete, as Laravel's failure handlers do, and then nothing would retry the put.
        if self.held.has_received_any {
            return;
        }
        let Some(next) = self.entries.iter_mut().find(|it| !it.is_replay) else { return };
        if matches!(next.progress, Progress::Answered(_)) {
            return;
        }
        if next.is_put() {
            let is_refused = next.is_unapplied() || planted::is(Bug::SentPutRefused);
            next.answer_with(if is_refused { &Reply::Draining } else { &Reply::InternalError });
        } else if let Some(reply) = self.tubes.as_mut().and_then(|it| it.assume(&next.ask.topic)) {
            *next = Entry::local(reply);
        }
    }

    /// Refuses each put instead of sending it, now or after a move.
    pub(crate) fn withdraw_puts(&mut self) {
        self.has_withdrawn_puts = true;
        self.refuse_unsent_puts();
    }

    pub(super) fn refuse_unsent_puts(&mut self) {
        let unsent = self.entries.iter_mut().filter(|it| it.is_put() && it.is_unapplied());
        unsent.for_each(|put| put.answer_with(&Reply::Draining));
    }

    /// Whether the session has no state but its used tube, and its user waits for nothing.
    pub(crate) fn is_idle_producer(&self) -> bool {
        !self.is_worker && !self.is_closing && self.entries.iter().all(|it| it.is_replay)
    }

    /// Whether an unanswered command may have made a change that outlasts the session.
    pub(crate) fn has_command_in_doubt(&self) -> bool {
        self.entries.iter().any(Entry::is_in_doubt)
    }

    /// Notes that the reply to a reserve was ignored, because its reservation may have ended.
    pub(crate) fn doubt_reservation(&mut self) {
        self.is_reservation_in_doubt = true;
    }

    /// Replaces a lapsed session by a new one with the same tubes. Returns false unless it is a producer's, or that of a worker
    /// which holds no job, and whose reserve has to be repeated.
    pub(crate) fn renew(&mut self, token: Token) -> bool {
        let is_waiting = self.is_reservation_in_doubt && self.held.is_empty();
        let Some(tubes) =
            self.tubes.as_ref().filter(|_| (!self.is_worker || is_waiting) && !self.is_closing)
        else {
            return false;
        };
        let mut entries = std::mem::take(&mut self.entries);
        entries.retain(|it| !it.is_replay);
        for entry in entries.iter_mut().filter(|it| !matches!(it.progress, Progress::Answered(_))) {
            match entry.is_in_doubt() {
                true => entry.answer_with(&Reply::InternalError),
                false => *entry = Entry::new(entry.ask.clone()),
            }
        }
        *self = Self {
            entries,
            tubes: Some(Box::new(tubes.renewed())),
            is_worker: self.is_worker,
            key: self.key.take(),
            input: if self.input == Input::Open { Input::Open } else { Input::Ended },
            has_withdrawn_puts: self.has_withdrawn_puts,
            ..Self::new(token, self.lease_millis)
        };
        true
    }
}
