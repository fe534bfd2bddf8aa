//! What the leader knows about early ops ([`EarlyAction`]) that it has sequenced.
//!
//! The leader holds early ops back until another op needs a log entry. A read that could observe a held op makes
//! the leader propose it, and waits until it is applied. All other reads ignore it.

use std::collections::BTreeMap;
use std::ops::BitOr;

use beanpole_protocol::TubeName;
use beanpole_queue::{Action, EarlyAction, MemberId, OpNumber, Part, Queue};
use serde::{Deserialize, Serialize};

use super::ends::End;
use super::incarnation::Signature;

const SLOTS: usize = u64::BITS as usize;

/// A set of tubes that a read observes or an op affects, as one bit per hash of the name. A collision only costs
/// an unnecessary commit. Members exchange it, so the hash must not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope(u64);

impl Scope {
    /// For reads of jobs, which no early op changes.
    pub const NOTHING: Self = Self(0);

    /// All tubes and connections.
    pub const ALL: Self = Self(u64::MAX);

    /// One tube. Any op can open a session, which uses and watches `default`, so every op affects that tube.
    pub fn tube(name: &TubeName) -> Self {
        if *name == TubeName::default_tube() { Self::ALL } else { Self::slot_of(name) }
    }

    fn slot_of(name: &TubeName) -> Self {
        Self(1 << (crc32fast::hash(name.as_str().as_bytes()) % u64::BITS))
    }

    fn affected_by(action: &EarlyAction) -> Self {
        match action {
            EarlyAction::Watch { tube } | EarlyAction::Ignore { tube } => Self::slot_of(tube),
            EarlyAction::Open { .. } | EarlyAction::OpenInEpoch { .. } => {
                Self::slot_of(&TubeName::default_tube())
            }
            // These also release tubes that they do not name.
            EarlyAction::Use { .. } | EarlyAction::Close => Self::ALL,
        }
    }

    fn slots(self) -> impl Iterator<Item = usize> {
        (0..SLOTS).filter(move |slot| self.0 & (1 << slot) != 0)
    }
}

impl BitOr for Scope {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// The latest early ops that have their place in the order of the log.
pub(crate) struct Sequenced {
    by_member: BTreeMap<MemberId, End>,
    /// For each slot of a [`Scope`], the last op that affects it, with the value of `count` at that op.
    by_slot: [Option<(u64, End)>; SLOTS],
    /// How many early ops were sequenced.
    count: u64,
    /// How many of them were proposed.
    proposed: u64,
    /// A read waits for an op that is not proposed yet.
    pub(crate) is_awaited: bool,
}

impl Default for Sequenced {
    fn default() -> Self {
        let by_member = BTreeMap::new();
        Self { by_member, by_slot: [None; SLOTS], count: 0, proposed: 0, is_awaited: false }
    }
}

impl Sequenced {
    /// Records the early ops of a part that was added to the next entry.
    pub(crate) fn add(&mut self, part: &Part) {
        let Part::Ops { member, incarnation, first, ops } = part else { return };
        let signature = Signature { member: *member, incarnation: *incarnation };
        for (number, op) in (first.0..).zip(ops.iter()) {
            let Action::Early(action) = &op.action else { continue };
            let end = End { signature, number: OpNumber(number) };
            self.count += 1;
            self.by_member.insert(*member, end);
            for slot in Scope::affected_by(action).slots() {
                self.by_slot[slot] = Some((self.count, end));
            }
        }
    }

    /// Records that the next entry, which ends with `last`, holds reserves. Statistics count waiters, so their reads
    /// require that entry.
    pub(crate) fn add_waits(&mut self, last: &Part) {
        let Part::Ops { member, incarnation, first, ops } = last else { return };
        let signature = Signature { member: *member, incarnation: *incarnation };
        let end = End { signature, number: OpNumber(first.0 + ops.len() as u64 - 1) };
        self.count += 1;
        self.by_slot = [Some((self.count, end)); SLOTS];
    }

    pub(crate) fn all_proposed(&mut self) {
        (self.proposed, self.is_awaited) = (self.count, false);
    }

    pub(crate) fn last_of(&self, member: MemberId) -> Option<End> {
        self.by_member.get(&member).copied()
    }

    /// The op that a read of `scope` must wait for, if `queue` has not applied it.
    pub(crate) fn require(&mut self, scope: Scope, queue: &Queue) -> Option<End> {
        let affecting = scope.slots().filter_map(|slot| self.by_slot[slot]);
        let (count, end) = affecting.max_by_key(|(count, _)| *count)?;
        self.is_awaited |= count > self.proposed;
        (!end.is_settled(queue)).then_some(end)
    }
}
