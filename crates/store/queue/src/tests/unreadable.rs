//! Jobs that a member gives back, because it cannot read their bodies.

use super::play;

#[test]
fn a_job_that_is_given_back_is_no_attempt_and_lets_the_others_pass() {
    play(
        "9 put 0 0 60 a = 9 INSERTED 1
         9 put 0 0 60 b = 9 INSERTED 2
         1 reserve = 1 RESERVED 1 a
         2 give-back 1
         ? stats-job 1 state = reserved
         1 give-back 1 repeated
         ? stats-job 1 state reserves releases = delayed 0 0
         1 reserve = 1 RESERVED 2 b
         2 reserve = 2 waits
         +4999
         +1 = 2 RESERVED 1 a",
    );
}

#[test]
fn a_wait_behind_a_job_that_is_given_back_ends() {
    play(
        "9 put 0 0 60 a = 9 INSERTED 1
         1 reserve = 1 RESERVED 1 a
         1 reserve = 1 waits
         1 give-back 1 = 1 DEADLINE_SOON
         ? stats-job 1 state = delayed",
    );
}

#[test]
fn a_leased_session_repeats_the_reserve_under_its_number() {
    play(
        "9 put 0 0 60 a = 9 INSERTED 1
         9 put 0 0 60 b = 9 INSERTED 2
         1 open A 10000 = 1 opened turn 0 last 0 waiting -
         1#1 reserve = 1 RESERVED 1 a
         1 give-back 1 repeated
         1#1 reserve = 1 RESERVED 2 b
         1 give-back 2 repeated
         2 resume A 10000 0 = 2 resumed turn 0 last 0 waiting -, 1 detached
         2#1 reserve = 2 waits
         +5000 = 2 RESERVED 1 a
         1 give-back 1 repeated
         2 give-back 1
         3 resume A 10000 0 = 3 resumed turn 1 last 1 waiting - 1:Gone, 2 detached",
    );
}
