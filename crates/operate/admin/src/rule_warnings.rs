//! Finds tube rules that are valid, but probably do not do what their author expects.

use std::collections::BTreeMap;

use beanpole_protocol::parse_seconds;

/// The warnings about all rules of one pattern, which have canonical keys and values.
pub fn rule_warnings(rules: &BTreeMap<String, String>) -> Vec<String> {
    let mut warnings = Vec::new();
    if rules.get("max_failures").is_some_and(|it| it != "1") && !rules.contains_key("backoff") {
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
