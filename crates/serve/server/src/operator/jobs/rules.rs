//! Changes the rules of tubes. They are part of the queue's state, so a change goes through the log.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use super::rule_checks::{changed, rules_of, told};
use crate::operator::state::{Operator, SLICE_PAUSE};
use crate::operator::visible::Visible;
use beanpole_coordination::schedule::{Schedule, minute_of};
use beanpole_protocol::admin::{Reply, RulesChange, TRASH_PREFIX};
use beanpole_queue::{Part, Queue};
use beanpole_raft::{Refusal, until};

/// How long new rules may take to reach all tubes. Twice this fits into the time limit of a request.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(25);

impl Operator {
    /// The rules in the applied state.
    pub(in crate::operator) fn rules(&self, visible: &Visible) -> Reply {
        self.member.read(|queue, _| {
            let shown = queue.rules().filter(|(pattern, _)| visible.has_rules_of(pattern));
            told(shown)
        })
    }

    /// The schedules in the applied state, with their runs.
    pub(in crate::operator) async fn schedules(&self, visible: &Visible) -> Reply {
        let scheduled = |queue: &Queue, _| {
            let rules = queue.rules().filter(|(_, rules)| rules.schedule().is_some());
            rules.filter_map(|(pattern, rules)| Some((pattern.name()?, rules.clone()))).collect()
        };
        let scheduled: BTreeMap<_, _> = self.member.read(scheduled);
        let mut schedules = Vec::new();
        for (tube, rules) in scheduled.into_iter().filter(|(tube, _)| visible.has(tube.as_str())) {
            let wall = self.member.wall();
            schedules
                .extend(self.member.read(|queue, _| Schedule::status(queue, &tube, &rules, wall)));
            sleep(SLICE_PAUSE).await;
        }
        Reply::Schedules { schedules }
    }

    /// Changes the rules of a pattern, as the leader, and waits until that is applied.
    pub(in crate::operator) async fn change_rules(
        &self,
        change: &RulesChange,
    ) -> Result<Reply, Refusal> {
        if self.peers.as_ref().is_some_and(|it| it.declaration().contradicts(change)) {
            let why = format!(
                "the rules of {} are declared: change them in the declaration",
                change.pattern
            );
            return Err(Refusal::Request(why));
        }
        if change.pattern.starts_with(TRASH_PREFIX)
            && change.values.values().any(|it| !it.is_empty())
        {
            let why =
                "no rule applies to the trash, so that its jobs come back as they were deleted";
            return Err(Refusal::Request(why.to_owned()));
        }
        let _no_other_change = self.changing_rules.lock().await;
        self.member.require_applied().await?;
        self.rolled_out().await?;
        let changed = self.member.read(|queue, _| changed(queue, change));
        let (pattern, rules) = changed.map_err(|error| Refusal::Request(error.to_string()))?;
        let (minute, _) = minute_of(self.member.wall());
        let part = Part::Rules { pattern: pattern.clone(), rules: rules.clone(), minute };
        let is_done = || self.member.read(|queue, _| rules_of(queue, &pattern) == rules);
        self.member.propose_until(part, "changing the rules", is_done).await?;
        let values: Vec<String> =
            change.values.iter().map(|(key, value)| format!("{key}={value:?}")).collect();
        tracing::info!(target: "beanpole", %pattern, "rules changed: {}", values.join(" "));
        self.rolled_out().await?;
        Ok(self.rules(&Visible::All))
    }

    /// Waits until all tubes have the latest rules.
    async fn rolled_out(&self) -> Result<(), Refusal> {
        let is_done = || self.member.read(|queue, _| !queue.is_rolling_out_rules());
        until(ROLLOUT_TIMEOUT, is_done)
            .await
            .then_some(())
            .ok_or(Refusal::TimedOut("changing the rules"))
    }
}
