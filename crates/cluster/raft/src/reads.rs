//! Linearizable reads. One question to the leader serves all connections that wait.
//!
//! The leader's read index covers everything that a client was answered. The end of a connection
//! gets no answer, so a read also waits for those that came before it ([`beanpole_coordination::ends`]). A read that can
//! observe other connections also waits for their early ops ([`beanpole_coordination::early`]).

use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::replica::Replica;
use super::session_host::ReadId;
use beanpole_coordination::early::Scope;
use beanpole_coordination::outbox::Outbox;
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::ConnectionNumber;

/// How long a read waits for an early op that is not applied yet.
const RETRY: Duration = Duration::from_millis(5);

/// How long a read waits for ends of connections.
const ENDS_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks the leader for the read index: the last entry that this member must have applied to be up to date.
type ReadIndex<'a> = &'a (dyn Fn(Scope) -> BoxFuture<'a, u64> + Sync);

/// The connections that wait to read. Each has at most one request here, because it asks again only
/// when the last one was answered.
#[derive(Default)]
pub struct ReadRequests {
    of_jobs: Lane,
    /// These may have to wait for a commit, which must not delay the others.
    of_connections: Lane,
}

/// Reads that share their requests to the leader.
#[derive(Default)]
struct Lane {
    waiting: Mutex<(Vec<(ConnectionNumber, ReadId)>, Scope)>,
    woken: Notify,
}

impl ReadRequests {
    /// Adds a read request of `connection`, which observes `scope`.
    pub fn push(&self, connection: ConnectionNumber, id: ReadId, scope: Scope) {
        let lane = if scope == Scope::NOTHING { &self.of_jobs } else { &self.of_connections };
        let (waiting, observed) = &mut *lane.waiting.lock();
        waiting.push((connection, id));
        *observed = *observed | scope;
        lane.woken.notify_one();
    }

    /// Serves the requests for as long as it is polled.
    pub(super) async fn run(&self, read_index: ReadIndex<'_>, outbox: &Outbox, replica: &Replica) {
        tokio::join!(
            self.of_jobs.run(read_index, outbox, replica),
            self.of_connections.run(read_index, outbox, replica)
        );
    }
}

impl Lane {
    async fn run(&self, read_index: ReadIndex<'_>, outbox: &Outbox, replica: &Replica) {
        loop {
            self.woken.notified().await;
            // Connections that were closed before the read have pushed their ends after this.
            replica.host.connections_served().await;
            let (waiting, scope) = std::mem::take(&mut *self.waiting.lock());
            if waiting.is_empty() {
                continue;
            }
            let last_end = outbox.last_end();
            let last_early = outbox.last_early().filter(|_| scope == Scope::ALL);
            if scope != Scope::NOTHING {
                // Ops use another link, so the request could overtake them.
                drop(tokio::time::timeout(ENDS_TIMEOUT, outbox.until_sequenced()).await);
            }
            let index = match planted::is(Bug::StaleReads) {
                true => replica.applied_index(),
                false => read_index(scope).await,
            };
            replica.applied_to(index).await;
            replica.settled(last_end.as_slice(), ENDS_TIMEOUT).await;
            // After a failover, the index may not cover a connection's own early ops. That connection then asks
            // again, which must not become a busy loop until they are committed.
            replica.settled(last_early.as_slice(), RETRY).await;
            replica.answer_reads(&waiting).await;
        }
    }
}
