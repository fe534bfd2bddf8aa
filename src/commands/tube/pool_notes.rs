//! Tells operators what a command on the name of a pool does not cover.

use std::collections::BTreeSet;

use super::member::Member;
use beanpole_admin::inheritance::{effective, in_force};
use beanpole_protocol::admin::PatternRules;
use beanpole_protocol::{OFF, TubePattern};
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

/// Explains the own rules of each pool which `tubes` matches or feeds.
pub(super) fn of_rules(all: &[PatternRules], tubes: &TubePattern) {
    for pool in pools_of(all, tubes) {
        let is_limit = |key: &str| ["max_reserved", "rate"].contains(&key);
        for limit in effective(all, pool).iter().filter(|it| is_limit(it.key) && it.value != OFF) {
            say(&format!(
                "note: the pattern '{}' matches {pool}, which is the pool of {}. So its {} limits the whole pool\n",
                limit.pattern,
                patterns_of(all, pool).unwrap_or_default(),
                limit.key
            ));
        }
        let own = all.iter().filter(|it| it.pattern == *pool).flat_map(|it| &it.values);
        let mut others = own.filter(|(key, _)| !is_limit(key) && *key != "share");
        if others.any(|(_, value)| value != OFF) {
            say(&format!(
                "note: {pool} is a pool. Except for max_reserved, rate and share, its rules do not apply to the pool's tubes\n"
            ));
        }
    }
}

/// Warns if `tubes` has `share`, but names no pool. That is allowed, because the pool's rule may be set next.
pub(super) fn of_unused_share(all: &[PatternRules], tubes: &TubePattern) {
    let own = all.iter().find(|it| it.pattern == tubes.as_str());
    let has_share = own.and_then(|it| it.values.get("share")).is_some_and(|it| it != OFF);
    if has_share && !pools(all).any(|pool| tubes.matches(pool)) {
        say(&format!("warning: share has no effect yet, because no pool is named {tubes}\n"));
    }
}

fn pools(all: &[PatternRules]) -> impl Iterator<Item = &String> {
    all.iter().filter_map(|it| it.values.get("pool")).filter(|pool| *pool != OFF)
}

/// The pools that `tubes` matches or feeds.
fn pools_of<'a>(all: &'a [PatternRules], tubes: &TubePattern) -> BTreeSet<&'a String> {
    let fed = in_force(all, tubes.as_str()).remove("pool");
    pools(all).filter(|pool| fed.as_ref() == Some(pool) || tubes.matches(pool)).collect()
}

fn patterns_of(all: &[PatternRules], pool: &str) -> Option<String> {
    let feeding = all.iter().filter(|it| it.values.get("pool").is_some_and(|name| name == pool));
    let quoted: Vec<_> = feeding.map(|it| format!("'{}'", it.pattern)).collect();
    (!quoted.is_empty()).then(|| quoted.join(", "))
}
