use std::time::Duration;

use super::*;
use beanpole_queue::{Action, ConnectionNumber, JobId, MemberId, PutKey, Turn};
use beanpole_system::clock::Clock;

const SIGNATURE: Signature = Signature { member: MemberId(1), incarnation: Incarnation(3) };

fn memory() -> Arc<Memory> {
    Arc::new(Memory::new(beanpole_system::memory::BUDGET_FLOOR_BYTES, true))
}

/// A clock that stands still, so that no tick is late.
#[derive(Debug)]
struct Still;

impl Clock for Still {
    fn boot_nanos(&self) -> u64 {
        0
    }

    fn wall_nanos(&self) -> u64 {
        0
    }

    fn boot_id(&self) -> u128 {
        0
    }
}

fn lease() -> Arc<Lease> {
    Arc::new(Lease::new(Arc::new(Still), Duration::from_secs(2)))
}

fn delete(job: u64) -> Op {
    let action = Action::Delete { job: JobId(job) };
    Op::plain(ConnectionNumber(1), Turn(0), action)
}

fn numbers(part: &Part) -> (u64, usize) {
    match part {
        Part::Ops { first, ops, .. } => (first.0, ops.len()),
        _ => (0, 0),
    }
}

fn opened() -> Outbox {
    let outbox = Outbox::new(Arc::new(OwnIncarnation::new(SIGNATURE)), lease(), memory());
    outbox.open();
    let opening = outbox.take().expect("the opening comes first");
    assert_eq!(numbers(&opening), (0, 0));
    outbox.applied(Incarnation(3), OpNumber(0));
    outbox
}

#[test]
fn ops_are_numbered_without_gaps_and_split_at_the_limit() {
    let outbox = opened();
    (0..BATCH_OPS_MAX as u64 + 5).for_each(|job| outbox.push(delete(job)));
    let first = outbox.take().expect("a full batch");
    let second = outbox.take().expect("the rest");
    assert_eq!(numbers(&first), (1, BATCH_OPS_MAX));
    assert_eq!(numbers(&second), (1 + BATCH_OPS_MAX as u64, 5));
    assert!(outbox.take().is_none());
}

#[test]
fn a_big_body_goes_alone() {
    let outbox = opened();
    let body = bytes::Bytes::from(vec![0; BATCH_BYTES_MAX + 1]);
    let action = Action::Put { priority: 0, delay: 0, ttr: 1, body, key: None };
    outbox.push(Op::plain(ConnectionNumber(1), Turn(0), action));
    outbox.push(delete(1));
    assert_eq!(numbers(&outbox.take().expect("the put")), (1, 1));
    assert_eq!(numbers(&outbox.take().expect("the delete")), (2, 1));
}

#[test]
fn after_a_restart_unapplied_ops_are_sent_again_with_the_same_numbers() {
    let outbox = opened();
    outbox.push(delete(1));
    outbox.take().expect("first");
    outbox.push(delete(2));
    outbox.take().expect("second");
    outbox.applied(Incarnation(3), OpNumber(1));
    outbox.push(delete(3));
    outbox.restart();
    assert_eq!(numbers(&outbox.take().expect("the refused one")), (2, 1));
    assert_eq!(numbers(&outbox.take().expect("the new one")), (3, 1));
}

#[test]
fn no_more_is_sent_than_fits_into_the_window() {
    let outbox = opened();
    let body = bytes::Bytes::from(vec![0; BATCH_BYTES_MAX]);
    for _ in 0..40 {
        let action = Action::Put { priority: 0, delay: 0, ttr: 1, body: body.clone(), key: None };
        outbox.push(Op::plain(ConnectionNumber(1), Turn(0), action));
    }
    let taken = std::iter::from_fn(|| outbox.take()).count();
    assert_eq!(taken, WINDOW_BYTES_MAX / BATCH_BYTES_MAX);
    outbox.applied(Incarnation(3), OpNumber(1));
    assert_eq!(outbox.take().map(|part| numbers(&part)), Some((taken as u64 + 1, 1)));
    outbox.restart();
    assert_eq!(outbox.take().map(|part| numbers(&part)), Some((2, 1)));
}

#[test]
fn a_new_incarnation_begins_with_its_opening_and_without_old_ops() {
    let incarnation = Arc::new(OwnIncarnation::new(SIGNATURE));
    let outbox = Outbox::new(Arc::clone(&incarnation), lease(), memory());
    outbox.open();
    outbox.take().expect("the opening");
    outbox.push(delete(1));
    incarnation.begin(Incarnation(4));
    outbox.begin_incarnation();
    let open = Part::Open { member: MemberId(1), incarnation: Incarnation(4), grace_millis: 0 };
    assert_eq!(outbox.take(), Some(open));
    outbox.push(delete(2));
    assert_eq!(outbox.take().map(|part| numbers(&part)), Some((1, 1)));
}

#[test]
fn ops_are_counted_in_memory_until_they_are_applied() {
    let memory = memory();
    let outbox =
        Outbox::new(Arc::new(OwnIncarnation::new(SIGNATURE)), lease(), Arc::clone(&memory));
    outbox.open();
    outbox.take().expect("the opening");
    outbox.applied(Incarnation(3), OpNumber(0));
    let action =
        Action::Put { priority: 0, delay: 0, ttr: 1, body: vec![0; 1000].into(), key: None };
    outbox.push(Op::plain(ConnectionNumber(1), Turn(0), action));
    outbox.push(delete(1));
    let both = 2 * OP_BYTES + 1000;
    assert_eq!(memory.queued.used(), both);
    outbox.take().expect("proposed");
    outbox.restart();
    assert_eq!(memory.queued.used(), both);
    outbox.applied(Incarnation(3), OpNumber(2));
    assert_eq!(memory.queued.used(), 0);
}

#[test]
fn the_last_end_is_known_by_the_number_that_it_will_have() {
    let outbox = opened();
    let close = || Op::plain(ConnectionNumber(1), Turn(0), Action::Close);
    let last = || outbox.last_end().map(|end| end.number);
    outbox.push(delete(1));
    assert_eq!(last(), None);
    outbox.push(close());
    outbox.push(delete(2));
    assert_eq!(last(), Some(OpNumber(2)));
    let part = outbox.take().expect("three ops");
    assert_eq!(End::last_in(&part), outbox.last_end());
    outbox.push(close());
    assert_eq!(last(), Some(OpNumber(4)));
    outbox.begin_incarnation();
    assert_eq!(last(), None);
}

#[test]
fn an_op_that_was_applied_after_a_restart_is_not_sent_again() {
    let outbox = opened();
    outbox.push(delete(1));
    outbox.take().expect("proposed");
    outbox.restart();
    outbox.applied(Incarnation(3), OpNumber(1));
    assert!(outbox.take().is_none());
}

#[test]
fn keyed_puts_are_marked_from_the_start_of_an_absence_until_shortly_after_it() {
    let outbox = opened();
    let put = || {
        let key = Some(Box::new(PutKey { key: [0; 32], body: [0; 16], since: None }));
        let action = Action::Put { priority: 0, delay: 0, ttr: 1, body: "x".into(), key };
        outbox.push(Op::plain(ConnectionNumber(1), Turn(0), action));
    };
    let take_marks = || {
        let mut marks = Vec::new();
        while let Some(Part::Ops { ops, .. }) = outbox.take() {
            marks.extend(ops.iter().map(|op| match &op.action {
                Action::Put { key: Some(key), .. } => key.since,
                other => unreachable!("{other:?}"),
            }));
        }
        marks
    };
    let be_present = |ticks, keys| {
        outbox.lease.renew(outbox.lease.tick());
        (0..ticks).for_each(|_| outbox.beat(1, keys));
    };
    be_present(25, 7);
    put();
    assert_eq!(take_marks(), [None]);
    put();
    outbox.lease.revoke();
    assert_eq!(take_marks(), [Some(7)], "no tick is needed");
    outbox.beat(1, 8);
    be_present(10, 9);
    put();
    be_present(25, 9);
    put();
    outbox.restart();
    assert_eq!(take_marks(), [Some(7), Some(7), Some(7), None]);
    outbox.lease.revoke();
    outbox.beat(1, 10);
    outbox.restart();
    assert_eq!(take_marks(), [Some(7), Some(7), Some(7), Some(9)]);
}
