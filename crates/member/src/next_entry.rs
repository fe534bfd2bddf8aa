//! The log entry that the leader is assembling.
//!
//! A part that is added here has its final place in the log, unless the leader loses its term. An entry with only
//! early ops is held back: their clients have their replies, so they can share the fsync of a later op.

use std::time::Duration;

use beanpole_queue::{LogicalTime, Part};

use super::inbox::Inbox;
use super::outbox::{Outbox, Weight};

/// How long early ops are held at most. Metrics lag by this much, and an idle cluster writes one entry in this time.
const HOLD_MAX: Duration = Duration::from_secs(1);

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

    /// Takes the parts to propose them.
    pub fn take(&mut self, inbox: &Inbox) -> Vec<Part> {
        if self.held_until.is_some() {
            inbox.all_proposed();
        }
        std::mem::take(self).parts
    }
}
