//! Each member examines itself, and keeps a copy of what the others have found.
//!
//! While all is well, that takes one small message to each member on a link that stays open. New links are tested only
//! for `cluster status`, and after a sign that they fail.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::link_check::DIAL_TIMEOUT;
use crate::cluster::Cluster;
use crate::cluster::known_findings::SyncTotals;
use crate::cluster::rpc::messages::kind;
use beanpole_coordination::disk_health::DiskHealth;
use beanpole_coordination::progress::Standing;
use beanpole_link::{Caller, DialError, Purpose};
use beanpole_protocol::admin::{
    Findings, PHASE_NO_MAJORITY, PHASE_SERVING, Problem, ProblemKind, Reply, Request, ShareRequest,
};
use beanpole_system::endpoint::{Endpoint, Unreached, failed_lookups};

/// The pause between two rounds of asking the other members.
const ROUND: Duration = Duration::from_secs(5);

/// A disk counts as slow if its mean fsync latency exceeds this, over at least so many rounds.
const SLOW_SYNC: Duration = Duration::from_millis(100);
const SYNC_ROUNDS: u32 = 60;

/// How long a member may take to examine itself. Together with [`DIAL_TIMEOUT`], it must fit into
/// the command's 5 s timeout.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(2500);

/// What the Raft member knows about its own health. The server makes problems of it.
pub struct MemberHealth {
    /// Whether its log is written in time.
    pub disk: DiskHealth,
    /// The mean time of its recent fsyncs, if that is too long.
    pub slow_sync: Option<Duration>,
    /// Why it has no space for the snapshot that it needs.
    pub snapshot_shortage: Option<String>,
    /// Why it cannot write a checkpoint.
    pub checkpoint_obstacle: Option<String>,
    /// Why it cannot write a run file.
    pub run_failure: Option<String>,
    /// Why it cannot compact its run files.
    pub compaction_failure: Option<String>,
    /// It serves no clients for lack of a quorum, rather than because of its own disk or link.
    pub lacks_quorum: bool,
    /// The leader whose heartbeats arrive, although entries, ops or leases do not.
    pub half_connected_leader: Option<u64>,
    /// Why the level keeps it from serving.
    pub floor_obstacle: Option<String>,
    /// On the leader, the members that have lost acknowledged entries.
    pub rolled_back: Vec<u64>,
    /// On the leader, the longest time that a delay, an expiry or a scheduled run has waited.
    pub timer_lateness: Duration,
    /// The members for whose sake timers are held.
    pub without_timer_room: Vec<u64>,
    /// Its damaged files. A member that cannot start reports these too, so `repair_state` describes them.
    pub damage: Vec<Problem>,
}

/// Keeps the known findings up to date. Runs until cancelled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    let mut failures = 0;
    loop {
        for _ in 0..SYNC_ROUNDS {
            sleep(ROUND).await;
            let totals = cluster.sync_totals();
            cluster.known.lock().syncs.note_round(totals);
            let have_all_answered = cluster.collect_findings().await;
            if !have_all_answered || cluster.has_bad_links() || cluster.link_failures() > failures {
                cluster.test_links().await;
            }
            failures = cluster.link_failures();
        }
        let totals = cluster.sync_totals();
        cluster.known.lock().syncs.advance(totals);
    }
}

impl Cluster {
    /// Examines this member, with a new test of its links.
    pub(super) async fn findings(&self) -> Findings {
        self.test_links().await;
        self.known_findings()
    }

    /// Examines this member, without any I/O.
    pub(super) fn known_findings(&self) -> Findings {
        let delegate = self.delegate.get().and_then(Weak::upgrade);
        let findings = delegate.map(|it| it.findings(self.member())).unwrap_or_default();
        let Findings { unreachable, unresolved, .. } = self.known.lock().links.clone();
        Findings { unreachable, unresolved, is_closed: self.phase() != PHASE_SERVING, ..findings }
    }

    /// The findings of all members, after they have tested their links.
    pub(super) async fn examine_all(&self) -> BTreeMap<u64, Findings> {
        let ask = async |(member, address): (u64, String)| {
            Some((member, self.findings_of(member, &address).await?))
        };
        let others = join_all(self.others().into_iter().map(ask));
        let ((), others) = tokio::join!(self.test_links(), others);
        self.known.lock().others = others.into_iter().flatten().collect();
        self.all_known_findings()
    }

    /// Fetches the findings of `member`. `None` if it is unreachable,
    /// which this member's own findings report.
    async fn findings_of(&self, member: u64, address: &str) -> Option<Findings> {
        let body = beanpole_json::encode_request(&Request::Findings).ok()?;
        // Use a dedicated link, so that pings and reads do not queue behind this request.
        let dialled =
            tokio::time::timeout(DIAL_TIMEOUT, self.links.dial(member, address, Purpose::Control));
        let mut caller = Caller::new(dialled.await.ok()?.ok()?);
        match caller.call(kind::ADMIN, &body, ANSWER_TIMEOUT).await {
            Ok(answer) => match beanpole_json::decode_reply(&answer.body) {
                Ok(Reply::Findings(findings)) => Some(findings),
                _ => None,
            },
            Err(error) => {
                let text = format!("member {member} did not report its problems: {error}");
                let problems =
                    vec![ProblemKind::Unreachable.found(text, "check its load and its log")];
                Some(Findings { problems, ..Findings::default() })
            }
        }
    }

    pub(super) fn health(&self) -> MemberHealth {
        let (state, totals) = (&self.store.state, self.sync_totals());
        let mean_sync = self.known.lock().syncs.mean_if_often_slow(totals);
        let others = self.others().into_iter().map(|(member, _)| member);
        let Standing { disk, is_unserved, .. } = self.standing();
        let is_own_fault = is_unserved || disk == DiskHealth::Full && self.leadership.has_leader();
        MemberHealth {
            disk,
            slow_sync: mean_sync.filter(|mean| *mean > SLOW_SYNC),
            snapshot_shortage: state.snapshot_shortage(),
            checkpoint_obstacle: state.checkpoint_obstacle(),
            run_failure: state.run_failure(),
            compaction_failure: state.compaction_failure(),
            lacks_quorum: self.phase() == PHASE_NO_MAJORITY && !is_own_fault,
            half_connected_leader: self
                .other_leader()
                .filter(|_| is_unserved)
                .map(|(leader, _)| leader),
            floor_obstacle: self.floor_obstacle(),
            rolled_back: others.filter(|it| self.leads() && self.rollbacks.contains(*it)).collect(),
            timer_lateness: self.timer_lateness(),
            without_timer_room: self.members_without_timer_room().into_iter().collect(),
            damage: self.damage_problems().into_iter().collect(),
        }
    }

    /// The findings of this member, and the last ones of the others.
    pub(super) fn all_known_findings(&self) -> BTreeMap<u64, Findings> {
        let mut all = self.known.lock().others.clone();
        all.retain(|member, _| self.address_of(*member).is_some());
        all.insert(self.member(), self.known_findings());
        all
    }

    async fn test_links(&self) {
        let mut findings = Findings::default();
        let test = async |(member, address): (u64, String)| {
            (member, tokio::join!(lookup_failure(&address), self.dial_briefly(member, &address)))
        };
        for (member, outcome) in join_all(self.others().into_iter().map(test)).await {
            match outcome {
                // A slow lookup has confirmed the address, so the name is not what keeps the member away.
                (_, Err(error @ DialError::Refused)) => {
                    findings.unreachable.push((member, error.to_string()))
                }
                (Some(cause), _) => findings.unresolved.push((member, cause)),
                (None, Err(error)) => findings.unreachable.push((member, error.to_string())),
                (None, Ok(_)) => {}
            }
        }
        let mut known = self.known.lock();
        for (member, _) in &findings.unreachable {
            known.others.remove(member);
        }
        known.links = findings;
    }

    /// Fetches what the other members know, over pooled links. Returns whether all have answered. The last findings of
    /// a member stay until it is unreachable, so that one late answer does not end its problems.
    async fn collect_findings(&self) -> bool {
        let body = &beanpole_json::encode_request(&Request::Share(ShareRequest::Findings))
            .expect("a request is JSON");
        let ask = async |(member, address): (u64, String)| {
            let asked =
                self.links.ask((member, &address), Purpose::Control, kind::ADMIN, body.clone());
            let answer = timeout(DIAL_TIMEOUT, asked).await.ok().flatten();
            let reply = answer.as_ref().map(|it| beanpole_json::decode_reply(&it.body));
            if let Some(Ok(Reply::Findings(findings))) = reply {
                self.known.lock().others.insert(member, findings);
            }
            answer.is_some()
        };
        !join_all(self.others().into_iter().map(ask)).await.contains(&false)
    }

    fn has_bad_links(&self) -> bool {
        self.known.lock().links != Findings::default()
    }

    /// How often a dial or a lookup has failed, whatever it was for.
    fn link_failures(&self) -> u64 {
        self.links.failures().iter().map(|(_, count)| count).sum::<u64>() + failed_lookups()
    }

    fn sync_totals(&self) -> SyncTotals {
        let times = self.store.gauges.sync_times().unwrap_or_default();
        let slow = times.buckets.iter().filter(|(end, _)| end.is_none_or(|end| end > SLOW_SYNC));
        SyncTotals {
            count: times.count(),
            slow: slow.map(|(_, count)| count).sum(),
            time: times.sum,
        }
    }
}

/// The error if the host in `address` does not resolve right now. Opening a link would hide that,
/// because links cache addresses.
async fn lookup_failure(address: &str) -> Option<String> {
    let accept = |_| std::future::ready(io::Result::Ok(()));
    match Endpoint::new(address).dial(DIAL_TIMEOUT, DIAL_TIMEOUT, accept).await {
        Err(Unreached::Unresolved(cause)) => Some(cause),
        _ => None,
    }
}
