//! A failover loses commands that were answered early.

use beanpole_protocol::trunk::{ANSWERED_OPEN_IF_LOST, EARLY_REPLIES_MAX};

use super::*;

fn tube(name: &str) -> TubeName {
    TubeName::new(name.as_bytes()).expect("a valid name")
}

/// A session whose commands 1 to 3 have changed its tubes, and whose put is unanswered.
fn with_put_under_way() -> SessionCore {
    let mut core = attached();
    for command in
        [Command::Use(tube("a")), Command::Watch(tube("w")), Command::Use(tube("b")), put(1)]
    {
        core.push(ask(command));
    }
    assert_eq!(sent(&mut core).len(), 4);
    (1..)
        .zip(["USING a", "WATCHING 2", "USING b"])
        .for_each(|(at, text)| reply(&mut core, at, text));
    assert_eq!(replies(&mut core).len(), 3);
    core
}

fn resume(core: &mut SessionCore) {
    core.detach();
    core.attach(CHANNEL, SIZE_MAX);
}

#[test]
fn lost_changes_are_repeated_before_any_other_command_also_across_a_second_move() {
    let mut core = with_put_under_way();
    move_to(&mut core, 3, 1, None, &[]);
    assert_eq!(sent(&mut core), ["5 4 watch w"]);
    reply(&mut core, 5, "WATCHING 2");
    assert_eq!(sent(&mut core), ["6 5 use b"]);
    move_to(&mut core, 5, 1, None, &[]);
    assert_eq!(sent(&mut core), ["7 6 watch w"]);
    move_to(&mut core, 6, 7, None, &[(7, "WATCHING 2")]);
    assert_eq!(sent(&mut core), ["8 7 use b"]);
    reply(&mut core, 8, "USING b");
    assert!(sent(&mut core)[0].starts_with("9 8 put "));
    reply(&mut core, 9, "INSERTED 1");
    assert_eq!(replies(&mut core), ["INSERTED 1"]);
}

#[test]
fn a_session_whose_tubes_cannot_be_restored_sends_no_put() {
    let mut core = with_put_under_way();
    move_to(&mut core, 3, 2, None, &[]);
    assert_eq!(sent(&mut core), ["5 4 use b"]);
    let refusal =
        MemberFrame::Reply { channel: CHANNEL, number: 5, payload: "OUT_OF_MEMORY\r\n".into() };
    assert_eq!(core.receive(refusal), Ok(Event::TubesLost));
    assert_eq!(sent(&mut core), [""; 0]);
}

#[test]
fn a_recent_opening_that_was_lost_is_repeated() {
    let mut core = with_put_under_way();
    resume(&mut core);
    assert!(core.reopen(true));
    core.detach();
    assert!(matches!(core.attach(CHANNEL, SIZE_MAX), ClientFrame::Open { .. }));
    assert_eq!(core.receive(MemberFrame::Opened { channel: CHANNEL }), Ok(Event::Attached));
    assert_eq!(sent(&mut core), ["5 4 use a"]);
}

#[test]
fn only_the_cluster_repeats_an_opening_after_which_a_put_may_have_been_applied() {
    let inquiring = || {
        let mut core = with_put_under_way();
        resume(&mut core);
        assert!(core.reopen(false));
        core.detach();
        let frame = core.attach(CHANNEL, SIZE_MAX);
        assert!(matches!(frame, ClientFrame::Resume { answered: ANSWERED_OPEN_IF_LOST, .. }));
        core
    };
    assert!(!inquiring().reopen(false), "the lease may have run out after the put");
    let mut core = inquiring();
    assert_eq!(core.receive(MemberFrame::Opened { channel: CHANNEL }), Ok(Event::Attached));
    assert_eq!(sent(&mut core), ["5 4 use a"]);
    assert!(!core.is_inquiring());
}

#[test]
fn a_committed_opening_is_never_repeated() {
    let mut core = with_put_under_way();
    reply(&mut core, 4, "INSERTED 1");
    resume(&mut core);
    assert!(!core.reopen(true));

    let mut core = attached();
    for number in 1..=EARLY_REPLIES_MAX as u64 + 1 {
        core.push(ask(Command::Use(tube("a"))));
        sent(&mut core);
        reply(&mut core, number, "USING a");
        replies(&mut core);
    }
    resume(&mut core);
    assert!(!core.reopen(true));
}

#[test]
fn an_empty_poll_is_not_repeated_behind_a_later_command() {
    let mut core = attached();
    for command in
        [Command::ReserveWithTimeout(0), Command::Use(tube("u")), Command::Watch(tube("w"))]
    {
        core.push(ask(command));
    }
    assert_eq!(sent(&mut core).len(), 2);
    move_to(&mut core, 0, 2, None, &[(2, "USING")]);
    assert_eq!(replies(&mut core), ["TIMED_OUT", "USING u"]);
    assert_eq!(sent(&mut core), ["3 2 watch w"]);
}

#[test]
fn reads_do_not_displace_a_change_from_the_journal() {
    let mut core = attached();
    let reads = std::iter::repeat_n(Command::ListTubeUsed, EARLY_REPLIES_MAX);
    for (number, command) in (1..).zip([Command::Use(tube("a"))].into_iter().chain(reads)) {
        core.push(ask(command));
        sent(&mut core);
        reply(&mut core, number, "USING a");
        replies(&mut core);
    }
    move_to(&mut core, EARLY_REPLIES_MAX as u64 + 1, 0, None, &[]);
    assert!(sent(&mut core)[0].ends_with(" use a"));
}
