//! The ops of this member's clients on their way into the log.
//!
//! All ops of a member are numbered in one sequence. They are sent to the leader, which may be this
//! member's own proposer, and kept until they are applied here. After a refusal or a change of
//! leader, everything from the first unapplied op is sent again. That does no harm, because the
//! state applies each number once and in order.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::absence::Absence;
use super::ends::{End, is_end};
use super::incarnation::{OwnIncarnation, Signature};
use super::lease::{Lease, LeaseState};
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::{Action, ConnectionNumber, Incarnation, Op, OpNumber, Part};
use beanpole_system::memory::Memory;

/// The most ops of one entry.
pub const BATCH_OPS_MAX: usize = 512;

/// The most early ops of one entry, in addition. They are cheap to apply, and idle workers send many.
pub const BATCH_EARLY_OPS_MAX: usize = 2048;

/// The most bytes of bodies of one entry, unless it has a single op.
pub const BATCH_BYTES_MAX: usize = 256 << 10;

/// No more is sent while the ops that are sent and not applied have so many bytes of bodies.
const WINDOW_BYTES_MAX: usize = 4 << 20;

/// No more is sent while so many ops are sent and not applied.
const WINDOW_OPS_MAX: usize = 32 << 10;

/// The memory of an op without its body, bytes.
const OP_BYTES: u64 = 128;

/// Ops that wait to be sent, or were sent and wait to be applied.
pub struct Outbox {
    incarnation: Arc<OwnIncarnation>,
    lease: Arc<Lease>,
    memory: Arc<Memory>,
    ops: Mutex<Ops>,
    woken: Notify,
    sequenced_more: Notify,
}

#[derive(Default)]
struct Ops {
    /// Whether ops may be sent, because the number of the incarnation is known to be new.
    is_open: bool,
    absence: Absence,
    /// Not sent yet.
    waiting: VecDeque<Op>,
    /// The number of the first op in `waiting`.
    next: OpNumber,
    /// The last end in this incarnation, see [`End`].
    last_end: Option<OpNumber>,
    /// The last early op in this incarnation; 0 before the first.
    last_early: OpNumber,
    /// The present leader has sequenced the ops up to this one, or they are applied.
    sequenced: OpNumber,
    /// Early ops whose connections wait until they are sequenced, oldest first.
    unanswered: VecDeque<(OpNumber, ConnectionNumber)>,
    /// Sent and not applied, oldest first.
    sent: VecDeque<Part>,
    /// To be sent again before anything else, oldest first.
    resend: VecDeque<Part>,
    sent_weight: Weight,
    /// How often ops were applied or sequenced.
    steps: u64,
    /// The sum of everything here.
    weight: Weight,
}

/// How the ops of an outbox are getting on.
#[derive(Clone, Copy, Debug)]
pub struct Flow {
    /// It grows whenever the leader has done what clients wait for.
    pub steps: u64,
    /// Somebody waits for the leader.
    pub is_awaited: bool,
    /// The bytes of the bodies that are sent and not applied.
    pub sent_bytes: usize,
}

/// The size of ops, for the limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weight {
    /// The number of ops.
    pub ops: usize,
    /// How many of them are early ops.
    pub early: usize,
    /// The bytes of their bodies.
    pub bytes: usize,
}

impl Weight {
    /// The weight of a part.
    pub fn of(part: &Part) -> Self {
        let Part::Ops { ops, .. } = part else { return Self::default() };
        let mut weight = Self::default();
        ops.iter().for_each(|op| weight.add(Self::of_op(op)));
        weight
    }

    fn of_op(op: &Op) -> Self {
        Self { ops: 1, early: usize::from(op.action.is_early()), bytes: op.action.body_bytes() }
    }

    /// Adds another weight.
    pub fn add(&mut self, other: Self) {
        self.ops += other.ops;
        self.early += other.early;
        self.bytes += other.bytes;
    }

    /// Takes off a weight that was added.
    pub fn remove(&mut self, other: Self) {
        self.ops -= other.ops;
        self.early -= other.early;
        self.bytes -= other.bytes;
    }

    /// True if an entry of this size is full.
    pub fn fills_entry(self) -> bool {
        self.ops - self.early >= BATCH_OPS_MAX
            || self.early >= BATCH_EARLY_OPS_MAX
            || self.bytes >= BATCH_BYTES_MAX
    }
}

impl Outbox {
    /// An empty outbox, which sends nothing before [`Self::open`]. Its first part opens the incarnation in
    /// the log.
    pub fn new(incarnation: Arc<OwnIncarnation>, lease: Arc<Lease>, memory: Arc<Memory>) -> Self {
        let ops = Ops::new(incarnation.signature());
        Self {
            incarnation,
            lease,
            memory,
            ops: Mutex::new(ops),
            woken: Notify::new(),
            sequenced_more: Notify::new(),
        }
    }

    /// Queues `op`. What waits here is bounded because each connection has a bounded number of
    /// pending commands.
    pub fn push(&self, mut op: Op) {
        let mut ops = self.ops.lock();
        ops.absence.mark(&mut op);
        let wakes = ops.waiting.is_empty() || op.action.is_early();
        let number = OpNumber(ops.next.0 + ops.waiting.len() as u64);
        ops.weight.add(Weight::of_op(&op));
        if is_end(&op) {
            ops.last_end = Some(number);
        }
        if op.action.is_early() {
            ops.last_early = number;
            ops.unanswered.push_back((number, op.connection));
        }
        ops.waiting.push_back(op);
        self.count(&ops);
        drop(ops);
        if wakes {
            self.woken.notify_one();
        }
    }

    /// The last end that was pushed. Earlier ones are applied before it.
    pub fn last_end(&self) -> Option<End> {
        let number = self.ops.lock().last_end?;
        Some(End { signature: self.incarnation.signature(), number })
    }

    /// The last op that was pushed as an early one, even if a failover has cancelled it since.
    pub fn last_early(&self) -> Option<End> {
        let number = Some(self.ops.lock().last_early).filter(|it| it.0 > 0)?;
        Some(End { signature: self.incarnation.signature(), number })
    }

    /// The number of early ops that are not applied yet.
    pub fn early_ops(&self) -> usize {
        self.ops.lock().weight.early
    }

    /// True if an early op waits for the leader to sequence it.
    pub fn has_unsequenced(&self) -> bool {
        let ops = self.ops.lock();
        ops.sequenced < ops.last_early
    }

    /// Records that the leader has sequenced the ops up to `last`. Returns the connection of each early op that can
    /// be answered now.
    pub fn sequenced(&self, last: End) -> Vec<ConnectionNumber> {
        if last.signature != self.incarnation.signature() {
            return Vec::new();
        }
        let answered = self.ops.lock().sequence(last.number);
        self.sequenced_more.notify_waiters();
        answered
    }

    /// Completes when the leader knows all early ops that were pushed before this call.
    pub async fn until_sequenced(&self) {
        let last = self.ops.lock().last_early;
        loop {
            let more = self.sequenced_more.notified();
            if self.ops.lock().sequenced >= last {
                return;
            }
            more.await;
        }
    }

    /// Wakes the task that sends.
    pub fn wake(&self) {
        self.woken.notify_one();
    }

    /// Completes when there may be something to send.
    pub async fn woken(&self) {
        self.woken.notified().await;
    }

    /// The next part to send, no larger than an entry. `None` when nothing waits, or the window is
    /// full.
    pub fn take(&self) -> Option<Part> {
        let mut ops = self.ops.lock();
        if !ops.is_open {
            return None;
        }
        // After a freeze, this may run before the first tick.
        if !ops.waiting.is_empty() || !ops.resend.is_empty() {
            self.notice_absence(&mut ops);
        }
        let part = match ops.resend.pop_front() {
            Some(part) => part,
            None if ops.is_window_full() => return None,
            None => ops.take_waiting(self.incarnation.signature())?,
        };
        ops.sent_weight.add(Weight::of(&part));
        ops.sent.push_back(part.clone());
        Some(part)
    }

    /// The number of ops that wait to be sent for the first time.
    pub fn waiting_ops(&self) -> usize {
        self.ops.lock().waiting.len()
    }

    /// Has everything sent again that is not applied: it may have been lost.
    pub fn restart(&self) {
        let mut ops = self.ops.lock();
        let mut sent = std::mem::take(&mut ops.sent);
        if let Some(Part::Ops { first, .. }) = sent.front() {
            ops.sequenced = ops.sequenced.min(OpNumber(first.0 - 1));
        }
        for part in &mut sent {
            ops.weight.early -= cancel_openings(part);
        }
        sent.append(&mut ops.resend);
        ops.resend = sent;
        ops.sent_weight = Weight::default();
        drop(ops);
        self.woken.notify_one();
    }

    /// Forgets the ops of `incarnation` up to `number`, which are applied.
    pub fn applied(&self, incarnation: Incarnation, number: OpNumber) {
        if incarnation != self.incarnation.signature().incarnation {
            return;
        }
        let mut ops = self.ops.lock();
        let was_full = ops.is_window_full();
        while is_first_applied(&ops.sent, number) {
            let part = ops.sent.pop_front().expect("there is a first one");
            ops.sent_weight.remove(Weight::of(&part));
            ops.steps += 1;
            ops.weight.remove(Weight::of(&part));
        }
        while is_first_applied(&ops.resend, number) {
            let part = ops.resend.pop_front().expect("there is a first one");
            ops.weight.remove(Weight::of(&part));
        }
        if ops.sequenced < ops.last_early {
            // These connections have got the outcomes of their ops instead.
            ops.sequence(number);
            self.sequenced_more.notify_waiters();
        }
        self.count(&ops);
        drop(ops);
        if was_full {
            self.woken.notify_one();
        }
    }

    /// Drops all ops, whose incarnation has ended and whose connections are closed, and begins with
    /// the present one.
    pub fn begin_incarnation(&self) {
        let mut ops = self.ops.lock();
        *ops =
            Ops { is_open: true, absence: ops.absence, ..Ops::new(self.incarnation.signature()) };
        self.count(&ops);
        drop(ops);
        self.woken.notify_one();
    }

    /// From here on ops are sent.
    pub fn open(&self) {
        self.ops.lock().is_open = true;
        self.woken.notify_one();
    }

    /// Whether ops are sent.
    pub fn is_open(&self) -> bool {
        self.ops.lock().is_open
    }

    /// Must follow each beat of the lease, with the ticks since the last. `next_key` is [`beanpole_queue::Queue::next_key`].
    pub fn beat(&self, passed: u64, next_key: u64) {
        let mut ops = self.ops.lock();
        self.notice_absence(&mut ops);
        // The ticks of a pause do not count towards the end of its absence.
        let passed = if self.lease.state() == LeaseState::Valid { passed } else { 0 };
        // A member that the leader no longer hears may still learn of new keys.
        ops.absence.pass(passed, self.lease.keeps_up().then_some(next_key));
    }

    /// True if an op that needs a commit is not applied yet.
    pub fn awaits_commit(&self) -> bool {
        let weight = self.ops.lock().weight;
        weight.ops > weight.early
    }

    /// How the ops are getting on.
    pub fn flow(&self) -> Flow {
        let ops = self.ops.lock();
        let is_opening = |part: &Part| matches!(part, Part::Open { .. });
        let awaits_opening =
            ops.is_open && ops.sent.front().or(ops.resend.front()).is_some_and(is_opening);
        let is_awaited =
            ops.weight.ops > ops.weight.early || ops.sequenced < ops.last_early || awaits_opening;
        Flow { steps: ops.steps, is_awaited, sent_bytes: ops.sent_weight.bytes }
    }

    fn notice_absence(&self, ops: &mut Ops) {
        if self.lease.state() == LeaseState::Valid || !ops.absence.extend() {
            return;
        }
        let Ops { absence, waiting, sent, resend, .. } = ops;
        waiting.iter_mut().for_each(|op| absence.mark(op));
        for part in sent.iter_mut().chain(resend) {
            if let Part::Ops { ops, .. } = part
                && ops.iter().any(|op| absence.concerns(op))
            {
                Arc::make_mut(ops).iter_mut().for_each(|op| absence.mark(op));
            }
        }
    }

    fn count(&self, ops: &Ops) {
        let Weight { ops, bytes, .. } = ops.weight;
        self.memory.queued.set(ops as u64 * OP_BYTES + bytes as u64);
    }
}

impl Ops {
    fn new(signature: Signature) -> Self {
        let Signature { member, incarnation } = signature;
        let open = Part::Open { member, incarnation, grace_millis: 0 };
        Self { next: OpNumber(1), resend: VecDeque::from([open]), ..Self::default() }
    }

    fn sequence(&mut self, last: OpNumber) -> Vec<ConnectionNumber> {
        // The leader sequences early ops even while it commits nothing.
        self.steps += u64::from(last > self.sequenced && self.weight.ops == self.weight.early);
        self.sequenced = self.sequenced.max(last);
        let count = self.unanswered.partition_point(|(number, _)| *number <= last);
        self.unanswered.drain(..count).map(|(_, connection)| connection).collect()
    }

    fn is_window_full(&self) -> bool {
        self.sent_weight.ops >= WINDOW_OPS_MAX || self.sent_weight.bytes >= WINDOW_BYTES_MAX
    }

    fn take_waiting(&mut self, signature: Signature) -> Option<Part> {
        let count = self.fitting();
        if count == 0 {
            return None;
        }
        let ops: Arc<[Op]> = self.waiting.drain(..count).collect();
        let first = self.next;
        self.next = OpNumber(first.0 + count as u64);
        let Signature { member, incarnation } = signature;
        Some(Part::Ops { member, incarnation, first, ops })
    }

    /// The number of waiting ops that go into the next part.
    fn fitting(&self) -> usize {
        let mut bytes = 0;
        let within = |op: &&Op| {
            bytes += op.action.body_bytes();
            bytes <= BATCH_BYTES_MAX
        };
        let count = self.waiting.iter().take(BATCH_OPS_MAX).take_while(within).count();
        count.max(1).min(self.waiting.len())
    }
}

/// Cancels the early openings of sessions in a part that is sent again, and returns their number.
///
/// If the leader has lost an opening, the client may have opened the session at another member meanwhile, and
/// repeated its commands there. A late opening would apply them a second time. If the opening was not lost, the
/// queue ignores this copy of the op as a repeat.
fn cancel_openings(part: &mut Part) -> usize {
    let Part::Ops { ops, .. } = part else { return 0 };
    let opens = |op: &Op| matches!(&op.action, Action::Early(early) if early.opens().is_some());
    let count = ops.iter().filter(|op| opens(op)).count();
    if count > 0 {
        let openings = Arc::make_mut(ops).iter_mut().filter(|op| opens(op));
        openings.for_each(|op| op.action = Action::CancelledOpen);
    }
    count
}

/// True if the first of `parts` is applied, as all ops up to `number` are.
fn is_first_applied(parts: &VecDeque<Part>, number: OpNumber) -> bool {
    let is_kept = planted::is(Bug::ResendApplied) && parts.len() == 1;
    !is_kept && parts.front().is_some_and(|part| last_number(part) <= number)
}

/// The number of the last op in `part`; 0 for the part that opens the incarnation.
fn last_number(part: &Part) -> OpNumber {
    match part {
        Part::Ops { first, ops, .. } => OpNumber(first.0 + ops.len() as u64 - 1),
        _ => OpNumber(0),
    }
}

#[cfg(test)]
mod tests;
