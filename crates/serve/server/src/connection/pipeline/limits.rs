//! Finds out why the queue has refused an op: its outcome is `OUT_OF_MEMORY` at every limit.

use beanpole_protocol::{CommandName, Reply, TubeName};
use beanpole_queue::{Queue, SessionId};

use beanpole_metrics::{Cause, RefusalCounters};

/// The limit to report if the op being applied is refused. The default is the session limit, because any op can fail to
/// open its session.
#[derive(Debug, Default)]
pub(super) struct Limit(Option<(Cause, Option<TubeName>)>);

impl Limit {
    /// Reads the state just before the op is applied, because the outcome arrives without it.
    pub(super) fn before(name: CommandName, queue: &Queue, session: SessionId) -> Self {
        let (used, limits) = (queue.limits_used(), queue.limits());
        let limit = match name {
            CommandName::Put => Some(match queue.used_tube_if_full(session) {
                Some(tube) => (Cause::MaxJobs, Some(tube.clone())),
                // It has a key, and has waited while this member was away.
                None => (Cause::Unavailable, None),
            }),
            CommandName::Watch if used.watches >= limits.watches => {
                Some((Cause::WatchesLimit, None))
            }
            CommandName::Use | CommandName::Watch => Some((Cause::TubesLimit, None)),
            CommandName::ReserveJob if used.reserved_jobs >= limits.reserved_jobs => {
                Some((Cause::HeldLimit, None))
            }
            CommandName::ReserveJob => Some((Cause::MaxReserved, None)),
            _ => None,
        };
        Self(limit.filter(|_| queue.admits(session)))
    }

    /// Reports the op's reply if it is a refusal.
    pub(super) fn report(self, name: CommandName, reply: &Reply, refusals: &RefusalCounters) {
        let (cause, tube) = match reply {
            Reply::OutOfMemory => self.0.unwrap_or((Cause::SessionsLimit, None)),
            Reply::KeyInUse => (Cause::KeyInUse, None),
            _ => return,
        };
        refusals.report(cause, Some(name), tube);
    }
}
