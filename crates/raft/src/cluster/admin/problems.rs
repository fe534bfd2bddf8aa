//! Finds the problems that `cluster status` reports. Each member examines itself, and the one that
//! received the request merges and compares the findings.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Weak;
use std::time::Duration;

use futures_util::future::join_all;

use super::link_check::DIAL_TIMEOUT;
use crate::cluster::Cluster;
use crate::cluster::rpc::messages::kind;
use beanpole_link::{Caller, DialError, Purpose};
use beanpole_member::disk_health::DiskHealth;
use beanpole_protocol::admin::{Findings, Problem, Reply, Request, Setup};
use beanpole_system::endpoint::{Endpoint, Unreached};

/// How long a member may take to examine itself. Together with [`DIAL_TIMEOUT`], it must fit into
/// the command's 5 s timeout.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(2500);

/// A disk counts as slow if its mean fsync latency exceeds this, over at least [`SYNCS_MIN`]
/// fsyncs.
const SLOW_SYNC: Duration = Duration::from_millis(100);
const SYNCS_MIN: u64 = 100;

const CHECKS: &str = "check its log, the firewall and the certificates";
const DNS_FIX: &str =
    "check the DNS record and for a slow name server, or add the name to /etc/hosts";
const SETTINGS_FIX: &str = "use one value on all members, and restart them one at a time";
const FULL_FIX: &str = "free disk space, enlarge the volume, or delete jobs";
const SNAPSHOT_FIX: &str =
    "free disk space, or empty its data directory and replace it while the others have a quorum";
const SLOW_FIX: &str =
    "check the disk for errors and other load, or move the data directory to a faster one";

impl Cluster {
    /// The problems of all members. Members before 0.3.0 report none, but the others still test
    /// their links to them.
    pub(super) async fn problems(&self) -> Vec<Problem> {
        let ask = async |(member, address): (u64, String)| {
            Some((member, self.findings_of(member, &address).await?))
        };
        let others = join_all(self.others().into_iter().map(ask));
        let (own, others) = tokio::join!(self.findings(), others);
        let all: BTreeMap<u64, Findings> =
            others.into_iter().flatten().chain([(self.member(), own)]).collect();
        let links = |kind, verb, fix: &str, of: fn(&Findings) -> &Vec<(u64, String)>| {
            let failures = all.iter().flat_map(|(id, it)| of(it).iter().map(|link| (link, *id)));
            let problem = |((target, cause), members): (&(u64, String), String)| {
                let address = self.address_of(*target).unwrap_or_default();
                let text = format!("{members} cannot {verb} member {target} at {address}: {cause}");
                Problem::new(kind, text, fix)
            };
            grouped(failures).map(problem).collect::<Vec<_>>()
        };
        let setup = self.setup().unwrap_or(Setup::Manual);
        let unreachable_fix = &match self.reaches_quorum(&all[&self.member()]) {
            true => format!(
                "start that member, or {CHECKS}. If its data is lost, {}",
                setup.how_to_replace("ID")
            ),
            false => format!(
                "start that member with its own data, or {CHECKS}. Without a quorum, no member can be added. If a \
                 majority is lost for good, {}",
                setup.how_to_recover()
            ),
        };
        [
            links("unreachable", "reach", unreachable_fix, |it| &it.unreachable),
            links("dns", "resolve", DNS_FIX, |it| &it.unresolved),
            all.values().flat_map(|it| it.problems.clone()).collect(),
            differing_settings(&all),
        ]
        .concat()
    }

    /// Whether this member reaches a majority of the voters, by its `own` findings.
    fn reaches_quorum(&self, own: &Findings) -> bool {
        let is_lost =
            |id: &u64| own.unreachable.iter().chain(&own.unresolved).any(|it| it.0 == *id);
        let voters: Vec<u64> = self.with_metrics(|it| it.membership_config.voter_ids().collect());
        voters.iter().filter(|id| !is_lost(id)).count() > voters.len() / 2
    }

    /// Fetches the findings of `member`. `None` if its version is too old, or if it is unreachable,
    /// which this member's own findings report.
    async fn findings_of(&self, member: u64, address: &str) -> Option<Findings> {
        let body = beanpole_json::encode_request(&Request::Findings).ok()?;
        // Use a dedicated link, so that pings and reads do not queue behind this request.
        let dialled =
            tokio::time::timeout(DIAL_TIMEOUT, self.dial(member, address, Purpose::Control));
        let mut caller = Caller::new(dialled.await.ok()?.ok()?);
        match caller.call(kind::ADMIN, &body, ANSWER_TIMEOUT).await {
            Ok(answer) => match beanpole_json::decode_reply(&answer.body) {
                Ok(Reply::Findings(findings)) => Some(findings),
                _ => None,
            },
            Err(error) => {
                let text = format!("member {member} did not report its problems: {error}");
                let problems =
                    vec![Problem::new("unreachable", text, "check its load and its log")];
                Some(Findings { problems, ..Findings::default() })
            }
        }
    }

    /// Examines this member.
    pub(super) async fn findings(&self) -> Findings {
        let delegate = self.delegate.get().and_then(Weak::upgrade);
        let mut findings = delegate.map(|it| it.findings(self.member())).unwrap_or_default();
        findings.problems.extend(self.disk_problem());
        findings.problems.extend(self.damage_problems());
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
        findings
    }

    fn disk_problem(&self) -> Option<Problem> {
        let (member, health) = (self.member(), *self.disk_health.lock());
        if let Some(why) = self.store.state.snapshot_shortage() {
            let text = format!("member {member} cannot catch up: {why}");
            return Some(Problem::new("disk-full", text, SNAPSHOT_FIX));
        }
        if health == DiskHealth::Full || !self.store.gauges.has_room() {
            let text = format!("the disk of member {member} is full, so it refuses puts");
            return Some(Problem::new("disk-full", text, FULL_FIX));
        }
        let times = self.store.gauges.sync_times().filter(|times| times.count() >= SYNCS_MIN);
        let mean = times.map(|times| times.sum.div_f64(times.count() as f64)).unwrap_or_default();
        let why = match health {
            DiskHealth::Well if mean <= SLOW_SYNC => return None,
            DiskHealth::Well => {
                format!("an fsync has taken {} ms on average since startup", mean.as_millis())
            }
            _ => "an fsync is stalled".to_owned(),
        };
        Some(Problem::new(
            "disk-slow",
            format!("the disk of member {member} is slow: {why}"),
            SLOW_FIX,
        ))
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

fn differing_settings(all: &BTreeMap<u64, Findings>) -> Vec<Problem> {
    let keys: BTreeSet<&String> = all.values().flat_map(|it| it.settings.keys()).collect();
    let problem = |key: &String| {
        let values = all.iter().filter_map(|(id, it)| Some((it.settings.get(key)?, *id)));
        let values: Vec<_> =
            grouped(values).map(|(value, members)| format!("{value} on {members}")).collect();
        let text = format!("the setting {key} differs: {}", values.join("; "));
        (values.len() > 1).then(|| Problem::new("settings", text, SETTINGS_FIX))
    };
    keys.into_iter().filter_map(problem).collect()
}

/// Each distinct value with the members that have it, such as `members 1, 2`.
fn grouped<T: Ord>(values: impl Iterator<Item = (T, u64)>) -> impl Iterator<Item = (T, String)> {
    let mut groups = BTreeMap::<T, Vec<String>>::new();
    values.for_each(|(value, member)| groups.entry(value).or_default().push(member.to_string()));
    groups.into_iter().map(|(value, members)| {
        let noun = if members.len() == 1 { "member" } else { "members" };
        (value, format!("{noun} {}", members.join(", ")))
    })
}
