//! Makes the tube rules follow the declaration.
//!
//! Patterns change one at a time, the most specific one first. Otherwise the rules of a wildcard, such as `coalesce` or
//! `expire`, could reach a tube before the exception that is declared for it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::declaration::Declaration;
use crate::member::Member;
use crate::peers::Peers;
use crate::report::{Survey, members};
use beanpole_protocol::admin::{PHASE_SERVING, Reply, Request, RulesChange, TRASH_PREFIX};
use beanpole_protocol::{
    INHERITANCE_LEVEL, TubePattern, TubeRule, TubeRules, canonical_rule, exemptions, rule_name,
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

    /// Whether the leader would undo this change.
    pub fn contradicts(&self, change: &RulesChange) -> bool {
        let Some(declared) = self.tubes.get(&change.pattern) else { return false };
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

    /// Compares the declaration with the `stored` rules, which must have been read after the `level`.
    ///
    /// # Errors
    ///
    /// The lines that the declaration lacks.
    pub fn check_exemptions(
        &self,
        level: u32,
        stored: &BTreeMap<String, Values>,
    ) -> Result<(), String> {
        self.exemptions.check(&self.declaration(), level, stored)
    }
}

/// Runs on the leader. The error says which rules are not in force.
pub(crate) async fn follow(
    leader: &dyn Member,
    declaration: &Declaration,
    survey: &Survey,
    exemptions: &Exemptions,
) -> Result<(), String> {
    check_agreement(declaration, survey)?;
    // Read before the rules, which have their exemptions only from this level on.
    let level = leader.local_status().level.unwrap_or_default();
    if declaration.tubes.is_empty() || level < INHERITANCE_LEVEL {
        return Ok(());
    }
    let Reply::Rules { rules } = leader.execute(Request::Rules).await else { return Ok(()) };
    let present: BTreeMap<_, _> = rules.into_iter().map(|it| (it.pattern, it.values)).collect();
    exemptions.check(declaration, level, &present)?;
    let (mut pending, mut outcome) = (declaration.invalid_patterns.clone(), Ok(()));
    for (pattern, declared) in in_order(&declaration.tubes) {
        let old = present.get(pattern.as_str()).cloned().unwrap_or_default();
        if old == *declared {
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
                let values = removed.chain(declared.clone()).collect();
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
    outcome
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

/// Protects the `off` values with which the rise to [`INHERITANCE_LEVEL`] keeps the rules of each tube. That rise waits for
/// no declaration, and one that lacks those values would remove them again, with nobody watching.
#[derive(Debug, Default)]
pub(crate) struct Exemptions {
    /// Whether this process has seen a declaration that lacked none. Whoever removes a value from that one means it.
    were_declared: AtomicBool,
}

impl Exemptions {
    /// The error has the lines that the declaration lacks.
    fn check(
        &self,
        declaration: &Declaration,
        level: u32,
        stored: &BTreeMap<String, Values>,
    ) -> Result<(), String> {
        // The next level waits for this check, so a cluster beyond it has passed.
        if level != INHERITANCE_LEVEL || self.were_declared.load(Ordering::Relaxed) {
            return Ok(());
        }
        let lacking = lacking_exemptions(declaration, stored);
        if lacking.is_empty() {
            self.were_declared.store(true, Ordering::Relaxed);
            return Ok(());
        }
        Err(format!(
            "the tube rules stay as they are, because declared tubes would otherwise inherit the rules of broader \
             patterns: add {}",
            lacking.join("; ")
        ))
    }
}

/// For each declared table, the stored values that keep its tubes from inheriting a rule, and that it lacks.
fn lacking_exemptions(declaration: &Declaration, stored: &BTreeMap<String, Values>) -> Vec<String> {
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
    for ((pattern, _), mut rules) in book.iter().zip(needed) {
        let stored = stored.get(pattern.as_str());
        rules.retain(|rule| stored.and_then(|it| it.get(rule.key())) == Some(&rule.value()));
        // No rule applies to the trash.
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
    tables
}

/// The most specific pattern first, and then the removals in the opposite order.
fn in_order(tubes: &BTreeMap<String, Values>) -> Vec<(TubePattern, &Values)> {
    let mut all: Vec<_> =
        tubes.iter().filter_map(|(text, it)| Some((TubePattern::new(text).ok()?, it))).collect();
    all.sort_by_cached_key(|(pattern, _)| pattern.precedence());
    let (removed, set): (Vec<_>, Vec<_>) = all.into_iter().partition(|(_, it)| it.is_empty());
    set.into_iter().chain(removed.into_iter().rev()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::declared;

    fn book(tables: &[&str]) -> BTreeMap<String, Values> {
        let table = |line: &&str| {
            let (pattern, rules) = line.split_once(' ').expect("it has rules");
            let rules = rules.split(' ').filter_map(|rule| rule.split_once('='));
            (pattern.to_owned(), rules.map(|(key, value)| (key.into(), value.into())).collect())
        };
        tables.iter().map(table).collect()
    }

    const WITHOUT_OFF: [&str; 2] = ["* max_jobs=9", "a max_failures=1"];
    const WITH_OFF: [&str; 2] = ["* max_jobs=9", "a max_failures=1 max_jobs=off"];

    fn check(exemptions: &Exemptions, tables: &[&str], level: u32, stored: &[&str]) -> bool {
        let declaration = Declaration { tubes: book(tables), ..declared("a") };
        exemptions.check(&declaration, level, &book(stored)).is_ok()
    }

    #[test]
    fn only_a_stored_exemption_that_is_needed_and_not_declared_holds_the_rules_back() {
        let cases: [(&[&str], u32, &[&str], bool); 6] = [
            (&WITHOUT_OFF, 7, &WITH_OFF, false),
            (&WITH_OFF, 7, &WITH_OFF, true),
            // The tube inherits already, or will have nothing to inherit.
            (&WITHOUT_OFF, 7, &WITHOUT_OFF, true),
            (&["* max_failures=2", "a max_failures=1"], 7, &WITH_OFF, true),
            // The pattern is not declared, so it stays as it is.
            (&["* max_jobs=9"], 7, &WITH_OFF, true),
            (&WITHOUT_OFF, 8, &WITH_OFF, true),
        ];
        for (tables, level, stored, expected) in cases {
            let passes = check(&Exemptions::default(), tables, level, stored);
            assert_eq!(passes, expected, "{tables:?} at level {level} over {stored:?}");
        }
    }

    #[test]
    fn an_exemption_can_be_removed_once_it_was_declared_at_its_level() {
        let exemptions = Exemptions::default();
        assert!(check(&exemptions, &WITHOUT_OFF, 6, &WITHOUT_OFF));
        assert!(!check(&exemptions, &WITHOUT_OFF, 7, &WITH_OFF));
        assert!(check(&exemptions, &WITH_OFF, 7, &WITH_OFF));
        assert!(check(&exemptions, &WITHOUT_OFF, 7, &WITH_OFF));
    }
}
