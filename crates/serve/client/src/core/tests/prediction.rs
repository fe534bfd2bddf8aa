//! The session of a proxy answers commands itself, and never acts on other tubes than its user was told.

use beanpole_protocol::trunk::{ANSWERED_OPEN_IN_EPOCH, Offer};
use beanpole_protocol::{CommandDecoder, TubePattern};

use super::*;

fn offer(patterns: &str) -> Offer {
    let patterns: Vec<_> = patterns.split(' ').map(|it| TubePattern::new(it).unwrap()).collect();
    let mut offer = Offer::default();
    (offer.epoch, offer.usable, offer.workable) = (Some(5), patterns.clone(), patterns);
    offer
}

/// A session that was opened with its commands, and has no reply yet.
fn opening() -> SessionCore {
    let mut core = SessionCore::new(token(), 10_000);
    core.enable_predictions();
    let answered = ANSWERED_OPEN_IN_EPOCH + 5;
    let frame =
        ClientFrame::Resume { channel: CHANNEL, token: token(), lease_millis: 10_000, answered };
    assert_eq!(core.open_in_epoch(CHANNEL, SIZE_MAX, 5), Some(frame));
    core
}

fn opened() -> SessionCore {
    let mut core = opening();
    assert_eq!(core.receive(MemberFrame::Opened { channel: CHANNEL }), Ok(Event::Attached));
    core
}

/// Pushes commands, and returns the replies that need no member.
fn say(core: &mut SessionCore, offer: &Offer, commands: &[&str]) -> Vec<String> {
    let mut all = Vec::new();
    for command in commands {
        let mut bytes = format!("{command}\r\n").as_str().into();
        let request = CommandDecoder::new(SIZE_MAX).next_request(&mut bytes).unwrap();
        core.push_or_answer(Ask::of(request).unwrap(), Some(offer));
        all.extend(replies(core));
    }
    all
}

fn postpone(core: &mut SessionCore, number: u64) {
    let later = MemberFrame::Later { channel: CHANNEL, number, millis: 0 };
    assert_eq!(core.receive(later), Ok(Event::PutOff { millis: 0 }));
    core.resend();
}

const PUT: &str = "put 0 0 1 1\r\nx";

#[test]
fn a_web_request_is_sent_in_one_piece() {
    let mut core = opening();
    assert_eq!(say(&mut core, &offer("*"), &["key k", "use a", PUT]), ["KEYED", "USING a"]);
    assert_eq!(sent(&mut core), ["1 0 predicted USING a", "2 0 key k"]);
    assert_eq!(core.unconfirmed(), 2);
}

#[test]
fn forbidden_pipelined_and_failing_changes_are_left_to_the_member() {
    for commands in [&["use b"][..], &["watch b"], &["ignore default"], &[PUT, "use a"]] {
        assert_eq!(say(&mut opened(), &offer("a"), commands), [""; 0], "{commands:?}");
    }
    let mut near_a_limit = offer("*");
    near_a_limit.epoch = None;
    assert_eq!(say(&mut opened(), &near_a_limit, &["use a"]), [""; 0]);
    assert_eq!(say(&mut opened(), &offer("*"), &["use a"; 20]).len(), 16);
}

#[test]
fn commands_behind_a_lost_opening_are_repeated_only_after_a_failed_resume() {
    let mut core = opening();
    say(&mut core, &offer("*"), &["use a", PUT]);
    assert_eq!(sent(&mut core).len(), 2);
    core.detach();
    assert_eq!(core.open_in_epoch(CHANNEL, SIZE_MAX, 5), None);
    assert!(matches!(core.attach(CHANNEL, SIZE_MAX), ClientFrame::Resume { answered: 0, .. }));
    assert!(core.reopen(true));
    core.detach();
    assert!(matches!(core.attach(CHANNEL, SIZE_MAX), ClientFrame::Open { .. }));
    assert_eq!(core.receive(MemberFrame::Opened { channel: CHANNEL }), Ok(Event::Attached));
    assert_eq!(sent(&mut core), ["3 2 use a"]);
    reply(&mut core, 3, "USING a");
    assert_eq!(sent(&mut core), ["4 3 put 0 0 1 1"]);
}

#[test]
fn commands_behind_an_opening_that_was_applied_are_not_repeated() {
    let mut core = opening();
    say(&mut core, &offer("*"), &["use a", "watch b", PUT]);
    assert_eq!(sent(&mut core).len(), 3);
    move_to(&mut core, 0, 3, None, &[(1, "USING"), (2, "WATCHING 2"), (3, "INSERTED 7")]);
    assert_eq!((sent(&mut core).len(), core.unconfirmed()), (0, 0));
    assert_eq!(replies(&mut core), ["INSERTED 7"]);
}

#[test]
fn a_put_behind_a_refused_use_fails_until_the_use_succeeds() {
    let (mut core, offer) = (opened(), offer("*"));
    assert_eq!(say(&mut core, &offer, &["use a", PUT]), ["USING a"]);
    assert_eq!(sent(&mut core).len(), 2);
    postpone(&mut core, 1);
    for (number, expected) in [(1, "1 0 use a"), (3, "3 2 use a")] {
        assert_eq!(sent(&mut core), [expected]);
        reply(&mut core, number, "OUT_OF_MEMORY");
    }
    assert_eq!(sent(&mut core), [""; 0]);
    assert_eq!(replies(&mut core), ["OUT_OF_MEMORY"]);

    say(&mut core, &offer, &["list-tube-used", PUT]);
    assert_eq!(sent(&mut core), ["4 3 list-tube-used"]);
    reply(&mut core, 4, "USING default");
    assert_eq!(replies(&mut core), ["USING a"]);
    assert_eq!(sent(&mut core), ["5 4 use a"]);
    reply(&mut core, 5, "USING a");
    assert_eq!(sent(&mut core), ["6 5 put 0 0 1 1"]);
}

#[test]
fn a_worker_whose_watch_was_refused_reserves_nothing_until_it_turns_to_another_tube() {
    let (mut core, offer) = (opened(), offer("*"));
    let told = say(&mut core, &offer, &["watch a", "ignore default", "reserve"]);
    assert_eq!(told, ["WATCHING 2", "WATCHING 1"]);
    assert_eq!(sent(&mut core).len(), 3);
    move_to(&mut core, 0, 0, None, &[]);
    let exchange = |core: &mut SessionCore, number: u64, command: &str, text: &str| {
        assert_eq!(sent(core), [format!("{number} {} {command}", number - 1)]);
        reply(core, number, text);
    };
    for number in [4, 6] {
        exchange(&mut core, number, "watch a", "UNKNOWN_COMMAND");
        exchange(&mut core, number + 1, "ignore default", "NOT_IGNORED");
    }
    assert_eq!(sent(&mut core), [""; 0]);
    assert_eq!(replies(&mut core), ["UNKNOWN_COMMAND"]);

    say(&mut core, &offer, &["watch b", "ignore a", "reserve"]);
    exchange(&mut core, 8, "watch b", "WATCHING 2");
    assert_eq!(replies(&mut core), ["WATCHING 2"]);
    exchange(&mut core, 9, "ignore a", "WATCHING 2");
    assert_eq!(replies(&mut core), ["WATCHING 1"]);
    exchange(&mut core, 10, "watch b", "WATCHING 2");
    exchange(&mut core, 11, "ignore default", "WATCHING 1");
    assert_eq!(sent(&mut core), ["12 11 reserve"]);
}

#[test]
fn a_forbidden_default_that_a_reserve_has_dropped_is_noticed() {
    let (mut core, offer) = (opened(), offer("a b"));
    say(&mut core, &offer, &["watch a", "reserve-with-timeout 0"]);
    assert_eq!(sent(&mut core).len(), 2);
    reply(&mut core, 1, "WATCHING 2");
    reply(&mut core, 2, "TIMED_OUT");
    assert_eq!(replies(&mut core), ["TIMED_OUT"]);
    assert_eq!(say(&mut core, &offer, &["watch b"]), [""; 0]);
    assert_eq!(sent(&mut core), ["3 2 watch b"]);
    reply(&mut core, 3, "WATCHING 2");
    assert_eq!(replies(&mut core), ["WATCHING 2"]);
    assert_eq!(say(&mut core, &offer, &["list-tubes-watched"]), ["OK 12\r\n---\n- a\n- b\n"]);
}

#[test]
fn a_refused_use_is_remembered_when_the_session_watches_many_tubes() {
    let (mut core, mut offer) = (opened(), offer("*"));
    say(&mut core, &offer, &["use a"]);
    assert_eq!(sent(&mut core).len(), 1);
    reply(&mut core, 1, "OUT_OF_MEMORY");
    offer.epoch = None;
    for number in 2..=70 {
        say(&mut core, &offer, &[&format!("watch w{number}")]);
        assert_eq!(sent(&mut core).len(), 1);
        reply(&mut core, number, &format!("WATCHING {number}"));
        assert_eq!(replies(&mut core).len(), 1);
    }
    say(&mut core, &offer, &[PUT]);
    assert_eq!(sent(&mut core), ["71 70 use a"]);
}

#[test]
fn a_session_that_is_refused_after_it_was_closed_is_over() {
    let mut core = opening();
    core.close();
    assert_eq!(sent(&mut core), ["close"]);
    assert_eq!(core.receive(MemberFrame::Refused { channel: CHANNEL }), Ok(Event::Closed));
}

#[test]
fn a_void_opening_is_repeated_without_a_resume() {
    let mut core = opened();
    say(&mut core, &offer("*"), &["use a", PUT]);
    assert_eq!(sent(&mut core).len(), 2);
    reply(&mut core, 1, "USING a");
    assert_eq!(core.receive(MemberFrame::Moved { channel: CHANNEL }), Ok(Event::Moved));
    assert!(matches!(core.attach(CHANNEL, SIZE_MAX), ClientFrame::Open { .. }));
    assert_eq!(core.receive(MemberFrame::Opened { channel: CHANNEL }), Ok(Event::Attached));
    assert_eq!(sent(&mut core), ["3 2 use a"]);
}
