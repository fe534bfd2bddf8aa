//! Decides on changes of the rules of tubes, and tells them to operators.

use beanpole_protocol::admin::{MESSAGE_BYTES_MAX, PatternRules, Reply, RulesChange};
use beanpole_protocol::{InvalidTubePattern, RuleError, RuleKey, TubePattern, TubeRule, TubeRules};
use beanpole_queue::{Batch, Level, LogicalTime, Nobody, Part, Queue, RULE_PATTERNS_MAX};

use super::pool_checks::{self, PoolError};
use beanpole_coordination::schedule::{Schedule, ScheduleError};

/// Why rules are refused.
#[derive(Debug, thiserror::Error)]
pub(in crate::operator) enum RulesError {
    /// The pattern.
    #[error(transparent)]
    Pattern(#[from] InvalidTubePattern),
    /// One of the values.
    #[error(transparent)]
    Rule(#[from] RuleError),
    /// The schedule.
    #[error(transparent)]
    Schedule(#[from] ScheduleError),
    /// The pools.
    #[error(transparent)]
    Pool(#[from] PoolError),
    /// The first rule only modifies the second.
    #[error("{0} has no effect without `{1}`: set both, or remove both")]
    Alone(&'static str, &'static str),
    /// Two rules would say how long a job is delayed after a timeout.
    #[error(
        "backoff and retry_delays cannot be combined: remove one, for example with `retry_delays=`"
    )]
    TwoDelays,
    /// A schedule for a pattern with `*`.
    #[error("a schedule puts jobs into one tube, and `{0}` can match many: name the tube")]
    ScheduleOfMany(TubePattern),
    /// Failed jobs would stay.
    #[error("dead_letter: jobs of {0} cannot go to {0} itself: name another tube")]
    FailedToItself(TubePattern),
    /// Jobs would move between these tubes for ever.
    #[error(
        "dead_letter would form a cycle ({0}), in which jobs move for ever: first set dead_letter=off for one of \
         these tubes"
    )]
    Cycle(String),
    /// There is no room for another pattern.
    #[error("at most {RULE_PATTERNS_MAX} patterns can have rules")]
    TooMany,
    /// `Reply::Rules` would be too long.
    #[error(
        "the rules would exceed {MESSAGE_BYTES_MAX} bytes in total: remove some, or shorten a \
         `schedule_body`"
    )]
    TooLong,
}

/// The rules as an answer.
pub(in crate::operator) fn told<'a>(
    rules: impl Iterator<Item = (&'a TubePattern, &'a TubeRules)>,
) -> Reply {
    Reply::Rules { rules: pattern_rules(rules) }
}

/// The rules of patterns as text.
pub(in crate::operator) fn pattern_rules<'a>(
    rules: impl Iterator<Item = (&'a TubePattern, &'a TubeRules)>,
) -> Vec<PatternRules> {
    let values = |rules: &TubeRules| {
        rules.iter().map(|rule| (rule.key().to_owned(), rule.value())).collect()
    };
    let of_pattern = |(pattern, rules): (&TubePattern, &TubeRules)| PatternRules {
        pattern: pattern.to_string(),
        values: values(rules),
        inherits: true,
    };
    rules.map(of_pattern).collect()
}

/// The rules that the queue has for exactly this pattern.
pub(in crate::operator) fn rules_of(queue: &Queue, pattern: &TubePattern) -> TubeRules {
    let found = queue.rules().find(|(known, _)| *known == pattern);
    found.map(|(_, rules)| rules.clone()).unwrap_or_default()
}

/// All rules of a pattern after a change.
///
/// # Errors
///
/// [`RulesError`].
pub(in crate::operator) fn changed(
    queue: &Queue,
    change: &RulesChange,
) -> Result<(TubePattern, TubeRules), RulesError> {
    let pattern = TubePattern::new(&change.pattern)?;
    let mut rules = rules_of(queue, &pattern);
    for (key, value) in &change.values {
        rules.change(key, value)?;
    }
    check(&pattern, &rules)?;
    if let Some(tubes) = queue.new_cycle(&pattern, &rules) {
        let names: Vec<_> = tubes.iter().chain(tubes.first()).map(ToString::to_string).collect();
        return Err(RulesError::Cycle(names.join(" -> ")));
    }
    let others = || queue.rules().filter(|(known, _)| **known != pattern);
    if !rules.is_empty() && others().count() >= RULE_PATTERNS_MAX {
        return Err(RulesError::TooMany);
    }
    pool_checks::check(
        others().chain([(&pattern, &rules)]).filter(|(_, rules)| !rules.is_empty()),
    )?;
    let reply = told(others().chain([(&pattern, &rules)]));
    let length = beanpole_json::encode_reply(&reply).map_or(usize::MAX, |json| json.len() + 1);
    if length as u64 > MESSAGE_BYTES_MAX {
        return Err(RulesError::TooLong);
    }
    Ok((pattern, rules))
}

/// Makes these changes to an empty queue. Returns the pattern and the reason for each that `tube set` would refuse.
pub fn refusals_of_rules(changes: &[RulesChange]) -> Vec<(String, String)> {
    let (mut queue, mut refusals) = (empty_queue(), Vec::new());
    for change in changes {
        match changed(&queue, change) {
            Ok((pattern, rules)) => {
                let parts = vec![Part::Rules { pattern, rules, minute: 0 }];
                queue.apply(&Batch { now: LogicalTime(0), parts }, &mut Nobody);
            }
            Err(error) => refusals.push((change.pattern.clone(), error.to_string())),
        }
    }
    refusals
}

fn empty_queue() -> Queue {
    let (mut queue, parts) = (Queue::new(), vec![Part::Level { level: Level::NEWEST }]);
    queue.apply(&Batch { now: LogicalTime(0), parts }, &mut Nobody);
    queue
}

/// Checks those rules of a pattern against each other that a tube always gets together.
fn check(pattern: &TubePattern, rules: &TubeRules) -> Result<(), RulesError> {
    match rules.schedule() {
        Some(_) if pattern.name().is_none() => {
            return Err(RulesError::ScheduleOfMany(pattern.clone()));
        }
        Some(_) => drop(Schedule::of(rules).transpose()?),
        None => {}
    }
    let sets_rate = rules.iter().any(|rule| rule.key() == "rate");
    for rule in rules.iter() {
        let missing = match rule {
            TubeRule::ScheduleZone(_) | TubeRule::ScheduleBody(_) | TubeRule::ScheduleTtr(_)
                if rules.schedule().is_none() =>
            {
                "schedule"
            }
            TubeRule::Burst(_) if rules.rate().is_none() => "rate",
            TubeRule::Off(RuleKey::Burst) if !sets_rate => "rate",
            _ => continue,
        };
        return Err(RulesError::Alone(rule.key(), missing));
    }
    if rules.backoff().is_some() && rules.retry_delays().is_some() {
        return Err(RulesError::TwoDelays);
    }
    match rules.failed_to() {
        Some(tube) if tube.as_str() == pattern.as_str() => {
            Err(RulesError::FailedToItself(pattern.clone()))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(pattern: &str, rules: &[(&str, &str)]) -> RulesChange {
        let values = rules.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        RulesChange { pattern: pattern.to_owned(), values: values.collect() }
    }

    fn apply(queue: &mut Queue, change: &RulesChange) -> Result<String, String> {
        let (pattern, rules) = changed(queue, change).map_err(|error| error.to_string())?;
        let text: Vec<_> = rules.iter().map(ToString::to_string).collect();
        let parts = vec![Part::Rules { pattern, rules, minute: 1 }];
        queue.apply(&Batch { now: LogicalTime(1), parts }, &mut Nobody);
        Ok(text.join(" "))
    }

    #[test]
    fn a_change_is_merged_into_the_rules_of_its_pattern() {
        let mut queue = empty_queue();
        for (pattern, rules, all) in [
            ("mail", &[("max_failures", "3"), ("expire", "1h")][..], "max_failures=3 expire=1h"),
            ("mail.*", &[("max_jobs", "9")], "max_jobs=9"),
            ("mail", &[("max-failures", ""), ("failed_to", "odd")], "failed_to=odd expire=1h"),
            ("mail", &[("failed_to", ""), ("expire", "")], ""),
        ] {
            assert_eq!(apply(&mut queue, &change(pattern, rules)).as_deref(), Ok(all), "{pattern}");
        }
        let patterns: Vec<_> = queue.rules().map(|(pattern, _)| pattern.as_str()).collect();
        assert_eq!(patterns, ["mail.*"]);
    }

    #[test]
    fn rules_that_do_not_fit_each_other_are_refused() {
        for (pattern, rules, words) in [
            ("a b", &[("expire", "1h")][..], "invalid tube pattern"),
            ("mail", &[("sing", "1")], "unknown rule"),
            ("mail", &[("schedule_body", "x")], "schedule_body has no effect"),
            ("mail", &[("schedule_ttr", "9")], "schedule_ttr has no effect"),
            ("mail", &[("schedule_zone", "UTC")], "schedule_zone has no effect"),
            (
                "mail",
                &[("schedule", "@daily"), ("schedule_zone", "Mars/Olympus")],
                "unknown time zone",
            ),
            ("mail", &[("backoff", "1s"), ("retry_delays", "1s")], "cannot be combined"),
            ("mail.*", &[("schedule", "* * * * *")], "name the tube"),
            ("mail", &[("schedule", "61 * * * *")], "out of bounds"),
            ("mail", &[("failed_to", "mail")], "name another tube"),
            ("mail", &[("burst", "5")], "without `rate`"),
            ("mail", &[("burst", "off")], "without `rate`"),
            ("mail", &[("pool", "mail")], "cannot join itself"),
            ("mail.*", &[("pool", "mail"), ("share", "workers")], "the pool's own name, mail"),
            ("mail.*", &[("pool", "trash.mail")], "another purpose"),
            ("mail*", &[("pool", "mail"), ("max_reserved", "1")], "the whole pool"),
            ("mail*", &[("pool", "mail"), ("coalesce", "true")], "retries of all keys"),
            ("mail.*", &[("pool", "mail"), ("dead_letter", "mail.failed")], "outside the pool"),
        ] {
            let error = apply(&mut empty_queue(), &change(pattern, rules)).expect_err(words);
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn a_change_of_any_pattern_must_keep_the_pools_sound() {
        let mut queue = empty_queue();
        for (pattern, rules, words) in [
            ("a.failed", &[("pool", "off"), ("expire", "1h")][..], None),
            ("a.*", &[("pool", "a"), ("dead_letter", "a.failed")], None),
            ("a", &[("weight", "2")], None),
            ("a", &[("pool", "b")], Some("do not nest")),
            ("b.*", &[("pool", "a.b")], Some("do not nest")),
            ("a", &[("dead_letter", "a.1")], Some("outside the pool")),
            ("a.failed", &[("pool", "")], Some("outside the pool")),
            ("c.*.x", &[("pool", "c")], None),
            ("*.eu.*", &[("dead_letter", "c.failed.x")], Some("outside the pool")),
            ("*", &[("dead_letter", "c.failed.x")], Some("outside the pool")),
            ("d*", &[("pool", "d")], None),
            ("d", &[("rate", "1/s")], None),
            ("d*", &[("max_reserved", "1")], Some("the whole pool")),
            ("d", &[("max_reserved", "off")], None),
            ("d*", &[("max_reserved", "1")], None),
            ("f*", &[("max_deliveries", "3"), ("dead_letter", "f1")], None),
            ("f1", &[("dead_letter", "f2")], Some("cycle (f1 -> f2 -> f1)")),
            ("f2", &[("dead_letter", "off")], None),
            ("f1", &[("dead_letter", "f2")], None),
        ] {
            let result = apply(&mut queue, &change(pattern, rules));
            match words {
                Some(words) => {
                    assert!(result.as_ref().is_err_and(|it| it.contains(words)), "{result:?}")
                }
                None => assert!(result.is_ok(), "{result:?}"),
            }
        }
    }

    #[test]
    fn rules_have_room_for_so_many_patterns_and_bytes() {
        let mut queue = empty_queue();
        let set = |queue: &mut Queue, number: usize, key, value: &str| {
            apply(queue, &change(&format!("tube{number}"), &[(key, value)]))
        };
        for number in 0..RULE_PATTERNS_MAX {
            set(&mut queue, number, "max_jobs", "1").expect("there is room");
        }
        let error = set(&mut queue, RULE_PATTERNS_MAX, "max_jobs", "1").expect_err("too many");
        assert!(error.contains("at most 256 patterns"), "{error}");
        set(&mut queue, 7, "max_jobs", "2").expect("it is not a new one");

        let body = "\u{1}".repeat(4096);
        let rules = [("schedule", "* * * * *"), ("schedule_body", body.as_str())];
        let mut long = |number| apply(&mut queue, &change(&format!("tube{number}"), &rules));
        let refused = (0..10).find_map(|number| long(number).err()).expect("there is a bound");
        assert!(refused.contains("the rules would exceed"), "{refused}");
    }
}
