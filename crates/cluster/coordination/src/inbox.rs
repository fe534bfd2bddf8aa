//! The ops that members have sent to this leader, until the proposer takes them.
//!
//! The leader accepts from each member only the op number that comes next. After a gap, or when a
//! proposal was lost, it begins a new *round* with the member: the member sends everything again
//! that is not applied, and parts of earlier rounds that are still on their way are ignored.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::early::{Scope, Sequenced};
use super::ends::End;
use super::outbox::Weight;
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::{Incarnation, MemberId, Part, Queue};

/// The most bytes and ops of one member that may wait here. That is twice the member's own window,
/// so that a member that keeps to its window never has to wait.
const MEMBER_BYTES_MAX: usize = 8 << 20;
const MEMBER_OPS_MAX: usize = 64 << 10;

/// The most parts of the leader's own that may wait: it has a few for each member.
const OWN_PARTS_MAX: usize = 1024;

/// Parts that wait for the leader's proposer. Closed while this member does not lead.
#[derive(Default)]
pub struct Inbox {
    inner: Mutex<Inner>,
    /// Notified of new parts, free space and new rounds.
    changed: Notify,
}

#[derive(Default)]
struct Inner {
    is_open: bool,
    /// The leader's own parts.
    own: VecDeque<Part>,
    members: BTreeMap<MemberId, MemberInbox>,
    /// The member whose parts go first into the next entry.
    turn: MemberId,
    sequenced: Sequenced,
}

/// The parts of one member.
#[derive(Default)]
struct MemberInbox {
    incarnation: Incarnation,
    /// The op number that comes next.
    next: u64,
    round: u64,
    parts: VecDeque<Part>,
    weight: Weight,
    /// The last end received since the last reset.
    last_end: Option<End>,
}

/// What became of an offered part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offer {
    /// It will be proposed, or is a repeat and was dropped.
    Taken,
    /// Earlier ops are missing: this new round has begun.
    Restart(u64),
    /// It has to wait for free space.
    Full,
    /// This member does not lead.
    Closed,
}

impl Inbox {
    /// Opens the inbox and begins a new round with every member. `queue` must have applied
    /// everything that was proposed before. Also called after a refused proposal.
    pub fn open(&self, queue: &Queue) {
        let mut inner = self.inner.lock();
        inner.is_open = true;
        inner.sequenced = Sequenced::default();
        for (member, inbox) in &mut inner.members {
            inbox.reset(*member, queue);
        }
        drop(inner);
        self.changed.notify_waiters();
    }

    /// True if parts are accepted: this member leads and has taken over.
    pub fn is_open(&self) -> bool {
        self.inner.lock().is_open
    }

    /// Closes the inbox and drops its parts: this member no longer leads.
    pub fn close(&self) {
        let mut inner = self.inner.lock();
        inner.is_open = false;
        inner.sequenced = Sequenced::default();
        inner.own.clear();
        for inbox in inner.members.values_mut() {
            inbox.clear();
        }
        drop(inner);
        self.changed.notify_waiters();
    }

    /// Begins a round with a member that has just connected; `None` while closed.
    pub fn connect(&self, member: MemberId, queue: &Queue) -> Option<u64> {
        let mut inner = self.inner.lock();
        if !inner.is_open {
            return None;
        }
        let inbox = inner.members.entry(member).or_insert_with(|| MemberInbox::new(member, queue));
        inbox.round += 1;
        Some(inbox.round)
    }

    /// The present round with `member`; `None` while closed.
    pub fn round(&self, member: MemberId) -> Option<u64> {
        let inner = self.inner.lock();
        inner.is_open.then(|| inner.members.get(&member).map_or(0, |inbox| inbox.round))
    }

    /// Completes at the next change.
    pub fn changed(&self) -> impl Future<Output = ()> {
        self.changed.notified()
    }

    /// Offers a part of `member`, sent in `round`.
    pub fn offer(&self, member: MemberId, round: u64, part: &Part) -> Offer {
        let mut inner = self.inner.lock();
        if !inner.is_open {
            return Offer::Closed;
        }
        let Some(inbox) = inner.members.get_mut(&member) else { return Offer::Closed };
        if round != inbox.round {
            return Offer::Taken;
        }
        inbox.offer(part)
    }

    /// Adds a part of the leader's own. Returns false if it was not accepted because the inbox is
    /// closed or full: the caller has to try again.
    pub fn push_own(&self, part: Part) -> bool {
        let mut inner = self.inner.lock();
        let is_taken = inner.is_open && inner.own.len() < OWN_PARTS_MAX;
        if is_taken {
            inner.own.push_back(part);
        }
        is_taken
    }

    /// The last end received from each member.
    pub fn last_ends(&self) -> Vec<End> {
        self.inner.lock().members.values().filter_map(|inbox| inbox.last_end).collect()
    }

    /// True if an early op waits to be sequenced.
    pub fn has_unsequenced(&self) -> bool {
        self.inner.lock().members.values().any(|inbox| inbox.weight.early > 0)
    }

    /// The last early op of `member` that has its place in the log.
    pub fn last_sequenced(&self, member: MemberId) -> Option<End> {
        self.inner.lock().sequenced.last_of(member)
    }

    /// The early op that a read of `scope` must wait for. The caller wakes the proposer, which stops holding it.
    pub fn require(&self, scope: Scope, queue: &Queue) -> Option<End> {
        self.inner.lock().sequenced.require(scope, queue)
    }

    pub(crate) fn sequence(&self, parts: &[Part]) {
        let mut inner = self.inner.lock();
        parts.iter().for_each(|part| inner.sequenced.add(part));
        drop(inner);
        self.changed.notify_waiters();
    }

    pub(crate) fn hold_waits(&self, last: &Part) {
        self.inner.lock().sequenced.add_waits(last);
    }

    pub(crate) fn is_awaited(&self) -> bool {
        self.inner.lock().sequenced.is_awaited
    }

    pub(crate) fn all_proposed(&self) {
        self.inner.lock().sequenced.all_proposed();
    }

    /// How many ops wait.
    pub fn waiting_ops(&self) -> usize {
        self.inner.lock().members.values().map(|inbox| inbox.weight.ops).sum()
    }

    /// How many bytes of bodies wait.
    pub fn waiting_bytes(&self) -> usize {
        self.inner.lock().members.values().map(|inbox| inbox.weight.bytes).sum()
    }

    /// Moves parts into an entry, which has `weight` already, until it is full. Members take turns.
    pub fn fill(&self, parts: &mut Vec<Part>, weight: &mut Weight) {
        let mut inner = self.inner.lock();
        parts.extend(inner.own.drain(..));
        let turn = inner.turn;
        let order: Vec<MemberId> = inner
            .members
            .range(turn..)
            .chain(inner.members.range(..turn))
            .map(|(member, _)| *member)
            .collect();
        for member in order {
            let inbox = inner.members.get_mut(&member).expect("it was just listed");
            while !weight.fills_entry()
                && let Some(part) = inbox.take()
            {
                weight.add(Weight::of(&part));
                parts.push(part);
            }
            if weight.fills_entry() {
                inner.turn = MemberId(member.0 + 1);
                break;
            }
        }
        drop(inner);
        self.changed.notify_waiters();
    }
}

impl MemberInbox {
    fn new(member: MemberId, queue: &Queue) -> Self {
        let mut inbox = Self::default();
        inbox.expect(member, queue);
        inbox
    }

    fn reset(&mut self, member: MemberId, queue: &Queue) {
        self.clear();
        self.expect(member, queue);
        self.round += 1;
    }

    fn clear(&mut self) {
        self.parts.clear();
        self.weight = Weight::default();
        self.last_end = None;
    }

    fn expect(&mut self, member: MemberId, queue: &Queue) {
        let status = queue.member(member);
        self.incarnation = status.map_or(Incarnation(0), |status| status.incarnation);
        self.next = status.map_or(0, |status| status.last.0) + 1;
    }

    fn offer(&mut self, part: &Part) -> Offer {
        if self.weight.bytes >= MEMBER_BYTES_MAX || self.weight.ops >= MEMBER_OPS_MAX {
            return Offer::Full;
        }
        match part {
            Part::Open { incarnation, .. } if *incarnation <= self.incarnation => Offer::Taken,
            Part::Open { incarnation, .. } => {
                (self.incarnation, self.next) = (*incarnation, 1);
                self.push(part)
            }
            Part::Ops { incarnation, .. } if *incarnation < self.incarnation => Offer::Taken,
            Part::Ops { incarnation, first, ops, .. } => {
                if *incarnation > self.incarnation || first.0 > self.next {
                    self.round += 1;
                    return Offer::Restart(self.round);
                }
                let end = first.0 + ops.len() as u64;
                if end <= self.next && !planted::is(Bug::ResendApplied) {
                    return Offer::Taken;
                }
                self.next = self.next.max(end);
                self.push(part)
            }
            // Only the leader itself makes other parts.
            _ => Offer::Taken,
        }
    }

    fn push(&mut self, part: &Part) -> Offer {
        self.last_end = End::last_in(part).or(self.last_end);
        self.weight.add(Weight::of(part));
        self.parts.push_back(part.clone());
        Offer::Taken
    }

    fn take(&mut self) -> Option<Part> {
        let part = self.parts.pop_front()?;
        self.weight.remove(Weight::of(&part));
        Some(part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_queue::{
        Action, Batch, ConnectionNumber, JobId, LogicalTime, Nobody, Op, OpNumber, Turn,
    };

    const MEMBER: MemberId = MemberId(2);
    const INCARNATION: Incarnation = Incarnation(3);

    fn open(incarnation: u64) -> Part {
        Part::Open { member: MEMBER, incarnation: Incarnation(incarnation), grace_millis: 0 }
    }

    fn ops(first: u64, count: usize) -> Part {
        let action = Action::Delete { job: JobId(1) };
        let op = Op::plain(ConnectionNumber(1), Turn(0), action);
        let ops = vec![op; count].into();
        Part::Ops { member: MEMBER, incarnation: INCARNATION, first: OpNumber(first), ops }
    }

    fn taken(inbox: &Inbox) -> Vec<Part> {
        let (mut parts, mut weight) = (Vec::new(), Weight::default());
        inbox.fill(&mut parts, &mut weight);
        parts
    }

    /// An open inbox, and the first round with a member.
    fn opened(queue: &Queue) -> (Inbox, u64) {
        let inbox = Inbox::default();
        inbox.open(queue);
        let round = inbox.connect(MEMBER, queue).expect("it leads");
        (inbox, round)
    }

    #[test]
    fn a_part_of_the_leaders_own_is_accepted_only_while_the_inbox_is_open() {
        let (inbox, queue) = (Inbox::default(), Queue::new());
        let part = Part::Enrol { member: MEMBER };
        assert!(!inbox.push_own(part.clone()));
        inbox.open(&queue);
        assert!(taken(&inbox).is_empty());
        assert!(inbox.push_own(part.clone()));
        assert_eq!(taken(&inbox), std::slice::from_ref(&part));
        inbox.close();
        assert!(!inbox.push_own(part));
    }

    #[test]
    fn only_the_next_number_is_taken_and_repeats_are_dropped() {
        let queue = Queue::new();
        let (inbox, round) = opened(&queue);
        assert_eq!(inbox.offer(MEMBER, round, &open(3)), Offer::Taken);
        assert_eq!(inbox.offer(MEMBER, round, &ops(1, 5)), Offer::Taken);
        assert_eq!(inbox.offer(MEMBER, round, &ops(1, 5)), Offer::Taken);
        assert_eq!(inbox.offer(MEMBER, round, &open(3)), Offer::Taken);
        assert_eq!(inbox.offer(MEMBER, round, &ops(6, 1)), Offer::Taken);
        assert_eq!(taken(&inbox), [open(3), ops(1, 5), ops(6, 1)]);
    }

    #[test]
    fn a_gap_begins_a_round_and_late_parts_of_the_old_one_are_dropped() {
        let queue = Queue::new();
        let (inbox, round) = opened(&queue);
        inbox.offer(MEMBER, round, &open(3));
        let Offer::Restart(next) = inbox.offer(MEMBER, round, &ops(2, 1)) else {
            panic!("a gap was taken")
        };
        assert!(next > round);
        assert_eq!(inbox.offer(MEMBER, round, &ops(1, 1)), Offer::Taken);
        assert_eq!(taken(&inbox), [open(3)]);
        assert_eq!(inbox.offer(MEMBER, next, &ops(1, 1)), Offer::Taken);
        assert_eq!(taken(&inbox), [ops(1, 1)]);
    }

    #[test]
    fn after_a_refused_proposal_unapplied_ops_are_accepted_again() {
        let mut queue = Queue::new();
        let (inbox, round) = opened(&queue);
        inbox.offer(MEMBER, round, &open(3));
        inbox.offer(MEMBER, round, &ops(1, 2));
        inbox.offer(MEMBER, round, &ops(3, 1));
        taken(&inbox);
        let batch = Batch { now: LogicalTime(1), parts: vec![open(3), ops(1, 2)] };
        queue.apply(&batch, &mut Nobody);
        inbox.open(&queue);
        let next = inbox.round(MEMBER).expect("it leads");
        assert!(next > round);
        assert_eq!(inbox.offer(MEMBER, next, &open(3)), Offer::Taken);
        assert_eq!(inbox.offer(MEMBER, next, &ops(3, 1)), Offer::Taken);
        assert_eq!(taken(&inbox), [ops(3, 1)]);
    }

    #[test]
    fn reads_do_not_wait_for_an_end_that_was_dropped() {
        let queue = Queue::new();
        let (inbox, round) = opened(&queue);
        let close = Op::plain(ConnectionNumber(1), Turn(0), Action::Close);
        let (first, ops) = (OpNumber(1), vec![close].into());
        let part = Part::Ops { member: MEMBER, incarnation: INCARNATION, first, ops };
        inbox.offer(MEMBER, round, &open(3));
        inbox.offer(MEMBER, round, &part);
        assert_eq!(inbox.last_ends(), [End::last_in(&part).expect("there is one")]);
        inbox.open(&queue);
        assert_eq!(inbox.last_ends(), [], "its member sends it again, or is gone");
    }

    #[test]
    fn a_closed_inbox_accepts_nothing() {
        let queue = Queue::new();
        let (inbox, round) = opened(&queue);
        inbox.offer(MEMBER, round, &open(3));
        inbox.close();
        assert_eq!(inbox.offer(MEMBER, round, &ops(1, 1)), Offer::Closed);
        assert_eq!(inbox.connect(MEMBER, &queue), None);
        assert_eq!(taken(&inbox), []);
    }

    #[test]
    fn members_take_turns_at_a_full_entry() {
        let queue = Queue::new();
        let (inbox, round) = opened(&queue);
        let other = MemberId(5);
        let other_round = inbox.connect(other, &queue).expect("it leads");
        let big = |member| Part::Ops {
            member,
            incarnation: INCARNATION,
            first: OpNumber(1),
            ops: match ops(1, super::super::outbox::BATCH_OPS_MAX) {
                Part::Ops { ops, .. } => ops,
                _ => unreachable!("it was made of ops"),
            },
        };
        inbox.offer(MEMBER, round, &open(3));
        inbox.offer(MEMBER, round, &big(MEMBER));
        let opening = Part::Open { member: other, incarnation: INCARNATION, grace_millis: 0 };
        inbox.offer(other, other_round, &opening);
        inbox.offer(other, other_round, &big(other));
        assert_eq!(taken(&inbox), [open(3), big(MEMBER)]);
        assert_eq!(taken(&inbox), [opening, big(other)]);
    }

    #[test]
    fn a_member_that_sends_too_much_has_to_wait() {
        let queue = Queue::new();
        let (inbox, round) = opened(&queue);
        inbox.offer(MEMBER, round, &open(3));
        let mut first = 1;
        while inbox.offer(MEMBER, round, &ops(first, 512)) == Offer::Taken {
            first += 512;
            assert!(first < 1 << 20, "no bound");
        }
        assert_eq!(inbox.offer(MEMBER, round, &ops(first, 512)), Offer::Full);
        taken(&inbox);
        assert_eq!(inbox.offer(MEMBER, round, &ops(first, 512)), Offer::Taken);
    }
}
