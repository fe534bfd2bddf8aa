//! The problems at the end of `cluster status`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Something that an operator should fix.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Problem {
    /// `unreachable`, `dns`, `certificate`, `settings`, `disk-slow` or `disk-full`. Advice has
    /// [its own kinds](super::ALL_ADVICE_KINDS).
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
    /// The problems of its disk and its certificate.
    pub problems: Vec<Problem>,
    /// Why it cannot resolve the names of other members, by their ids.
    pub unresolved: Vec<(u64, String)>,
    /// Why it cannot connect to other members, by their ids.
    pub unreachable: Vec<(u64, String)>,
}
