//! Tells operators what a command on the name of a pool does not cover.

use std::collections::BTreeSet;

use super::member::Member;
use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::PatternRules;
use beanpole_system::progress::say;

/// Says where the other jobs are, if a command on jobs names a pool.
pub(super) async fn of_jobs(member: &Member, tubes: &TubePattern) {
    if tubes.name().is_some()
        && let Ok(all) = member.client.rules().await
        && let Some(patterns) = patterns_of(&all, tubes.as_str())
    {
        say(&format!(
            "note: this covers only the jobs of the pool {tubes} itself. Its other tubes are {patterns}\n"
        ));
    }
}

/// Explains the rules that apply to each pool which `tubes` matches, or feeds through the `applying` rules.
pub(super) fn of_rules(all: &[PatternRules], tubes: &TubePattern, applying: Option<&PatternRules>) {
    let fed = applying.and_then(|it| it.values.get("pool"));
    let pools: BTreeSet<_> = all.iter().filter_map(|it| it.values.get("pool")).collect();
    for pool in pools.into_iter().filter(|pool| fed == Some(pool) || tubes.matches(pool)) {
        if let Some(own) =
            all.iter().find(|it| it.matches(pool)).filter(|it| !it.values.contains_key("pool"))
            && let Some(patterns) = patterns_of(all, pool)
        {
            say(&format!(
                "note: the pattern '{}' matches {pool}, which is the pool of {patterns}. If it has max_reserved or rate, \
                 that limits the whole pool. Except for share, its other rules do not apply to the pool's tubes\n",
                own.pattern
            ));
        }
    }
}

/// Warns if `tubes` has `share`, but names no pool. That is allowed, because the pool's rule may be set next.
pub(super) fn of_unused_share(all: &[PatternRules], tubes: &TubePattern) {
    let has_share =
        all.iter().any(|it| it.pattern == tubes.as_str() && it.values.contains_key("share"));
    let mut pools = all.iter().filter_map(|it| it.values.get("pool"));
    if has_share && !pools.any(|pool| tubes.matches(pool)) {
        say(&format!("warning: share has no effect yet, because no pool is named {tubes}\n"));
    }
}

/// Warns if `tubes` has `overrun`, but other patterns under a `max_reserved` have none.
pub(super) fn of_missing_overrun(all: &[PatternRules], tubes: &TubePattern) {
    let has = |rules: &PatternRules, key: &str| rules.values.contains_key(key);
    let pool_of = |rules: &PatternRules| {
        let pool = rules.values.get("pool")?;
        all.iter().find(|it| it.matches(pool))
    };
    let is_limited = |rules: &PatternRules| {
        has(rules, "max_reserved") || pool_of(rules).is_some_and(|pool| has(pool, "max_reserved"))
    };
    let lacking = all.iter().filter(|it| is_limited(it) && !has(it, "overrun"));
    let lacking: Vec<String> = lacking.map(|it| format!("'{}'", it.pattern)).collect();
    if !lacking.is_empty()
        && all.iter().any(|it| it.pattern == tubes.as_str() && has(it, "overrun"))
    {
        say(&format!(
            "note: slow jobs can still exceed max_reserved, until you also set overrun for {}\n",
            lacking.join(", ")
        ));
    }
}

fn patterns_of(all: &[PatternRules], pool: &str) -> Option<String> {
    let feeding = all.iter().filter(|it| it.values.get("pool").is_some_and(|name| name == pool));
    let quoted: Vec<_> = feeding.map(|it| format!("'{}'", it.pattern)).collect();
    (!quoted.is_empty()).then(|| quoted.join(", "))
}
