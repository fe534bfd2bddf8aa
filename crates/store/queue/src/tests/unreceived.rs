//! Reservations that reach no worker, and sessions whose opening was lost.

use beanpole_protocol::trunk::ANSWERED_OPEN_IF_LOST;

use super::play;
use crate::{ColdInMemory, Queue, Record};

#[test]
fn only_the_jobs_that_a_worker_has_received_fail_with_it() {
    let mut player = play(
        "! level 4
         ! rules default max_failures=1
         1 put 0 0 60 a = 1 INSERTED 1
         1 put 0 0 60 b = 1 INSERTED 2
         2 reserve = 2 RESERVED 1 a
         2 reserve = 2 RESERVED 2 b
         2 reserve = 2 waits",
    );
    let from = player.queue.next_reservation();
    player.play(&format!(
        "1 put 0 0 60 c = 1 INSERTED 3, 2 RESERVED 3 c
         2 reserve = 2 waits
         3 reserve = 3 waits
         2 end 2 2 9 from={from} = 3 RESERVED 2 b
         ? stats-job 1 state reserves timeouts = buried 1 1
         ? stats-job 2 state reserves timeouts = reserved 1 0
         ? stats-job 3 state reserves timeouts = ready 0 0"
    ));
}

#[test]
fn a_session_cannot_withdraw_the_reservation_of_another() {
    play(
        "! level 4
         1 put 0 0 60 a = 1 INSERTED 1
         2 reserve = 2 RESERVED 1 a
         1 end 1 from=0
         7 end 1 from=0
         ? stats-job 1 state reserves = reserved 1",
    );
}

#[test]
fn a_half_closed_client_counts_as_in_beanstalkd_unless_the_tube_counts_failures() {
    play(
        "! level 4
         1 put 0 0 60 a = 1 INSERTED 1
         2 reserve = 2 RESERVED 1 a
         2 end 1 half-closed
         ? stats-job 1 state reserves = ready 1
         ! rules default backoff=1m
         3 reserve = 3 RESERVED 1 a
         3 end 1 half-closed
         ? stats-job 1 state reserves timeouts = ready 1 0",
    );
}

#[test]
fn a_leased_session_withdraws_the_jobs_of_its_unanswered_commands() {
    play(
        "! level 4
         ! rules default max_failures=1
         1 put 0 0 60 a = 1 INSERTED 1
         2 open token 9000 = 2 opened turn 0 last 0 waiting -
         2#1 reserve = 2 RESERVED 1 a
         2#2 reserve = 2 waits
         1 put 0 0 60 b = 1 INSERTED 2, 2 RESERVED 2 b
         2 end after=1 = 2 closed
         ? stats-job 1 state reserves timeouts = buried 1 1
         ? stats-job 2 state reserves timeouts = ready 0 0",
    );
}

#[test]
fn a_reservation_that_expired_before_its_reply_arrived_is_uncounted_once() {
    for (level, reserves) in [(3, 2), (4, 1)] {
        play(&format!(
            "! level {level}
             1 put 0 0 2 a = 1 INSERTED 1
             2 open token 9000 = 2 opened turn 0 last 0 waiting -
             2#1 reserve = 2 RESERVED 1 a
             2 detach
             +2000
             1 reserve = 1 RESERVED 1 a
             3 resume token 9000 0 = 3 resumed turn 0 last 1 waiting - 1:Gone
             4 resume token 9000 0 = 4 resumed turn 0 last 1 waiting - 1:Gone, 3 detached
             ? stats-job 1 reserves = {reserves}"
        ));
    }
}

#[test]
fn after_an_outage_waiters_get_jobs_only_when_their_member_is_heard_again() {
    let waiting = "1 put 0 1 60 a = 1 INSERTED 1
                   2 reserve = 2 waits";
    play(&format!("! level 3\n{waiting}\n! away 5000 = 2 RESERVED 1 a"));
    play(&format!("! level 4\n{waiting}\n! away 5000\n! heard = 2 RESERVED 1 a"));
    play(&format!("! level 4\n{waiting}\n! away 5000\n! open\n? stats-job 1 reserves = 0"));
}

#[test]
fn the_reservations_of_a_mover_are_neither_attempts_nor_failures() {
    for (level, expected) in [(3, "buried 1 1"), (4, "ready 0 0")] {
        play(&format!(
            "! level {level}
             ! rules default max_failures=1
             1 put 0 0 1 a = 1 INSERTED 1
             1 put 0 0 60 b = 1 INSERTED 2
             2 watch beanpole-move = 2 WATCHING 2
             2 ignore default = 2 WATCHING 1
             2 reserve-job 1 = 2 RESERVED 1 a
             2 reserve-job 2 = 2 RESERVED 2 b
             +1000
             2 leave
             ? stats-job 1 state reserves timeouts = {expected}
             ? stats-job 2 state reserves timeouts = {expected}"
        ));
    }
}

#[test]
fn a_worker_that_watches_every_tube_is_no_mover() {
    play(
        "! level 4
         ! rules default max_failures=1
         1 put 0 0 60 a = 1 INSERTED 1
         1 watch beanpole-move = 1 WATCHING 2
         1 reserve = 1 RESERVED 1 a
         1 leave
         ? stats-job 1 state reserves = buried 1
         2 watch beanpole-move = 2 WATCHING 2
         2 ignore default = 2 WATCHING 1
         2 reserve-job 1 = 2 RESERVED 1 a
         2 end 1
         ? stats-job 1 reserves = 1",
    );
}

/// A session with the token `expired` that applies a put, and then times out.
const EXPIRY: &str = "1 open expired 1000 = 1 opened turn 0 last 0 waiting -
                      1#1 put 0 0 60 a = 1 INSERTED 1
                      1 detach
                      +1000";

fn inquiry(token: &str, is_opened: bool) -> String {
    let outcome = if is_opened { "opened turn 0 last 0 waiting -" } else { "NOT_FOUND" };
    format!("9 resume {token} 1000 {ANSWERED_OPEN_IF_LOST} = 9 {outcome}")
}

#[test]
fn a_lost_session_is_opened_on_request_but_an_expired_one_is_not() {
    let mut player = play(&format!("! level 4\n{EXPIRY}"));
    player.restore();
    player.play(&inquiry("expired", false));
    player.play("9 resume lost 1000 0 = 9 NOT_FOUND");
    player.play(&inquiry("lost", true));
}

#[test]
fn a_delayed_opening_does_not_make_an_expired_session_resumable() {
    let mut player = play(&format!("! level 4\n{EXPIRY}"));
    player.play("2 open expired 1000 = 2 opened turn 0 last 0 waiting -");
    player.play("9 resume expired 1000 1 = 9 NOT_FOUND");
    player.play(&inquiry("expired", false));
}

#[test]
fn no_session_is_opened_on_request_while_expiries_may_be_unrecorded() {
    let mut player = play(&format!("! level 3\n{EXPIRY}"));
    player.play(&inquiry("lost", false));
    player.play(&format!("! level 4\n{}", inquiry("expired", false)));
    player.play(&format!("+300000\n{}", inquiry("lost", true)));
    // A queue that is rebuilt from a backup has dropped the sessions.
    let records = player.queue.records().filter(|it| !matches!(it, Record::ExpiredSessions(_)));
    player.queue = Queue::restore(records, Box::new(ColdInMemory::default())).expect("it is sound");
    player.play(&inquiry("other", false));
}
