//! The form for a tube's rules. It changes only the edited fields, and only that tube unless confirmed.

use std::collections::BTreeMap;

use askama::Template;

use super::failure::{Failure, Objection};
use super::frame::Frame;
use crate::fields::{BadField, Fields};
use crate::member::Trouble;
use crate::reply::{Answer, ok, page, see_other};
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
struct Confirmation {
    frame: Frame,
    change: RulesChange,
    tubes: u64,
    fields: Vec<(String, String)>,
    back: String,
}

/// The form alone, after it was refused.
#[derive(Template)]
#[template(path = "rules_again.html")]
struct Refused {
    frame: Frame,
    form: RulesForm,
}

/// The values of the form.
pub(super) struct RulesForm {
    pub(super) tube: String,
    pub(super) pattern: String,
    pub(super) rules: Vec<Rule>,
    /// See [`Fields::original`].
    pub(super) original: String,
    pub(super) objection: Objection,
}

impl RulesForm {
    /// The form with all rules that a tube can have, and its values.
    pub(super) fn of(tube: &str, all: &[PatternRules]) -> Self {
        let rules = rules_of(tube, all);
        let original = Fields::encode(rules.iter().map(|rule| (rule.key, rule.value.as_str())));
        let (tube, pattern) = (tube.to_owned(), tube.to_owned());
        Self { tube, pattern, rules, original, objection: Objection::default() }
    }

    pub(super) fn is_inherited(&self) -> bool {
        self.rules.iter().any(|rule| rule.source.is_some())
    }

    pub(super) fn fields(&self) -> Vec<&'static str> {
        self.rules.iter().map(|rule| rule.key).chain(["pattern"]).collect()
    }
}

fn rules_of(tube: &str, all: &[PatternRules]) -> Vec<Rule> {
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

/// The form with all that was typed.
pub(crate) fn again(visit: &Visit, objection: Objection) -> Result<Answer, Failure> {
    let typed = |name| visit.fields.raw(name).to_owned();
    let rule =
        |(key, label, example)| Rule { key, label, example, value: typed(key), source: None };
    let (tube, rules) = (visit.fields.tube("name")?, RULES.map(rule).into());
    let form = RulesForm {
        pattern: typed("pattern"),
        original: typed("original"),
        tube,
        rules,
        objection,
    };
    let frame = Frame::new(visit, format!("Rules of {}", form.tube), "/tubes");
    Ok(page(form.objection.status, &Refused { frame, form }))
}

pub(crate) async fn set(visit: &Visit) -> Result<Answer, Failure> {
    let (fields, member) = (&visit.fields, &visit.console.member);
    let (pattern, tube) = (fields.pattern("pattern")?, fields.tube("name")?);
    let back = words::tube_link(&tube);
    let mut change = RulesChange { pattern, values: edits(fields)? };
    // A script has seen no page, so its request says everything.
    let is_from_page = fields.original().is_some();
    if is_from_page && !change.values.is_empty() {
        keep_unedited(&mut change, &member.rules().await?);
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
        let (frame, fields) =
            (Frame::new(visit, "Confirm", "/tubes"), fields.without(&["token", "ticket"]));
        return Ok(ok(&Confirmation { frame, change, tubes, fields, back }));
    }
    let values: Vec<_> =
        change.values.iter().map(|(key, value)| format!("{}={value:?}", rule_name(key))).collect();
    let what = format!("set rules for {}: {}", change.pattern, values.join(" "));
    member.change_rules(change).await.map_err(|trouble| match trouble {
        Trouble::Refused(ref why) if !trouble.is_uncertain() => refused(fields, &why.reason),
        trouble => trouble.into(),
    })?;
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
        let (_, value) = canonical_rule(key, &typed)
            .map_err(|error| BadField::new(key, labelled(&error.to_string())))?;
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

/// Puts the server's reason beside the first edited field that it names.
fn refused(fields: &Fields, reason: &str) -> Failure {
    let words = Vec::from_iter(reason.split(|it: char| !it.is_ascii_alphanumeric() && it != '_'));
    let is_named = |key: &&str| {
        fields.is_edited(key) && (words.contains(key) || words.contains(&rule_name(key)))
    };
    match RULES.into_iter().map(|(key, ..)| key).find(is_named) {
        Some(key) => BadField::new(key, labelled(reason)).into(),
        None => Trouble::refused(labelled(reason)).into(),
    }
}

/// A message about rules, with the labels of the form in place of their keys.
fn labelled(message: &str) -> String {
    let labelled = RULES.into_iter().fold(format!(" {message}"), |text, (key, label, _)| {
        let label = format!("“{label}”");
        let named = |text: String, name: &str| {
            let text = text.replace(&format!("`{name}`"), &label);
            // A bare word such as "pool" is also plain English.
            if name.contains('_') {
                text.replace(&format!(" {name}"), &format!(" {label}"))
            } else {
                text
            }
        };
        [key, rule_name(key)].into_iter().fold(text, named)
    });
    labelled.trim_start().to_owned()
}

fn label(key: &str) -> &str {
    RULES.iter().find(|(known, ..)| *known == key).map_or(key, |(_, label, _)| *label)
}
