//! Ends: ops that close a connection or stop a wait. They change the queue, and no client gets a
//! reply to them.
//!
//! A client that closes a connection and opens another must find the jobs of the first ready again,
//! though it had no reply to wait for. So a read waits for the ends that came before it. They are
//! on their way into the log anyway: nothing is written for a read.

use super::incarnation::Signature;
use beanpole_queue::{Action, Op, OpNumber, Part, Queue};

/// An end, or an early op, on its way into the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    /// Who numbered it.
    pub signature: Signature,
    /// Its place in the sequence of that incarnation.
    pub number: OpNumber,
}

impl End {
    /// The last end in a part.
    pub fn last_in(part: &Part) -> Option<Self> {
        let Part::Ops { member, incarnation, first, ops } = part else { return None };
        let place = ops.iter().rposition(is_end)?;
        let signature = Signature { member: *member, incarnation: *incarnation };
        Some(Self { signature, number: OpNumber(first.0 + place as u64) })
    }

    /// True if it is applied, or never will be because its incarnation has ended.
    pub fn is_settled(self, queue: &Queue) -> bool {
        let Signature { member, incarnation } = self.signature;
        let Some(status) = queue.member(member) else { return true };
        match status.incarnation == incarnation {
            true => status.is_over || status.last >= self.number,
            false => status.incarnation > incarnation,
        }
    }
}

/// True if no client gets a reply to `op`.
pub fn is_end(op: &Op) -> bool {
    matches!(
        op.action,
        Action::Close
            | Action::Leave
            | Action::End { .. }
            | Action::Detach
            | Action::Disconnect
            | Action::StopWaiting
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_queue::{
        Batch, ConnectionNumber, Incarnation, JobId, LogicalTime, MemberId, Nobody, Turn,
    };

    const MEMBER: MemberId = MemberId(2);

    fn apply(queue: &mut Queue, part: Part) {
        queue.apply(&Batch { now: LogicalTime(1), parts: vec![part] }, &mut Nobody);
    }

    fn open(incarnation: u64) -> Part {
        Part::Open { member: MEMBER, incarnation: Incarnation(incarnation), grace_millis: 0 }
    }

    fn ops(actions: impl IntoIterator<Item = Action>) -> Part {
        let op = |action| Op::plain(ConnectionNumber(1), Turn(0), action);
        let ops = actions.into_iter().map(op).collect();
        Part::Ops { member: MEMBER, incarnation: Incarnation(3), first: OpNumber(1), ops }
    }

    #[test]
    fn an_end_is_settled_when_it_is_applied_or_its_incarnation_has_ended() {
        let delete = || Action::Delete { job: JobId(1) };
        assert_eq!(End::last_in(&ops([delete()])), None, "a delete has a reply");
        let part = ops([Action::Close, delete(), Action::Close, delete()]);
        let end = End::last_in(&part).expect("there are two");
        assert_eq!(end.number, OpNumber(3));

        let mut queue = Queue::new();
        apply(&mut queue, Part::Enrol { member: MEMBER });
        apply(&mut queue, open(3));
        assert!(!end.is_settled(&queue));
        let mut another = Queue::new();
        apply(&mut another, Part::Enrol { member: MEMBER });
        apply(&mut another, open(4));
        assert!(end.is_settled(&another));
        apply(&mut queue, part);
        assert!(end.is_settled(&queue));
    }
}
