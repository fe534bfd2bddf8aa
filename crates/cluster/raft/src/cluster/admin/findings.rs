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
use beanpole_coordination::rollbacks::explanation;
use beanpole_link::{DialError, Purpose};
use beanpole_protocol::admin::{
    Findings, PHASE_NO_MAJORITY, PHASE_SERVING, Problem, ProblemKind, Reply, Request, Setup,
    ShareRequest,
};
use beanpole_system::endpoint::{Endpoint, Unreached, failed_lookups};

/// The pause between two rounds of asking the other members.
const ROUND: Duration = Duration::from_secs(5);

/// A disk counts as slow if its mean fsync latency exceeds this, over at least so many rounds.
const SLOW_SYNC: Duration = Duration::from_millis(100);
const SYNC_ROUNDS: u32 = 60;

const FULL_FIX: &str =
    "free disk space outside of its data directory, enlarge the volume, or let workers finish jobs";
const BLOCKED_FIX: &str = "free disk space outside of its data directory, or enlarge the volume. Deleting jobs does not help while its log is blocked";
const SNAPSHOT_FIX: &str =
    "free disk space, or empty its data directory and replace it while the others have a quorum";
const SLOW_FIX: &str =
    "check the disk for errors and other load, or move the data directory to a faster one";
const QUORUM_FIX: &str =
    "check that most members are running and can reach each other, and that their disks work";
const CHECKPOINT_FIX: &str =
    "check the free space, the permissions of its data directory, and the kernel log";

/// Keeps the known findings up to date. Runs until cancelled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    let mut failures = 0;
    loop {
        for _ in 0..SYNC_ROUNDS {
            sleep(ROUND).await;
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
        let mut findings = delegate.map(|it| it.findings(self.member())).unwrap_or_default();
        findings.problems.extend(self.disk_problem());
        findings.problems.extend(self.damage_problems());
        findings.problems.extend(self.checkpoint_problem());
        findings.problems.extend(self.run_file_problem());
        findings.problems.extend(self.quorum_problem());
        findings.problems.extend(self.rollback_problems());
        let Findings { unreachable, unresolved, .. } = self.known.lock().links.clone();
        Findings { unreachable, unresolved, is_closed: self.phase() != PHASE_SERVING, ..findings }
    }

    /// The findings of this member, and the last ones of the others.
    pub(super) fn all_known_findings(&self) -> BTreeMap<u64, Findings> {
        let mut all = self.known.lock().others.clone();
        all.retain(|member, _| self.address_of(*member).is_some());
        all.insert(self.member(), self.known_findings());
        all
    }

    pub(super) async fn test_links(&self) {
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

    fn quorum_problem(&self) -> Option<Problem> {
        let text = || format!("member {} has no quorum, so it serves no clients", self.member());
        (self.phase() == PHASE_NO_MAJORITY).then(|| ProblemKind::NoQuorum.found(text(), QUORUM_FIX))
    }

    fn rollback_problems(&self) -> impl Iterator<Item = Problem> {
        let (setup, others) = (self.setup().unwrap_or(Setup::Manual), self.others().into_iter());
        others.filter(|(member, _)| self.leads() && self.rollbacks.contains(*member)).map(
            move |(member, _)| {
                ProblemKind::RolledBack.found(explanation(member), &setup.how_to_replace(member))
            },
        )
    }

    fn checkpoint_problem(&self) -> Option<Problem> {
        let why = self.store.state.checkpoint_obstacle()?;
        let text = format!(
            "member {} cannot write a checkpoint, so its log keeps growing: {why}",
            self.member()
        );
        Some(ProblemKind::Checkpoint.found(text, CHECKPOINT_FIX))
    }

    fn run_file_problem(&self) -> Option<Problem> {
        let (member, why) = (self.member(), self.store.state.run_failure()?);
        let text =
            format!("member {member} cannot write a run file, so its memory fills up: {why}");
        Some(ProblemKind::Checkpoint.found(text, CHECKPOINT_FIX))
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

    fn disk_problem(&self) -> Option<Problem> {
        let (member, health) = (self.member(), *self.disk_health.lock());
        if let Some(why) = self.store.state.snapshot_shortage() {
            let text = format!("member {member} cannot catch up: {why}");
            return Some(ProblemKind::DiskFull.found(text, SNAPSHOT_FIX));
        }
        let gauges = &self.store.gauges;
        if health == DiskHealth::Full || !gauges.has_room() || gauges.keeps_running_out() {
            let text = format!("the disk of member {member} is full, so it refuses puts");
            let fix = if health == DiskHealth::Full { BLOCKED_FIX } else { FULL_FIX };
            return Some(ProblemKind::DiskFull.found(text, fix));
        }
        let totals = self.sync_totals();
        let mean = self.known.lock().syncs.mean_if_often_slow(totals).unwrap_or_default();
        let why = match health {
            DiskHealth::Well if mean <= SLOW_SYNC => return None,
            DiskHealth::Well => {
                format!("an fsync has taken {} ms on average recently", mean.as_millis())
            }
            _ => "an fsync is stalled".to_owned(),
        };
        Some(
            ProblemKind::DiskSlow
                .found(format!("the disk of member {member} is slow: {why}"), SLOW_FIX),
        )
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
