//! Pings the leader. An answer extends this member's lease and carries the cluster's time; a link
//! that ends calls for an election, and a refused connection makes it possible at once.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::TransferLeaderRequest;
use tokio::time::{MissedTickBehavior, sleep};

use crate::cluster::Cluster;
use crate::cluster::rpc::messages::{self, Ping, Pong, RemovedMessage, kind};
use crate::cluster::rpc::queries::ask;
use crate::cluster::shared::REMOVED;
use crate::types::Vote;
use beanpole_link::{DialError, LinkError, LinkReader, LinkWriter, Purpose};
use beanpole_member::disk_health::DiskHealth;

const INTERVAL: Duration = Duration::from_millis(50);

/// How long to wait before the leader is dialled again.
const RETRY: Duration = Duration::from_millis(20);

/// How often a member that hears no leader asks whether it was removed.
const REMOVED_INTERVAL: Duration = Duration::from_secs(2);

/// Pings whoever leads, for as long as it is polled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    let mut metrics = cluster.raft.server_metrics();
    loop {
        // If the leader is found gone, that concerns no vote that it gets after a restart.
        let vote = cluster.with_metrics(|metrics| metrics.vote);
        let Some((leader, address)) = cluster.other_leader() else {
            if metrics.changed().await.is_err() {
                return;
            }
            continue;
        };
        let ended = tokio::select! {
            ended = ping_leader(&cluster, (leader, &address)) => ended,
            () = cluster.leader_changed(leader) => Ok(()),
        };
        cluster.replica.memory().set_pressed(false);
        if let Err(error) = &ended {
            tracing::debug!(leader, %error, "lost touch with the leader");
            if error.is_end_of_process() {
                cluster.elections.lost(leader);
            }
            // A cached address will do: unlike the release of jobs, an early election is safe.
            if error.is_refusal() && vote.leader_id.node_id == leader {
                cluster.give_up(vote).await;
            }
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Ends the process of a member that was removed. Such a member gets no entries, and the leader
/// that it knew may be gone, so it asks all members: each that has applied the removal knows. It
/// asks only after a second without a leader, so that an operator who asked here for the removal
/// has the answer. Runs for as long as it is polled.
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
    /// Takes back the promise to elect nobody else for a while, if no link from the leader is left:
    /// its port refuses, so the process that led by `vote` is gone. If it restarts, it needs another
    /// vote.
    async fn give_up(&self, vote: Vote) {
        let leader = vote.leader_id.node_id;
        if self.reachability.is_linked(leader) {
            return;
        }
        self.elections.give_up(vote.leader_id.term);
        // openraft only knows leaders that hand over, which ends the promise at once. No other
        // member is told so.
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
    /// True if the kernel at the other end says that the process is gone.
    fn is_end_of_process(&self) -> bool {
        self.is_refusal() || matches!(self, Self::Link(LinkError::Closed))
    }

    fn is_refusal(&self) -> bool {
        matches!(self, Self::Dial(error) if error.is_refusal())
    }
}

/// Pings one leader until the link ends. A ping does not wait for the answer to the last one, so
/// that a leader far away hears this member as often.
async fn ping_leader(
    cluster: &Cluster,
    (leader, address): (u64, &str),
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
    let mut pings = tokio::time::interval(INTERVAL);
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut pinging = Pinging::default();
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

/// What is remembered from one ping to the next.
#[derive(Default)]
struct Pinging {
    /// The last entry applied at the last ping.
    applied: u64,
    /// The tick of the last ping that declined the lease.
    declined_at: u64,
    /// The last ping declined the lease.
    is_declining: bool,
    /// The leader's last answer said that this member is being removed.
    is_leaving: bool,
}

impl Pinging {
    fn ping(&mut self, cluster: &Cluster, writer: &mut LinkWriter) {
        let (applied, chain) = cluster.replica.digest_to_tell(self.applied);
        self.applied = cluster.replica.applied_index();
        let incarnation = cluster.incarnation.signature().incarnation;
        let is_overfull = cluster.replica.memory().is_overfull();
        // Commands would wait for room in the log, while other members can serve the clients.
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

    /// Does what the leader's answer says. Returns true when this member has begun to be removed.
    fn pong(&mut self, cluster: &Cluster, pong: &Pong) -> bool {
        cluster.replica.memory().set_pressed(pong.leads && pong.slows);
        if pong.leads {
            cluster.clock.follow(pong.now);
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
        // A removal that came to nothing may be asked for again.
        let was_leaving = std::mem::replace(&mut self.is_leaving, pong.removed);
        pong.removed && !was_leaving
    }
}

/// Closes the clients of this member, which is being removed, and tells the leader, which waits for
/// that. [`notice_removal`] ends the process.
async fn leave(
    cluster: &Cluster,
    reader: &mut LinkReader,
    writer: &mut LinkWriter,
) -> Result<(), ContactError> {
    tracing::warn!(target: "beanpole", "this member is being removed: closing client connections");
    cluster.lease.revoke();
    cluster.host.close_all();
    tokio::task::yield_now().await;
    writer.feed(kind::GOODBYE, 0, &[]);
    writer.flush().await?;
    // The answers to earlier pings come first.
    let limit = cluster.timing.silence_max();
    while reader.next_within(limit).await?.ok_or(LinkError::Closed)?.kind != kind::GOODBYE {}
    Ok(())
}
