//! New rules for more tubes than one entry may change.

use super::play;
use super::script::Player;

/// 600 tubes: `default`, and `t001` to `t599`.
fn many_tubes(level: u32) -> Player {
    let mut player = play(&format!("! level {level}"));
    for number in 1..600 {
        player.line(&format!("! operator put t{number:03} 0 0 60 a"));
    }
    player
}

fn tubes_with(player: &Player, max_reserved: u64) -> usize {
    player.queue.tubes.iter().filter(|(_, tube)| tube.max_reserved() == Some(max_reserved)).count()
}

#[test]
fn rules_reach_many_tubes_in_slices_also_across_restarts_and_repeats() {
    for (level, counts) in [(2, [600, 600, 600]), (3, [256, 512, 600])] {
        let mut player = many_tubes(level);
        for count in counts {
            player.play("! rules * max_reserved=1 expire=1h");
            player.restore();
            assert_eq!(tubes_with(&player, 1), count);
            assert_eq!(player.queue.work_pending(), count < 600);
        }
    }
}

#[test]
fn expire_reaches_fewer_tubes_at_once_if_one_has_a_backlog() {
    for (level, jobs, rules, count) in [
        (6, 1000, "max_reserved=1 expire=1h", 225),
        (6, 999, "max_reserved=1 expire=1h", 256),
        (5, 1000, "max_reserved=1 expire=1h", 249),
        (4, 1000, "max_reserved=1 expire=1h", 249),
        (4, 999, "max_reserved=1 expire=1h", 256),
        (4, 1000, "max_reserved=1", 256),
        (3, 1000, "max_reserved=1 expire=1h", 256),
    ] {
        let mut player = many_tubes(level);
        for _ in 1..jobs {
            player.line("! operator put t001 0 0 60 a");
        }
        player.play(&format!("! rules * {rules}"));
        assert_eq!(tubes_with(&player, 1), count, "level {level}, {jobs} jobs, {rules}");
    }
}

#[test]
fn a_backlog_also_counts_when_the_removal_of_a_rule_exposes_it_to_expire() {
    let mut player = many_tubes(4);
    for _ in 1..1000 {
        player.line("! operator put t001 0 0 60 a");
    }
    player.play("! rules t* max_reserved=1\n! rules * expire=1h\n+0\n+0\n! rules t*");
    assert_eq!(tubes_with(&player, 1), 599 - 249);
}

#[test]
fn a_tube_keeps_its_previous_rules_until_it_is_reached() {
    many_tubes(2).play(
        "! rules * max_reserved=1
         ! level 3
         ! operator put t599 0 0 60 b = inserted 600
         1 watch t599 = 1 WATCHING 2
         1 reserve = 1 RESERVED 599 a
         1 reserve = 1 waits
         ! rules *
         2 use z = 2 USING z
         +0 = 1 RESERVED 600 b",
    );
}

#[test]
fn a_second_change_completes_the_first() {
    let mut player = many_tubes(3);
    player.play("! rules * max_reserved=1\n! rules t001 max_reserved=2");
    assert_eq!([1, 2].map(|max| tubes_with(&player, max)), [599, 1]);
}

#[test]
fn a_removed_rule_counts_until_the_last_tube_has_lost_it() {
    let mut player = many_tubes(2);
    player.play("! rules * max_jobs=1\n! level 3\n! rules *");
    assert!(player.queue.has_rule(|rules| rules.max_jobs().is_some()));
    player.play("+0\n+0");
    assert!(!player.queue.has_rule(|rules| rules.max_jobs().is_some()));
}
