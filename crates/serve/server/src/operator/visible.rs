//! The tubes that a caller may see. Every listing takes them as an argument.

use std::collections::BTreeSet;

use beanpole_protocol::{TubeName, TubePattern};
use beanpole_queue::Queue;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Visible {
    All,
    /// Those that match a `look` pattern of a read-only operator.
    Only(Vec<TubePattern>),
}

impl Visible {
    pub(super) fn of(patterns: Vec<TubePattern>) -> Self {
        if patterns.iter().any(|it| it.as_str() == "*") { Self::All } else { Self::Only(patterns) }
    }

    pub(super) fn has(&self, tube: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(patterns) => patterns.iter().any(|it| it.matches(tube)),
        }
    }

    /// The pools that can have tubes which the caller may not see.
    pub(super) fn hidden_pools(&self, queue: &Queue) -> BTreeSet<TubeName> {
        let hidden = queue.rules().filter_map(|(tubes, rules)| {
            rules.pool().filter(|pool| !self.has(tubes.as_str()) || !self.has(pool.as_str()))
        });
        hidden.cloned().collect()
    }

    /// Whether the rules for `pattern` are shown: it names only visible tubes, or all tubes of one of the caller's
    /// patterns. Only a `*` can match a `*`, so matching the texts is sufficient.
    pub(super) fn has_rules_of(&self, pattern: &TubePattern) -> bool {
        self.has(pattern.as_str())
            || matches!(self, Self::Only(own) if own.iter().any(|it| pattern.matches(it.as_str())))
    }
}
