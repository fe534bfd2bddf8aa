//! The rules that tubes get from several patterns, and those that a new pattern hides.
//!
//! Lists of rules are in order of precedence, as the server returns them.

use std::collections::BTreeMap;

use beanpole_protocol::admin::{PatternRules, RulesChange};
use beanpole_protocol::{
    OFF, TubePattern, TubeRule, TubeRules, effective_rules, has_rules, is_off,
};
use serde::Serialize;

/// Rules of which a pattern can have only one.
const DELAY_KEYS: [&str; 2] = ["backoff", "retry_delays"];

/// A member serves only at levels at which tubes inherit rules.
const INHERITS: bool = true;

/// A rule of a tube, which may be `off`, and where it comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SourcedRule {
    /// Its key in JSON.
    pub key: &'static str,
    /// Its value, as people type it.
    pub value: String,
    /// The pattern that sets or implies it.
    pub pattern: String,
    /// Whether only another rule implies it.
    pub is_implied: bool,
}

/// The rules of a tube, or those that a pattern has and inherits.
pub fn effective(all: &[PatternRules], tubes: &str) -> Vec<SourcedRule> {
    let book: Vec<_> = all.iter().filter_map(parsed).collect();
    let book = book.iter().map(|(pattern, rules)| (pattern, rules));
    let has_rules = has_rules(tubes, INHERITS);
    let matching = book.clone().filter(|(pattern, _)| has_rules && pattern.matches(tubes));
    let rules = effective_rules(matching, book, INHERITS);
    let sourced = rules.into_iter().map(|it| SourcedRule {
        key: it.rule.key(),
        value: it.rule.value(),
        pattern: it.pattern.to_string(),
        is_implied: it.is_implied,
    });
    sourced.collect()
}

/// The values of those [`effective`] rules that are not `off`.
pub fn in_force(all: &[PatternRules], tubes: &str) -> BTreeMap<String, String> {
    let rules = effective(all, tubes).into_iter().filter(|it| !is_off(it.key, &it.value));
    rules.map(|it| (it.key.to_owned(), it.value)).collect()
}

/// The rules that all tubes of `pattern` would fall back to if it had none.
pub fn parent<'a>(all: &'a [PatternRules], pattern: &TubePattern) -> Option<&'a PatternRules> {
    outranked(all, pattern).find(|(other, _)| other.covers(pattern)).map(|(_, rules)| rules)
}

/// Adds the rules of `from` that neither the change nor its pattern has, and keeps out those that the change removes.
pub fn copy(change: &mut RulesChange, from: &PatternRules, all: &[PatternRules]) {
    let own = all.iter().filter(|rules| rules.pattern == change.pattern).flat_map(|it| &it.values);
    let own: Vec<_> = own.filter(|(key, value)| !is_off(key, value)).map(|it| it.0).collect();
    let mut missing = missing(change, from).values;
    missing.retain(|key, _| !own.iter().any(|it| is_same(it, key)));
    for (key, value) in change.values.iter_mut().filter(|(_, value)| value.is_empty()) {
        // `burst` comes only with `rate`, which is copied.
        if key != "burst" && from.values.get(key).is_some_and(|it| is_inherited(key, it)) {
            OFF.clone_into(value);
        }
    }
    change.values.extend(missing);
}

/// The rules that stop applying to some tubes because the change creates its pattern.
pub fn dropped(change: &RulesChange, all: &[PatternRules]) -> Vec<PatternRules> {
    let is_new = all.iter().all(|rules| rules.pattern != change.pattern)
        && change.values.values().any(|value| !value.is_empty());
    let Some(pattern) = TubePattern::new(&change.pattern).ok().filter(|_| is_new) else {
        return Vec::new();
    };
    let mut dropped = Vec::new();
    for (other, rules) in outranked(all, &pattern).filter(|(other, _)| other.overlaps(&pattern)) {
        let mut hidden = missing(change, rules);
        hidden.values.retain(|key, value| !is_inherited(key, value));
        dropped.push(hidden);
        if other.covers(&pattern) {
            break;
        }
    }
    dropped.retain(|rules| !rules.values.is_empty());
    dropped
}

/// Leaves out rules that only a later release knows.
fn parsed(rules: &PatternRules) -> Option<(TubePattern, TubeRules)> {
    let known = rules.values.iter().filter_map(|(key, value)| TubeRule::read(key, value).ok());
    Some((TubePattern::new(&rules.pattern).ok()?, known.collect()))
}

fn is_inherited(key: &str, value: &str) -> bool {
    TubeRule::read(key, value).is_ok_and(|rule| rule.is_inheritable())
}

fn outranked<'a>(
    all: &'a [PatternRules],
    pattern: &TubePattern,
) -> impl Iterator<Item = (TubePattern, &'a PatternRules)> {
    let parsed =
        all.iter().filter_map(|rules| Some((TubePattern::new(&rules.pattern).ok()?, rules)));
    parsed.filter(|(other, _)| other.precedence() > pattern.precedence())
}

/// The rules of `other` that the change could have and does not mention.
fn missing(change: &RulesChange, other: &PatternRules) -> PatternRules {
    let mut missing = other.clone();
    missing.values.retain(|key, value| {
        // A tube cannot be its own dead-letter tube, or join itself.
        let is_itself = (key == "failed_to" || key == "pool") && *value == change.pattern;
        // Removing one kind of delay says nothing about the other.
        let replaces = |(mentioned, new): (&String, &String)| {
            mentioned == key || !new.is_empty() && is_same(mentioned, key)
        };
        !is_itself && !is_off(key, value) && !change.values.iter().any(replaces)
    });
    // `share` belongs to a pool's own name, and is refused for its other tubes.
    let pool = change.values.get("pool").or(missing.values.get("pool")).filter(|it| !it.is_empty());
    if let (Some(pool), Ok(pattern)) = (pool, TubePattern::new(&change.pattern))
        && !pattern.matches(pool)
    {
        missing.values.remove("share");
    }
    missing
}

fn is_same(key: &str, other: &str) -> bool {
    key == other || DELAY_KEYS.contains(&key) && DELAY_KEYS.contains(&other)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(line: &str) -> PatternRules {
        let mut words = line.split(' ');
        let pattern = words.next().expect("a pattern").to_owned();
        let values = words.filter_map(|word| word.split_once('='));
        PatternRules {
            pattern,
            values: values.map(|(key, value)| (key.into(), value.into())).collect(),
            inherits: true,
        }
    }

    fn change(line: &str) -> RulesChange {
        let PatternRules { pattern, values, .. } = rules(line);
        RulesChange { pattern, values }
    }

    fn all() -> [PatternRules; 4] {
        [
            "old max_failures=9",
            "*.eu expire=1h",
            "m* max_jobs=5",
            "* max_failures=3 failed_to=dead retry_delays=1s expire=2h",
        ]
        .map(rules)
    }

    #[test]
    fn a_new_pattern_names_the_rules_that_it_hides() {
        for (typed, expected) in [
            ("a max_jobs=1", &["* expire=2h"][..]),
            ("a max_jobs=1 expire=", &[]),
            ("a expire=1m", &[]),
            ("mail* max_reserved=1", &["*.eu expire=1h"]),
            ("mail*.us max_reserved=1", &[]),
            ("old max_jobs=1", &[]),
            ("a max_jobs=", &[]),
        ] {
            let expected: Vec<_> = expected.iter().copied().map(rules).collect();
            assert_eq!(dropped(&change(typed), &all()), expected, "{typed}");
        }
    }

    #[test]
    fn only_rules_that_drop_jobs_are_hidden_and_a_copy_has_the_same_effect() {
        let all = ["old weight=2 max_jobs=off", "* expire=1h max_jobs=5 rate=off"].map(rules);
        assert_eq!(dropped(&change("a weight=2"), &all), [rules("* expire=1h")]);
        for (typed, expected) in [
            ("a weight=2", "a weight=2 expire=1h max_jobs=5"),
            ("a weight=2 expire= max_jobs=", "a weight=2 expire= max_jobs=off"),
            ("old", "old expire=1h max_jobs=5"),
        ] {
            let mut typed = change(typed);
            copy(&mut typed, &all[1], &all);
            assert_eq!(typed, change(expected));
        }
    }

    #[test]
    fn share_is_copied_to_a_pool_but_not_to_its_tubes() {
        for (from, typed, expected) in [
            ("* share=workers", "a rate=1/s", "a rate=1/s share=workers"),
            ("* share=workers", "a.* pool=a", "a.* pool=a"),
            ("a* pool=a share=workers", "a rate=1/s", "a rate=1/s share=workers"),
            ("a* pool=a share=workers", "a.1 weight=2", "a.1 weight=2 pool=a"),
        ] {
            let mut typed = change(typed);
            copy(&mut typed, &rules(from), &[]);
            assert_eq!(typed, change(expected));
        }
    }

    #[test]
    fn a_copy_keeps_what_the_pattern_and_the_change_say() {
        for (typed, expected) in [
            ("a backoff=2s failed_to=", "a backoff=2s failed_to=off max_failures=3 expire=2h"),
            ("old", "old failed_to=dead retry_delays=1s expire=2h"),
            ("mail* expire=1d", "mail* expire=1d max_jobs=5"),
        ] {
            let (mut typed, all) = (change(typed), all());
            let pattern = TubePattern::new(&typed.pattern).expect("a pattern");
            copy(&mut typed, parent(&all, &pattern).expect("`*` covers it"), &all);
            assert_eq!(typed, change(expected));
        }
    }
}
