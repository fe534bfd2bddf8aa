//! The log entry that the leader is assembling.
//!
//! A part that is added here has its final place in the log, unless the leader loses its term. An entry with only
//! early ops is held back: their clients have their replies, so they can share the fsync of a later op.
//! So can reserves that would only begin to wait.

use std::time::Duration;

use beanpole_queue::{LogicalTime, Part, Queue};

use super::idle_reserves::only_begin_waits;
use super::inbox::Inbox;
use super::outbox::{Outbox, Weight};

/// How long early ops are held at most. Metrics lag by this much, and an idle cluster writes one entry in this time.
const HOLD_MAX: Duration = Duration::from_secs(1);

/// How long a reserve that finds no job is held at most. Its timeout begins this much later.
const RESERVE_HOLD_MAX: Duration = Duration::from_millis(50);

/// Reserves are not held in an entry with more ops, because each new op repeats the prediction for all of them.
const RESERVE_HOLD_OPS_MAX: usize = 32;

/// The parts of the next entry.
#[derive(Default)]
pub struct NextEntry {
    parts: Vec<Part>,
    weight: Weight,
    /// It has a part other than ops, such as an operator's change.
    has_other_parts: bool,
    held_until: Option<LogicalTime>,
}

impl NextEntry {
    /// Adds waiting parts until the entry is full, this member's own first. Returns true if that has sequenced an
    /// early op.
    pub fn gather(&mut self, outbox: &Outbox, inbox: &Inbox, now: LogicalTime) -> bool {
        let (start, early) = (self.parts.len(), self.weight.early);
        while !self.weight.fills_entry()
            && let Some(part) = outbox.take()
        {
            self.weight.add(Weight::of(&part));
            self.parts.push(part);
        }
        inbox.fill(&mut self.parts, &mut self.weight);
        let added = &self.parts[start..];
        self.has_other_parts |= added.iter().any(|part| !matches!(part, Part::Ops { .. }));
        if self.weight.early == early {
            return false;
        }
        inbox.sequence(added);
        self.held_until.get_or_insert(now.after(HOLD_MAX));
        true
    }

    /// True if no more ops fit.
    pub fn is_full(&self) -> bool {
        self.weight.fills_entry()
    }

    /// The number of ops whose clients wait for the commit.
    pub fn awaited_ops(&self) -> usize {
        self.weight.ops - self.weight.early
    }

    /// When the entry is due even if nobody waits for it.
    pub fn held_until(&self) -> Option<LogicalTime> {
        self.held_until
    }

    /// True if the entry should be proposed.
    pub fn is_due(&self, inbox: &Inbox, now: LogicalTime) -> bool {
        self.awaited_ops() > 0
            || self.has_other_parts
            || self.is_full()
            || self.held_until.is_some_and(|until| until <= now || inbox.is_awaited())
    }

    /// Holds an entry that [is due](Self::is_due) only because of reserves that would begin to wait. Returns false if
    /// it must be proposed. `queue` must have applied all earlier entries.
    pub fn hold_reserves(&mut self, inbox: &Inbox, queue: &Queue, now: LogicalTime) -> bool {
        let until = now.after(RESERVE_HOLD_MAX);
        let until = self.held_until.map_or(until, |earlier| earlier.min(until));
        let may_hold = now < until
            && self.weight.ops <= RESERVE_HOLD_OPS_MAX
            && !inbox.is_awaited()
            && only_begin_waits(&self.parts, queue, now);
        let Some(last) = self.parts.last().filter(|_| may_hold) else { return false };
        inbox.hold_waits(last);
        self.held_until = Some(until);
        true
    }

    /// Takes the parts to propose them.
    pub fn take(&mut self, inbox: &Inbox) -> Vec<Part> {
        if self.held_until.is_some() {
            inbox.all_proposed();
        }
        std::mem::take(self).parts
    }
}

#[cfg(test)]
mod tests {
    use beanpole_protocol::TubeName;
    use beanpole_queue::{
        Action, Batch, ConnectionNumber, EarlyAction, Incarnation, MemberId, Nobody, Op, OpNumber,
        Turn, Wait,
    };

    use super::*;
    use crate::early::Scope;

    const MEMBER: MemberId = MemberId(1);
    const NOW: LogicalTime = LogicalTime(1);

    fn part(first: u64, actions: Vec<Action>) -> Part {
        let op = |action| Op::plain(ConnectionNumber(1), Turn(0), action);
        let ops = actions.into_iter().map(op).collect();
        Part::Ops { member: MEMBER, incarnation: Incarnation(1), first: OpNumber(first), ops }
    }

    fn queue(actions: Vec<Action>) -> Queue {
        let mut queue = Queue::new();
        let open = Part::Open { member: MEMBER, incarnation: Incarnation(1), grace_millis: 0 };
        let level = Part::Level { level: beanpole_queue::Level::FLOOR };
        let parts = vec![level, Part::Enrol { member: MEMBER }, open, part(1, actions)];
        queue.apply(&Batch { now: NOW, parts }, &mut Nobody);
        queue
    }

    fn entry(actions: Vec<Action>) -> NextEntry {
        let part = part(10, actions);
        NextEntry { weight: Weight::of(&part), parts: vec![part], ..NextEntry::default() }
    }

    fn reserve(seconds: u32) -> Action {
        Action::Reserve { wait: Wait::Seconds(seconds), half_closed: false }
    }

    #[test]
    fn only_reserves_that_would_begin_to_wait_are_held() {
        let other = || TubeName::try_from("other".to_owned()).expect("a valid name");
        let put = || Action::Put { priority: 0, delay: 0, ttr: 60, body: "x".into(), key: None };
        let watch = || Action::Early(EarlyAction::Watch { tube: other() });
        let job_elsewhere = || vec![reserve(0), Action::Use { tube: other() }, put()];
        let half_closed = Action::Reserve { wait: Wait::Forever, half_closed: true };
        for (case, applied, next, is_held) in [
            ("no job", vec![reserve(0)], vec![reserve(5)], true),
            ("a new watch without a job", vec![reserve(0)], vec![watch(), reserve(5)], true),
            ("a job in another tube", job_elsewhere(), vec![reserve(5)], true),
            ("a new watch with a job", job_elsewhere(), vec![watch(), reserve(5)], false),
            ("a ready job", vec![reserve(0), put()], vec![reserve(5)], false),
            ("a reserved job", vec![put(), reserve(0)], vec![reserve(5)], false),
            ("a first reserve", vec![Action::Use { tube: other() }], vec![reserve(5)], false),
            ("a poll", vec![reserve(0)], vec![reserve(0)], false),
            ("a half-closed connection", vec![reserve(0)], vec![half_closed], false),
            ("a put", vec![reserve(0)], vec![reserve(5), put()], false),
            ("a stop", vec![reserve(0)], vec![reserve(5), Action::StopWaiting], false),
            ("many ops", vec![reserve(0)], vec![reserve(5); RESERVE_HOLD_OPS_MAX + 1], false),
        ] {
            let held = entry(next).hold_reserves(&Inbox::default(), &queue(applied), NOW);
            assert_eq!(held, is_held, "{case}");
        }
    }

    #[test]
    fn a_reserve_is_held_until_its_limit_or_a_read_of_statistics() {
        let (queue, inbox) = (queue(vec![reserve(0)]), Inbox::default());
        let mut next = entry(vec![reserve(5)]);
        assert!(next.hold_reserves(&inbox, &queue, NOW));
        assert!(inbox.require(Scope::NOTHING, &queue).is_none());
        assert!(next.hold_reserves(&inbox, &queue, NOW.after(RESERVE_HOLD_MAX / 2)));
        assert!(!next.hold_reserves(&inbox, &queue, NOW.after(RESERVE_HOLD_MAX)));
        assert_eq!(inbox.require(Scope::ALL, &queue).map(|end| end.number), Some(OpNumber(10)));
        assert!(!next.hold_reserves(&inbox, &queue, NOW));
    }
}
