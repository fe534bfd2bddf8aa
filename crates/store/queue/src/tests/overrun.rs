//! The rule `overrun`, and the run times of jobs that are finished late.

use std::time::Duration;

use super::script::Player;
use crate::{JobId, JobTime, WORK_QUOTA_JOBS};

/// Connection 1 has held job 1 for its TTR of 5 s, under these rules.
fn late(rules: &str) -> Player {
    super::play(&format!(
        "! level 6
         ! rules default {rules}
         9 put 0 0 5 a = 9 INSERTED 1
         1 reserve = 1 RESERVED 1 a
         +5000"
    ))
}

#[test]
fn an_overdue_job_keeps_its_slot_until_the_limit() {
    late("overrun=10 max_reserved=1").play(
        "9 put 0 0 5 b = 9 INSERTED 2
         2 reserve = 2 waits
         +9999
         ? stats-job 1 state time-left timeouts = reserved 0 0
         ? overdue = 1
         9 delete 1 = 9 NOT_FOUND
         +1 = 2 RESERVED 1 a
         ? stats-job 1 timeouts = 1
         ? overdue = 0
         1 delete 1 = 1 NOT_FOUND",
    );
}

#[test]
fn each_end_of_an_overrun_counts_one_failure_or_none() {
    // The state after an end that is no failure.
    let ends = [
        ("1 release 1 0 0", Some("ready")),
        ("1 bury 1 0", Some("buried")),
        ("1 touch 1", Some("reserved")),
        ("1 close", Some("ready")),
        ("! open", Some("ready")),
        ("! rules default max_failures=1", Some("ready")),
        ("! rules default max_failures=1 overrun=2", Some("ready")),
        ("1 leave", None),
        ("+7000", None),
        ("1 reserve", None),
        ("1 reserve-with-timeout 0", None),
        ("1 reserve-within other", None),
        ("1 reserve-job 7", None),
    ];
    let rules = [
        ("max_jobs=9", "ready"),
        ("max_failures=1", "buried"),
        ("backoff=9", "delayed"),
        ("retry_delays=9", "delayed"),
    ];
    for (rule, after_failure) in rules {
        for (end, unharmed) in ends {
            println!("{rule}: {end}");
            let mut player = late(&format!("overrun=10 {rule}"));
            player.play("9 pause-tube default 99 = 9 PAUSED\n+3000");
            player.line(end);
            player.restore();
            let (state, failures) = unharmed.map_or((after_failure, 1), |state| (state, 0));
            player.play(&format!(
                "+0
                 ? stats-job 1 state timeouts = {state} {failures}
                 ? stats job-timeouts = {failures}
                 ? overdue = 0"
            ));
        }
    }
}

#[test]
fn a_touch_or_a_longer_rule_moves_the_limit() {
    late("overrun=10").play(
        "+9000
         1 touch 1 = 1 TOUCHED
         ? stats-job 1 time-left = 5
         +14999
         ! rules default overrun=20
         +10000
         ? overdue = 1
         +1
         ? stats-job 1 state timeouts = ready 1",
    );
}

#[test]
fn a_limit_that_passes_in_an_outage_is_no_failure() {
    late("overrun=10 max_failures=1").play("! away 20000\n? stats-job 1 state timeouts = ready 0");
}

#[test]
fn a_poll_gives_the_job_to_the_longest_waiter() {
    for rules in ["overrun=10", "overrun=10 rate=100/s"] {
        let mut player = late(rules);
        let is_read = |it: &Player| it.queue.poll(it.session_id(1), None, it.now).is_some();
        assert!(!is_read(&player));
        player.play("2 reserve = 2 waits\n1 reserve-with-timeout 0 = 1 TIMED_OUT, 2 RESERVED 1 a");
        assert!(is_read(&player));
    }
}

#[test]
fn a_mover_or_the_worker_of_a_restarted_member_gets_no_overrun() {
    for event in
        ["! open 60000", "1 watch beanpole-move = 1 WATCHING 2\n1 ignore default = 1 WATCHING 1"]
    {
        late("overrun=10").play(&format!(
            "1 touch 1 = 1 TOUCHED
             {event}
             +5000
             ? stats-job 1 state = ready"
        ));
    }
}

#[test]
fn many_overdue_jobs_are_freed_in_bounded_steps() {
    let quota = u64::from(WORK_QUOTA_JOBS);
    let jobs = 2 * quota + 9;
    for (end, said, failures) in [("! rules default", "", 0), ("1 reserve", "1 DEADLINE_SOON", 1)] {
        let mut player = super::play("! level 6\n! rules default overrun=1h");
        for _ in 0..jobs {
            player.line("9 put 0 0 5 a");
            player.line("1 reserve");
        }
        player.play(&format!("9 pause-tube default 99 = 9 PAUSED\n+6000\n+0\n+0\n{end} = {said}"));
        let mut before = jobs;
        while before > 0 {
            let left = player.queue.overdue_jobs();
            assert!(before - left <= quota + 1, "{end}: from {before} to {left}");
            assert_eq!(player.queue.work_pending(), left > 0, "{end}");
            before = left;
            player.restore();
            player.line("+1");
        }
        assert!((1..=jobs).all(|id| player.queue.job(JobId(id)).tallies.timeouts == failures));
    }
}

#[test]
fn only_the_worker_of_a_late_job_gives_it_a_run_time() {
    for rules in ["overrun=10", "overrun=1", "max_jobs=9", "backoff=9", "max_failures=1"] {
        let mut player = late(rules);
        player.play("+2500");
        player.queue.evict(0, 100);
        player.play("1 delete 1 = 1 DELETED");
        assert_eq!(
            player.times.last(),
            Some(&JobTime::Held(Duration::from_millis(7500))),
            "{rules}"
        );
    }
    let released =
        "1 reserve = 1 RESERVED 1 a\n1 release 1 0 0 = 1 RELEASED\n1 delete 1 = 1 DELETED";
    for transcript in ["9 delete 1 = 9 DELETED", released] {
        let mut player = late("max_jobs=9");
        player.play(transcript);
        assert!(matches!(player.times.last(), Some(JobTime::Waited(_))), "{transcript}");
    }
}

#[test]
fn the_end_of_overruns_frees_only_overdue_jobs_at_a_silent_member() {
    for (meanwhile, state) in
        [("+0", "ready"), ("! heard", "reserved"), ("1 touch 1 = 1 TOUCHED", "reserved")]
    {
        let mut player = late("overrun=1h max_failures=1");
        let member = player.session_id(1).member;
        assert_eq!(player.queue.end_of_overruns_at(member), None);
        player.play("! silent");
        let end = player.queue.end_of_overruns_at(member).unwrap();
        player.play(meanwhile);
        player.apply(vec![end]);
        player.play(&format!("? stats-job 1 state timeouts = {state} 0"));
    }
}
