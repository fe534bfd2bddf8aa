//! What operators do with jobs and tubes.

use super::play;

#[test]
fn moved_jobs_are_new_in_their_tube_and_otherwise_as_they_were() {
    play(
        "1 put 7 0 60 ready = 1 INSERTED 1
         1 put 8 30 61 delayed = 1 INSERTED 2
         1 put 9 0 62 buried = 1 INSERTED 3
         1 reserve-job 3 = 1 RESERVED 3 buried
         1 bury 3 9 = 1 BURIED
         1 put 1 0 60 held = 1 INSERTED 4
         1 reserve = 1 RESERVED 4 held
         +10000
         ! operator move 1,2,3,4,5 mail = 3 of 5
         ! operator move 1 mail = 0 of 1
         ? stats-tube mail current-jobs-ready current-jobs-delayed current-jobs-buried total-jobs = 1 1 1 3
         ? stats-tube default current-jobs-reserved total-jobs cmd-delete = 1 4 0
         ? stats-job 1 state pri ttr age = ready 7 60 0
         ? stats-job 2 state pri delay time-left = delayed 8 30 20
         ? stats-job 3 state pri buries reserves = buried 9 1 1
         ? list-tubes = default mail
         ? stats cmd-put cmd-bury total-jobs current-workers = 4 1 4 1
         2 watch mail = 2 WATCHING 2
         2 reserve = 2 RESERVED 1 ready
         2 reserve = 2 waits
         +20000 = 2 RESERVED 2 delayed",
    );
}

#[test]
fn moved_job_has_all_its_tries_again() {
    play(
        "1 put 0 0 1 x = 1 INSERTED 1
         1 reserve-with-timeout 0 = 1 RESERVED 1 x
         +1000
         ? stats-job 1 state timeouts = ready 1
         ! operator move 1 mail = 1 of 1
         ? stats-job 1 timeouts reserves = 0 1",
    );
}

#[test]
fn whoever_waits_gets_a_job_that_operators_bring() {
    play(
        "1 watch mail = 1 WATCHING 2
         1 ignore default = 1 WATCHING 1
         2 put 0 0 60 a = 2 INSERTED 1
         2 put 0 60 60 b = 2 INSERTED 2
         1 reserve = 1 waits
         ! operator move 1,2 mail = 2 of 2, 1 RESERVED 1 a
         1 reserve = 1 waits
         ! operator kick 2 = 1 of 1, 1 RESERVED 2 b
         ? stats-job 2 kicks = 1
         1 reserve = 1 waits
         ! operator copy 1,2 mail = 0 of 2
         ! operator put mail 0 0 60 c = inserted 3, 1 RESERVED 3 c",
    );
}

#[test]
fn copies_are_new_jobs() {
    play(
        "1 put 5 0 60 a = 1 INSERTED 1
         1 put 6 30 60 b = 1 INSERTED 2
         1 put 7 0 60 c = 1 INSERTED 3
         ! operator bury 3 = 1 of 1
         ! operator copy 1,2,3 mail = 3 of 3
         ? stats-job 4 state pri tube = ready 5 tubename(\"mail\")
         ? stats-job 5 state pri time-left = delayed 6 30
         ? stats-job 6 state pri buries = buried 7 0
         ? peek 6 = FOUND 6 c
         ? stats-job 1 state = ready
         ? stats cmd-put total-jobs current-producers = 3 6 1",
    );
}

#[test]
fn copies_do_not_wait_a_second_time() {
    play(
        "1 put 5 10 60 a = 1 INSERTED 1
         1 put 5 30 60 b = 1 INSERTED 2
         +10000
         ! operator copy 1,2 mail = 2 of 2
         ? stats-job 3 state delay = ready 10
         ? stats-job 4 state time-left = delayed 20",
    );
}

#[test]
fn job_is_replaced_unless_somebody_works_on_it() {
    play(
        "1 use mail = 1 USING mail
         1 put 5 0 60 a = 1 INSERTED 1
         1 use default = 1 USING default
         ! operator put mail 5 0 60 b 1 = inserted 2
         ? peek 1 = NOT_FOUND
         ? stats-tube mail cmd-delete total-jobs = 0 2
         ! operator put mail 5 0 60 c 1 = 0 of 1
         1 reserve-job 2 = 1 RESERVED 2 b
         ! operator put other 5 0 60 c 2 = 0 of 1
         ? list-tubes = default mail",
    );
}

#[test]
fn jobs_are_deleted_kicked_and_buried_by_their_states() {
    play(
        "1 put 5 0 60 a = 1 INSERTED 1
         1 put 5 30 60 b = 1 INSERTED 2
         ! operator kick 1,2 = 1 of 2
         ! operator bury 1,2 = 2 of 2
         ! operator bury 1 = 0 of 1
         ? stats-job 1 state buries = buried 1
         ! operator delete 1,2,3 = 2 of 3
         ? stats cmd-delete cmd-bury cmd-kick = 0 0 0",
    );
}

#[test]
fn without_room_for_the_tube_nothing_changes() {
    play(
        "1 put 5 0 60 a = 1 INSERTED 1
         ! limit tubes 0
         ! operator move 1 mail = no room
         ! operator copy 1 mail = no room
         ! operator put mail 0 0 60 b 1 = no room
         ? stats-job 1 state = ready
         ? stats total-jobs = 1",
    );
}

#[test]
fn operators_pause_tubes_and_end_pauses() {
    play(
        "1 put 5 0 60 a = 1 INSERTED 1
         ! operator pause 60 default other = 1 of 2
         ? stats-tube default pause cmd-pause-tube = 60 0
         1 reserve = 1 waits
         ! operator pause 0 default = 1 of 1, 1 RESERVED 1 a
         ! operator pause 0 default = 0 of 1",
    );
}
