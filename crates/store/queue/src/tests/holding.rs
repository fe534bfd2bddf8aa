//! Who holds a job: each state of a worker in each period of its job, and the operator's release.

use std::time::Duration;

use beanpole_protocol::trunk::LEASE_MILLIS_UNSET;

use super::play;
use super::script::Player;
use crate::JobId;
use crate::state::{Period, Presence};

/// The leased session of connection 1 has just reserved job 1, which has a TTR of 100 s.
fn holding(level: u32, lease_millis: u32, rules: &str) -> Player {
    play(&format!(
        "! level {level}
         ! rules default {rules}
         9 put 0 0 100 a = 9 INSERTED 1
         1 open t {lease_millis} = 1 opened turn 0 last 0 waiting -
         1#1 reserve = 1 RESERVED 1 a"
    ))
}

/// The first whole second at which job 1 is no longer reserved.
fn second_of_return(player: &mut Player) -> u64 {
    let is_free = |_: &u64| {
        player.line("+1000");
        player.restore();
        player.queue.job_counts.reserved == 0
    };
    (1..1000).find(is_free).expect("the job returns")
}

#[test]
fn only_knowledge_takes_a_job_within_its_ttr_and_only_knowledge_keeps_it_beyond() {
    for (presence, expected) in [
        (Presence::Alive, [true, true, false]),
        (Presence::Silent, [true, false, false]),
        (Presence::Gone, [false, false, false]),
    ] {
        let kept = [Period::Ttr, Period::Overrun, Period::Over].map(|it| presence.keeps_job(it));
        assert_eq!(kept, expected, "{presence:?}");
    }
}

#[test]
fn a_job_returns_when_the_rule_says_for_each_way_of_losing_contact() {
    let member_is_silent = ["! silent", "! detach-sessions"];
    // The event, its second, and the second of the return without and with `overrun`.
    for (lease, events, at, expected) in [
        (LEASE_MILLIS_UNSET, &[][..], 0, [100, 150]),
        (LEASE_MILLIS_UNSET, &["1 detach"], 0, [100, 100]),
        (LEASE_MILLIS_UNSET, &["! end"], 0, [100, 100]),
        (LEASE_MILLIS_UNSET, &["! open"], 0, [100, 100]),
        (LEASE_MILLIS_UNSET, &member_is_silent, 0, [100, 100]),
        (LEASE_MILLIS_UNSET, &["1 detach"], 95, [100, 106]),
        (LEASE_MILLIS_UNSET, &["1 disconnect"], 0, [10, 10]),
        (LEASE_MILLIS_UNSET, &["1 close"], 0, [1, 1]),
        (LEASE_MILLIS_UNSET, &["! detach-sessions"], 0, [100, 150]),
        (20_000, &["1 detach"], 0, [20, 20]),
        (20_000, &["1 disconnect"], 0, [20, 20]),
        (20_000, &member_is_silent, 0, [20, 20]),
    ] {
        let returned = ["max_failures=9", "overrun=50"].map(|rules| {
            let mut player = holding(7, lease, rules);
            player.line(&format!("+{}", at * 1000));
            events.iter().for_each(|event| drop(player.line(event)));
            at + second_of_return(&mut player)
        });
        assert_eq!(returned, expected, "{lease} {events:?} at {at}");
    }
}

#[test]
fn at_level_6_silence_ends_every_session_with_its_lease() {
    let mut player = holding(6, LEASE_MILLIS_UNSET, "max_jobs=9");
    player.play("1 detach");
    assert_eq!(second_of_return(&mut player), 11);
}

#[test]
fn a_silent_worker_finishes_its_job_when_it_returns() {
    holding(7, LEASE_MILLIS_UNSET, "max_jobs=9").play(&format!(
        "2 reserve = 2 waits
         1 disconnect
         3 resume t {LEASE_MILLIS_UNSET} 1 = 3 resumed turn 0 last 1 waiting -
         3 detach
         +99000
         4 resume t {LEASE_MILLIS_UNSET} 1 = 4 resumed turn 0 last 1 waiting -
         4#2/1 delete 1 = 4 DELETED"
    ));
}

#[test]
fn a_silent_session_loses_only_its_overdue_jobs_without_a_failure_and_ends_with_its_last_one() {
    let mut player = holding(7, LEASE_MILLIS_UNSET, "overrun=1h max_failures=1");
    player.play(
        "9 put 0 0 200 b = 9 INSERTED 2
         1#2/1 reserve = 1 RESERVED 2 b
         +120000
         1 detach
         +11000
         ? stats-job 1 state timeouts = ready 0
         ? stats-job 2 state = reserved
         +69000
         ? stats-job 2 state timeouts = ready 0",
    );
    assert!(!player.queue.has_leased_sessions());
}

#[test]
fn the_leader_detaches_sessions_only_while_their_member_is_silent() {
    let mut player = holding(7, LEASE_MILLIS_UNSET, "max_jobs=9");
    let member = player.session_id(1).member;
    assert_eq!(player.queue.detachment_at(member), None);
    player.play("! silent");
    assert!(player.queue.detachment_at(member).is_some());
    player.play("! detach-sessions = 1 detached");
    assert_eq!(player.queue.detachment_at(member), None);
    let mut old = holding(6, LEASE_MILLIS_UNSET, "max_jobs=9");
    old.play("! silent");
    assert_eq!(old.queue.detachment_at(member), None);
}

#[test]
fn an_operator_takes_a_job_from_any_worker_without_a_failure() {
    for before in ["+0", "+101000", "1 detach"] {
        let mut player =
            holding(7, LEASE_MILLIS_UNSET, "max_reserved=1 overrun=1h max_deliveries=1");
        player.play("2 reserve = 2 waits");
        player.line(before);
        assert!(player.line("! operator release 1,7").contains("2 RESERVED 1 a"), "{before}");
        player.play("? stats-job 1 state timeouts = reserved 0\n2 delete 1 = 2 DELETED");
    }
}

#[test]
fn a_worker_that_waits_is_warned_when_an_operator_takes_its_job() {
    let mut player = holding(7, LEASE_MILLIS_UNSET, "max_jobs=9");
    player.play("1#2/1 reserve = 1 waits");
    assert!(player.line("! operator release 1").contains("1 DEADLINE_SOON"));
    player.play("? stats-job 1 state = ready\n! operator release 1 = 0 of 1\n+200000");
}

#[test]
fn a_job_blocks_if_it_hangs_fills_a_limit_and_others_wait() {
    for (rules, ttr, waiting, seconds, blocks) in [
        ("max_reserved=1", 3600, true, 600, true),
        ("max_reserved=1", 3600, true, 599, false),
        ("max_reserved=1", 3600, false, 600, false),
        ("max_reserved=2", 3600, true, 600, false),
        ("max_jobs=9", 3600, true, 600, false),
        ("max_reserved=1 overrun=1h", 10, true, 100, true),
        ("max_reserved=1 overrun=1h", 10, true, 99, false),
    ] {
        let mut player = play(&format!("! level 7\n! rules default {rules}"));
        player.line(&format!("9 put 0 0 {ttr} a"));
        player.line("1 reserve");
        if waiting {
            player.line("9 put 0 0 5 b");
        }
        let now = player.queue.now().after(Duration::from_secs(seconds));
        assert_eq!(player.queue.blocking_job(now), blocks.then_some(JobId(1)), "{rules} {seconds}");
    }
}
