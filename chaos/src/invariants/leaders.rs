//! A part of Q14: the leader does not change again and again without a fault.
//!
//! A fault explains a change while it is in effect, and for a few seconds after that. A single change without
//! a fault may be due to the machine: a leader whose disk hangs hands over by design. So such changes are
//! counted and shown, and only many of them within a minute are a violation.

use std::time::Duration;

use super::Finding;
use super::calm::is_felt;
use super::coverage::changes_of_leader;
use crate::history::History;
use beanpole_testbed::clock::Moment;

/// How long a fault explains changes after it was healed.
const AFTERMATH: Duration = Duration::from_secs(5);
/// The most changes within [`WINDOW`] that may be due to the machine.
const CHANGES_MAX: usize = 3;
/// See [`CHANGES_MAX`].
const WINDOW: Duration = Duration::from_secs(60);

/// Adds its cases and violations to the finding.
pub(super) fn judge(history: &History, finding: &mut Finding) {
    let has_fault = |span: &(Moment, Moment)| {
        history.faults.iter().any(|fault| is_felt(fault, *span, AFTERMATH))
    };
    let mut changes = changes_of_leader(&history.samples);
    changes.retain(|span| !has_fault(span));
    let first = changes.first().map(|(_, by)| format!(", the first by {by}"));
    let count = format!("{}{}", changes.len(), first.unwrap_or_default());
    finding.measure("changes of leader without a fault", count);
    let is_crowd = |some: &&[(Moment, Moment)]| some[CHANGES_MAX].1.since(some[0].0) <= WINDOW;
    if let Some(crowd) = changes.windows(CHANGES_MAX + 1).find(is_crowd) {
        finding.cases += 1;
        let (from, until) = (crowd[0].0, crowd[CHANGES_MAX].1);
        let what = format!(
            "the leader changed {} times between {from} and {until} without a fault",
            CHANGES_MAX + 1
        );
        finding.break_with(what, Vec::new());
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Story, measure};
    use super::*;
    use crate::history::FaultState;
    use beanpole_testbed::MemberSample;

    /// Another member leads every `interval` milliseconds, `changes` times from 1 s on.
    fn led(changes: u64, interval: u64) -> Story {
        let mut story = Story::new();
        for term in 0..=changes {
            let at = Story::moment(1_000 + term * interval);
            let (term, leader) = (Some(term), Some(term % 3));
            story.sample(MemberSample { at, term, leader, ..MemberSample::default() });
        }
        story
    }

    fn judged(story: &mut Story) -> Finding {
        let mut finding = Finding::default();
        judge(&story.history(), &mut finding);
        finding
    }

    #[test]
    fn leaders_that_change_again_and_again_are_noticed() {
        for (changes, interval, broken) in
            [(0, 1_000, 0), (3, 1_000, 0), (4, 1_000, 1), (50, 1_200, 1), (50, 16_000, 0)]
        {
            let finding = judged(&mut led(changes, interval));
            assert_eq!(finding.broken, broken, "{changes} each {interval} ms: {finding:?}");
        }
    }

    #[test]
    fn changes_beside_a_fault_are_not_counted() {
        let mut story = led(4, 1_000);
        story.fault("kill", &[0], (3_500, 4_000), FaultState::Installed);
        let finding = judged(&mut story);
        assert_eq!(finding.broken, 0, "{finding:?}");
        let told = measure(&finding, "changes of leader without a fault");
        assert!(told.starts_with("2, the first by "), "{told}");
        let mut story = led(4, 1_000);
        story.fault("kill", &[0], (3_500, 4_000), FaultState::Skipped);
        assert_eq!(judged(&mut story).broken, 1, "nothing was done");
    }
}
