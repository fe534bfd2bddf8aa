//! Which rules a tube gets from the patterns that match it. The queue, its checks and all views ask here.
//!
//! From [`INHERITANCE_LEVEL`](crate::INHERITANCE_LEVEL), each rule comes from the most specific pattern that sets it,
//! and `off` counts as set. Before, all rules come from the most specific pattern.

use std::collections::BTreeSet;

use crate::admin::TRASH_PREFIX;
use crate::tube_pattern::TubePattern;
use crate::tube_rules::{RuleKey, TubeRule, TubeRules};

/// The `overrun` that `max_reserved` and `schedule` imply. Without one, a slow job would run beside itself. The
/// `max_reserved` of a pool gives the pool's `overrun` to all its tubes.
const OVERRUN_IMPLIED: TubeRule = TubeRule::Overrun(600);

/// A rule of a tube, which may be `off`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectiveRule<'a> {
    /// The rule.
    pub rule: TubeRule,
    /// The pattern that sets or implies it.
    pub pattern: &'a TubePattern,
    /// Whether only another rule implies it.
    pub is_implied: bool,
}

/// Whether patterns give a tube rules at all. A job in the trash must come back as it was deleted.
pub fn has_rules(tube: &str, inherits: bool) -> bool {
    !inherits || !tube.starts_with(TRASH_PREFIX)
}

/// The rules of a tube. `matching` has the patterns that match it, and `all` has every pattern, both with the highest
/// precedence first. `inherits` says whether the cluster has reached the level for that.
pub fn effective_rules<'a>(
    matching: impl Iterator<Item = (&'a TubePattern, &'a TubeRules)>,
    all: impl Iterator<Item = (&'a TubePattern, &'a TubeRules)>,
    inherits: bool,
) -> Vec<EffectiveRule<'a>> {
    let mut found = set_rules(matching, inherits);
    if inherits && find(&found, RuleKey::Overrun).is_none() {
        let pool = found.iter().find_map(|it| pool_named(&it.rule));
        let of_pool = || {
            let pool = pool?;
            let own = set_rules(all.filter(|(pattern, _)| pattern.matches(pool)), inherits);
            let limit = own.iter().find(|it| matches!(it.rule, TubeRule::MaxReserved(_)))?;
            Some(find(&own, RuleKey::Overrun).cloned().unwrap_or_else(|| implied_by(limit)))
        };
        let limit = found.iter().find(|it| implies_overrun(&it.rule));
        let implied = limit.map(implied_by).or_else(of_pool);
        found.extend(implied.map(|it| EffectiveRule { is_implied: true, ..it }));
    }
    found
}

/// The rules that the matching patterns set.
fn set_rules<'a>(
    matching: impl Iterator<Item = (&'a TubePattern, &'a TubeRules)>,
    inherits: bool,
) -> Vec<EffectiveRule<'a>> {
    let mut found: Vec<EffectiveRule<'a>> = Vec::new();
    for (rank, (pattern, rules)) in matching.enumerate().take_while(|it| inherits || it.0 == 0) {
        let settled = found.len();
        for rule in rules.iter() {
            let is_settled = find(&found[..settled], rule.group()).is_some();
            if rank == 0 || rule.is_inheritable() && !is_settled {
                found.push(EffectiveRule { rule: rule.clone(), pattern, is_implied: false });
            }
        }
    }
    found
}

fn find<'a, 'b>(rules: &'b [EffectiveRule<'a>], group: RuleKey) -> Option<&'b EffectiveRule<'a>> {
    rules.iter().find(|it| it.rule.group() == group)
}

fn implied_by<'a>(limit: &EffectiveRule<'a>) -> EffectiveRule<'a> {
    EffectiveRule { rule: OVERRUN_IMPLIED, pattern: limit.pattern, is_implied: true }
}

fn pool_named(rule: &TubeRule) -> Option<&str> {
    if let TubeRule::Pool(name) = rule { Some(name.as_str()) } else { None }
}

/// Those of the [`effective_rules`] that are not `off`.
pub fn rules_in_force(effective: &[EffectiveRule<'_>]) -> TubeRules {
    effective.iter().map(|it| &it.rule).filter(|rule| !rule.is_off()).cloned().collect()
}

/// What each pattern needs so that inheritance changes the rules of no tube, except for an implied `overrun`. `all` has
/// the patterns, highest precedence first, and the result has the same order.
pub fn exemptions(all: &[(&TubePattern, &TubeRules)]) -> Vec<Vec<TubeRule>> {
    let mut added = vec![Vec::new(); all.len()];
    // A pattern needs no exemption that it inherits, so the least specific one goes first.
    for (at, &(pattern, own)) in all.iter().enumerate().rev() {
        let pool = own.pool().and_then(|pool| all.iter().find(|it| it.0.matches(pool.as_str())));
        let is_limited = own.iter().any(implies_overrun)
            || pool.is_some_and(|(_, rules)| rules.max_reserved().is_some());
        let mut settled: BTreeSet<_> = own.iter().map(TubeRule::group).collect();
        let mut needed = Vec::new();
        let lower = all.iter().zip(&added).skip(at + 1);
        for ((other, rules), more) in lower.filter(|((other, _), _)| other.overlaps(pattern)) {
            let is_broader = other.covers(pattern);
            for rule in rules.iter().chain(more).filter(|rule| rule.is_inheritable()) {
                let wanted = match rule.group() {
                    RuleKey::Overrun if is_limited => OVERRUN_IMPLIED,
                    _ => TubeRule::Off(rule.place()),
                };
                if *rule != wanted && settled.insert(rule.group()) {
                    needed.push(wanted);
                } else if is_broader {
                    settled.insert(rule.group());
                }
            }
        }
        added[at] = needed;
    }
    added
}

fn implies_overrun(rule: &TubeRule) -> bool {
    matches!(rule, TubeRule::MaxReserved(_) | TubeRule::Schedule(_))
}

impl TubeRule {
    /// Whether a tube can get it from any pattern but the most specific one. Rules that create or drop jobs must not
    /// reach further than they did before there was inheritance.
    pub fn is_inheritable(&self) -> bool {
        use RuleKey::{Coalesce, Expire, Schedule, ScheduleBody, ScheduleTtr, ScheduleZone};
        let own_only = [Coalesce, Expire, Schedule, ScheduleBody, ScheduleTtr, ScheduleZone];
        !own_only.contains(&self.place())
    }

    /// Rules with the same group come from the same pattern.
    fn group(&self) -> RuleKey {
        match self.place() {
            RuleKey::RetryDelays => RuleKey::Backoff,
            RuleKey::Burst => RuleKey::Rate,
            key => key,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Patterns with their rules, as in `a max_jobs=1; * expire=1h`.
    fn book(text: &str) -> Vec<(TubePattern, TubeRules)> {
        let read = |line: &str| {
            let mut words = line.split(' ');
            let pattern = TubePattern::new(words.next().expect(line)).expect(line);
            let rules = words.map(|word| word.split_once('=').expect(word));
            (pattern, rules.map(|(key, value)| TubeRule::read(key, value).expect(key)).collect())
        };
        text.split("; ").map(read).collect()
    }

    fn text(rules: &TubeRules) -> String {
        rules.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_rule_comes_from_the_most_specific_pattern_that_sets_it() {
        for (matching, expected) in [
            ("a max_jobs=1; * max_failures=3 max_jobs=2", "max_failures=3 max_jobs=1"),
            ("a weight=2; a* max_jobs=off; * max_jobs=2", "weight=2"),
            ("a max_jobs=1; * expire=1h coalesce=true", "max_jobs=1"),
            ("a expire=off; * expire=1h max_jobs=1", "max_jobs=1"),
            ("a retry_delays=1s; * backoff=2s jitter=5%", "retry_delays=1s jitter=5%"),
            ("a backoff=off; * retry_delays=2s", ""),
            ("a rate=1/s; * rate=9/s burst=9", "rate=1/s"),
            ("a weight=2; * rate=9/s burst=9", "weight=2 rate=9/s burst=9"),
            ("a weight=2; * max_reserved=1", "max_reserved=1 weight=2 overrun=10m"),
            ("a schedule=@daily", "schedule=0 0 * * * overrun=10m"),
            ("a max_reserved=1; * overrun=1h", "max_reserved=1 overrun=1h"),
            ("a max_reserved=1; * overrun=off", "max_reserved=1"),
            ("a max_reserved=off; * max_reserved=1", ""),
            ("a pool=p; p max_reserved=9", "pool=p overrun=10m"),
            ("a pool=p; p max_reserved=9 overrun=1h", "pool=p overrun=1h"),
            ("a pool=p; p max_reserved=9 overrun=off", "pool=p"),
            ("a pool=p overrun=off; p max_reserved=9", "pool=p"),
            ("a pool=p; p overrun=1h", "pool=p"),
        ] {
            let book = book(matching);
            let of = |inherits| {
                let all = book.iter().map(|it| (&it.0, &it.1));
                let matching = all.clone().filter(|it| it.0.matches("a"));
                rules_in_force(&effective_rules(matching, all, inherits))
            };
            assert_eq!(text(&of(true)), expected, "{matching}");
            assert_eq!(of(false), book[0].1.iter().filter(|it| !it.is_off()).cloned().collect());
        }
    }

    #[test]
    fn a_pattern_is_exempted_only_from_what_it_has_hidden() {
        for (all, expected) in [
            ("a max_jobs=1; * max_failures=3 expire=1h", "max_failures=off"),
            ("a max_jobs=1; b* max_failures=3", ""),
            ("a* max_jobs=1; *z rate=1/s burst=2 backoff=1s", "backoff=off rate=off"),
            ("a retry_delays=1s; * backoff=1s", ""),
            ("a weight=1; a* weight=2; * max_jobs=1", ""),
            ("a max_reserved=1; * overrun=10m", ""),
            ("a max_reserved=1; a* weight=2; * overrun=10m", "weight=off overrun=10m"),
            ("a weight=1; a* max_reserved=1; * overrun=10m", "max_reserved=off overrun=off"),
        ] {
            let book = book(all);
            let mut added = exemptions(&book.iter().map(|it| (&it.0, &it.1)).collect::<Vec<_>>());
            assert_eq!(text(&added.swap_remove(0).into_iter().collect()), expected, "{all}");
        }
    }
}
