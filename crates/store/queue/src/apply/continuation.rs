//! Continuations, which finish work that exceeded an entry's quota in later entries, and kicks.

use beanpole_protocol::Reply;

use super::tube_rules::EndedBy;
use crate::ids::{JobId, SessionId, TubeId};
use crate::state::outcome::Outcome;
use crate::state::work::Work;
use crate::state::{
    BlockedBy, Continuation, ContinuationId, JobState, Kick, KickFrom, Order, Queue, Shelf, tally,
};

/// A kick of so many jobs announces them to the cold store, because it cannot pause between their reads.
const MANY_JOBS: u64 = 8;

impl Queue {
    pub(crate) fn add_continuation(&mut self, continuation: Continuation) {
        let id = ContinuationId(self.next.continuation);
        self.next.continuation += 1;
        assert!(self.continuations.insert(id, continuation), "{id:?} is not new");
    }

    /// Runs the continuations, oldest first, until the quota is used up.
    pub(super) fn run_continuations(&mut self, work: &mut Work) {
        while let Some((id, continuation)) = self.continuations.iter().next() {
            let (id, mut continuation) = (*id, *continuation);
            if work.is_used_up() {
                return;
            }
            let done = match &mut continuation {
                Continuation::Kick { session, kick } => {
                    // Waiting could block its client for as long as the disk is full.
                    let done = work.waiting_jobs_max.is_some() || self.kick_on(kick, work);
                    if done {
                        self.answer_kick(*session, kick.kicked, work);
                    }
                    done
                }
                Continuation::EndSession { session } => {
                    !self.sessions.contains(session)
                        || self.release_reserved(*session, EndedBy::Server, work)
                }
                Continuation::LeaveSession { session } => {
                    !self.sessions.contains(session)
                        || self.release_reserved(*session, EndedBy::Client, work)
                }
                Continuation::EndIncarnations { member, last } => {
                    self.end_incarnations(*member, *last, work)
                }
                Continuation::DetachIncarnations { member, last } => {
                    self.detach_incarnations(*member, *last, work)
                }
                Continuation::Return { member } => self.return_on(*member, work),
                Continuation::Abandon { session, asked_at } => {
                    self.continue_abandoning(*session, *asked_at, work)
                }
                Continuation::Serve => {
                    let done = self.continue_serving(work);
                    self.serving = !done;
                    done
                }
            };
            if done {
                self.continuations.remove(&id);
            } else if let Some(kept) = self.continuations.change(&id) {
                *kept = continuation;
            }
        }
    }

    /// `kick`: makes up to `bound` jobs of the used tube ready. It takes buried jobs if there are
    /// any, and otherwise delayed ones.
    pub(super) fn kick(&mut self, session: SessionId, bound: u32, work: &mut Work) -> Outcome {
        let tube = self.session(session).persisted.used;
        let mut kick = self.begin_kick(tube, bound);
        if self.kick_on(&mut kick, work) {
            return Reply::Kicked(kick.kicked).into();
        }
        self.session_mut(session).block(BlockedBy::Kick);
        self.add_continuation(Continuation::Kick { session, kick });
        Outcome::Waiting
    }

    pub(super) fn kick_job(&mut self, id: JobId, work: &mut Work) -> Reply {
        let kickable = |state| matches!(state, JobState::Buried { .. } | JobState::Delayed { .. });
        if !self.find_job(id).is_some_and(|job| kickable(job.state)) {
            return Reply::NotFound;
        }
        self.load(id);
        tally(&mut self.job_mut(id).tallies.kicks);
        self.renew(id);
        self.make_ready(id, work);
        Reply::JobKicked
    }

    /// Starts a kick, limited to the current number of jobs. Otherwise jobs that are buried or
    /// delayed again in the meantime could keep it running forever.
    fn begin_kick(&self, tube: TubeId, bound: u32) -> Kick {
        let counts = self.tube(tube);
        let (from, there) = match counts.count(Order::Buried) {
            0 => (KickFrom::Delayed, counts.count(Order::Delayed)),
            buried => (KickFrom::Buried { last: self.next.bury - 1 }, buried),
        };
        Kick { tube, from, left: u64::from(bound).min(there), kicked: 0 }
    }

    /// Kicks jobs until the quota is used up. Returns true when the kick is complete.
    fn kick_on(&mut self, kick: &mut Kick, work: &mut Work) -> bool {
        if kick.left >= MANY_JOBS && self.tubes.contains(&kick.tube) {
            let order = match kick.from {
                KickFrom::Buried { .. } => Order::Buried,
                KickFrom::Delayed => Order::Delayed,
            };
            self.cold.expect_shelf(Shelf { tube: kick.tube, order });
        }
        while kick.left > 0
            && let Some(job) = self.next_to_kick(kick)
        {
            if work.is_used_up() {
                return false;
            }
            work.spend(1);
            self.load(job);
            tally(&mut self.job_mut(job).tallies.kicks);
            self.renew(job);
            self.make_ready(job, work);
            kick.left -= 1;
            kick.kicked += 1;
        }
        true
    }

    fn next_to_kick(&self, kick: &Kick) -> Option<JobId> {
        let tube = self.tubes.get(&kick.tube)?;
        let (_, job) = match kick.from {
            KickFrom::Buried { last } => {
                tube.first(Order::Buried).filter(|(sequence, _)| *sequence <= last)?
            }
            KickFrom::Delayed => tube.first(Order::Delayed)?,
        };
        Some(job)
    }

    fn answer_kick(&mut self, id: SessionId, count: u64, work: &mut Work) {
        let Some(session) = self.sessions.change(&id) else {
            return;
        };
        if session.persisted.blocked_by == BlockedBy::Kick {
            session.persisted.blocked_by = BlockedBy::Nothing;
            if self.is_answered(id) {
                work.outcomes.push((id, Reply::Kicked(count).into()));
            }
        }
    }
}
