//! The queue of operations from the callers to the log thread, which takes all that wait at once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};

use super::types::next_after;
use super::{Done, EntryId, Payload, QUEUE_OPS_MAX};
use beanpole_system::worker::Signal;

/// An operation on the log.
pub(super) enum Op {
    Append { entries: Vec<(EntryId, Arc<dyn Payload>)>, done: Done },
    Vote { vote: Bytes, done: Option<Done> },
    Truncate { last: Option<EntryId> },
    Purge { upto: EntryId },
    Sync { done: Done },
}

/// Why [`Queue::take`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wake {
    /// There are operations.
    Ops,
    /// The time is over, or [`Queue::nudge`] was called.
    Nothing,
    /// The queue is empty, and the log is to end.
    Stop,
}

#[derive(Default)]
pub(super) struct Queue {
    state: Mutex<State>,
    changed: Signal,
    has_room: Condvar,
}

#[derive(Default)]
struct State {
    ops: Vec<Op>,
    note: Option<Bytes>,
    /// The number of operations since the start, which is the ticket of the last one.
    tickets: u64,
    /// The index that the next entry must have.
    next_index: u64,
    /// The lowest index that is not purged.
    purged_next: u64,
    nudged: bool,
    stopped: bool,
    failed: bool,
}

impl Queue {
    /// Sets the index of the next entry, and the lowest index that is not purged. To be called
    /// before the first push.
    pub(super) fn set_start(&self, next_index: u64, purged_next: u64) {
        let mut state = self.state.lock();
        state.next_index = next_index;
        state.purged_next = purged_next;
    }

    pub(super) fn push(&self, op: Op) {
        self.push_and(op, |_| {});
    }

    /// Pushes `op`, and calls `then` with its ticket before any later operation is pushed.
    pub(super) fn push_and(&self, op: Op, then: impl FnOnce(u64)) {
        let mut state = self.state.lock();
        while state.ops.len() >= QUEUE_OPS_MAX && !state.failed {
            self.has_room.wait(&mut state);
        }
        if state.failed {
            return;
        }
        state.follow(&op);
        state.tickets += 1;
        then(state.tickets);
        let was_empty = state.ops.is_empty();
        state.ops.push(op);
        drop(state);
        if was_empty {
            self.changed.notify();
        }
    }

    pub(super) fn set_note(&self, note: Bytes) {
        self.state.lock().note = Some(note);
    }

    pub(super) fn take_note(&self) -> Option<Bytes> {
        self.state.lock().note.take()
    }

    /// Wakes the log thread without an operation.
    pub(super) fn nudge(&self) {
        self.state.lock().nudged = true;
        self.changed.notify();
    }

    /// Tells the log thread to end when the queue is empty. Nothing may be pushed afterwards.
    pub(super) fn stop(&self) {
        self.state.lock().stopped = true;
        self.changed.notify();
    }

    /// Drops all operations, waiting and future ones.
    pub(super) fn fail(&self) {
        let mut state = self.state.lock();
        state.failed = true;
        let dropped = std::mem::take(&mut state.ops);
        drop(state);
        self.has_room.notify_all();
        // Outside the lock, because dropping them runs code of the callers.
        drop(dropped);
    }

    pub(super) fn has_ops(&self) -> bool {
        !self.state.lock().ops.is_empty()
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.state.lock().stopped
    }

    /// Waits for operations, at most for `wait_max`. Moves all into `ops`, which must be empty, and
    /// takes the note.
    pub(super) async fn take(
        &self,
        ops: &mut Vec<Op>,
        note: &mut Option<Bytes>,
        wait_max: Option<Duration>,
    ) -> Wake {
        let mut is_late = false;
        loop {
            if let Some(wake) = self.try_take(ops, note, is_late) {
                return wake;
            }
            is_late = !self.changed.wait(wait_max).await;
        }
    }

    fn try_take(&self, ops: &mut Vec<Op>, note: &mut Option<Bytes>, is_late: bool) -> Option<Wake> {
        let mut state = self.state.lock();
        if state.ops.is_empty() {
            return match state.stopped {
                true => Some(Wake::Stop),
                false => (std::mem::take(&mut state.nudged) || is_late).then_some(Wake::Nothing),
            };
        }
        std::mem::swap(&mut state.ops, ops);
        *note = state.note.take();
        drop(state);
        if ops.len() >= QUEUE_OPS_MAX {
            self.has_room.notify_all();
        }
        Some(Wake::Ops)
    }

    /// Waits for [`nudge`](Self::nudge) or [`stop`](Self::stop), at most for `wait_max`. Takes no
    /// operations.
    pub(super) async fn wait_for_nudge(&self, wait_max: Duration) {
        if !self.take_nudge() {
            self.changed.wait(Some(wait_max)).await;
            self.take_nudge();
        }
    }

    /// Like [`Self::wait_for_nudge`], for copy-on-write file systems, which are not simulated.
    pub(super) fn block_for_nudge(&self, wait_max: Duration) {
        if !self.take_nudge() {
            self.changed.wait_blocking(Some(wait_max));
            self.take_nudge();
        }
    }

    fn take_nudge(&self) -> bool {
        let mut state = self.state.lock();
        std::mem::take(&mut state.nudged) || state.stopped
    }
}

impl State {
    /// Checks that the indexes in `op` follow from the operations before it.
    fn follow(&mut self, op: &Op) {
        match op {
            Op::Append { entries, .. } => {
                for (id, _) in entries {
                    let expected = self.next_index;
                    assert!(id.index == expected, "entry {} after {expected}", id.index);
                    self.next_index += 1;
                }
            }
            Op::Vote { .. } | Op::Sync { .. } => {}
            Op::Truncate { last } => {
                let next = next_after(*last);
                assert!(next <= self.next_index, "truncate to {next} of {}", self.next_index);
                self.next_index = next.max(self.purged_next);
            }
            Op::Purge { upto } => {
                self.purged_next = self.purged_next.max(upto.index + 1);
                self.next_index = self.next_index.max(self.purged_next);
            }
        }
    }
}
