//! What a proxy's session answers, and what it repeats, when it has lost its member.

use super::*;

const RESERVED: (Command, &str) = (Command::Reserve, "RESERVED 7 1\r\nx");

/// A proxy's session whose commands have got these replies.
fn after(past: &[(Command, &str)]) -> SessionCore {
    let mut core = attached();
    core.enable_predictions();
    for (number, (command, text)) in (1..).zip(past) {
        core.push_or_answer(ask(command.clone()), None);
        sent(&mut core);
        reply(&mut core, number, text);
        replies(&mut core);
    }
    core
}

#[test]
fn a_put_fails_fast_unless_its_session_has_received_a_job() {
    let release = Command::Release { id: 7, priority: 0, delay: 0 };
    for (past, holds) in [
        (vec![], false),
        (vec![(Command::ReserveWithTimeout(0), "TIMED_OUT")], false),
        (vec![RESERVED], true),
        (vec![(Command::ReserveJob(7), RESERVED.1)], true),
        (vec![RESERVED, (Command::Touch(7), "TOUCHED")], true),
        (vec![RESERVED, (Command::Delete(8), "DELETED")], true),
        (vec![RESERVED, (release.clone(), "OUT_OF_MEMORY")], true),
        (vec![RESERVED, (release, "RELEASED")], false),
        (vec![RESERVED, (Command::Bury { id: 7, priority: 0 }, "BURIED")], false),
        (vec![RESERVED, (Command::Delete(7), "NOT_FOUND")], false),
        (vec![RESERVED, RESERVED, (Command::Delete(7), "DELETED")], false),
    ] {
        for (is_sent, refusal) in [(false, "DRAINING"), (true, "INTERNAL_ERROR")] {
            let mut core = after(&past);
            core.push(ask(put(1)));
            if is_sent {
                sent(&mut core);
            }
            core.detach();
            core.fail_fast();
            let has_received = past.iter().any(|(_, reply)| *reply == RESERVED.1);
            assert_eq!(
                replies(&mut core),
                (!has_received).then_some(refusal).as_slice(),
                "{past:?}"
            );
            assert_eq!(!core.held.is_empty(), holds, "{past:?}");
        }
    }
}

#[test]
fn a_put_behind_a_command_that_waits_is_not_refused() {
    let mut core = after(&[]);
    core.detach();
    core.push(ask(Command::Delete(1)));
    core.push(ask(put(1)));
    core.fail_fast();
    move_to(&mut core, 0, 0, None, &[]);
    assert_eq!(sent(&mut core).len(), 2);
}

#[test]
fn only_the_cluster_repeats_an_opening_after_which_a_job_may_have_been_reserved_by_id() {
    for (command, asks_cluster) in [(Command::ReserveJob(7), true), (Command::Reserve, false)] {
        let mut core = after(&[]);
        core.push(ask(command));
        sent(&mut core);
        core.detach();
        core.attach(CHANNEL, SIZE_MAX);
        assert!(core.reopen(false));
        assert_eq!(core.is_inquiring(), asks_cluster);
    }
}

#[test]
fn a_reserve_by_id_is_not_repeated_after_its_ttr() {
    for (peeked, expected) in [("FOUND 7 1\r\nx", "RESERVED 7 1"), ("NOT_FOUND", "INTERNAL_ERROR")]
    {
        let mut core = after(&[]);
        core.push(ask(Command::ReserveJob(7)));
        sent(&mut core);
        move_to(&mut core, 0, 1, None, &[(1, "GONE")]);
        assert_eq!(sent(&mut core), ["1 0 peek 7"]);
        reply(&mut core, 1, peeked);
        assert!(replies(&mut core)[0].starts_with(expected));
    }
}
