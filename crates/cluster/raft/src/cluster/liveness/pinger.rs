//! A follower's pings to the leader.
//!
//! A response renews this member's lease and carries the logical time. A closed link triggers an
//! election. A refused connection also lets this member vote immediately, without waiting for the
//! election timeout.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use openraft::raft::TransferLeaderRequest;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::cluster::rpc::messages::{self, Ping, Pong, RemovedMessage, kind};
use crate::cluster::rpc::queries::ask;
use crate::cluster::shared::REMOVED;
use crate::roles::Roles;
use crate::types::Vote;
use beanpole_coordination::disk_health::DiskHealth;
use beanpole_coordination::lease::TICK;
use beanpole_link::{DialError, LinkError, LinkReader, LinkWriter, Purpose};
use beanpole_system::periodic;

/// The longest time between two pings. It is a multiple of the tick, so a ping needs no wakeup of its own.
const INTERVAL_MAX: Duration = Duration::from_millis(60);

/// The delay before reconnecting to the leader.
const RETRY: Duration = Duration::from_millis(20);

/// How often a member without a leader asks whether it was removed.
const REMOVED_INTERVAL: Duration = Duration::from_secs(2);

/// Pings the current leader, following leader changes. Runs until cancelled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    let mut roles = Roles::of(&cluster.raft);
    loop {
        // Read before pinging: evidence that the leader is dead must not be applied to a later
        // term, which it may win after a restart.
        let vote = cluster.with_metrics(|metrics| metrics.vote);
        let Some((leader, address)) = cluster.other_leader() else {
            if roles.changed().await.is_err() {
                return;
            }
            continue;
        };
        let ended = tokio::select! {
            ended = ping_leader(&cluster, (leader, &address), vote.leader_id.term) => ended,
            () = cluster.leader_changed(leader) => Ok(()),
        };
        cluster.replica.memory().set_pressed(false);
        if let Err(error) = &ended {
            tracing::debug!(leader, %error, "lost touch with the leader");
            if error.is_end_of_process() {
                cluster.elections.lost(leader);
            }
            // A refusal at a cached address is evidence enough: a premature election is safe,
            // unlike a premature release of jobs.
            if error.is_refusal() && vote.leader_id.node_id == leader {
                cluster.give_up(vote).await;
            }
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Makes the process exit if this member was removed. Runs until cancelled.
///
/// A removed member receives no more entries, and its last known leader may be gone, so it asks all
/// members: any that has applied the removal can confirm it. It asks only after a second without a
/// leader, so that an operator who requested the removal through this member gets the reply first.
pub(in crate::cluster) async fn notice_removal(cluster: Arc<Cluster>) {
    loop {
        tokio::time::sleep(REMOVED_INTERVAL).await;
        if !cluster.leadership.has_leader() && is_removed(&cluster).await {
            cluster.fail(REMOVED);
        }
    }
}

/// True if another member says that this one was removed.
async fn is_removed(cluster: &Cluster) -> bool {
    let asked = cluster.others().into_iter().map(|(member, address)| async move {
        let answer = ask(cluster, (member, &address), kind::REMOVED).await?;
        messages::read::<RemovedMessage>(&answer).ok()
    });
    let answers = futures_util::future::join_all(asked).await;
    answers.into_iter().flatten().any(|answer| answer.is_removed)
}

impl Cluster {
    /// Expires openraft's leader lease, during which it rejects votes for other candidates.
    ///
    /// The caller has found that the leader's port refuses connections. If no link from the leader
    /// is open either, the process that was elected by `vote` is gone. After a restart it must win
    /// a new election.
    async fn give_up(&self, vote: Vote) {
        let leader = vote.leader_id.node_id;
        if self.reachability.is_linked(leader) {
            return;
        }
        self.elections.give_up(vote.leader_id.term);
        // openraft ends the leader lease early only for a leadership transfer, so simulate one. The
        // request stays local.
        let request = TransferLeaderRequest::new(vote, leader, None);
        self.raft.handle_transfer_leader(request).await.ok();
    }
}

#[derive(Debug, thiserror::Error)]
enum ContactError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("invalid response")]
    Malformed,
}

impl ContactError {
    /// True if the peer's kernel closed or refused the connection, which indicates that the process
    /// is gone.
    fn is_end_of_process(&self) -> bool {
        self.is_refusal() || matches!(self, Self::Link(LinkError::Closed))
    }

    fn is_refusal(&self) -> bool {
        matches!(self, Self::Dial(error) if error.is_refusal())
    }
}

/// Pings one leader until the link fails. Pings are pipelined, so that their rate does not depend
/// on the round-trip time.
async fn ping_leader(
    cluster: &Cluster,
    (leader, address): (u64, &str),
    term: u64,
) -> Result<(), ContactError> {
    let (mut reader, mut writer) = cluster.dial(leader, address, Purpose::Control).await?.split();
    writer.feed(kind::HELLO, 0, &messages::bytes(&cluster.info));
    writer.flush().await?;
    let silence_max = cluster.timing.silence_max();
    let greeting = reader.next_within(silence_max).await?.ok_or(LinkError::Closed)?;
    if greeting.kind == kind::REFUSED {
        cluster.fail(&String::from_utf8_lossy(&greeting.body));
    }
    let mut silence = pin!(sleep(silence_max));
    let mut pings = periodic::interval(cluster.timing.heartbeat.clamp(TICK, INTERVAL_MAX));
    let mut pinging = Pinging { term, ..Pinging::default() };
    loop {
        tokio::select! {
            _ = pings.tick() => {
                pinging.ping(cluster, &mut writer);
                writer.flush().await?;
            }
            frame = reader.next() => {
                silence.set(sleep(silence_max));
                let frame = frame?.ok_or(LinkError::Closed)?;
                let pong = messages::read(&frame.body).map_err(|_| ContactError::Malformed)?;
                if pinging.pong(cluster, &pong) {
                    leave(cluster, &mut reader, &mut writer).await?;
                }
            }
            () = &mut silence => return Err(LinkError::TimedOut.into()),
        }
    }
}

/// The state that is kept between pings.
#[derive(Default)]
struct Pinging {
    /// The leader's term when the link was opened.
    term: u64,
    /// The applied index at the last ping.
    applied: u64,
    /// The tick of the last ping that declined the lease.
    declined_at: u64,
    /// The last ping declined the lease.
    is_declining: bool,
    /// The last pong said that this member is being removed.
    is_leaving: bool,
}

impl Pinging {
    fn ping(&mut self, cluster: &Cluster, writer: &mut LinkWriter) {
        let (applied, chain) = cluster.replica.digest_to_tell(self.applied);
        self.applied = cluster.replica.applied_index();
        let incarnation = cluster.incarnation.signature().incarnation;
        // A follower's neighbor can stay for days, and must not slow down the puts of the other members.
        let is_overfull = cluster.replica.memory().is_over_budget();
        // With a full disk, commands would block here, while other members could serve the clients.
        let declines_lease = *cluster.disk_health.lock() == DiskHealth::Full;
        let sent = cluster.lease.tick();
        if declines_lease {
            if !std::mem::replace(&mut self.is_declining, true) {
                tracing::warn!(
                    target: "beanpole",
                    "the log has been blocked on disk space for too long: not serving clients \
                     until it resumes"
                );
            }
            self.declined_at = sent;
        }
        self.is_declining = declines_lease;
        let ping = Ping { sent, incarnation, applied, chain, declines_lease, is_overfull };
        writer.feed(kind::PING, 0, &messages::bytes(&ping));
    }

    /// Handles a pong. Returns true if it is the first to announce this member's removal.
    fn pong(&mut self, cluster: &Cluster, pong: &Pong) -> bool {
        cluster.replica.memory().set_pressed(pong.leads && pong.slows);
        if pong.leads {
            cluster.clock.follow_in(self.term, pong.now);
            cluster.elections.heard(cluster.lease.tick());
            if pong.sent > self.declined_at && cluster.lease.renew(pong.sent) {
                cluster.want_catch_up.notify_one();
            }
        }
        if pong.differs {
            cluster.fail(
                "this member's state differs from that of two others, which agree: keep its data \
                 directory, report this, and replace the member",
            );
        }
        // A removal can fail and be requested again, so the flag must be able to reset.
        let was_leaving = std::mem::replace(&mut self.is_leaving, pong.removed);
        pong.removed && !was_leaving
    }
}

/// Closes the client connections of this member, which is being removed, and confirms that to the
/// waiting leader. [`notice_removal`] makes the process exit later.
async fn leave(
    cluster: &Cluster,
    reader: &mut LinkReader,
    writer: &mut LinkWriter,
) -> Result<(), ContactError> {
    tracing::warn!(target: "beanpole", "this member is being removed: closing client connections");
    cluster.lease.revoke();
    cluster.host.close_all();
    cluster.host.connections_served().await;
    writer.feed(kind::GOODBYE, 0, &[]);
    writer.flush().await?;
    // Skip the responses to earlier pings.
    let limit = cluster.timing.silence_max();
    while reader.next_within(limit).await?.ok_or(LinkError::Closed)?.kind != kind::GOODBYE {}
    Ok(())
}
