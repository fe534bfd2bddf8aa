//! The form for a tube's rules. It changes only the edited fields, and only that tube unless confirmed.

use std::collections::BTreeMap;

use askama::Template;
use hyper::StatusCode;

use super::failure::Failure;
use super::frame::Frame;
use crate::fields::Fields;
use crate::reply::{Answer, page, see_other};
use crate::state::Visit;
use crate::words;
use beanpole_admin::inheritance::{self, SourcedRule};
use beanpole_protocol::admin::{PatternRules, RulesChange, TubesRequest};
use beanpole_protocol::{OFF, TubeRule, canonical_rule, rule_name};

/// Key, label and example of each rule.
const RULES: [(&str, &str, &str); TubeRule::KEYS.len()] = [
    ("max_failures", "Max failures per job", "3"),
    ("max_deliveries", "Max deliveries per job", "10"),
    ("failed_to", "Dead-letter tube", "failed.mail"),
    ("backoff", "Backoff after any failure", "10s,1m,10m"),
    ("retry_delays", "Backoff only after a timeout", "10s,1m,10m"),
    ("jitter", "Backoff jitter", "20%"),
    ("overrun", "Overrun after the TTR", "10m"),
    ("expire", "Expire ready jobs after", "7d"),
    ("max_jobs", "Max jobs", "100000"),
    ("max_reserved", "Max reserved jobs", "10"),
    ("rate", "Delivery rate", "100/s"),
    ("burst", "Deliveries at once, with a rate", "10"),
    ("pool", "Pool", "orders"),
    ("weight", "Weight in the pool", "5"),
    ("share", "What this pool shares", "deliveries"),
    ("coalesce", "Coalesce puts", "true"),
    ("schedule", "Schedule (cron)", "30 3 * * 1"),
    ("schedule_zone", "Schedule time zone (default UTC)", "Europe/Berlin"),
    ("schedule_ttr", "Scheduled job TTR", "10m"),
    ("schedule_body", "Scheduled job body", "report"),
];

/// Values by key. An empty value removes a rule.
type Values = BTreeMap<String, String>;

/// A rule as a field.
pub(super) struct Rule {
    pub(super) key: &'static str,
    pub(super) label: &'static str,
    pub(super) example: &'static str,
    pub(super) value: String,
    /// Where the value comes from, unless the tube's own name sets it.
    pub(super) source: Option<String>,
}

/// Asks before other tubes are affected.
#[derive(Template)]
#[template(path = "rules.html")]
struct Confirmation<'a> {
    frame: Frame,
    change: RulesChange,
    tubes: u64,
    fields: &'a Fields,
    back: String,
}

impl Rule {
    /// Its name in `tube set`.
    pub(super) fn name(&self) -> &str {
        rule_name(self.key)
    }
}

/// All rules that a tube can have, with its values.
pub(super) fn rules_of(tube: &str, all: &[PatternRules]) -> Vec<Rule> {
    let effective = inheritance::effective(all, tube);
    let source = |it: &SourcedRule| match it.is_implied {
        true => Some("implied".to_owned()),
        false => (it.pattern != tube).then(|| format!("from {}", it.pattern)),
    };
    let rule = |(key, label, example)| {
        let found = effective.iter().find(|it| it.key == key);
        let value = found.map(|it| it.value.clone()).unwrap_or_default();
        Rule { key, label, example, value, source: found.and_then(source) }
    };
    RULES.map(rule).into()
}

pub(crate) async fn set(visit: &Visit) -> Result<Answer, Failure> {
    let (fields, member) = (&visit.fields, &visit.console.member);
    let (pattern, tube) = (fields.pattern("pattern")?, fields.tube("name")?);
    let back = words::tube_link(&tube);
    let mut change = RulesChange { pattern, values: edits(fields)? };
    // A script has seen no page, so its request says everything.
    let is_from_page = fields.original().is_some();
    if is_from_page && !change.values.is_empty() {
        let all = member.rules().await?;
        match inheritance::inherits(&all) {
            true => keep_unedited(&mut change, &all),
            false => copy_shown(&mut change, &tube, &all)?,
        }
    }
    if change.values.is_empty() {
        return match change.pattern == tube {
            true => Ok(see_other(&back)),
            false => Err(Failure::Bad("Nothing was saved, because no rule was edited.".to_owned())),
        };
    }
    if is_from_page && change.pattern != tube && fields.filled("confirmed").is_none() {
        let request = TubesRequest { pattern: change.pattern.clone(), ..TubesRequest::default() };
        let tubes = member.tubes(request).await?.matching;
        let frame = Frame::new(visit, "Confirm", "/tubes");
        return Ok(page(StatusCode::OK, &Confirmation { frame, change, tubes, fields, back }));
    }
    let values: Vec<_> =
        change.values.iter().map(|(key, value)| format!("{}={value:?}", rule_name(key))).collect();
    let what = format!("set rules for {}: {}", change.pattern, values.join(" "));
    member.change_rules(change).await?;
    visit.note(visit.action(what));
    Ok(see_other(&back))
}

/// The edited fields, in their canonical syntax.
fn edits(fields: &Fields) -> Result<Values, Failure> {
    let original = fields.original();
    let mut values = Values::new();
    for (key, ..) in RULES.into_iter().filter(|(key, ..)| fields.is_edited(key)) {
        // Browsers send every line break as CR LF.
        let typed = match &original {
            Some(original) if !original.raw(key).contains("\r\n") => {
                fields.raw(key).replace("\r\n", "\n")
            }
            _ => fields.raw(key).to_owned(),
        };
        let (_, value) =
            canonical_rule(key, &typed).map_err(|error| Failure::Bad(error.to_string()))?;
        values.insert(key.to_owned(), value);
    }
    Ok(values)
}

/// Completes the edits, so that an emptied field exempts the tubes from an inherited rule, and no other rule is lost.
fn keep_unedited(change: &mut RulesChange, all: &[PatternRules]) {
    let mut inherited = inheritance::effective(all, &change.pattern);
    inherited.retain(|it| it.is_implied || it.pattern != change.pattern);
    let values = &mut change.values;
    let edits_rate = values.contains_key("rate") || values.contains_key("burst");
    let removes_rate = values.get("rate").is_some_and(|it| it.is_empty() || it == OFF);
    for SourcedRule { key, value, .. } in inherited {
        let is_inheritable = TubeRule::read(key, &value).is_ok_and(|it| it.is_inheritable());
        // These come from one pattern only, which is now the edited one.
        let is_lost =
            !is_inheritable || edits_rate && !removes_rate && ["rate", "burst"].contains(&key);
        match values.get_mut(key) {
            Some(edited) if edited.is_empty() && value != OFF => OFF.clone_into(edited),
            None if is_lost => drop(values.insert(key.to_owned(), value)),
            _ => {}
        }
    }
}

/// Before level 7, only one pattern applies to a tube, so a new one starts with a copy of the rules that the page showed.
fn copy_shown(change: &mut RulesChange, tube: &str, all: &[PatternRules]) -> Result<(), Failure> {
    let exists = all.iter().any(|rules| rules.pattern == change.pattern);
    let Some(inherited) = all.iter().find(|rules| !exists && rules.matches(tube)) else {
        return Ok(());
    };
    inheritance::copy(change, inherited, all);
    if change.values.values().all(String::is_empty) {
        let pattern = &inherited.pattern;
        return Err(Failure::Bad(format!(
            "Cannot remove all rules: those for {pattern} would still apply. Keep at least one rule, or \
             enter {pattern} in \"Apply to\"."
        )));
    }
    Ok(())
}

fn label(key: &str) -> &str {
    RULES.iter().find(|(known, ..)| *known == key).map_or(key, |(_, label, _)| *label)
}
