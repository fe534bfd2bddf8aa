//! One-off requests to other members: ReadIndex, the logical time, and operators' requests.

use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use tokio::time::{sleep, timeout};

use super::messages::{self, ReadIndexMessage, TermClockMessage, kind};
use crate::cluster::Cluster;
use beanpole_coordination::early::Scope;
use beanpole_link::{Caller, Frame, Purpose};
use beanpole_protocol::admin::{Reply, Request};
use beanpole_queue::LogicalTime;

/// How long to wait before the next request for the read index, when there is no leader.
const RETRY: Duration = Duration::from_millis(5);
/// The timeout of [`ask_admin`].
const ADMIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Gets the read index from the leader, which may be this member. `None` if the request fails.
async fn ask_read_index(cluster: &Cluster, scope: Scope) -> Option<u64> {
    let term = cluster.with_metrics(|metrics| metrics.current_term);
    let Some((leader, address)) = cluster.other_leader() else {
        return cluster.own_read_index(scope).await.map(|answer| answer.index);
    };
    // The leader first asks a quorum, so on a slow network each answer would exceed the limit of `ask`, however often it
    // was repeated. The pool ends a link that stays silent.
    let (request, work) =
        ((kind::READ_INDEX, messages::bytes(&scope)), cluster.pace().allow(Duration::ZERO) * 2);
    let asked = cluster.links.ask_for_work((leader, &address), Purpose::Control, request, work);
    let answer = tokio::select! {
        answer = asked => answer.filter(|it| it.kind == kind::READ_INDEX)?,
        () = cluster.leader_changed(leader) => return None,
    };
    let answer: ReadIndexMessage = messages::read(&answer.body).ok()?;
    cluster.clock.follow_in(term, answer.now);
    Some(answer.index)
}

/// The latest time of the latest term, if that is at least `term_min`. A deposed leader and its followers can be ahead.
fn known_time(readings: &[TermClockMessage], term_min: u64) -> Option<LogicalTime> {
    let current = readings.iter().filter(|it| it.clock.is_running && it.term >= term_min);
    current.max_by_key(|it| (it.term, it.clock.now)).map(|it| it.clock.now)
}

/// The earliest of the others' estimates and this member's `own`. `None` if no other member has one.
fn estimated_time(readings: &[TermClockMessage], own: LogicalTime) -> Option<LogicalTime> {
    let estimates = readings.iter().filter(|it| !it.clock.is_running);
    estimates.map(|it| it.clock.now.min(own)).min()
}

/// Sends a request over a pooled link, so the peer must be able to respond
/// immediately. `None` if it refuses or times out.
pub(in crate::cluster) async fn ask(
    cluster: &Cluster,
    other: (u64, &str),
    kind: u8,
    body: Vec<u8>,
) -> Option<bytes::Bytes> {
    let asked = cluster.links.ask(other, Purpose::Control, kind, body);
    let answer = timeout(cluster.timing.answer_limit(cluster.pace()), asked).await.ok()??;
    (answer.kind == kind).then_some(answer.body)
}

/// Sends a potentially slow request over a dedicated link. The response may be `REFUSED`.
pub(in crate::cluster) async fn ask_frame(
    cluster: &Cluster,
    (member, address): (u64, &str),
    kind: u8,
    body: &[u8],
    limit: Duration,
) -> Option<Frame> {
    let dialled = cluster.links.dial(member, address, Purpose::Control).await;
    Caller::new(dialled.ok()?).call(kind, body, limit).await.ok()
}

impl Cluster {
    /// The last entry that this member must have applied before a read that observes `scope`. Asks the leader until
    /// there is an answer.
    pub(crate) fn read_index(&self, scope: Scope) -> BoxFuture<'_, u64> {
        Box::pin(async move {
            loop {
                if let Some(index) = ask_read_index(self, scope).await {
                    return index;
                }
                sleep(RETRY).await;
            }
        })
    }

    /// Waits until everything that was committed before this call is applied here.
    pub(in crate::cluster) async fn apply_committed(&self) {
        self.replica.applied_to(self.read_index(Scope::NOTHING).await).await;
    }

    /// The read barrier for an operator's request: waits until all acknowledged changes, and the
    /// early ops of `scope`, are applied. Without a quorum it gives up, and the operator sees the
    /// local state.
    pub(in crate::cluster) async fn observe(&self, scope: Scope) {
        let observed = async {
            self.outbox.until_sequenced().await;
            self.replica.applied_to(self.read_index(scope).await).await;
        };
        if self.lease.keeps_up() {
            drop(timeout(self.pace().allow(self.timing.answer_limit(self.pace())), observed).await);
        }
    }

    /// Estimates the logical time from all members' clocks, for a new leader whose own is unknown or outdated.
    pub(crate) async fn estimate_time(&self) -> LogicalTime {
        let asked = self.others().into_iter().map(|(member, address)| async move {
            let answer = ask(self, (member, &address), kind::TERM_CLOCK, Vec::new()).await?;
            messages::read(&answer).ok()
        });
        let readings: Vec<TermClockMessage> = join_all(asked).await.into_iter().flatten().collect();
        let (clock, known) = (&self.clock, known_time(&readings, self.replica.timer_term()));
        known.or_else(|| estimated_time(&readings, clock.expected())).unwrap_or_else(|| clock.now())
    }

    /// Tells the leader that this member is shutting down, so that its clients' reserved jobs are
    /// released immediately.
    pub(crate) async fn say_goodbye(&self) {
        let Some((leader, address)) = self.other_leader() else { return };
        // The goodbye takes another link. If it overtook the ends of sessions, jobs that no worker has received would
        // count as attempts.
        self.replica.own_ops_committed(self.pace().allow(self.timing.election_max)).await;
        ask(self, (leader, &address), kind::GOODBYE, Vec::new()).await;
    }
}

/// Sends a quick admin request over a pooled link. `None` if there is no answer in time.
pub(in crate::cluster) async fn ask_admin(
    cluster: &Cluster,
    member: (u64, &str),
    request: &Request,
) -> Option<Reply> {
    let body = beanpole_json::encode_request(request).ok()?;
    let asked = cluster.links.ask(member, Purpose::Control, kind::ADMIN, body);
    let answer = timeout(ADMIN_TIMEOUT + cluster.pace().round_trip * 2, asked)
        .await
        .ok()?
        .filter(|it| it.kind == kind::ADMIN)?;
    beanpole_json::decode_reply(&answer.body).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(term: u64, now: u64, is_running: bool) -> TermClockMessage {
        TermClockMessage {
            term,
            clock: messages::ClockMessage { now: LogicalTime(now), is_running },
        }
    }

    #[test]
    fn a_new_leader_ignores_the_time_of_a_deposed_one() {
        let known = |readings: &[TermClockMessage]| known_time(readings, 2).map(|it| it.0);
        let [deposed, behind, current] =
            [(1, 820), (2, 380), (2, 391)].map(|(term, now)| reading(term, now, true));
        assert_eq!(known(&[deposed, behind, current, reading(0, 5, false)]), Some(391));
        assert_eq!(known(&[current, reading(3, 385, true)]), Some(385));
        assert_eq!(known(&[deposed, deposed]), None);
    }

    #[test]
    fn the_earliest_estimate_counts() {
        let estimated = |readings: &[TermClockMessage]| {
            estimated_time(readings, LogicalTime(700)).map(|it| it.0)
        };
        assert_eq!(estimated(&[reading(0, 900, false), reading(0, 600, false)]), Some(600));
        assert_eq!(estimated(&[reading(0, 900, false), reading(1, 5, true)]), Some(700));
        assert_eq!(estimated(&[reading(1, 5, true)]), None);
    }
}
