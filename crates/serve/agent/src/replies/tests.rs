//! The order and the sources of a connection's replies.

use beanpole_client::End;
use futures_util::future::{BoxFuture, pending, ready};

use super::*;

type Reply = BoxFuture<'static, Result<Bytes, ClientError>>;

const TIMED: Command = Command::ReserveWithTimeout(600);

fn answered(reply: Bytes) -> Source<Reply> {
    Source::Session(ready(Ok(reply)).boxed())
}

fn put(bytes: usize) -> Command {
    Command::Put { priority: 0, delay: 0, ttr: 1, body: vec![0; bytes].into() }
}

fn replies_of(commands: impl IntoIterator<Item = (Command, Source<Reply>)>) -> Replies<Reply> {
    let mut replies = Replies::new();
    for (command, source) in commands {
        replies.push(Request::Command(command), source);
    }
    replies
}

/// Commands that a member has not answered: (p)ut, (r)eserve, (d)elete and (s)tats.
fn unanswered(letters: &str) -> Replies<Reply> {
    let command = |letter| match letter {
        'p' => put(1),
        'r' => Command::Reserve,
        'd' => Command::Delete(1),
        _ => Command::Stats,
    };
    replies_of(letters.chars().map(|it| (command(it), Source::Session(pending().boxed()))))
}

fn take(replies: &mut Replies<Reply>) -> Option<Bytes> {
    replies.take().expect("the session has not ended").map(|it| it.reply)
}

#[tokio::test]
async fn each_end_of_a_wait_has_its_reply_and_leaves_the_reserves_of_members_alone() {
    type Ending = fn(&mut Replies<Reply>);
    let cases: [(Ending, _, _); 5] = [
        (|_| (), None, None),
        (|it| it.end_wait(false), None, Some(TIMED_OUT)),
        (|it| it.end_wait(true), Some(TIMED_OUT), Some(TIMED_OUT)),
        (Replies::warn_of_deadline, Some(DEADLINE_SOON), Some(DEADLINE_SOON)),
        (Replies::prompt, Some(DEADLINE_SOON), Some(TIMED_OUT)),
    ];
    for (end, untimed, timed) in cases {
        for (mut replies, expected) in [
            (replies_of([(Command::Reserve, Source::Withheld)]), untimed),
            (replies_of([(TIMED, Source::Withheld)]), timed),
            (unanswered("r"), None),
        ] {
            end(&mut replies);
            assert_eq!(take(&mut replies), expected);
        }
    }
}

#[tokio::test]
async fn a_withheld_reserve_blocks_later_commands_until_its_timeout() {
    let mut replies = replies_of([(Command::ReserveWithTimeout(0), Source::Withheld)]);
    assert!(replies.has_reserve() && !replies.may_bring_job() && !replies.has_room());
    assert_eq!(replies.next().await.unwrap().unwrap().reply, TIMED_OUT);
    assert!(replies.is_empty() && replies.has_room());
}

#[test]
fn only_a_last_reserve_that_was_cancelled_without_a_job_goes_on_waiting() {
    for reply in [TIMED_OUT, DEADLINE_SOON, "RESERVED 1 1\r\nx\r\n".into()] {
        for (is_cancelled, is_last) in [(false, false), (false, true), (true, false), (true, true)]
        {
            let mut replies = replies_of([(TIMED, answered(reply.clone()))]);
            if !is_last {
                replies.push(Request::Command(put(1)), answered(Bytes::new()));
            }
            replies.cancelled_at = is_cancelled.then_some(Duration::ZERO);
            assert!(replies.may_bring_job());
            let waits = is_cancelled && is_last && reply == TIMED_OUT;
            assert_eq!(take(&mut replies), (!waits).then(|| reply.clone()));
            assert_eq!(replies.is_withholding(), waits);
        }
    }
}

#[test]
fn a_known_reply_overtakes_no_other_and_the_end_of_the_session_is_passed_on() {
    let mut replies = unanswered("s");
    replies.push(Request::Command(TIMED), Source::Known(TIMED_OUT));
    assert_eq!(take(&mut replies), None);
    let lapsed = Source::Session(ready(Err(End::Lapsed.into())).boxed());
    assert!(replies_of([(TIMED, lapsed)]).take().is_err());
}

#[test]
fn a_single_put_is_told_from_a_batch() {
    for (commands, as_they_are, with_another_put) in [
        ("", false, true),
        ("s", false, true),
        ("p", true, false),
        ("sp", true, false),
        ("ps", false, false),
        ("pp", false, false),
    ] {
        let replies = unanswered(commands);
        assert_eq!(replies.ends_with_only_put(None), as_they_are, "{commands}");
        assert_eq!(replies.ends_with_only_put(Some(&put(1))), with_another_put, "{commands}");
    }
}

#[test]
fn changes_are_completed_up_to_the_first_reserve() {
    for (commands, count) in [("", 0), ("s", 0), ("sp", 2), ("psds", 3), ("prd", 1), ("rp", 0)] {
        assert_eq!(unanswered(commands).count_until_last_change(), count, "{commands}");
    }
}

#[test]
fn commands_and_their_bodies_are_bounded() {
    assert!(unanswered(&"s".repeat(PENDING_MAX - 1)).has_room());
    assert!(!unanswered(&"s".repeat(PENDING_MAX)).has_room());
    for (bytes, kept) in [(BODY_BYTES_MAX, BODY_BYTES_MAX), (BODY_BYTES_MAX + 1, 0)] {
        assert_eq!(replies_of([(put(bytes), answered(Bytes::new()))]).first(), Some(&put(kept)));
    }
}
