//! Delays and expiries while the leader holds them.

use std::time::Duration;

use super::play;
use crate::*;

#[test]
fn a_held_delay_fires_when_workers_have_taken_the_ready_jobs_and_other_timers_go_on() {
    let mut player = play(
        "! level 8
         1 put 0 1 60 a = 1 INSERTED 1
         1 put 0 1 60 b = 1 INSERTED 2
         1 put 0 1 60 c = 1 INSERTED 3
         1 use other = 1 USING other
         1 put 0 2 1 d = 1 INSERTED 4
         ! hold 1
         +999
         ? stats-tube default current-jobs-ready = 0
         +1
         ? stats-tube default current-jobs-ready = 1
         +1000
         ? stats-tube default current-jobs-ready = 1
         ? stats-tube other current-jobs-ready = 1
         3 reserve-job 4 = 3 RESERVED 4 d
         +1000
         ? stats-tube other current-jobs-ready = 1",
    );
    assert!(player.queue.holds_timers() && !player.queue.work_pending());
    player.play("2 reserve = 2 RESERVED 1 a");
    assert!(player.queue.work_pending());
    player.restore();
    player.play(
        "2 reserve = 2 RESERVED 2 b
         +0
         ? stats-tube default current-jobs-delayed = 0",
    );
}

#[test]
fn a_held_expiry_fires_only_for_a_short_dead_letter_tube_or_few_buried_jobs() {
    for (rules, tube, state) in [("", "default", "buried"), (" failed_to=dead", "dead", "ready")] {
        play(&format!(
            "! level 8
             ! rules default expire=1s{rules}
             1 put 0 0 60 a = 1 INSERTED 1
             1 put 0 0 60 b = 1 INSERTED 2
             1 put 0 0 60 c = 1 INSERTED 3
             1 put 0 0 60 d = 1 INSERTED 4
             1 put 0 0 60 e = 1 INSERTED 5
             ! hold 2
             +1000
             ? stats-tube default current-jobs-ready = 3
             ? stats-tube {tube} current-jobs-{state} = 2
             1 delete 1 = 1 DELETED
             +0
             ? stats-tube default current-jobs-ready = 2
             ! hold off
             ? stats-tube {tube} current-jobs-{state} = 4"
        ));
    }
}

#[test]
fn a_held_delay_is_late_from_its_deadline_and_an_expiry_from_the_first_entry_that_has_left_it() {
    for (jobs, seconds) in [
        ("1 put 0 1 60 b = 1 INSERTED 3\n+100000", 99 + 61),
        ("+100000\n! rules default expire=1s\n+0", 61),
    ] {
        let mut player = play(&format!(
            "! level 8
             1 put 0 0 60 a = 1 INSERTED 1
             1 put 0 0 60 a = 1 INSERTED 2
             ! hold 1
             {jobs}"
        ));
        let later = player.now.after(Duration::from_secs(61));
        assert_eq!(player.queue.timer_lateness(later), Duration::from_secs(seconds));
        player.play("! hold off");
        assert_eq!(player.queue.timer_lateness(later), Duration::ZERO);
    }
}

#[test]
fn a_long_kick_ends_early_during_a_hold() {
    let mut player = play("! level 8");
    (0..2 * WORK_QUOTA_JOBS).for_each(|_| drop(player.line("1 put 0 3600 60 a")));
    player.play(&format!(
        "! hold 1
         1 kick 1 = 1 KICKED 1
         1 kick 100000 = 1 waits
         +0 = 1 KICKED {WORK_QUOTA_JOBS}"
    ));
}

#[test]
fn timers_are_held_only_from_level_8() {
    assert_eq!(play("! level 7").queue.timer_hold(), None);
    assert_eq!(play("! level 8").queue.timer_hold().map(|part| part.level()), Some(Level(8)));
}
