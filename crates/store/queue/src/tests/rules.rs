//! What tubes do by themselves.

use beanpole_protocol::TubeRules;

use super::play;
use super::script::{Player, name, rules_of};
use crate::{Part, RULE_PATTERNS_MAX, WORK_QUOTA_JOBS};

#[test]
fn a_job_is_buried_when_it_has_failed_too_often() {
    play(
        "! rules default max_failures=2
         1 put 0 0 1 a = 1 INSERTED 1
         2 reserve = 2 RESERVED 1 a
         +1000
         ? stats-job 1 state timeouts = ready 1
         2 reserve = 2 RESERVED 1 a
         2 leave
         ? stats-job 1 state timeouts buries = buried 2 1
         ? stats job-timeouts = 1
         1 kick 9 = 1 KICKED 1
         ? stats-job 1 state timeouts = ready 0
         3 reserve = 3 RESERVED 1 a
         3 leave
         ? stats-job 1 state timeouts = ready 1",
    );
}

#[test]
fn only_what_the_worker_does_is_a_failure() {
    play(
        "! rules default max_failures=1
         1 put 0 0 60 a = 1 INSERTED 1
         2 reserve = 2 RESERVED 1 a
         2 release 1 0 0 = 2 RELEASED
         2 reserve = 2 RESERVED 1 a
         2 close
         ? stats-job 1 state timeouts = ready 0
         3 reserve = 3 RESERVED 1 a
         ! open
         ? stats-job 1 state timeouts = ready 0
         4 reserve = 4 RESERVED 1 a
         ! end
         ? stats-job 1 state timeouts = ready 0",
    );
}

#[test]
fn a_time_to_run_that_ends_without_a_server_is_no_failure() {
    for outage in ["! away 5000", "! silent", "! open 9000"] {
        play(&format!(
            "! rules default max_failures=1
             1 put 0 0 3 a = 1 INSERTED 1
             2 reserve = 2 RESERVED 1 a
             {outage}
             +3000
             ? stats-job 1 state timeouts = ready 0"
        ));
    }
}

#[test]
fn a_failed_job_serves_a_waiter_in_each_of_its_tubes() {
    play(
        "! rules * max_reserved=1 max_failures=1 failed_to=failed
         1 put 0 0 60 a = 1 INSERTED 1
         1 put 0 0 60 b = 1 INSERTED 2
         1 reserve = 1 RESERVED 1 a
         2 reserve = 2 waits
         3 watch failed = 3 WATCHING 2
         3 reserve = 3 waits
         1 leave = 2 RESERVED 2 b, 3 RESERVED 1 a",
    );
}

#[test]
fn a_backlog_of_old_jobs_delays_no_other_timer() {
    let mut player = Player::new();
    (0..=WORK_QUOTA_JOBS).for_each(|_| drop(player.line("1 put 0 0 60 a")));
    for line in ["2 watch other", "2 ignore default", "2 reserve-with-timeout 9"] {
        player.line(line);
    }
    player.apply(vec![rules_of("default", &["expire=1"])]);
    player.now.0 += 9_000_000_000;
    assert_eq!(player.apply(vec![]), "2 TIMED_OUT");
    assert!(player.queue.job_counts.ready > 0, "one entry has buried them all");
}

#[test]
fn without_a_rule_a_lost_connection_counts_nothing() {
    play(
        "! rules other max_failures=1
         1 put 0 0 60 a = 1 INSERTED 1
         2 reserve = 2 RESERVED 1 a
         2 leave
         ? stats-job 1 state timeouts = ready 0",
    );
}

#[test]
fn a_job_that_has_failed_goes_to_who_waits_in_its_new_tube() {
    play(
        "! rules * max_failures=1 failed_to=failed
         1 use mail = 1 USING mail
         1 put 7 0 1 a = 1 INSERTED 1
         1 put 7 0 1 b = 1 INSERTED 2
         2 watch mail = 2 WATCHING 2
         2 reserve = 2 RESERVED 1 a
         3 watch failed = 3 WATCHING 2
         3 reserve = 3 waits
         +1000 = 3 RESERVED 1 a
         ? stats-job 1 tube pri ttr reserves timeouts = tubename(\"failed\") 7 1 2 0
         ? stats-tube failed total-jobs current-jobs-reserved = 1 1
         3 leave
         ? stats-job 1 tube state = tubename(\"failed\") buried",
    );
}

#[test]
fn without_room_for_its_new_tube_a_job_is_buried() {
    play(
        "! rules default max_failures=1 failed_to=failed
         ! limit tubes 0
         1 put 0 0 1 a = 1 INSERTED 1
         1 reserve = 1 RESERVED 1 a
         +1000
         ? stats-job 1 tube state = tubename(\"default\") buried
         ! limit tubes 9
         ! rules failed max_jobs=0
         1 kick 1 = 1 KICKED 1
         1 reserve = 1 RESERVED 1 a
         +1000
         ? stats-job 1 tube state = tubename(\"default\") buried
         ? list-tubes = default",
    );
}

#[test]
fn a_job_that_timed_out_is_delayed_longer_each_time() {
    play(
        "! rules default retry_delays=2,5
         1 put 0 0 1 a = 1 INSERTED 1
         1 reserve = 1 RESERVED 1 a
         +1000
         ? stats-job 1 state delay time-left = delayed 2 2
         +2000
         1 reserve = 1 RESERVED 1 a
         +1000
         ? stats-job 1 state time-left = delayed 5
         +5000
         1 reserve = 1 RESERVED 1 a
         +1000
         ? stats-job 1 state time-left timeouts = delayed 5 3",
    );
}

#[test]
fn the_next_job_leaves_when_it_is_too_old() {
    play(
        "! rules default expire=10 failed_to=old
         1 put 5 0 60 a = 1 INSERTED 1
         +4000
         1 put 5 2 60 b = 1 INSERTED 2
         1 put 9 0 60 c = 1 INSERTED 3
         ? deadline = 2000
         +5999
         ? stats-job 1 tube = tubename(\"default\")
         +1
         ? stats-job 1 tube state age = tubename(\"old\") ready 0
         +5999
         ? stats-job 2 tube = tubename(\"default\")
         +1
         ? stats-job 2 tube = tubename(\"old\")
         ? stats-job 3 tube = tubename(\"old\")
         ? deadline = none",
    );
}

#[test]
fn a_kick_gives_an_old_job_its_time_again() {
    play(
        "! rules default expire=10
         1 put 5 0 60 a = 1 INSERTED 1
         +10000
         ? stats-job 1 state = buried
         1 kick-job 1 = 1 KICKED
         ? deadline = 10000
         1 reserve = 1 RESERVED 1 a
         ? deadline = 60000
         ! rules default
         1 release 1 0 0 = 1 RELEASED
         ? deadline = none",
    );
}

#[test]
fn puts_are_refused_when_a_tube_has_enough_jobs() {
    play(
        "! rules default max_jobs=2
         1 put 0 0 60 a = 1 INSERTED 1
         1 put-once key 0 9 60 b = 1 INSERTED 2
         1 put 0 0 60 c = 1 OUT_OF_MEMORY
         1 put-once other 0 0 60 c = 1 OUT_OF_MEMORY
         1 put-once key 0 9 60 b = 1 INSERTED 2
         1 reserve = 1 RESERVED 1 a
         1 put 0 0 60 c = 1 OUT_OF_MEMORY
         1 delete 1 = 1 DELETED
         1 put-once other 0 0 60 c = 1 INSERTED 3",
    );
}

#[test]
fn workers_wait_when_enough_jobs_of_a_tube_are_reserved() {
    play(
        "! rules default max_reserved=1
         1 put 0 0 60 a = 1 INSERTED 1
         1 put 1 0 60 b = 1 INSERTED 2
         2 reserve = 2 RESERVED 1 a
         3 reserve-with-timeout 0 = 3 TIMED_OUT
         3 reserve-job 2 = 3 OUT_OF_MEMORY
         3 reserve = 3 waits
         4 reserve = 4 waits
         1 put 0 0 60 c = 1 INSERTED 3
         2 delete 1 = 2 DELETED, 3 RESERVED 3 c
         3 release 3 9 0 = 3 RELEASED, 4 RESERVED 2 b
         3 reserve = 3 waits
         ! rules default max_reserved=2 = 3 RESERVED 3 c
         5 reserve = 5 waits
         1 put 0 0 60 d = 1 INSERTED 4
         ! rules default = 5 RESERVED 4 d",
    );
}

#[test]
fn a_pause_that_ends_hands_out_no_more_than_the_rule_says() {
    play(
        "! rules default max_reserved=1
         1 pause-tube default 5 = 1 PAUSED
         1 put 0 0 60 a = 1 INSERTED 1
         1 put 0 0 60 b = 1 INSERTED 2
         2 reserve = 2 waits
         3 reserve = 3 waits
         +5000 = 2 RESERVED 1 a
         2 bury 1 0 = 2 BURIED, 3 RESERVED 2 b",
    );
}

#[test]
fn a_schedule_puts_a_job_once_in_each_turn() {
    play(
        "! rules report schedule=*_*_*_*_* schedule_ttr=5
         ! scheduled report 1000
         ? list-tubes = default
         ! scheduled report 1001
         ! scheduled report 1001
         ! scheduled report 999
         ? stats-tube report current-jobs-ready total-jobs = 1 1
         ? stats-job 1 pri ttr = 1024 5
         ! rules report schedule=*_*_*_*_* max_jobs=1
         ! scheduled report 1002
         ! scheduled other 1002
         ? stats-tube report current-jobs-ready = 1
         ? list-tubes = default report",
    );
}

#[test]
fn the_best_pattern_is_in_force_also_for_new_tubes() {
    let mut player = play(
        "1 use mail.a = 1 USING mail.a
         ! rules * max_jobs=0
         ! rules mail.* max_jobs=1
         1 put 0 0 60 a = 1 INSERTED 1
         1 put 0 0 60 a = 1 OUT_OF_MEMORY
         1 use other = 1 USING other
         1 put 0 0 60 a = 1 OUT_OF_MEMORY
         ! rules *
         1 put 0 0 60 a = 1 INSERTED 2",
    );
    assert_eq!(player.queue.pattern_of(&name("mail.x")).map(|it| it.as_str()), Some("mail.*"));
    assert_eq!(player.queue.pattern_of(&name("other")), None);
    for pattern in 0..RULE_PATTERNS_MAX {
        player.apply(vec![rules_of(&format!("t{pattern}"), &["expire=1"])]);
    }
    assert_eq!(player.queue.rules().count(), RULE_PATTERNS_MAX);
    player.queue.check_invariants();
}

#[test]
fn rules_are_in_the_digest() {
    let digest = |part: Part| {
        let mut player = Player::new();
        player.apply(vec![part]);
        player.queue.running_digest()
    };
    let one = digest(rules_of("a", &["expire=1"]));
    assert_ne!(one, digest(rules_of("a", &["expire=2"])));
    assert_ne!(one, digest(rules_of("b", &["expire=1"])));
    let is_kept = |rules: &TubeRules| rules.expire() == Some(&1);
    let player = play("! rules a expire=1");
    assert!(player.queue.has_rule(is_kept));
}
