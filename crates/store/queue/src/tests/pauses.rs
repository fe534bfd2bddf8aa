//! Pauses that an operator sets.

use super::play;
use crate::*;

#[test]
fn an_operators_pause_survives_the_reconnect_of_the_only_worker() {
    for (before, after, reply) in [(2, 2, "RESERVED 1 a"), (2, 3, "waits"), (3, 3, "waits")] {
        let mut player = play(&format!(
            "! level {before}
             1 watch mail = 1 WATCHING 2
             ! operator pause 4294967295 mail = 1 of 1
             ! level {after}
             1 leave"
        ));
        player.restore();
        player.play(&format!(
            "2 watch mail = 2 WATCHING 2
             3 use mail = 3 USING mail
             3 put 0 0 60 a = 3 INSERTED 1
             2 reserve = 2 {reply}"
        ));
    }
}

#[test]
fn a_clients_pause_ends_with_its_tube() {
    play(
        "1 watch mail = 1 WATCHING 2
         1 pause-tube mail 60 = 1 PAUSED
         ! level 3
         1 pause-tube mail 90 = 1 PAUSED
         1 leave
         ? list-tubes = default",
    );
}

#[test]
fn an_empty_tube_exists_for_as_long_as_an_operator_pauses_it() {
    play(
        "! level 3
         ! operator pause 60 a b = 2 of 2
         ! operator pause 0 a c = 1 of 2
         ? list-tubes = default b
         +60000
         ? list-tubes = default
         ! limit tubes 0
         ! operator pause 60 a = no room",
    );
}

#[test]
fn a_client_can_extend_an_operators_pause_but_not_shorten_it() {
    for (level, left) in [(2, 0), (3, 60)] {
        play(&format!(
            "! level {level}
             ! operator pause 60 default = 1 of 1
             1 pause-tube default 90 = 1 PAUSED
             ? stats-tube default pause-time-left = 90
             1 pause-tube default 0 = 1 PAUSED
             ? stats-tube default pause-time-left = {left}"
        ));
    }
}

#[test]
fn a_backup_keeps_the_pause_of_an_empty_tube() {
    let mut player = play("! level 3\n! operator pause 60 mail = 1 of 1");
    let mut backup = Backup::default();
    player.queue.records().for_each(|record| backup.look(&record));
    let records = backup.head().expect("it has a header").into_iter();
    player.queue = Queue::restore(records, Box::new(ColdInMemory::default())).expect("it is valid");
    player.play("? stats-tube mail pause-time-left = 60");
}

#[test]
fn many_pauses_end_in_slices() {
    let tubes: Vec<_> = (0..=WORK_QUOTA_JOBS).map(|number| format!("t{number}")).collect();
    let mut player = play("! level 3");
    player.line(&format!("! operator pause 1 {}", tubes.join(" ")));
    player.play("+1000\n? limits tubes = 1\n+0\n? limits tubes = 0");
}
