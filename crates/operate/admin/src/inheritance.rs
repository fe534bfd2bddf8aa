//! Only one pattern applies to a tube, so a new pattern hides the rules of others. This finds and copies them.
//!
//! Lists of rules are in order of precedence, as the server returns them.

use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::{PatternRules, RulesChange};

/// Rules of which a pattern can have only one.
const DELAY_KEYS: [&str; 2] = ["backoff", "retry_delays"];

/// The rules that all tubes of `pattern` would fall back to if it had none.
pub fn parent<'a>(all: &'a [PatternRules], pattern: &TubePattern) -> Option<&'a PatternRules> {
    outranked(all, pattern).find(|(other, _)| other.covers(pattern)).map(|(_, rules)| rules)
}

/// Adds the rules of `from` that neither the change nor its pattern has.
pub fn inherit(change: &mut RulesChange, from: &PatternRules, all: &[PatternRules]) {
    let own = all.iter().find(|rules| rules.pattern == change.pattern);
    let mut missing = missing(change, from).values;
    missing.retain(|key, _| own.is_none_or(|own| !own.values.keys().any(|it| is_same(it, key))));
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
        dropped.push(missing(change, rules));
        if other.covers(&pattern) {
            break;
        }
    }
    dropped.retain(|rules| !rules.values.is_empty());
    dropped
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
        !is_itself && !change.values.iter().any(replaces)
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
        }
    }

    fn change(line: &str) -> RulesChange {
        let PatternRules { pattern, values } = rules(line);
        RulesChange { pattern, values }
    }

    fn all() -> [PatternRules; 4] {
        [
            "old max_failures=9",
            "*.eu expire=1h",
            "m* max_jobs=5",
            "* max_failures=3 failed_to=dead retry_delays=1s",
        ]
        .map(rules)
    }

    #[test]
    fn a_new_pattern_names_the_rules_that_it_hides() {
        for (typed, expected) in [
            ("a max_jobs=1", &["* max_failures=3 failed_to=dead retry_delays=1s"][..]),
            ("a max_failures= backoff=1s", &["* failed_to=dead"]),
            ("a max_failures=1 backoff=", &["* failed_to=dead retry_delays=1s"]),
            ("dead max_failures=1", &["* retry_delays=1s"]),
            ("mail* max_reserved=1", &["*.eu expire=1h", "m* max_jobs=5"]),
            ("mail*.us max_reserved=1", &["m* max_jobs=5"]),
            ("mail max_jobs=1", &[]),
            ("old max_jobs=1", &[]),
            ("a max_jobs=", &[]),
        ] {
            let expected: Vec<_> = expected.iter().copied().map(rules).collect();
            assert_eq!(dropped(&change(typed), &all()), expected, "{typed}");
        }
    }

    #[test]
    fn a_pool_inherits_share_but_its_tubes_do_not() {
        for (from, typed, expected) in [
            ("* share=workers", "a rate=1/s", "a rate=1/s share=workers"),
            ("* share=workers", "a.* pool=a", "a.* pool=a"),
            ("a* pool=a share=workers", "a rate=1/s", "a rate=1/s share=workers"),
            ("a* pool=a share=workers", "a.1 weight=2", "a.1 weight=2 pool=a"),
        ] {
            let mut typed = change(typed);
            inherit(&mut typed, &rules(from), &[]);
            assert_eq!(typed, change(expected));
        }
    }

    #[test]
    fn inheriting_keeps_what_the_pattern_and_the_change_say() {
        for (typed, expected) in [
            ("a backoff=2s failed_to=", "a backoff=2s failed_to= max_failures=3"),
            ("old", "old failed_to=dead retry_delays=1s"),
            ("mail* expire=1d", "mail* expire=1d max_jobs=5"),
        ] {
            let (mut typed, all) = (change(typed), all());
            let pattern = TubePattern::new(&typed.pattern).expect("a pattern");
            inherit(&mut typed, parent(&all, &pattern).expect("`*` covers it"), &all);
            assert_eq!(typed, change(expected));
        }
    }
}
