//! Pauses tubes for an operator, and ends their pauses, as the leader does it.

use super::changes::{STEP_MAX, tube_limit};
use crate::operator::state::Operator;
use crate::operator::tube_row::Listing;
use crate::operator::visible::Visible;
use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::{PauseRequest, Reply};
use beanpole_queue::{OperatorAction, PAUSED_PATTERNS_MAX};
use beanpole_raft::Refusal;

impl Operator {
    /// Pauses tubes, or ends their pauses.
    pub(in crate::operator) async fn pause(
        &self,
        request: &PauseRequest,
    ) -> Result<Reply, Refusal> {
        let PauseRequest { ref tubes, seconds } = *request;
        let pattern =
            TubePattern::new(tubes).map_err(|error| Refusal::Request(error.to_string()))?;
        let (mut names, mut changed, mut shortened) = (Vec::new(), 0, 0);
        self.member.require_applied().await?;
        // This comes first, so that a tube which the list misses is paused all the same.
        let covers_new = self.pause_new_tubes(&pattern, seconds).await?;
        let listing =
            self.member.read(|queue, _| Listing::new(queue, &pattern, &Visible::All, None));
        self.each_tube_named(&listing, None, usize::MAX, |queue, _, id, now| {
            let tube = queue.stats_of_tube(id, now);
            shortened += u64::from(seconds > 0 && tube.pause_time_left > seconds.into());
            names.push(tube.name);
        })
        .await;
        let is_unknown = names.is_empty();
        if is_unknown {
            names.extend(pattern.name());
        }
        for tubes in names.chunks(STEP_MAX) {
            let action = OperatorAction::Pause { tubes: tubes.to_vec(), seconds };
            let outcome = self.member.operate(None, action, None).await?;
            if outcome.lacks_room && pattern.name().is_some() {
                return Err(tube_limit(pattern.as_str()));
            }
            changed += outcome.changed;
        }
        let (tubes, are, were) =
            if changed == 1 { ("tube", "is", "was") } else { ("tubes", "are", "were") };
        let text = match seconds {
            0 => format!("{changed} paused {tubes} {were} resumed"),
            u32::MAX => format!("{changed} {tubes} {are} paused until resumed"),
            _ => format!("{changed} {tubes} {are} paused for {seconds} s"),
        };
        let note = match (seconds > 0, pattern.name().is_some()) {
            (true, false) => format!(", and so is each new tube that matches {pattern}"),
            (true, true) if is_unknown => format!(
                ", but there was no such tube yet: check the name {pattern} with `beanpole tube list`"
            ),
            (false, true) if covers_new => {
                format!(", and the pause of a pattern no longer covers {pattern}")
            }
            (false, false) if covers_new => {
                format!(", and new tubes that match {pattern} are not paused")
            }
            _ => String::new(),
        };
        let warning = (shortened > 0)
            .then(|| format!(". Longer pauses that this has shortened: {shortened}"));
        Ok(Reply::Done { text: text + &note + &warning.unwrap_or_default() })
    }

    /// Extends a request to the tubes that do not exist yet. Returns false if that would change nothing.
    async fn pause_new_tubes(&self, pattern: &TubePattern, seconds: u32) -> Result<bool, Refusal> {
        let is_needed = self.member.read(|queue, _| {
            let mut paused = queue.pattern_pauses().patterns(queue.now());
            let pauses_pattern = seconds > 0 && pattern.name().is_none();
            pauses_pattern || paused.any(|it| it.overlaps(pattern))
        });
        let action = OperatorAction::PauseNew { pattern: pattern.clone(), seconds };
        if is_needed && self.member.operate(None, action, None).await?.lacks_room {
            return Err(Refusal::Request(format!(
                "{PAUSED_PATTERNS_MAX} patterns are paused or exempt from a pause already: resume a paused pattern first"
            )));
        }
        Ok(is_needed)
    }
}
