//! How rules are read and written.

use super::*;

fn read(text: &str) -> Result<TubeRule, RuleError> {
    let (key, value) = text.split_once('=').expect("it has a value");
    TubeRule::read(key, value)
}

#[test]
fn rules_are_read_as_people_type_them_and_written_in_one_form() {
    for (typed, written) in [
        ("max_failures=3", "max_failures=3"),
        ("Max-Failures= 3 ", "max_failures=3"),
        ("failed_to=mail.failed", "failed_to=mail.failed"),
        ("retry_delays=10s, 60,10 min", "retry_delays=10s,1m,10m"),
        ("Dead-Letter=old", "failed_to=old"),
        ("schedule=@Weekly", "schedule=0 0 * * 0"),
        ("expire=1w", "expire=7d"),
        ("expire=7d", "expire=7d"),
        ("expire=86401", "expire=86401s"),
        ("max_jobs=0", "max_jobs=0"),
        ("max_reserved=10", "max_reserved=10"),
        ("schedule= */5  * * * mon ", "schedule=*/5 * * * mon"),
        ("schedule_body={\"a\": 1} ", "schedule_body={\"a\": 1} "),
        ("schedule_ttr=2h", "schedule_ttr=2h"),
        ("backoff=10s,60", "backoff=10s,1m"),
        ("schedule-zone= Etc/GMT+1", "schedule_zone=Etc/GMT+1"),
        ("pool=orders", "pool=orders"),
        ("weight=5", "weight=5"),
        ("rate=100 / sec", "rate=100/s"),
        ("rate=5/minute", "rate=5/m"),
        ("rate=5/60m", "rate=5/h"),
        ("rate=300/15m", "rate=300/15m"),
        ("coalesce=Yes", "coalesce=true"),
        ("jitter=20 %", "jitter=20%"),
        ("overrun=600", "overrun=10m"),
        ("share= Workers", "share=workers"),
        ("share=deliveries", "share=deliveries"),
        ("max-deliveries=5", "max_deliveries=5"),
        ("overrun= OFF", "overrun=off"),
        ("dead_letter=Off", "failed_to=Off"),
        ("coalesce=off", "coalesce=false"),
    ] {
        let rule = read(typed).expect(typed);
        assert_eq!(rule.to_string(), written);
        assert_eq!(read(written), Ok(rule));
    }
}

#[test]
fn a_wrong_rule_is_refused_with_what_is_wanted() {
    for (typed, words) in [
        ("max=3", "expected max_failures, dead_letter"),
        ("max_failures=0", "from 1 to 1000000"),
        ("max_failures=+3", "invalid max_failures `+3`"),
        ("failed_to=a b", "invalid tube name"),
        ("retry_delays=10s,,1m", "such as 90s"),
        ("retry_delays=1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1", "at most 16"),
        ("backoff=1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1", "invalid backoff"),
        ("schedule_zone=../passwd", "IANA time zone"),
        ("expire=0", "minimum duration is 1s"),
        ("expire=1M", "M is ambiguous"),
        ("schedule=@reboot", "five fields"),
        ("expire=99999999d", "maximum duration is 49710d"),
        ("schedule=* * *", "five fields"),
        ("rate=100", "such as 100/s"),
        ("rate=0/s", "such as 100/s"),
        ("rate=1/", "such as 100/s"),
        ("rate=1/2d", "up to a day"),
        ("weight=1001", "from 1 to 1000"),
        ("pool=orders.*", "invalid tube name"),
        ("coalesce=maybe", "true or false"),
        ("jitter=0.2", "1% to 100%"),
        ("overrun=0", "`overrun=` removes the rule"),
        ("share=time", "expected workers or deliveries"),
    ] {
        let error = read(typed).expect_err(typed).to_string();
        assert!(error.contains(words), "{typed}: {error}");
    }
    let long = "x".repeat(SCHEDULE_BODY_BYTES_MAX + 1);
    assert_eq!(TubeRule::read("schedule_body", &long), Err(RuleError::Body));
}

#[test]
fn an_empty_value_removes_a_rule() {
    let mut rules = TubeRules::default();
    for (key, value) in [("expire", "1h"), ("max_failures", "3"), ("expire", "2h")] {
        rules.change(key, value).expect(key);
    }
    let text: Vec<String> = rules.iter().map(ToString::to_string).collect();
    assert_eq!(text, ["max_failures=3", "expire=2h"]);
    assert_eq!((rules.expire(), rules.max_jobs()), (Some(&7200), None));
    rules.change("max-failures", "").expect("it is a rule");
    rules.change("expire", " ").expect("it is a rule");
    assert!(rules.is_empty());
    assert!(rules.change("nothing", "").is_err());
}

#[test]
fn off_is_a_rule_of_level_7_unless_it_had_a_meaning() {
    for key in TubeRule::KEYS {
        let rule = TubeRule::read(key, OFF).expect(key);
        let had_meaning = ["coalesce", "schedule_body"].contains(key);
        assert_eq!((rule.key(), rule.is_off()), (*key, !had_meaning));
        assert_eq!(rule.level() == INHERITANCE_LEVEL, !had_meaning, "{key}");
    }
}
