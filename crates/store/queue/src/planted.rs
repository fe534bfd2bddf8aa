//! The code that only planted bugs run. The hooks that call it are in the code that they break.

use beanpole_planted::{self as planted, Bug};

use crate::apply::dispatch::{Observer, Run};
use crate::ids::{JobId, LogicalTime, SessionId};
use crate::log::Action;
use crate::state::work::Work;
use crate::state::{Job, JobState, Queue};

impl Queue {
    /// For a planted bug: expires all reservations now. It skips blocked sessions, whose
    /// `DEADLINE_SOON` timers depend on the deadlines.
    pub fn forget_reservations(&mut self) {
        let idle = self.sessions.iter().filter(|(_, session)| !session.persisted.is_blocked());
        let held: Vec<_> =
            idle.flat_map(|(_, it)| it.reserved.iter().map(|(_, job)| *job)).collect();
        self.end_reservations_at(self.clock, held);
    }

    pub(crate) fn end_reservations_at(
        &mut self,
        deadline: LogicalTime,
        held: impl IntoIterator<Item = JobId>,
    ) {
        for id in held {
            if let JobState::Reserved { by, held_millis, sequence, .. } = self.job(id).state {
                let state =
                    JobState::Reserved { by, deadline, held_millis, sequence, is_overdue: false };
                self.move_job(id, state);
            }
        }
    }

    /// Applies the puts among the first `count` ops of a run again, although they are duplicates.
    pub(crate) fn apply_repeated(
        &mut self,
        run: &Run<'_>,
        count: u64,
        work: &mut Work,
        observer: &mut impl Observer,
    ) {
        let Run { member, incarnation, ops, .. } = *run;
        let repeated = ops.iter().take(usize::try_from(count).unwrap_or(usize::MAX));
        for op in repeated.filter(|op| matches!(op.action, Action::Put { .. })) {
            let id = SessionId { member, incarnation, connection: op.connection };
            self.apply_op(id, op, work);
            work.outcomes.retain(|(session, _)| *session != id);
            self.emit_outcomes(work, observer);
        }
    }
}

/// True if the job is to be omitted from the checkpoint.
pub(crate) fn is_left_out(job: &Job) -> bool {
    planted::is(Bug::CheckpointLacksHeld) && matches!(job.state, JobState::Reserved { .. })
}
