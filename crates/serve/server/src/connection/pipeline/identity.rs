//! Tells the queue once who a worker is, for failure records and the list of workers.

use std::net::SocketAddr;

use beanpole_queue::{Action, Peer};

/// The progress of a connection's identification.
#[derive(Debug, Default)]
pub(crate) enum Identity {
    /// The client has not tried to reserve a job.
    #[default]
    Unasked,
    /// The same, and it has connected to an agent from this address.
    Relayed(Box<SocketAddr>),
    /// It is submitted behind the next op, which opens the session if necessary, so it needs no commit of its own.
    Due(Box<Peer>),
    Sent,
}

impl Identity {
    /// The worker's address, given the one that its commands come from. On the agent's own host, only its port says anything.
    pub(crate) fn address(&self, sender: Option<SocketAddr>) -> Option<SocketAddr> {
        match (self, sender) {
            (Self::Relayed(own), Some(agent)) if own.ip().to_canonical().is_loopback() => {
                Some(SocketAddr::new(agent.ip(), own.port()))
            }
            (Self::Relayed(own), _) => Some(**own),
            _ => sender,
        }
    }

    /// The action that identifies the worker, if it is due.
    pub(super) fn take(&mut self) -> Option<Action> {
        let Self::Due(peer) = self else { return None };
        let action = Action::Identify(std::mem::take(peer));
        *self = Self::Sent;
        Some(action)
    }
}
