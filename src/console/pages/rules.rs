//! The rules of tubes, as fields of a form.

use std::collections::BTreeMap;

use super::failure::Failure;
use crate::console::reply::{Answer, see_other};
use crate::console::state::Visit;
use crate::console::words;
use beanpole_protocol::admin::RulesChange;

/// Keys, with what they are called and an example.
const RULES: [(&str, &str, &str); 9] = [
    ("max_failures", "Failures until a job is buried or moved", "3"),
    ("failed_to", "Tube for jobs that failed or expired", "failed.mail"),
    ("retry_delays", "Delays after a timeout", "10s,1m,10m"),
    ("expire", "Ready jobs expire after", "7d"),
    ("max_jobs", "Most jobs in the tube", "100000"),
    ("max_reserved", "Most jobs worked on at once", "10"),
    ("schedule", "Put a job at (cron, UTC)", "30 3 * * 1"),
    ("schedule_body", "Body of that job", "report"),
    ("schedule_ttr", "Its TTR", "10m"),
];

/// A rule as a field.
pub(super) struct Rule {
    pub(super) key: &'static str,
    pub(super) label: &'static str,
    pub(super) example: &'static str,
    pub(super) value: String,
}

/// All rules that a tube can have, with the values in force.
pub(super) fn rules_of(mut values: BTreeMap<String, String>) -> Vec<Rule> {
    let rule = |(key, label, example)| {
        let value = values.remove(key).unwrap_or_default();
        Rule { key, label, example, value }
    };
    RULES.map(rule).into()
}

pub(in crate::console) async fn set(visit: &Visit) -> Result<Answer, Failure> {
    let fields = &visit.fields;
    let (pattern, tube) = (fields.pattern("pattern")?, fields.tube("name")?);
    let keys = RULES.iter().map(|(key, ..)| *key);
    let values: BTreeMap<String, String> =
        keys.map(|key| (key.to_owned(), fields.text(key).to_owned())).collect();
    let told: Vec<_> = values.iter().filter(|(_, value)| !value.is_empty()).collect();
    let told: Vec<_> = told.into_iter().map(|(key, value)| format!("{key}={value:?}")).collect();
    let told = if told.is_empty() { "none".to_owned() } else { told.join(" ") };
    visit.console.member.change_rules(RulesChange { pattern: pattern.clone(), values }).await?;
    visit.note(visit.action(format!("set the rules of {pattern}: {told}")));
    Ok(see_other(&words::tube_link(&tube)))
}
