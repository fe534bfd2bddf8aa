//! The messages between peers. They are JSON, so a later release can add fields. None has a secret.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The reports of one round by address, or why there is none.
pub(crate) type Survey = BTreeMap<String, Result<Report, String>>;

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Question {
    /// `asker` is the cluster and the id of a member that asks.
    Report { asker: Option<(String, u64)> },
    /// Asks the leader for a new member id.
    Enrol { address: String },
    /// A client asks how to reach the cluster.
    Introduction,
    /// A client reports that it knew another cluster at these addresses.
    Replaced,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Answer {
    Report(Report),
    Enrolled { cluster: String, member: u64 },
    Introduction(Introduction),
    Noted,
    Refused(String),
}

/// What a declared client needs to reach the cluster over TLS.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Introduction {
    /// The name of its token.
    pub name: String,
    /// The CA certificate.
    pub ca: String,
    /// The generation of the cluster.
    pub generation: u64,
    /// The member addresses.
    pub members: Vec<String>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Report {
    /// Its own address, because a stale DNS answer can lead to another peer.
    pub(crate) address: String,
    pub(crate) peers: BTreeSet<String>,
    pub(crate) rules_digest: String,
    /// Only an empty peer has one.
    pub(crate) promise: Option<Promise>,
    /// `None` while its data directory is empty.
    pub(crate) member: Option<MemberReport>,
}

/// An empty peer's fsynced promise to join no other cluster while the founder holds the same promise.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Promise {
    pub(crate) cluster: String,
    pub(crate) founder: String,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct MemberReport {
    pub(crate) cluster: String,
    pub(crate) id: u64,
    pub(crate) generation: u64,
    pub(crate) ca: String,
    /// The leader's address, while this member is part of a quorum.
    pub(crate) leader: Option<String>,
    /// The addresses of the voters, by id.
    pub(crate) voters: BTreeMap<u64, String>,
    /// The term and the index of its last log entry.
    pub(crate) log_end: (u64, u64),
    /// The removal of the member that has asked is committed.
    pub(crate) is_asker_removed: bool,
    pub(crate) stop: Stop,
    /// See [`Member::has_old_rules`](crate::Member::has_old_rules). A report of 0.7.0 lacks it.
    #[serde(default)]
    pub(crate) has_old_rules: bool,
}

/// How far a member is from stopping.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Stop {
    #[default]
    No,
    /// It has been told to stop.
    Wanted,
    /// It may stop at any moment.
    Claimed,
}

/// The peers in `survey` that have data.
pub(crate) fn members(survey: &Survey) -> impl Iterator<Item = (&String, &MemberReport)> {
    survey.iter().filter_map(|(address, it)| Some((address, it.as_ref().ok()?.member.as_ref()?)))
}

pub(crate) fn report<'a>(survey: &'a Survey, address: &str) -> Option<&'a Report> {
    survey.get(address)?.as_ref().ok()
}

pub(crate) fn joined<'a>(addresses: impl IntoIterator<Item = &'a String>) -> String {
    addresses.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}
