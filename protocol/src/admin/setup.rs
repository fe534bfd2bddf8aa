//! How a cluster was set up, and the requests with which it checks and completes that.

use std::collections::BTreeMap;
use std::fmt::Display;

use serde::{Deserialize, Serialize};

/// How members are added to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Setup {
    /// By `cluster create` and `join`.
    Created,
    /// By a peer list.
    Declared,
    /// By `cluster init` and `add`.
    #[serde(other)]
    Manual,
}

/// What members remember for their advice: a version and a value for each key. The higher pair wins.
pub type SetupNotes = BTreeMap<String, (u64, String)>;

/// A request about the setup.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum SetupRequest {
    /// Raise the level now. Afterwards, no member can be downgraded.
    FinishUpgrade,
    /// Hide a kind of advice until its cause changes.
    Dismiss {
        /// The name of an [`AdviceKind`](super::AdviceKind), or that of the problem `queue-replaced`.
        kind: String,
        /// Show it again instead.
        is_undone: bool,
    },
    /// For a host that is about to join: a status that has only the members and the leader.
    Members,
    /// Between members only: report for how long this member wants to remain able to be downgraded.
    DowngradeWindow,
    /// Between members only: merge these notes, and return the result.
    Notes {
        /// Those of the sender.
        notes: SetupNotes,
    },
}

/// The answer to a [`SetupRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum SetupReply {
    /// The answer to [`SetupRequest::DowngradeWindow`].
    DowngradeWindow {
        /// `None` if its data directory already has the newest format.
        seconds_left: Option<u64>,
    },
    /// The answer to [`SetupRequest::Notes`].
    Notes {
        /// The merged notes.
        notes: SetupNotes,
    },
    /// What a member tells anybody who reaches its member port.
    Standing(Standing),
}

/// Lets a host without credentials see that a restore or recovery would supersede a running cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Standing {
    /// The id of the cluster.
    pub cluster: String,
    /// Its generation.
    pub generation: u64,
    /// Whether this member is part of a quorum.
    pub has_quorum: bool,
    /// Whether it follows a declaration.
    pub is_declared: bool,
}

/// What a recovery or a restore needs to leave a note for the new cluster.
impl Setup {
    /// The file in a data directory that has the [`Self::notes_text`].
    pub const NOTES_FILE: &str = "advice";

    /// The key of the note that the old cluster could tolerate a failure. Its value becomes empty when the new one can.
    pub const WAS_REDUNDANT: &str = "was-redundant";

    /// The fewest voters that tolerate a failure.
    pub const REDUNDANT_VOTERS_MIN: usize = 3;

    /// The id of the cluster, and then a line with the key, the version and the value of each note.
    pub fn notes_text(cluster: &str, notes: &SetupNotes) -> String {
        let lines =
            notes.iter().map(|(key, (version, value))| format!("{key} {version} {value}\n"));
        std::iter::once(format!("{cluster}\n")).chain(lines).collect()
    }
}

/// Each text completes a sentence for an operator.
impl Setup {
    /// How to add a member.
    pub fn how_to_add(self) -> &'static str {
        match self {
            Self::Created => {
                "run `beanpole cluster invite`, and the printed command on each new host"
            }
            Self::Declared => {
                "list them in `peers` on all hosts, and start them (Helm: set `replicas`)"
            }
            Self::Manual => {
                "start each with an empty data directory, and run `beanpole cluster add ADDRESS`"
            }
        }
    }

    /// How to replace a member whose data is lost.
    pub fn how_to_replace(self, member: impl Display) -> String {
        match self {
            Self::Created => format!(
                "run \"beanpole cluster invite\" on another member, and `beanpole join TOKEN --address HOST --replace \
                 {member}` on its host or a new one"
            ),
            Self::Declared => "start it with an empty data directory".to_owned(),
            Self::Manual => format!(
                "start it with an empty data directory, and run \"beanpole cluster replace {member} ADDRESS\" on another member"
            ),
        }
    }

    /// How to go on after most members are lost.
    pub fn how_to_recover(self) -> &'static str {
        match self {
            Self::Declared => {
                "start the lost ones with empty data directories, after you have moved any data that they still have elsewhere, and \
                 see this member's log"
            }
            Self::Created | Self::Manual => "stop this member and run `beanpole cluster recover`",
        }
    }
}
