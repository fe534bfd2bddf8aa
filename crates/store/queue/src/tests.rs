//! Facts about the queue, as transcripts, and random runs.
//!
//! A transcript is played on one member at a time, at first on member 1. Its lines are
//!
//! - `3 put 10 0 60 body = 3 INSERTED 1, 4 RESERVED 1 body`: connection 3 asks, and what comes of
//!   it, all outcomes in order;
//! - `+2500 = 4 TIMED_OUT`: so many milliseconds go by;
//! - `! open = ...`: the member begins a new incarnation, `! open 2000` leaves the earlier ones a
//!   grace in
//!   milliseconds;
//! - `! end`, `! silent`, `! heard`, `! detach-sessions` and `! remove`: what the log says of the member;
//! - `! level 2`: all members know this level;
//! - `! rules mail max_failures=3 expire=1h`: the rules for a pattern of tubes, set in minute 1000;
//! - `! scheduled mail 1001`: the schedule of a tube has its turn in that minute;
//! - `! limit held 2`: a limit of what is not a job (`tubes`, `watches`, `held`, `sessions`);
//! - `! operator move 1,2 mail = 1 of 2`: an operator changes jobs or tubes, see `script::operator_action`, and
//!   one of two has changed;
//! - `! member 2`: what follows is asked by another member;
//! - `3#7/5 delete 1 = ...`: connection 3 asks as number 7 of its leased session, whose client knows the
//!   outcomes up to 5;
//! - `? stats-job 1 state pri = ready 10`: a read of the named statistics.
//!
//! After each line the invariants are checked. Words that beanstalkd does not have are explained at
//! [`script::action`].

mod bulk;
mod bytes;
mod checkpoints;
mod cold;
mod commands;
mod deliveries;
mod delivery;
mod delivery_model;
mod early;
mod expiry;
mod failed;
mod golden;
mod held_timers;
mod holding;
mod inheritance;
mod keys;
mod leased;
mod ledger;
mod levels;
mod limits;
mod members;
mod operator;
mod overrun;
mod pauses;
mod preconditions;
mod random;
mod remains;
mod rollout;
mod rules;
mod rules_model;
mod running_digest;
mod schedule_cost;
mod scope;
mod script;
mod sessions;
mod silence;
mod tables;
mod timers;
mod transfers;
mod tubes;
mod unreadable;
mod unreceived;
mod walk;

use script::Player;

/// Plays a transcript on a new queue.
fn play(transcript: &str) -> Player {
    let mut player = Player::new();
    player.play(transcript);
    player
}
