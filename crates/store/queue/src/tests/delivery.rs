//! Pools, rate limits, coalescing and jitter.

mod time_shares;

use std::collections::VecDeque;

use super::script::Player;

fn play(transcript: &str) -> Player {
    super::play(&format!("! level 4\n{transcript}"))
}

/// Puts jobs whose body is the name of their tube.
fn fill(player: &mut Player, tube: &str, jobs: usize) {
    for _ in 0..jobs {
        player.line(&format!("! operator put {tube} 0 0 60 {tube}"));
    }
}

/// The bodies that connection 1 gets while it holds up to `held` jobs, and finishes the oldest first.
fn work(player: &mut Player, reserve: &str, jobs: usize, held: usize) -> Vec<String> {
    let mut ids = VecDeque::new();
    let mut next = || {
        let reply = player.line(&format!("1 {reserve}"));
        let ["1", "RESERVED", id, body] = reply.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{reply}")
        };
        ids.push_back(id.to_owned());
        if ids.len() == held {
            player.line(&format!("1 delete {}", ids.pop_front().expect("it holds one")));
        }
        body.to_owned()
    };
    (0..jobs).map(|_| next()).collect()
}

#[test]
fn tubes_take_turns_by_weight_and_a_newcomer_waits_one_round() {
    let mut player = play("! rules a pool=default weight=2\n! rules * pool=default");
    fill(&mut player, "a", 50);
    fill(&mut player, "b", 50);
    assert_eq!(work(&mut player, "reserve", 6, 1).concat(), "abaaba");
    fill(&mut player, "c", 1);
    player.restore();
    assert_eq!(work(&mut player, "reserve", 7, 1).concat(), "abcaaba");
}

#[test]
fn a_weight_counts_with_one_job_at_a_time() {
    let mut player = play(
        "! rules s.* pool=default max_reserved=1\n! rules s.0 pool=default max_reserved=1 weight=5",
    );
    (0..41).for_each(|shop| fill(&mut player, &format!("s.{shop}"), 120));
    let bodies = work(&mut player, "reserve", 900, 4);
    let heavy = bodies.iter().filter(|it| *it == "s.0").count();
    assert!((95..=105).contains(&heavy), "{heavy} of 900");
}

#[test]
fn a_key_has_one_job_at_a_time_and_only_a_delayed_retry_is_overtaken() {
    play(
        "! rules s.* pool=default max_reserved=1
         2 reserve = 2 waits
         3 reserve = 3 waits
         1 use s.1 = 1 USING s.1
         1 put 0 0 60 a = 1 INSERTED 1, 2 RESERVED 1 a
         1 put 0 0 60 b = 1 INSERTED 2
         ? stats-tube s.1 current-waiting = 1
         2 leave = 3 RESERVED 1 a
         4 reserve = 4 waits
         3 release 1 0 5 = 3 RELEASED, 4 RESERVED 2 b
         ? stats-tube default current-jobs-reserved current-jobs-delayed total-jobs = 1 1 2",
    );
}

#[test]
fn the_limits_and_the_pause_of_a_pool_also_bind_direct_watchers() {
    play(
        "! rules s.* pool=s
         ! rules s max_reserved=1
         ! operator put s.1 0 0 60 a = inserted 1
         ! operator put s.2 0 0 60 b = inserted 2
         1 pause-tube s 5 = 1 PAUSED
         1 watch s = 1 WATCHING 2
         2 watch s.2 = 2 WATCHING 2
         1 reserve = 1 waits
         2 reserve = 2 waits
         +5000 = 1 RESERVED 1 a
         3 reserve-job 2 = 3 OUT_OF_MEMORY
         1 delete 1 = 1 DELETED, 2 RESERVED 2 b",
    );
}

#[test]
fn a_pool_exists_while_a_rule_names_it() {
    play(
        "! operator put s.1 0 0 60 a = inserted 1
         ! rules s.* pool=s
         ? stats-tube s current-jobs-ready = 1
         ! operator delete 1 = 1 of 1
         ? list-tubes = default s
         ! rules s.*
         ? list-tubes = default",
    );
}

#[test]
fn a_waiter_gets_only_permitted_jobs_when_its_tube_becomes_a_pool() {
    play(
        "! operator put s.1 0 0 60 a = inserted 1
         ! operator put s.2 0 0 60 b = inserted 2
         ! operator put trash.s 0 0 60 c = inserted 3
         1 reserve = 1 waits
         1 identify old -
         2 reserve-within s.3 = 2 waits
         3 reserve-within s.2,t* = 3 waits
         4 reserve-within t* = 4 waits
         ! rules * pool=default = 3 RESERVED 2 b
         ? stats-tube s.1 current-waiting current-watching = 0 1
         5 put 0 0 60 d = 5 INSERTED 4, 1 RESERVED 4 d",
    );
}

#[test]
fn a_resumed_wait_has_the_new_permissions() {
    play(
        "! rules s.* pool=default
         1 open t 9000 = 1 opened turn 0 last 0 waiting -
         1#1 reserve-within * = 1 waits
         1 detach
         ! operator put s.1 0 0 60 a = inserted 1
         2 rescope t s.2
         2 resume t 9000 0 = 2 resumed turn 1 last 1 waiting 1
         ! operator put s.2 0 0 60 b = inserted 2, 2 RESERVED 2 b",
    );
}

#[test]
fn permitted_tubes_take_turns_behind_many_forbidden_ones() {
    let mut player = play("! rules * pool=default");
    (0..100).for_each(|tube| fill(&mut player, &format!("x{tube}"), 1));
    fill(&mut player, "a", 9);
    assert_eq!(work(&mut player, "reserve-within a,b", 2, 1).concat(), "aa");
    fill(&mut player, "b", 2);
    fill(&mut player, "c", 2);
    assert_eq!(work(&mut player, "reserve-within a,b", 6, 1).concat(), "ababaa");
}

#[test]
fn a_rate_allows_its_burst_and_outlives_an_empty_tube() {
    let mut player = play(
        "! rules m* pool=default rate=1/m burst=2
         ! operator put m 0 0 600 a = inserted 1
         ! operator put m 0 0 600 b = inserted 2
         1 reserve = 1 RESERVED 1 a
         1 reserve = 1 RESERVED 2 b
         1 delete 1 = 1 DELETED
         1 delete 2 = 1 DELETED",
    );
    player.restore();
    player.play(
        "! operator put m 0 0 600 c = inserted 3
         1 reserve-job 3 = 1 OUT_OF_MEMORY
         1 reserve = 1 waits
         +59999
         +1 = 1 RESERVED 3 c
         1 delete 3 = 1 DELETED
         +200000
         ? list-tubes = default",
    );
}

#[test]
fn a_new_rate_applies_at_once_and_other_changes_keep_the_old_one() {
    play(
        "! rules default rate=1/h
         2 reserve = 2 waits
         3 reserve = 3 waits
         1 put 0 0 60 a = 1 INSERTED 1, 2 RESERVED 1 a
         1 put 0 0 60 b = 1 INSERTED 2
         ! rules default rate=1/h max_jobs=9
         ! rules default rate=1/s = 3 RESERVED 2 b",
    );
}

#[test]
fn a_put_is_coalesced_only_with_a_job_that_is_yet_to_run_in_time() {
    play(
        "! rules default coalesce=true max_jobs=3 schedule=@daily
         1 put 0 10 60 a = 1 INSERTED 1
         1 put 0 10 60 b = 1 INSERTED 1
         1 put 0 0 60 c = 1 INSERTED 2
         1 put 0 0 60 d = 1 INSERTED 2
         ! scheduled default 1001
         ! operator put default 0 0 60 e = inserted 2
         2 reserve = 2 RESERVED 2 c
         1 put 0 9 60 f = 1 INSERTED 3
         1 put 0 9 60 g = 1 INSERTED 3
         2 bury 2 0 = 2 BURIED
         1 put 0 0 60 h = 1 OUT_OF_MEMORY",
    );
}

#[test]
fn no_existing_job_is_lost_to_coalescing() {
    play(
        "! rules * coalesce=true max_failures=1 dead_letter=failed
         ! operator put failed 0 0 60 a = inserted 1
         1 put 0 0 60 b = 1 INSERTED 2
         2 reserve = 2 RESERVED 2 b
         1 put 0 0 60 c = 1 INSERTED 3
         2 leave
         ? stats-tube failed current-jobs-ready = 2
         ! operator retry 2 = 1 of 1
         ! operator move 1 default = 1 of 1
         ! operator copy 1 default = 1 of 1
         ! operator put default 0 0 60 d 1 = inserted 5
         1 watch beanpole-move = 1 WATCHING 2
         1 ignore default = 1 WATCHING 1
         1 put 0 0 60 e = 1 INSERTED 6
         ? stats-tube default current-jobs-ready = 5",
    );
}

#[test]
fn jobs_that_fail_together_return_apart_and_never_early() {
    let mut player = play("! rules default backoff=10s jitter=20%");
    fill(&mut player, "default", 10);
    work(&mut player, "reserve", 10, 11);
    player.play("1 leave\n+9999\n? stats current-jobs-ready = 0\n+1");
    let mut ready = 0;
    for _ in 0..20 {
        player.line("+100");
        let before = std::mem::replace(&mut ready, player.queue.counters().current_jobs_ready);
        assert!(ready - before <= 1);
    }
    assert_eq!(ready, 10);
}

#[test]
fn a_coalesced_put_has_the_full_time_until_it_expires() {
    play(
        "! rules default coalesce=true expire=3
         1 put 0 0 60 a = 1 INSERTED 1
         +2600
         1 put 0 0 60 b = 1 INSERTED 1
         +2999
         ? stats-job 1 state = ready
         +1
         ? stats-job 1 state = buried",
    );
}

#[test]
fn waiters_without_a_permitted_job_are_not_examined_again() {
    let mut player = play("! rules s.* pool=default");
    (0..20).for_each(|tube| fill(&mut player, &format!("s.x{tube}"), 1));
    for worker in 1..=300 {
        player.line(&format!("{worker} reserve-within s.{worker}"));
    }
    assert!(player.queue.shaped.pools.values().all(|it| it.line.candidates.lock().is_empty()));
    player.play("! operator put s.7 0 0 60 a = inserted 21, 7 RESERVED 21 a");
}

#[test]
fn shared_workers_follow_the_weights_and_one_worker_starves_no_tube() {
    for (weight, held) in [(1, 1), (3, 1), (990, 1), (1, 99), (3, 99)] {
        let mut player = play(&format!(
            "! level 6
             ! rules default share=workers
             ! rules a pool=default weight={weight}
             ! rules b pool=default"
        ));
        fill(&mut player, "a", 3 * weight);
        fill(&mut player, "b", 3);
        let two_rounds = work(&mut player, "reserve", 2 * (weight + 1), held).concat();
        assert_eq!(two_rounds.matches('b').count(), 2, "{weight}, {held}: {two_rounds}");
    }
}

#[test]
fn share_applies_at_once_to_the_jobs_that_are_held() {
    let mut player = play("! level 6\n! rules * pool=default");
    fill(&mut player, "a", 20);
    work(&mut player, "reserve", 3, 99);
    fill(&mut player, "b", 20);
    player.play("! rules default share=workers");
    assert_eq!(work(&mut player, "reserve", 4, 1).concat(), "bbbb");
    player.play("! rules default share=deliveries");
    assert_eq!(work(&mut player, "reserve", 6, 1).concat(), "aababa");
}

#[test]
fn a_tube_with_a_slow_job_yields_to_thousands_of_quick_ones_but_does_not_starve() {
    let mut player = play(
        "! level 6\n! rules * pool=default\n! rules default share=workers\n! rules a pool=default weight=5",
    );
    fill(&mut player, "a", 20);
    work(&mut player, "reserve", 1, 99);
    fill(&mut player, "b", 2);
    let mut order = String::new();
    for _ in 0..510 {
        fill(&mut player, "b", 10);
        order += &work(&mut player, "reserve", 10, 1).concat();
    }
    assert_eq!(order.matches('a').count(), 1);
    assert!(order.find('a') > Some(4096), "{:?}", order.find('a'));
}

#[test]
fn a_tube_without_a_worker_goes_before_one_of_any_weight() {
    let mut player = play(
        "! level 6\n! rules * pool=default\n! rules default share=workers\n! rules a pool=default weight=1000",
    );
    fill(&mut player, "a", 20);
    work(&mut player, "reserve", 7, 99);
    fill(&mut player, "b", 1);
    assert_eq!(work(&mut player, "reserve", 1, 1).concat(), "b");
}
