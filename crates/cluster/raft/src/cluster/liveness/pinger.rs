//! A follower's pings to the leader.
//!
//! A response renews this member's lease and carries the logical time. A refused connection shows that the
//! leader's process is gone, so this member asks for votes and grants them without waiting for the election timeout.
//!
//! While all is well, the answers to heartbeats carry most pings, and the next heartbeat has the response. Only a ping on
//! this member's own link proves that it can forward ops, so it sends one each second, and more while ops wait.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::cluster::rpc::forwarder::ContactError;
use crate::cluster::rpc::messages::{self, Ping, Pong, RemovedMessage, Renewal, kind};
use crate::cluster::rpc::queries::ask;
use crate::cluster::shared::{DIVERGED, Pinging, REMOVED};
use crate::roles::Roles;
use beanpole_coordination::disk_health::DiskHealth;
use beanpole_coordination::lease::{LeaseState, TICK};
use beanpole_coordination::progress::Lag;
use beanpole_link::{LinkError, LinkReader, LinkWriter, Purpose};
use beanpole_system::clock::since_boot;
use beanpole_system::periodic;

/// The longest time between two pings, unless heartbeats carry them.
const INTERVAL_MAX: Duration = Duration::from_millis(60);

/// While they do, the first heartbeat after this time is followed by a ping on this member's own link.
const LINK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The delay before reconnecting to the leader.
const RETRY: Duration = Duration::from_millis(20);

/// How often a member without a leader asks whether it was removed.
const REMOVED_INTERVAL: Duration = Duration::from_secs(2);

/// Pings the current leader, following leader changes. Runs until cancelled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    let mut roles = Roles::of(&cluster.raft);
    loop {
        cluster.want_beat.notify_one();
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
        *cluster.pinging.lock() = None;
        cluster.replica.memory().set_pressed(false);
        if let Err(error) = &ended {
            tracing::debug!(leader, %error, "lost touch with the leader");
            if error.is_end_of_process() {
                cluster.elections.lost();
            }
            // A refusal at a cached address is evidence enough: a premature election is safe,
            // unlike a premature release of jobs.
            let is_gone = error.is_refusal() && !cluster.reachability.is_linked(leader);
            if is_gone && vote.leader_id.node_id == leader {
                cluster.elections.give_up(vote.leader_id.term);
            }
        }
        cluster.want_beat.notify_one();
        sleep(RETRY).await;
    }
}

/// Makes the process exit if this member was removed. Runs until cancelled.
///
/// A removed member receives no more entries, and its last known leader may be gone, so it asks all
/// members: any that has applied the removal can confirm it. It asks only after a second without a
/// leader, so that an operator who requested the removal through this member gets the reply first.
pub(in crate::cluster) async fn notice_removal(cluster: Arc<Cluster>) {
    loop {
        periodic::next(REMOVED_INTERVAL).await;
        if !cluster.leadership.has_leader() && is_removed(&cluster).await {
            cluster.fail(REMOVED);
        }
    }
}

/// True if another member says that this one was removed.
async fn is_removed(cluster: &Cluster) -> bool {
    let asked = cluster.others().into_iter().map(|(member, address)| async move {
        let answer = ask(cluster, (member, &address), kind::REMOVED, Vec::new()).await?;
        messages::read::<RemovedMessage>(&answer).ok()
    });
    let answers = futures_util::future::join_all(asked).await;
    answers.into_iter().flatten().any(|answer| answer.is_removed)
}

/// Pings one leader until the link fails. Pings are pipelined, so that their rate does not depend
/// on the round-trip time.
async fn ping_leader(
    cluster: &Cluster,
    (leader, address): (u64, &str),
    term: u64,
) -> Result<(), ContactError> {
    let (mut reader, mut writer) =
        cluster.links.dial(leader, address, Purpose::Control).await?.split();
    writer.feed(kind::HELLO, 0, &messages::bytes(&cluster.info));
    writer.flush().await?;
    let silence_max = || cluster.timing.silence_max(cluster.pace());
    let greeting = reader.next_within(silence_max()).await?.ok_or(LinkError::Closed)?;
    if greeting.kind == kind::REFUSED {
        cluster.fail(&String::from_utf8_lossy(&greeting.body));
    }
    *cluster.pinging.lock() = Some(Pinging { leader, ..Pinging::default() });
    let interval = cluster.timing.heartbeat.clamp(TICK, INTERVAL_MAX);
    let (mut pinged_at, mut due) = (since_boot(), since_boot());
    // The boot time at which the link counts as dead, while a ping has no response.
    let mut silent_at: Option<Duration> = None;
    let mut is_leaving = false;
    loop {
        tokio::select! {
            biased;
            frame = reader.next() => {
                silent_at = None;
                let frame = frame?.ok_or(LinkError::Closed)?;
                let pong = messages::read(&frame.body).map_err(|_| ContactError::Malformed)?;
                take_pong(cluster, &pong, term);
                // A removal can fail and be requested again, so the flag must be able to reset.
                if !std::mem::replace(&mut is_leaving, pong.removed) && pong.removed {
                    leave(cluster, &mut reader, &mut writer).await?;
                }
                continue;
            }
            () = cluster.ping_carried.notified() => {
                if silent_at.is_some() {
                    continue;
                }
                due = since_boot() + cluster.timing.beat_overdue().max(interval);
                if since_boot() < pinged_at + LINK_CHECK_INTERVAL {
                    continue;
                }
            }
            () = sleep(due.saturating_sub(since_boot())) => {}
        }
        pinged_at = since_boot();
        let is_link_late = silent_at.is_some();
        if pinged_at >= *silent_at.get_or_insert(pinged_at + silence_max()) {
            return Err(LinkError::TimedOut.into());
        }
        let ping = cluster.pinging.lock().as_mut().map(|pinging| {
            pinging.is_link_late = is_link_late;
            pinging.ping(cluster)
        });
        writer.feed(kind::PING, 0, &messages::bytes(&ping.expect("it is set while this runs")));
        writer.flush().await?;
        due = due.max(pinged_at + interval);
    }
}

fn take_pong(cluster: &Cluster, pong: &Pong, term: u64) {
    cluster.replica.memory().set_pressed(pong.leads && pong.slows);
    if pong.leads {
        cluster.clock.follow_in(term, pong.now);
        cluster.pinging.lock().iter().for_each(|pinging| pinging.renew(cluster, pong.sent));
    }
    if pong.differs {
        cluster.fail(DIVERGED);
    }
}

impl Cluster {
    /// Takes the `renewal` of a heartbeat from `leader`, and returns the ping for the answer.
    pub(in crate::cluster) fn carried_ping(
        &self,
        leader: u64,
        renewal: Option<Renewal>,
    ) -> Option<Ping> {
        let mut pinging = self.pinging.lock();
        let pinging = pinging.as_mut().filter(|it| it.leader == leader && !it.is_link_late)?;
        // A renewal for an earlier process would name a tick that this one has not reached.
        if let Some(renewal) = renewal.filter(|it| Some(it.sent) == pinging.carried) {
            let memory = self.replica.memory();
            memory.set_pressed(renewal.slows);
            pinging.renew(self, renewal.sent);
            self.want_beat.notify_one();
            let needs_quick_answers = self.lease.state() != LeaseState::Valid
                || renewal.slows
                || memory.is_over_budget()
                || self.outbox.awaits_commit();
            if !needs_quick_answers {
                self.ping_carried.notify_one();
            }
        }
        let ping = pinging.ping(self);
        pinging.carried = Some(ping.sent);
        Some(ping)
    }
}

impl Pinging {
    fn ping(&mut self, cluster: &Cluster) -> Ping {
        let (applied, chain) = cluster.replica.digest_to_tell(self.applied);
        self.applied = cluster.replica.applied_index();
        let incarnation = cluster.incarnation.signature().incarnation;
        let standing = cluster.standing();
        // A follower's neighbor can stay for days, and must not slow down the puts of the other members. Nor must a member that
        // has fallen behind.
        let is_overfull = cluster.replica.memory().is_over_budget() && cluster.lease.keeps_up();
        // Commands would block here, while other members could serve the clients. They could not if all disks are stuck.
        let others_commit = self.applied > cluster.log.synced_index();
        let declines_lease = standing.disk == DiskHealth::Full
            || standing.disk == DiskHealth::Stuck && others_commit
            || standing.lag == Lag::Lost && cluster.replica.is_open();
        let sent = cluster.lease.tick();
        if declines_lease {
            if !std::mem::replace(&mut self.is_declining, true) {
                tracing::warn!(
                    target: "beanpole",
                    "the log has been blocked for too long: not serving clients until it resumes"
                );
            }
            self.declined_at = sent;
        }
        self.is_declining = declines_lease;
        Ping { sent, incarnation, applied, chain, declines_lease, is_overfull }
    }

    /// Notes that a leader with a quorum has received the ping of the tick `sent`.
    fn renew(&self, cluster: &Cluster, sent: u64) {
        // The leader may have been elected again since the link was opened.
        let vote = cluster.log.vote().map(|it| it.leader_id).filter(|it| it.node_id == self.leader);
        cluster.elections.renewed(vote.map_or(0, |it| it.term), since_boot());
        if sent > self.declined_at && cluster.lease.renew(sent) {
            cluster.want_catch_up.notify_one();
        }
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
    // A heartbeat must not renew the lease.
    cluster.pinging.lock().iter_mut().for_each(|pinging| pinging.carried = None);
    cluster.lease.revoke();
    cluster.want_beat.notify_one();
    cluster.host.close_all();
    cluster.host.connections_served().await;
    writer.feed(kind::GOODBYE, 0, &[]);
    writer.flush().await?;
    // Skip the responses to earlier pings.
    let limit = cluster.timing.silence_max(cluster.pace());
    while reader.next_within(limit).await?.ok_or(LinkError::Closed)?.kind != kind::GOODBYE {}
    Ok(())
}
