//! Recognizes an entry whose reserves would only begin to wait.
//!
//! Its commit would answer nobody, so it can share that of the next put. On a quiet queue, that saves one of the three
//! commits of a job. No outcome depends on this prediction: a wrong one only delays the entry.

use std::collections::BTreeMap;

use beanpole_protocol::Reply;
use beanpole_queue::{Action, LogicalTime, Part, Queue, SessionId, SessionTubes, Wait};

/// True if `parts`, applied to `queue` at `now`, have only early ops and reserves that begin to wait.
pub(crate) fn only_begin_waits(parts: &[Part], queue: &Queue, now: LogicalTime) -> bool {
    let mut prediction = Prediction { queue, now, sessions: BTreeMap::new() };
    parts.iter().all(|part| {
        let Part::Ops { member, incarnation, ops, .. } = part else { return false };
        let session =
            |connection| SessionId { member: *member, incarnation: *incarnation, connection };
        ops.iter().all(|op| prediction.needs_no_reply(session(op.connection), &op.action))
    })
}

struct Prediction<'a> {
    queue: &'a Queue,
    now: LogicalTime,
    /// The tubes of each session after its earlier ops in this entry, or `None` if it watches too many to follow.
    sessions: BTreeMap<SessionId, Option<SessionTubes>>,
}

impl Prediction<'_> {
    fn needs_no_reply(&mut self, session: SessionId, action: &Action) -> bool {
        let (queue, now) = (self.queue, self.now);
        match action {
            Action::Early(early) => {
                if let Some(tubes) = self.tubes(session) {
                    tubes.predict(&early.into());
                }
                true
            }
            Action::Reserve { wait, half_closed: false }
            | Action::ReserveWithin { wait, half_closed: false, ignores_default: false, .. } => {
                // A session with a job may be due `DEADLINE_SOON` at any moment.
                let may_wait = *wait != Wait::Seconds(0) && !queue.holds_jobs(session);
                let finds_no_job = |tubes: &mut SessionTubes| {
                    queue.poll(session, Some(tubes), now) == Some(Reply::TimedOut)
                };
                may_wait && self.tubes(session).is_some_and(finds_no_job)
            }
            _ => false,
        }
    }

    fn tubes(&mut self, session: SessionId) -> Option<&mut SessionTubes> {
        self.sessions.entry(session).or_insert_with(|| self.queue.session_tubes(session)).as_mut()
    }
}
