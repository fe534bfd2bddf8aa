//! The unanswered commands of a connection, and how many there are of each kind.

use std::ops::{AddAssign, SubAssign};

use beanpole_protocol::{Command, CommandName, Reply, Rules};

use crate::connection::authorizer::Need;
use beanpole_queue::Action;

/// An unanswered command.
#[derive(Debug)]
pub(super) enum Pending {
    /// A change.
    Op(PendingOp),
    /// A read.
    Read { number: u64, command: Command },
    /// A command whose reply is known, but has to be sent after others.
    Answer { number: u64, reply: Reply, counts: Option<CommandName> },
    /// A put that is refused.
    RefusedPut { number: u64, reply: Reply },
}

#[derive(Debug)]
pub(super) struct PendingOp {
    pub(super) stage: Stage,
    pub(super) name: CommandName,
    /// The number of its command, if the connection is a channel (see
    /// [`Numbered`](beanpole_queue::Numbered)).
    pub(super) number: u64,
    /// Kept while the op may have to be submitted or resubmitted.
    pub(super) action: Option<Action>,
    /// The length of its job body.
    pub(super) body_bytes: usize,
    /// A permission to check against the replicated state before the op is submitted.
    pub(super) need: Option<Box<Need>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Submitted, and not applied yet.
    Sent,
    /// Applied and blocked: its reply is still to come.
    Waiting,
    /// Held back until the wait of an earlier op is over.
    Deferred,
    /// Held back until the state has reached a read index. Then a poll is submitted only if it finds a job, and any op
    /// only if the client has the permission.
    AwaitsReadIndex,
}

impl PendingOp {
    /// An op with a job body of `body_bytes`, and without a kept action.
    pub(super) fn new(stage: Stage, name: CommandName, number: u64, body_bytes: usize) -> Self {
        Self { stage, name, number, action: None, body_bytes, need: None }
    }

    /// Whether it is blocked, and its command came after command `number`.
    pub(super) fn waits_behind(&self, number: u64) -> bool {
        self.stage == Stage::Waiting && self.number > number
    }
}

/// How many commands of each kind are pending. Must be updated with every change of the pending commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    /// Reads.
    pub(super) reads: usize,
    /// Reads of a list of tubes: at most one, and no command after it.
    pub(super) lists: usize,
    /// Ops in the stage `Sent`.
    pub(super) sent: usize,
    /// Ops in the stage `Deferred` or `AwaitsReadIndex`.
    pub(super) deferred: usize,
    /// Ops that are blocked, or may block when they are applied.
    pub(super) blockers: usize,
    /// Commands whose replies can have a body.
    pub(super) bodies: usize,
    /// Bytes of the bodies of puts.
    pub(super) body_bytes: usize,
}

impl Counts {
    pub(super) fn add(&mut self, pending: &Pending) {
        self.change(pending, AddAssign::add_assign);
    }

    pub(super) fn remove(&mut self, pending: &Pending) {
        self.change(pending, SubAssign::sub_assign);
    }

    /// Changes the stage of a pending op.
    pub(super) fn set_stage(&mut self, op: &mut PendingOp, stage: Stage) {
        self.change_op(op, SubAssign::sub_assign);
        op.stage = stage;
        self.change_op(op, AddAssign::add_assign);
    }

    fn change(&mut self, pending: &Pending, by: fn(&mut usize, usize)) {
        match pending {
            Pending::Op(op) => self.change_op(op, by),
            Pending::Read { command, .. } => {
                by(&mut self.reads, 1);
                by(&mut self.lists, usize::from(command.name().rules().is_list));
                by(&mut self.bodies, 1);
            }
            Pending::Answer { .. } | Pending::RefusedPut { .. } => {}
        }
    }

    fn change_op(&mut self, op: &PendingOp, by: fn(&mut usize, usize)) {
        let Rules { may_wait, has_body, .. } = op.name.rules();
        by(&mut self.sent, usize::from(op.stage == Stage::Sent));
        by(
            &mut self.deferred,
            usize::from(matches!(op.stage, Stage::Deferred | Stage::AwaitsReadIndex)),
        );
        by(&mut self.blockers, usize::from(may_wait && op.stage != Stage::Deferred));
        by(&mut self.bodies, usize::from(has_body));
        by(&mut self.body_bytes, op.body_bytes);
    }
}
