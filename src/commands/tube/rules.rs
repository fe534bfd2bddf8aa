//! `tube set` and `tube show`.

use std::collections::BTreeMap;

use serde::Serialize;

use beanpole_admin::{RequestError, inheritance};
use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::{PatternRules, Reply, RulesChange, ScheduleStatus};

use super::member::Member;
use super::table;

/// Rules, and what follows from them.
#[derive(Serialize)]
pub(super) struct RulesReport {
    #[serde(skip)]
    of: Option<TubePattern>,
    #[serde(flatten)]
    rules: Reply,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    schedules: Vec<ScheduleStatus>,
    /// The rules of other patterns that have stopped applying to some tubes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dropped: Vec<PatternRules>,
}

impl RulesReport {
    pub(super) fn text(&self) -> String {
        let Some(of) = &self.of else { return self.with_schedules(table::text(&self.rules)) };
        let mut text = self.with_schedules(table::rules(of, &self.rules));
        for rules in &self.dropped {
            text += &format!("\n{}", table::dropped(of, rules));
        }
        text
    }

    fn with_schedules(&self, rules: String) -> String {
        self.schedules.iter().fold(rules, |text, it| format!("{text}\n{}", table::next_runs(it)))
    }
}

pub(super) async fn set(
    member: &Member,
    tubes: &TubePattern,
    values: BTreeMap<String, String>,
    inherit: bool,
) -> Result<RulesReport, RequestError> {
    let before = member.client.rules().await?;
    let mut change = RulesChange { pattern: tubes.to_string(), values };
    if inherit && let Some(parent) = inheritance::parent(&before, tubes) {
        inheritance::inherit(&mut change, parent, &before);
    }
    let dropped = inheritance::dropped(&change, &before);
    let after = member.client.change_rules(change).await?;
    Ok(RulesReport { dropped, ..report(member, after, Some(tubes)).await })
}

pub(super) async fn show(
    member: &Member,
    of: Option<&TubePattern>,
) -> Result<RulesReport, RequestError> {
    Ok(report(member, member.client.rules().await?, of).await)
}

async fn report(member: &Member, all: Vec<PatternRules>, of: Option<&TubePattern>) -> RulesReport {
    let rules = match of {
        Some(of) => chosen(all, of),
        None => all,
    };
    let mut schedules = Vec::new();
    if rules.iter().any(|rules| rules.values.contains_key("schedule")) {
        // A server of 0.2.0 refuses this, and a change of rules has succeeded all the same.
        schedules = member.client.schedules().await.unwrap_or_default();
        schedules.retain(|schedule| rules.iter().any(|rules| rules.pattern == schedule.tube));
    }
    RulesReport { of: of.cloned(), rules: Reply::Rules { rules }, schedules, dropped: Vec::new() }
}

/// The rules in force for a tube, or those of a pattern. `rules` are in the order in which patterns win.
fn chosen(rules: Vec<PatternRules>, of: &TubePattern) -> Vec<PatternRules> {
    let matches = |rules: &PatternRules| match of.name() {
        Some(tube) => rules.matches(tube.as_str()),
        None => rules.pattern == of.as_str(),
    };
    rules.into_iter().find(matches).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tube_has_the_rules_of_the_first_pattern_that_matches() {
        let rules = ["mail", "mail.*", "*"].map(|pattern| PatternRules {
            pattern: pattern.to_owned(),
            values: Default::default(),
        });
        for (asked, found) in
            [("mail", "mail"), ("mail.in", "mail.*"), ("x", "*"), ("mail.*", "mail.*"), ("m*", "")]
        {
            let of = TubePattern::new(asked).expect(asked);
            let chosen = chosen(rules.to_vec(), &of);
            assert_eq!(chosen.first().map_or("", |rules| &rules.pattern), found, "{asked}");
        }
    }
}
