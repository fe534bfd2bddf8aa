//! Counts the failed jobs, from this member's own copy.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::operator::state::Operator;
use crate::operator::tube_row::Listing;
use crate::operator::visible::Visible;
use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::{FailedSelection, FailedSummary, FailureReason, PAGE_MAX, Reply};
use beanpole_queue::FailedFilter;
use beanpole_raft::Refusal;

impl Operator {
    /// The largest groups of failed jobs, and the totals.
    pub(in crate::operator) async fn failed(
        &self,
        selection: &FailedSelection,
        visible: &Visible,
    ) -> Result<Reply, Refusal> {
        let filter =
            FailedFilter::new(selection).map_err(|error| Refusal::Request(error.to_string()))?;
        let all = TubePattern::new("*").expect("it is a pattern");
        let (mut summary, mut largest) = (FailedSummary::default(), BTreeSet::new());
        let listing = self.member.read(|queue, _| Listing::new(queue, &all, visible, None));
        self.each_tube_named(&listing, None, usize::MAX, |queue, _, id, _| {
            for group in queue.failed_groups(id, &filter) {
                summary.jobs += group.jobs;
                summary.unknown +=
                    if group.reason == FailureReason::Unknown { group.jobs } else { 0 };
                largest.insert((Reverse(group.jobs), group));
                if largest.len() > PAGE_MAX {
                    largest.pop_last();
                    summary.left_out += 1;
                }
            }
        })
        .await;
        summary.groups = largest.into_iter().map(|(_, group)| group).collect();
        Ok(Reply::Failed(summary))
    }
}
