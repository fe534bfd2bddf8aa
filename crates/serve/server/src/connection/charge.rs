//! The memory that one plain connection uses or has claimed. `pacing` keeps it up to date.

use beanpole_system::memory::Claim;

use crate::context::{CONNECTION_BYTES, Clients};

/// The memory of a connection. All sizes are bytes.
#[derive(Debug)]
pub(super) struct Charge {
    pub(super) claim: Claim,
    /// What it has of the share for connections.
    pub(super) counted: u64,
    /// The input that is not decoded yet.
    pub(super) input: usize,
    /// What is still to come of the body of a put.
    pub(super) missing: usize,
    /// The longest that the output was since it was last empty. What was sent of it is freed only then.
    pub(super) output: usize,
    /// The parked command has asked for the turn, which otherwise belongs to an earlier one.
    pub(super) is_in_line: bool,
    pub(super) has_had_job: bool,
}

impl Charge {
    /// The charge of a new connection.
    pub(super) fn new(clients: &Clients) -> Self {
        let (claim, mut counted) = (clients.transit().claim(), 0);
        clients.count(&mut counted, CONNECTION_BYTES);
        Self {
            claim,
            counted,
            input: 0,
            missing: 0,
            output: 0,
            is_in_line: false,
            has_had_job: false,
        }
    }

    /// Whether it has a turn, or waits for one.
    pub(super) fn has_turn(&self) -> bool {
        self.claim.has_asked()
    }

    /// Frees all, because the connection has ended.
    pub(super) fn end(&mut self, clients: &Clients) {
        clients.count(&mut self.counted, 0);
        self.claim = clients.transit().claim();
    }
}
