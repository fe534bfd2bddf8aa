//! Finds tube rules that are valid, but probably do not do what their author expects.

use beanpole_protocol::admin::PatternRules;
use beanpole_protocol::parse_seconds;

use crate::inheritance::in_force;

/// The warnings about the rules of `own`, which is one of `all`. They have canonical keys and values.
pub fn rule_warnings(own: &PatternRules, all: &[PatternRules]) -> Vec<String> {
    let (rules, mut warnings) = (in_force(all, &own.pattern), Vec::new());
    let sets = |key: &str| own.values.contains_key(key) && rules.contains_key(key);
    let is_pool = all.iter().any(|it| it.values.get("pool") == Some(&own.pattern));
    if sets("weight") && !rules.contains_key("pool") && !is_pool {
        warnings.push("weight has no effect on tubes without a pool".to_owned());
    }
    if sets("jitter") && !rules.contains_key("backoff") && !rules.contains_key("retry_delays") {
        warnings.push("jitter has no effect on tubes without backoff".to_owned());
    }
    if sets("max_failures") && rules["max_failures"] != "1" && !rules.contains_key("backoff") {
        warnings.push(
            "without backoff, workers that are stopped one after the other can each fail the same job, and use up its \
             max_failures. Add, for example, backoff=10s,1m".to_owned(),
        );
    }
    let seconds = |text: &str| u64::from(parse_seconds(text).unwrap_or(0));
    if let Some((expire, delays)) =
        rules.get("expire").zip(rules.get("backoff").or(rules.get("retry_delays")))
        && delays.split(',').map(seconds).sum::<u64>() >= seconds(expire)
    {
        warnings.push(format!(
            "the delays {delays} add up to at least expire={expire}, so a job can expire before its retry. Raise expire"
        ));
    }
    warnings
}
