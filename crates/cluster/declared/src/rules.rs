//! Makes the tube rules follow the declaration.
//!
//! Patterns change one at a time, the most specific one first. Otherwise the rules of a wildcard, such as `coalesce` or
//! `expire`, could reach a tube before the exception that is declared for it.

use std::collections::BTreeMap;

use crate::declaration::Declaration;
use crate::exemptions::{self, Values, by_pattern};
use crate::member::Member;
use crate::peers::Peers;
use crate::report::{Survey, members};
use beanpole_protocol::admin::{PHASE_SERVING, Reply, Request, RulesChange};
use beanpole_protocol::{INHERITANCE_LEVEL, TubePattern, canonical_rule};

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

    /// Checks that the declaration would keep the `off` values that a rise of the level has given the member's rules.
    ///
    /// # Errors
    ///
    /// The lines that the declaration lacks.
    pub fn check_exemptions(&self, member: &dyn Member) -> Result<(), String> {
        exemptions::check_if_marked(member, &self.declaration(), &by_pattern(member.local_rules()))
    }
}

/// Runs on the leader. The error says which rules are not in force.
pub(crate) async fn follow(
    leader: &dyn Member,
    declaration: &Declaration,
    survey: &Survey,
) -> Result<(), String> {
    check_agreement(declaration, survey)?;
    // Read before the rules, which have their exemptions only from this level on.
    let level = leader.local_status().level.unwrap_or_default();
    if declaration.tubes.is_empty() || level < INHERITANCE_LEVEL {
        return Ok(());
    }
    let Reply::Rules { rules } = leader.execute(Request::Rules).await else { return Ok(()) };
    let present = by_pattern(rules);
    exemptions::check_if_marked(leader, declaration, &present)?;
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

/// The most specific pattern first, and then the removals in the opposite order.
fn in_order(tubes: &BTreeMap<String, Values>) -> Vec<(TubePattern, &Values)> {
    let mut all: Vec<_> =
        tubes.iter().filter_map(|(text, it)| Some((TubePattern::new(text).ok()?, it))).collect();
    all.sort_by_cached_key(|(pattern, _)| pattern.precedence());
    let (removed, set): (Vec<_>, Vec<_>) = all.into_iter().partition(|(_, it)| it.is_empty());
    set.into_iter().chain(removed.into_iter().rev()).collect()
}
