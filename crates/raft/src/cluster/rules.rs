//! Changes the rules of tubes. They are part of the queue's state, so a change goes through the log.

use std::time::Duration;

use super::Cluster;
use super::refusal::{Refusal, until};
use beanpole_member::schedule::minute_of;
use beanpole_member::tube_rules::{changed, rules_of, told};
use beanpole_protocol::admin::{Reply, RulesChange};
use beanpole_queue::Part;

/// How long new rules may take to reach all tubes. Twice this fits into the time limit of a request.
const ROLLOUT_LIMIT: Duration = Duration::from_secs(25);

impl Cluster {
    /// The rules in the applied state.
    pub(super) fn rules(&self) -> Reply {
        self.replica.with_state(|state| told(state.queue.rules()))
    }

    /// Changes the rules of a pattern, as the leader, and waits until that is applied.
    pub(super) async fn change_rules(&self, change: &RulesChange) -> Result<Reply, Refusal> {
        let _no_other_change = self.changing_rules.lock().await;
        self.require_applied().await?;
        self.rolled_out().await?;
        let (pattern, rules) = self.replica.with_state(|state| changed(&state.queue, change))?;
        let (minute, _) = minute_of(self.clock.wall());
        let part = Part::Rules { pattern: pattern.clone(), rules: rules.clone(), minute };
        self.require_level(&part)?;
        let is_done = || self.replica.with_state(|state| rules_of(&state.queue, &pattern) == rules);
        self.propose_until(part, "the change of the rules", is_done).await?;
        tracing::info!(target: "beanpole", %pattern, change = ?change.values, "rules changed");
        self.rolled_out().await?;
        Ok(self.rules())
    }

    /// Waits until all tubes have the latest rules.
    async fn rolled_out(&self) -> Result<(), Refusal> {
        let is_done = || self.replica.with_state(|state| !state.queue.is_rolling_out_rules());
        until(ROLLOUT_LIMIT, is_done)
            .await
            .then_some(())
            .ok_or(Refusal::TimedOut("the change of the rules"))
    }
}
