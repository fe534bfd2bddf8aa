//! Makes the tube rules follow the declaration.
//!
//! Patterns change one at a time, the most specific one first. Otherwise the rules of a wildcard, such as `coalesce` or
//! `expire`, could reach a tube before the exception that is declared for it.

use std::collections::BTreeMap;

use crate::declaration::Declaration;
use crate::member::Member;
use crate::peers::Peers;
use crate::report::{Survey, members};
use beanpole_protocol::admin::{PHASE_SERVING, Reply, Request, RulesChange, TRASH_PREFIX};
use beanpole_protocol::{
    INHERITANCE_LEVEL, TubePattern, TubeRule, TubeRules, canonical_rule, exemptions, is_off,
    rule_name,
};

type Values = BTreeMap<String, String>;

impl Declaration {
    /// The changes that give an empty queue the declared rules, in the leader's order.
    pub fn rule_changes(&self) -> Vec<RulesChange> {
        let change = |(pattern, values): (TubePattern, &Values)| RulesChange {
            pattern: pattern.to_string(),
            values: values.clone(),
        };
        in_order(&self.tubes).into_iter().map(change).collect()
    }

    /// Whether the leader would undo this change. `inherits` says whether the level allows `off`.
    pub fn contradicts(&self, change: &RulesChange, inherits: bool) -> bool {
        let Some(declared) = self.tubes.get(&change.pattern) else { return false };
        let declared = to_store(declared, inherits);
        let mut rules =
            change.values.iter().filter_map(|(key, value)| canonical_rule(key, value).ok());
        rules.any(|(key, value)| declared.get(key).map_or("", String::as_str) != value)
    }
}

impl Peers {
    /// Asks the members at these addresses now, because the last round may be older than an election or a restart.
    ///
    /// # Errors
    ///
    /// One of those members declares other rules than this one.
    pub async fn compare_rules(&self, addresses: Vec<String>) -> Result<(), String> {
        let survey = self.survey(addresses).await;
        check_agreement(&self.declaration(), &survey)
    }
}

/// Runs on the leader. The error says which rules are not in force.
pub(crate) async fn follow(
    leader: &dyn Member,
    declaration: &Declaration,
    survey: &Survey,
) -> Result<(), String> {
    check_agreement(declaration, survey)?;
    if declaration.tubes.is_empty() {
        return Ok(());
    }
    let Reply::Rules { rules } = leader.execute(Request::Rules).await else { return Ok(()) };
    let present: BTreeMap<_, _> = rules.into_iter().map(|it| (it.pattern, it.values)).collect();
    // Read after the rules: if the rise came in between, its exemptions would otherwise be removed.
    let inherits = leader.local_status().level.is_some_and(|level| level >= INHERITANCE_LEVEL);
    let (mut pending, mut outcome) = (declaration.invalid_patterns.clone(), Ok(()));
    for (pattern, declared) in in_order(&declaration.tubes) {
        let old = present.get(pattern.as_str()).cloned().unwrap_or_default();
        let declared = to_store(declared, inherits);
        if old == declared {
            continue;
        }
        let is_needed = |other: &&TubePattern| match other.precedence() < pattern.precedence() {
            true => !present.contains_key(other.as_str()),
            false => declared.is_empty(),
        };
        let reply = match pending.iter().filter(|it| it.overlaps(&pattern)).find(is_needed) {
            Some(other) => Reply::refused(format!("they wait for those of {other}")),
            None => {
                let removed = old.into_keys().map(|key| (key, String::new()));
                let values = removed.chain(declared).collect();
                let change = RulesChange { pattern: pattern.to_string(), values };
                leader.execute(Request::ChangeRules(change)).await
            }
        };
        if let Reply::Refused { reason, .. } = reply {
            outcome =
                outcome.and(Err(format!("cannot set the declared rules of {pattern}: {reason}")));
            // Without a quorum, each further pattern would wait for a timeout, and delay a recovery.
            if leader.local_status().phase != PHASE_SERVING {
                break;
            }
            pending.push(pattern);
        }
    }
    outcome.and_then(|()| if inherits { Ok(()) } else { check_exemptions(declaration, &present) })
}

/// The error names a member that declares other rules.
fn check_agreement(declaration: &Declaration, survey: &Survey) -> Result<(), String> {
    let digest = declaration.rules_digest();
    let differs =
        |address: &&String| survey[*address].as_ref().is_ok_and(|it| it.rules_digest != digest);
    match members(survey).map(|(address, _)| address).find(differs) {
        None => Ok(()),
        Some(address) => Err(format!(
            "the tube rules stay as they are while {address} declares others: give all members the same declaration"
        )),
    }
}

/// The rise of the level gives stored patterns the `off` values that keep the rules of their tubes. A declaration that lacks
/// them would remove them again, with nobody watching.
///
/// # Errors
///
/// The lines that the declaration lacks.
pub fn check_exemptions(
    declaration: &Declaration,
    stored: &BTreeMap<String, Values>,
) -> Result<(), String> {
    let mut all = stored.clone();
    all.extend(declaration.tubes.clone());
    let parse = |values: &Values| -> TubeRules {
        values.iter().filter_map(|(key, value)| TubeRule::read(key, value).ok()).collect()
    };
    let patterns = in_order(&all).into_iter().filter(|(_, values)| !values.is_empty());
    let book: Vec<_> = patterns.map(|(pattern, values)| (pattern, parse(values))).collect();
    let needed =
        exemptions(&book.iter().map(|(pattern, rules)| (pattern, rules)).collect::<Vec<_>>());
    let mut tables = Vec::new();
    for ((pattern, _), rules) in book.iter().zip(needed) {
        // No rule will apply to the trash.
        let is_trash = pattern.as_str().starts_with(TRASH_PREFIX);
        if declaration.tubes.contains_key(pattern.as_str()) && !is_trash && !rules.is_empty() {
            let lines =
                rules.iter().map(|it| format!("{} = {:?}", rule_name(it.key()), it.value()));
            tables.push(format!(
                "{} to [tubes.{:?}]",
                Vec::from_iter(lines).join(", "),
                pattern.as_str()
            ));
        }
    }
    match tables.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "level {INHERITANCE_LEVEL} has to wait, because declared tubes would then inherit the rules of broader patterns. To keep \
             them as they are, upgrade all members, and then add {}",
            tables.join("; ")
        )),
    }
}

/// The rules to store for a table. Before there is inheritance, a pattern hides whatever it does not set, and the rise
/// of the level turns that into `off`. So the pattern only has to exist.
fn to_store(declared: &Values, inherits: bool) -> Values {
    let mut values = declared.clone();
    values.retain(|key, value| inherits || !is_off(key, value));
    if values.is_empty() && !declared.is_empty() {
        values.insert("coalesce".to_owned(), false.to_string());
    }
    values
}

/// The most specific pattern first, and then the removals in the opposite order.
fn in_order(tubes: &BTreeMap<String, Values>) -> Vec<(TubePattern, &Values)> {
    let mut all: Vec<_> =
        tubes.iter().filter_map(|(text, it)| Some((TubePattern::new(text).ok()?, it))).collect();
    all.sort_by_cached_key(|(pattern, _)| pattern.precedence());
    let (removed, set): (Vec<_>, Vec<_>) = all.into_iter().partition(|(_, it)| it.is_empty());
    set.into_iter().chain(removed.into_iter().rev()).collect()
}
