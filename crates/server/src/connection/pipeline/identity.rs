//! Tells the queue once who a worker is, for failure records and the list of workers.

use beanpole_queue::{Action, Peer};

/// The progress of a connection's identification.
#[derive(Debug, Default)]
pub(crate) enum Identity {
    /// The client has not tried to reserve a job.
    #[default]
    Unasked,
    /// It is submitted behind the next op, which opens the session if necessary, so it needs no commit of its own.
    Due(Box<Peer>),
    Sent,
}

impl Identity {
    /// The action that identifies the worker, if it is due.
    pub(super) fn take(&mut self) -> Option<Action> {
        let Self::Due(peer) = self else { return None };
        let action = Action::Identify(std::mem::take(peer));
        *self = Self::Sent;
        Some(action)
    }
}
