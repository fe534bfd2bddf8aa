//! The problems and the advice of a status, as metrics.

use super::family::Family;
use beanpole_protocol::admin::{AdviceKind, ClusterStatus, Problem, ProblemKind};

/// A gauge for each kind, including those that do not apply.
pub fn attention_families(status: &ClusterStatus) -> [Family; 2] {
    let gauges = |name, help, kinds: &[&str], found: &[Problem]| {
        let values = kinds.iter().map(|&kind| (kind, found.iter().any(|it| it.kind == kind)));
        Family::gauges(name, help, "kind", values)
    };
    let problems = status.problems.as_deref().unwrap_or_default();
    [
        gauges(
            "problem",
            "1 if this member knows of such a problem.",
            ProblemKind::NAMES,
            problems,
        ),
        gauges(
            "advice",
            "1 if this member has this advice.",
            AdviceKind::NAMES,
            &status.advisories,
        ),
    ]
}
