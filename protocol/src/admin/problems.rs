//! The problems at the end of `cluster status`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Something that an operator should fix.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Problem {
    /// The name of a [`ProblemKind`](super::ProblemKind) or an [`AdviceKind`](super::AdviceKind).
    pub kind: String,
    /// What is wrong, for people.
    pub text: String,
    /// What to do about it.
    pub fix: String,
}

impl Problem {
    /// A problem with these fields.
    pub fn new(kind: &str, text: String, fix: &str) -> Self {
        Self { kind: kind.to_owned(), text, fix: fix.to_owned() }
    }
}

/// What one member has found out about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Findings {
    /// Its values of the settings that should be the same on all members.
    pub settings: BTreeMap<String, String>,
    /// The problems that it can tell by itself.
    pub problems: Vec<Problem>,
    /// Why it cannot resolve the names of other members, by their ids.
    pub unresolved: Vec<(u64, String)>,
    /// Why it cannot connect to other members, by their ids.
    pub unreachable: Vec<(u64, String)>,
    /// The advice that only it knows of: the details, if there are any, by the name of the kind.
    pub risks: BTreeMap<String, Vec<String>>,
    /// The agents that have told it that they cannot reach a member, with the id of that member.
    pub cut_off_agents: Vec<(u64, Agents)>,
    /// It serves no clients now, so no agent can be expected to reach it.
    pub is_closed: bool,
}

/// Some agents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Agents {
    /// How many there are.
    pub count: usize,
    /// The names of the first ones.
    pub names: Vec<String>,
}

impl Agents {
    /// Counts all of them, and keeps the first `names_max` names.
    pub fn first(names_max: usize, all: impl ExactSizeIterator<Item = String>) -> Self {
        Self { count: all.len(), names: all.take(names_max).collect() }
    }
}

impl std::fmt::Display for Agents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let noun = if self.count == 1 { "agent" } else { "agents" };
        write!(f, "the {noun} {}", self.names.join(", "))?;
        match self.count.saturating_sub(self.names.len()) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}
