//! `expire` with delays that end early, and with cycles of dead-letter tubes.

use super::play;
use super::script::{name, rules_of};
use crate::*;

#[test]
fn a_delay_that_ended_early_or_in_another_tube_does_not_block_expiry() {
    for way in [
        "1 kick-job 1 = 1 KICKED",
        "1 kick 1 = 1 KICKED 1",
        "! operator kick 1 = 1 of 1",
        "2 reserve-job 1 = 2 RESERVED 1 a\n2 leave",
        "! operator move 1 other = 1 of 1\n+86400000\n! operator move 1 default = 1 of 1",
        "! operator move 1 other = 1 of 1\n+86400000\n! operator copy 1 default = 1 of 1",
    ] {
        for (level, buried) in [(2, 0), (3, 2)] {
            let mut player = play(&format!(
                "! level {level}
                 ! rules default expire=1s
                 1 put 0 86400 60 a = 1 INSERTED 1
                 {way}"
            ));
            player.line("1 put 0 0 60 b");
            player.restore();
            player.play(&format!(
                "+999
                 ? stats-tube default current-jobs-buried = 0
                 +1
                 ? stats-tube default current-jobs-buried = {buried}"
            ));
        }
    }
}

const CYCLE: &str = "
    ! rules * expire=1s failed_to=failed
    ! rules failed expire=1s failed_to=old";

#[test]
fn a_job_on_a_stored_cycle_is_buried() {
    for (level, tube, state, deadline) in
        [(2, "old", "ready", "1000"), (3, "failed", "buried", "none")]
    {
        let mut player = play(CYCLE);
        player.restore();
        player.play(&format!(
            "! level {level}
             1 put 0 0 60 a = 1 INSERTED 1
             +1000
             +1000
             ? stats-job 1 tube state = tubename(\"{tube}\") {state}
             ? deadline = {deadline}"
        ));
    }
}

#[test]
fn only_rules_that_create_a_cycle_are_reported() {
    let all = "! rules * expire=1s failed_to=failed";
    let chain = &format!("! rules old max_jobs=9{CYCLE}")[..];
    for (stored, pattern, rules, is_new) in [
        ("", "*", &["expire=1s", "failed_to=failed"][..], false),
        (all, "failed", &["expire=1s", "failed_to=old"], true),
        (all, "f*", &["max_failures=3", "failed_to=old"], true),
        (all, "failed", &["failed_to=old"], false),
        (chain, "old", &[], true),
        (CYCLE, "mail", &["max_jobs=9"], false),
    ] {
        let Part::Rules { pattern, rules, .. } = rules_of(pattern, rules) else { unreachable!() };
        let expected = is_new.then(|| vec![name("failed"), name("old")]);
        assert_eq!(play(stored).queue.new_cycle(&pattern, &rules), expected, "{pattern} {rules:?}");
    }
}
