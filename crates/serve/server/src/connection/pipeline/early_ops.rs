//! The early ops of one connection, from their acceptance until they are applied.

use std::sync::Arc;

use beanpole_protocol::{Reply, TubeName};
use beanpole_queue::SessionTubes;

/// What a connection's replies have promised beyond the applied state.
#[derive(Debug, Default)]
pub(super) struct EarlyOps {
    /// The result of the first pending command, if that is an early op.
    pub(super) predicted: Option<Box<(SessionTubes, Reply)>>,
    /// How many ops are answered and not applied. Their outcomes come before those of all pending ops.
    pub(super) unapplied: usize,
    /// How many of them were answered before the leader sequenced them, because the client had predicted the reply.
    pub(super) unsequenced: usize,
    /// The session's tubes after those ops. `None` if the applied state is up to date.
    pub(super) tubes: Option<Arc<SessionTubes>>,
}

impl EarlyOps {
    /// Records the next outcome of the connection. Returns true if its op was answered already.
    pub(super) fn absorb_outcome(&mut self) -> bool {
        if self.unapplied == 0 {
            // The commit can overtake the leader's confirmation.
            self.predicted = None;
            return false;
        }
        self.unapplied -= 1;
        self.unsequenced = self.unsequenced.min(self.unapplied);
        if self.unapplied == 0 {
            self.tubes = None;
        }
        true
    }

    /// The memory of the copied tubes, bytes.
    pub(super) fn bytes(&self) -> usize {
        let names = self.tubes.iter().flat_map(|tubes| tubes.watched.iter().chain([&tubes.used]));
        names.map(|name| size_of::<TubeName>() + name.as_str().len()).sum()
    }
}
