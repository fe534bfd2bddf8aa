//! The rule `max_deliveries`.

use super::play;
use super::script::Player;

/// Job 1, with a TTR of 5 s, is at its second and last delivery, to connection 2.
fn at_last_delivery(rules: &str) -> Player {
    play(&format!(
        "! level 7
         ! rules * max_deliveries=2 {rules}
         1 put 0 0 5 a = 1 INSERTED 1
         2 reserve = 2 RESERVED 1 a
         2 release 1 0 0 = 2 RELEASED
         2 reserve = 2 RESERVED 1 a"
    ))
}

#[test]
fn a_job_has_failed_however_it_comes_back_from_its_last_delivery() {
    for (rules, lines) in [
        ("", "2 release 1 0 0"),
        ("", "2 release 1 0 9"),
        ("backoff=1m", "+5000"),
        ("", "2 leave"),
        ("", "2 close"),
        ("", "! end"),
        ("", "! silent; +5000"),
        ("overrun=1m", "+5000; 2 reserve-with-timeout 0"),
        ("overrun=1m", "+5000; +60000"),
        ("overrun=1m", "+5000; ! rules * max_deliveries=2; +0"),
    ] {
        let mut player = at_last_delivery(rules);
        lines.split("; ").for_each(|line| _ = player.line(line));
        assert_eq!(player.line("? stats-job 1 state"), "buried", "{lines}");
        let failure = player.line("? failure 1");
        assert!(failure.starts_with("default too-many-deliveries "), "{lines}: {failure}");
    }
}

#[test]
fn a_delivery_that_no_worker_has_received_does_not_count() {
    for end in ["2 end 1", "2 end 1 half-closed"] {
        at_last_delivery("").play(&format!("{end}\n? stats-job 1 state reserves = ready 1"));
    }
}

#[test]
fn a_mover_returns_a_job_that_is_beyond_the_limit() {
    at_last_delivery("").play(
        "! rules * max_deliveries=3
         2 release 1 0 0 = 2 RELEASED
         ! rules * max_deliveries=1
         3 watch beanpole-move = 3 WATCHING 2
         3 ignore default = 3 WATCHING 1
         3 reserve-job 1 = 3 RESERVED 1 a
         3 release 1 0 0 = 3 RELEASED
         ? stats-job 1 state reserves = ready 2",
    );
}

#[test]
fn a_kick_a_retry_and_another_tube_begin_again() {
    for (rules, lines) in [
        ("", "1 kick 1"),
        ("", "1 kick-job 1"),
        ("failed_to=failed", "! operator retry 1"),
        ("failed_to=failed", "! operator move 1 default"),
        // The dead-letter tube has the rule too.
        ("failed_to=failed", "2 watch failed"),
    ] {
        let mut player = at_last_delivery(rules);
        player.line("2 release 1 0 0");
        player.line(lines);
        player.play(
            "2 reserve = 2 RESERVED 1 a
             2 release 1 0 0 = 2 RELEASED
             2 reserve = 2 RESERVED 1 a
             2 release 1 0 0 = 2 RELEASED",
        );
        assert!(player.line("? failure 1").starts_with("default too-many-deliveries "), "{lines}");
    }
}
