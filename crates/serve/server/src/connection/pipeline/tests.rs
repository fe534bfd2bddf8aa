use super::pending::Pending;
use super::reading::LIST_BEGINS;
use super::*;
use beanpole_protocol::{Command, TubeName};

#[test]
fn memory_is_counted_during_a_burst_and_freed_after_it() {
    let mut pipeline = Pipeline::new(ConnectionNumber(1));
    let local = LocalCounters::new();
    let before = pipeline.held_bytes(0);
    for id in 0..PENDING_MAX as u64 {
        assert!(take(&mut pipeline, Command::Delete(id)).is_some());
    }
    assert!(pipeline.is_full(false));
    let during = pipeline.held_bytes(0);
    assert!(during >= (PENDING_MAX * size_of::<Pending>()) as u64, "{during} bytes");
    for _ in 0..PENDING_MAX {
        assert_eq!(pipeline.outcome(Reply::Deleted.into(), &local), []);
    }
    pipeline.sent(pipeline.output().len());
    assert!(pipeline.is_idle());
    let kept = pipeline.held_bytes(0) - before;
    assert!(kept <= OUTPUT_BYTES_KEPT_MAX as u64, "{kept} bytes");
    assert!(pipeline.pending.capacity() <= PENDING_KEPT_MAX);
}

#[test]
fn a_channel_keeps_no_memory_of_a_large_reply() {
    let mut pipeline = Pipeline::new(ConnectionNumber(1));
    pipeline.output.extend_from_slice(&vec![0; 1 << 20]);
    let (output, _) = pipeline.take_output();
    assert!(output.freeze().is_unique());
}

fn take(pipeline: &mut Pipeline, command: Command) -> Option<Op> {
    pipeline.op(command.name(), command.try_into().expect("it is a change"), None, false)
}

#[test]
fn the_session_ends_once_and_after_the_ops_under_way() {
    let mut pipeline = Pipeline::new(ConnectionNumber(1));
    assert_eq!(pipeline.end_early(Action::Close), None, "there is no session yet");
    take(&mut pipeline, Command::Delete(1)).expect("it goes at once");
    assert_eq!(pipeline.end_early(Action::Close).map(|op| op.action), Some(Action::Close));
    assert_eq!((pipeline.end_early(Action::Close), pipeline.end(Action::Close)), (None, None));
}

#[test]
fn a_reserve_ends_with_its_connection_if_it_is_the_last_command() {
    let mut pipeline = Pipeline::new(ConnectionNumber(1));
    take(&mut pipeline, Command::Reserve).expect("it goes at once");
    assert_eq!(pipeline.end_early(Action::Close), None, "after `quit` it may wait");
    assert_eq!(
        pipeline.half_close().map(|op| op.action),
        Some(Action::StopWaiting),
        "it may begin to wait"
    );
    assert_eq!(pipeline.end_early(Action::Close).map(|op| op.action), Some(Action::Close));
    let local = LocalCounters::new();
    assert_eq!(pipeline.outcome(Outcome::Waiting, &local), [], "what ends it was sent");
    assert_eq!(pipeline.outcome(Reply::TimedOut.into(), &local), []);
    assert_eq!(pipeline.output(), b"TIMED_OUT\r\n");
}

#[test]
fn the_session_does_not_end_before_ops_that_may_be_sent_again() {
    let mut pipeline = Pipeline::new(ConnectionNumber(1));
    take(&mut pipeline, Command::Reserve).expect("it goes at once");
    take(&mut pipeline, Command::Delete(1)).expect("it goes at once");
    pipeline.half_close();
    assert_eq!(pipeline.end_early(Action::Close), None);
    let mut pipeline = Pipeline::new(ConnectionNumber(2));
    take(&mut pipeline, Command::Kick(5000)).expect("it goes at once");
    pipeline.half_close();
    assert_eq!(pipeline.end_early(Action::Close), None);
    assert_eq!(pipeline.end(Action::Close).map(|op| op.action), Some(Action::Close), "it is gone");
}

#[test]
fn a_reply_that_has_begun_is_not_repeated() {
    for sent in 0..=LIST_BEGINS.len() {
        let mut pipeline = Pipeline::new(ConnectionNumber(1));
        pipeline.read(Command::ListTubes);
        pipeline.begin_list();
        assert!(pipeline.output().is_empty(), "its client may have more to say");
        pipeline.half_close();
        pipeline.begin_list();
        pipeline.begin_list();
        assert_eq!(pipeline.output(), LIST_BEGINS);
        pipeline.sent(sent);
        let begun = pipeline.take_back_beginning();
        pipeline.push_reply(0, &Reply::Ok("---\n".into()));
        pipeline.output.advance(begun);
        assert_eq!(pipeline.output(), &b"OK 4\r\n---\n\r\n"[sent..]);
    }
}

#[test]
fn a_tube_that_is_named_again_needs_no_op() {
    let mut pipeline = Pipeline::new(ConnectionNumber(1));
    let local = LocalCounters::new();
    let tube = |name: &str| TubeName::new(name.as_bytes()).expect("a valid name");
    let uses = |name| Action::Use { tube: tube(name) };
    let watch = |name| Action::Watch { tube: tube(name) };
    let told = |pipeline: &Pipeline, action| pipeline.repeated(&action);
    assert_eq!(told(&pipeline, uses("default")), Some(Reply::Using(tube("default"))));
    assert_eq!(told(&pipeline, watch("default")), Some(Reply::Watching(1)));
    take(&mut pipeline, Command::Use(tube("mail"))).expect("it goes at once");
    assert_eq!(told(&pipeline, uses("mail")), None, "it may be refused");
    assert_eq!(told(&pipeline, uses("default")), None);
    pipeline.outcome(Reply::Using(tube("mail")).into(), &local);
    assert_eq!(told(&pipeline, uses("mail")), Some(Reply::Using(tube("mail"))));
    take(&mut pipeline, Command::Watch(tube("mail"))).expect("it goes at once");
    pipeline.outcome(Reply::Watching(2).into(), &local);
    assert_eq!(told(&pipeline, watch("mail")), Some(Reply::Watching(2)));
    take(&mut pipeline, Command::Ignore(tube("mail"))).expect("it goes at once");
    assert_eq!(told(&pipeline, watch("mail")), None);
    pipeline.outcome(Reply::Watching(1).into(), &local);
    assert_eq!(told(&pipeline, watch("mail")), None);
}

#[test]
fn a_tube_that_was_named_among_other_commands_is_not_known() {
    let mut pipeline = Pipeline::new(ConnectionNumber(1));
    let local = LocalCounters::new();
    let tube = |name: &str| TubeName::new(name.as_bytes()).expect("a valid name");
    take(&mut pipeline, Command::Use(tube("a"))).expect("it goes at once");
    take(&mut pipeline, Command::Use(tube("b"))).expect("it goes at once");
    pipeline.outcome(Reply::Using(tube("a")).into(), &local);
    pipeline.outcome(Reply::Using(tube("b")).into(), &local);
    for name in ["a", "b", "default"] {
        assert_eq!(pipeline.repeated(&Action::Use { tube: tube(name) }), None, "{name}");
    }
}

#[test]
fn a_poll_that_finds_nothing_locally_is_no_op() {
    let mut pipeline = Pipeline::new(ConnectionNumber(1));
    let poll = Command::ReserveWithTimeout(0).try_into().expect("it is a change");
    assert_eq!(pipeline.op(CommandName::ReserveWithTimeout, poll, None, true), None);
    assert_eq!(pipeline.ask_reads(), Some((ReadId(1), beanpole_raft::Scope::NOTHING)));
    assert_eq!(pipeline.ask_reads(), None, "it was asked");
    assert_eq!(take(&mut pipeline, Command::Delete(1)), None, "it comes after the poll");
    assert_eq!(pipeline.end_early(Action::Close), None, "the session is still needed");
}

#[test]
fn a_worker_gets_no_reply_for_giving_up_its_overdue_jobs() {
    let (mut pipeline, local) = (Pipeline::new(ConnectionNumber(1)), LocalCounters::new());
    assert!(pipeline.give_up_overdue().is_some());
    assert_eq!(pipeline.give_up_overdue(), None, "one is in flight");
    take(&mut pipeline, Command::Delete(1)).expect("it goes at once");
    pipeline.outcome(Reply::NotFound.into(), &local);
    assert_eq!(pipeline.give_up_overdue(), None, "its outcome would be taken for the delete's");
    pipeline.outcome(Reply::Deleted.into(), &local);
    assert_eq!(pipeline.output(), b"DELETED\r\n");
}
