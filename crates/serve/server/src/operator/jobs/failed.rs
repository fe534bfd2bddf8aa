//! Counts the failed jobs, from this member's own copy.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use tokio::time::sleep;

use crate::operator::state::{Operator, SLICE_PAUSE};
use crate::operator::visible::Visible;
use beanpole_protocol::admin::{FailedSelection, FailedSummary, FailureReason, PAGE_MAX, Reply};
use beanpole_protocol::{TubeName, TubePattern};
use beanpole_queue::{FailedFilter, Queue};
use beanpole_raft::Refusal;

/// How many tubes are read in one go, while clients wait.
const SLICE: usize = 2048;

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
        let mut behind: Option<TubeName> = None;
        let mut slice = |queue: &Queue, _| {
            let tubes: Vec<_> = queue.tubes_named(&all, behind.as_ref()).take(SLICE).collect();
            let shown = tubes.iter().filter(|(name, _)| visible.has(name.as_str()));
            for group in shown.flat_map(|(_, id)| queue.failed_groups(*id, &filter)) {
                summary.jobs += group.jobs;
                summary.unknown +=
                    if group.reason == FailureReason::Unknown { group.jobs } else { 0 };
                largest.insert((Reverse(group.jobs), group));
                if largest.len() > PAGE_MAX {
                    largest.pop_last();
                    summary.left_out += 1;
                }
            }
            behind = tubes.last().map(|(name, _)| (*name).clone());
            tubes.len() == SLICE
        };
        while self.member.read(&mut slice) {
            sleep(SLICE_PAUSE).await;
        }
        summary.groups = largest.into_iter().map(|(_, group)| group).collect();
        Ok(Reply::Failed(summary))
    }
}
