//! Requests that replace the CA and the shared secret of a cluster. A CA is named by its fingerprint.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::access::SecretText;

/// A request about a key rotation.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum RotationRequest {
    /// Report the progress of members and hosts.
    Status,
    /// Begin a rotation, or take its next step.
    Advance {
        /// The CA to replace. If that has been done, a repeated request begins nothing.
        ca: String,
        /// How many members may have taken [`RotationStep::Retire`] afterwards. So a repeated request adds none.
        retired_max: usize,
    },
    /// A host reports which CA it trusts, and asks whether there is a newer one.
    Follow {
        /// The name of its token. A remote caller gets its own.
        #[serde(default)]
        name: String,
        /// Its CA.
        ca: String,
    },
    /// Between members only: report the own keys.
    Report,
    /// Between members only: save these keys, and take their step.
    Take(NewKeys),
}

/// The steps of a rotation. No member takes a step before all have taken the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum RotationStep {
    /// The member accepts the new keys beside the old ones.
    Trust,
    /// It authenticates, and issues certificates, with the new keys.
    Sign,
    /// It tells hosts to trust only the new CA.
    Announce,
    /// It deletes the old keys, and closes the connections that they may have authenticated.
    Retire,
}

/// The keys of an unfinished rotation, as a member receives and stores them.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct NewKeys {
    /// The step to take.
    pub step: RotationStep,
    /// The ids of the members that may have them.
    pub recipients: BTreeSet<u64>,
    /// The CA's certificate, in PEM.
    pub ca: String,
    /// The CA's key file.
    pub ca_key: SecretText,
    /// The shared secret.
    pub secret: SecretText,
}

/// The answer to a [`RotationRequest`]. None contains a key.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum RotationReply {
    /// The progress of the cluster.
    Status(RotationStatus),
    /// The keys of one member.
    Report(KeysReport),
    /// The answer to [`RotationRequest::Follow`].
    Follow {
        /// The certificate of the CA that replaces the host's, in PEM.
        successor: Option<String>,
    },
}

/// The progress of a rotation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct RotationStatus {
    /// The CA that is being replaced, or else the current one.
    pub ca: String,
    /// Whether a member has an unfinished rotation.
    pub is_under_way: bool,
    /// The last step that all members have taken of it.
    pub step: Option<RotationStep>,
    /// The ids of all members.
    pub members: BTreeSet<u64>,
    /// The ids of the members that may have its keys, also of removed ones.
    pub recipients: BTreeSet<u64>,
    /// The members that are behind or do not answer, for people.
    pub members_behind: Vec<String>,
    /// The first names of the invited hosts that have not reported the newest CA.
    pub hosts_behind: Vec<String>,
    /// The number of all such hosts.
    pub hosts_behind_count: usize,
    /// The first names of the hosts that another rotation may lock out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts_at_risk: Vec<String>,
    /// The fleets whose join tokens were derived from a former secret, and admit no more hosts.
    pub fleets_to_renew: Vec<String>,
    /// Whether the cluster has a declaration, whose clients are not among the hosts.
    #[serde(default)]
    pub is_declared: bool,
    /// The most agents and Rust clients that are connected to one member.
    #[serde(default)]
    pub trunks: u32,
}

/// The keys of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct KeysReport {
    /// Its CA, until a rotation has finished.
    pub ca: String,
    /// The CA of an unfinished rotation, and the last step taken.
    pub next: Option<(String, RotationStep)>,
    /// As in [`NewKeys`].
    pub recipients: BTreeSet<u64>,
    /// The hosts that have reported the newer of these CAs to it.
    pub followers: BTreeSet<String>,
    /// The hosts that have reported an earlier CA, which outlasts another rotation.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub recent: BTreeSet<String>,
    /// How many agents and Rust clients are connected to it.
    #[serde(default)]
    pub trunks: u32,
}
