//! The level, and what is chosen by it.

use super::play;
use super::script::Player;
use crate::*;

/// What connection 1 holds, in the order in which it reserved: 1, 2, 3, 4.
const HELD: &str = "
    1 put 10 0 1000 a = 1 INSERTED 1
    1 put 2000 0 50 b = 1 INSERTED 2
    1 put 5 0 20 c = 1 INSERTED 3
    1 put 9 0 1000 d = 1 INSERTED 4
    1 reserve-job 1 = 1 RESERVED 1 a
    +1000
    1 reserve-job 2 = 1 RESERVED 2 b
    +1000
    1 reserve-job 3 = 1 RESERVED 3 c
    +1000
    1 reserve-job 4 = 1 RESERVED 4 d
    2 reserve = 2 waits
    3 reserve = 3 waits
    4 reserve = 4 waits
    5 reserve = 5 waits";

fn restored(queue: &Queue) -> Queue {
    let restored = Queue::restore(queue.records(), Box::new(ColdInMemory::default()));
    restored.expect("the state is sound")
}

#[test]
fn held_jobs_go_back_in_order_of_deadlines_on_the_first_level() {
    play(HELD).play("1 close = 2 RESERVED 3 c, 3 RESERVED 2 b, 4 RESERVED 1 a, 5 RESERVED 4 d");
}

#[test]
fn held_jobs_go_back_in_order_of_reservation_from_the_second_level_on() {
    let mut player = play(HELD);
    player.play(
        "! level 2
         1 close = 2 RESERVED 1 a, 3 RESERVED 2 b, 4 RESERVED 3 c, 5 RESERVED 4 d",
    );
}

#[test]
fn touched_job_counts_from_its_last_touch() {
    let mut player = play(HELD);
    player.play(
        "! level 2
         1 touch 1 = 1 TOUCHED
         1 close = 2 RESERVED 2 b, 3 RESERVED 3 c, 4 RESERVED 1 a, 5 RESERVED 4 d",
    );
}

#[test]
fn jobs_of_a_dead_member_go_back_in_order_of_reservation() {
    let mut player = play(HELD);
    player.play(
        "! level 2
         ! member 2
         6 reserve = 6 waits
         ! member 1
         ! end = 6 RESERVED 1 a",
    );
}

#[test]
fn waiters_with_many_watches_are_served_over_several_entries_from_the_fifth_level_on() {
    for (level, served) in [(4, 4), (5, 2)] {
        let mut player = Player::new();
        player.play(&format!("! level {level}"));
        for worker in 2..6 {
            player.line("1 put 0 1000 60 a");
            for tube in 0..32 {
                player.line(&format!("{worker} watch t{tube}"));
            }
            player.line(&format!("{worker} reserve"));
        }
        player.ask_with_quota(6, 1, "kick 4");
        assert_eq!(player.queue.counters().current_jobs_reserved, served, "level {level}");
        player.line("+1");
        assert_eq!(player.queue.counters().current_jobs_reserved, 4, "level {level}");
    }
}

/// Jobs that are held by connection 1, reserved in this order, the later the sooner due.
const MANY: u64 = 60;

fn holding_many() -> Player {
    let mut player = Player::new();
    for job in 0..MANY {
        player.line(&format!("1 put {} 0 {} a", MANY - job, 1000 - job * 10));
    }
    for job in 1..=MANY {
        player.line(&format!("1 reserve-job {job}"));
        player.line("+1000");
    }
    player
}

/// Applies an op in an entry that may move `quota` jobs, and then nothing in further ones, until all is
/// done; `between` comes between the entries. Returns the jobs in the order in which they became ready.
fn returned(
    player: &mut Player,
    quota: u32,
    mut between: impl FnMut(&mut Player, usize),
) -> Vec<u64> {
    let mut order = Vec::new();
    let ready = |queue: &Queue| -> Vec<u64> {
        let is_ready = |job: &&u64| {
            queue
                .job_stats(JobId(**job), queue.now())
                .is_some_and(|it| it.state == JobStateName::Ready)
        };
        (1..=MANY).collect::<Vec<_>>().iter().filter(is_ready).copied().collect()
    };
    player.ask_with_quota(quota, 1, "close");
    for entry in 0.. {
        let mut new: Vec<u64> = ready(&player.queue);
        new.retain(|job| !order.contains(job));
        order.extend(new);
        if !player.queue.work_pending() {
            break;
        }
        between(player, entry);
        player.apply_with_quota(quota, Part::Returned);
    }
    order
}

#[test]
fn order_of_reservation_holds_over_many_entries() {
    let in_order: Vec<u64> = (1..=MANY).collect();
    let mut player = holding_many();
    player.play("! level 2");
    assert_eq!(returned(&mut player, 1, |_, _| {}), in_order);
    let mut player = holding_many();
    player.play("! level 2");
    let restarting = |player: &mut Player, _| player.queue = restored(&player.queue);
    assert_eq!(returned(&mut player, 1, restarting), in_order, "restored after each entry");
}

#[test]
fn level_that_rises_half_way_changes_the_order_of_what_is_left() {
    let mut player = holding_many();
    let raising = |player: &mut Player, entry| {
        if entry == 4 {
            player.apply_with_quota(0, Part::Level { level: Level(2) });
        }
    };
    let order = returned(&mut player, 1, raising);
    let by_deadline: Vec<u64> = (1..=MANY).rev().take(5).collect();
    assert_eq!(order[..5], by_deadline);
    assert!(order[5..].is_sorted(), "{order:?}");
}

#[test]
fn job_that_runs_out_of_time_meanwhile_is_not_returned_twice() {
    let mut player = holding_many();
    player.play("! level 2");
    let mut expired = 0;
    let order = returned(&mut player, 2, |player, entry| {
        if entry == 3 {
            player.now = player.now.after(std::time::Duration::from_secs(600));
            expired = player.queue.counters().job_timeouts;
        }
    });
    let mut all = order.clone();
    all.sort_unstable();
    assert_eq!(all, (1..=MANY).collect::<Vec<_>>(), "{order:?}");
    assert!(player.queue.counters().job_timeouts > expired, "none ran out of time");
    player.queue.check_invariants();
}

#[test]
fn state_of_the_first_level_says_nothing_of_it() {
    let mut player = play(HELD);
    let is_level = |record: &Record| matches!(record, Record::Level(_));
    assert!(!player.queue.records().any(|record| is_level(&record)));
    player.play("! level 2");
    assert!(player.queue.records().any(|record| is_level(&record)));
    assert_eq!(restored(&player.queue).level(), Level(2));
}

#[test]
fn level_never_falls() {
    let mut player = play("! level 2");
    player.play("! level 1");
    assert_eq!(player.queue.level(), Level(2));
}

#[test]
fn level_of_a_newer_version_is_refused_in_a_checkpoint() {
    let newer = Level(Level::NEWEST.0 + 1);
    for (level, rule) in
        [(newer, "is of a newer version"), (Level::FIRST, "has a redundant record")]
    {
        let records =
            Player::new().queue.records().chain([Record::Level(level)]).collect::<Vec<_>>();
        let refused = Queue::restore(records.into_iter(), Box::new(ColdInMemory::default()));
        let expected = RestoreError::Contradiction { item: Item::Level, rule };
        assert_eq!(refused.expect_err("it cannot be"), expected);
    }
}

#[test]
fn from_level_3_on_neither_touch_nor_ids_change_the_order_of_reservation() {
    for (level, first) in [(2, "1 a"), (3, "3 c")] {
        let mut player = play(&format!(
            "! level {level}
             1 put 3 0 60 a = 1 INSERTED 1
             1 put 2 0 60 b = 1 INSERTED 2
             1 put 1 0 60 c = 1 INSERTED 3
             1 reserve = 1 RESERVED 3 c
             1 reserve = 1 RESERVED 2 b
             1 reserve = 1 RESERVED 1 a
             +1000
             1 touch 3 = 1 TOUCHED
             2 reserve = 2 waits
             3 reserve = 3 waits"
        ));
        player.restore();
        player.play(&format!("1 close = 2 RESERVED {first}, 3 RESERVED 2 b"));
    }
}
