//! Ops of clients that are restricted to some tubes.

use beanpole_protocol::TubePattern;

use super::play;
use crate::{Action, JobCommand, JobId, Wait};

#[test]
fn a_scoped_command_does_not_find_a_job_that_has_left_its_tubes() {
    for (command, reply) in [
        (JobCommand::Delete, "1 DELETED"),
        (JobCommand::Reserve, "1 RESERVED 1 a"),
        (JobCommand::Kick, "1 KICKED"),
    ] {
        let tubes = ["default", "mail.*"].map(|text| TubePattern::new(text).expect("a pattern"));
        let action = Action::Scoped { command, job: JobId(1), tubes: tubes.into() };
        let mut player = play(
            "1 put 0 60 60 a = 1 INSERTED 1
             ! operator move 1 failed = 1 of 1",
        );
        assert_eq!(player.ask(1, action.clone()), "1 NOT_FOUND");
        player.play("! operator move 1 mail.eu = 1 of 1");
        assert_eq!(player.ask(1, action), reply);
    }
}

#[test]
fn a_reserve_that_ignores_default_never_gets_a_job_from_it() {
    let reserve = || Action::ReserveIgnoringDefault { wait: Wait::Forever, half_closed: false };
    let mut player = play("1 put 0 0 60 a = 1 INSERTED 1");
    assert_eq!(player.ask(2, reserve()), "2 TIMED_OUT");
    player.play("2 watch mail = 2 WATCHING 2");
    player.ask(2, reserve());
    player.play(
        "1 put 0 0 60 b = 1 INSERTED 2
         1 use mail = 1 USING mail
         1 put 0 0 60 c = 1 INSERTED 3, 2 RESERVED 3 c",
    );
}
