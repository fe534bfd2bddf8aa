//! Receives the results of an entry while the queue applies it, and decides when a step has taken long enough.

use std::time::Duration;

use parking_lot::Mutex;

use super::failures::Failures;
use super::missed_runs::MissedRuns;
use super::operated::Operated;
use super::session_host::SessionHost;
use super::tube_times::TubeTimes;
use super::wall_times::WallTimes;
use beanpole_coordination::incarnation::Signature;
use beanpole_protocol::TubeName;
use beanpole_queue::{
    Body, Deletion, FailureEvent, JobTime, LogicalTime, MemberId, MissedRun, Observer,
    OperatorOutcome, Outcome, Queue, SessionId,
};
use beanpole_system::clock::since_boot;
use beanpole_system::histogram::{Histogram, JOB_TIMES};

/// Ops or reads that have taken this long let other tasks run. One can visit every tube, so their number is no bound.
pub(super) const STEP_LIMIT: Duration = Duration::from_millis(10);

/// How long jobs have taken, and which scheduled ones were not put. What a start applies again does not count.
pub(super) struct JobTimes {
    /// How long jobs were ready before they were reserved.
    pub(super) waited: Histogram,
    /// How long they were reserved before they were deleted.
    pub(super) held: Histogram,
    /// Its lock comes after that of the state.
    pub(super) by_tube: Mutex<TubeTimes>,
    pub(super) missed_runs: MissedRuns,
}

impl JobTimes {
    pub(super) fn new() -> Self {
        Self {
            waited: Histogram::new(JOB_TIMES),
            held: Histogram::new(JOB_TIMES),
            by_tube: Mutex::default(),
            missed_runs: MissedRuns::default(),
        }
    }
}

/// Passes the outcomes for this member's present incarnation to the [`SessionHost`].
pub(super) struct Sessions<'a> {
    pub(super) signature: Signature,
    pub(super) now: LogicalTime,
    pub(super) wall_times: &'a WallTimes,
    pub(super) host: &'a dyn SessionHost,
    /// `None` until the log is replayed.
    pub(super) job_times: Option<&'a JobTimes>,
    pub(super) failures: &'a Failures,
    pub(super) operated: &'a Operated,
    /// The bytes of the bodies in the replies.
    pub(super) body_bytes: u64,
    /// The other members with outcomes.
    pub(super) others: Vec<MemberId>,
    /// Whether this step has applied an op. The first one always goes, so that each step makes progress.
    pub(super) has_applied: bool,
    /// The boot time at which this step began.
    pub(super) began: Duration,
}

impl Sessions<'_> {
    fn is_own(&self, session: SessionId) -> bool {
        session.member == self.signature.member && session.incarnation == self.signature.incarnation
    }
}

impl Observer for Sessions<'_> {
    fn before_op(&mut self, queue: &Queue, session: SessionId) {
        if self.is_own(session) {
            self.host.before_op(queue, self.now, session.connection);
        }
    }

    fn is_out_of_time(&mut self) -> bool {
        std::mem::replace(&mut self.has_applied, true)
            && since_boot().saturating_sub(self.began) >= STEP_LIMIT
    }

    fn time(&mut self, time: JobTime) {
        match (self.job_times, time) {
            (Some(times), JobTime::Waited(time)) => times.waited.add(time),
            (Some(times), JobTime::Held(time)) => times.held.add(time),
            (None, _) => {}
        }
    }

    fn tube_time(&mut self, tube: &TubeName, pool: Option<&TubeName>, time: JobTime) {
        if let Some(times) = self.job_times {
            times.by_tube.lock().add(tube, pool, time, self.now);
        }
    }

    fn deleted(&mut self, job: &Deletion<'_>) {
        let mut job = job.clone();
        job.age = self.wall_times.lengthened(job.age, job.at);
        job.held = job.held.map(|held| self.wall_times.lengthened(held, job.at));
        self.host.deleted(&job);
    }

    fn failed(&mut self, event: &FailureEvent) {
        let is_replayed = self.job_times.is_none();
        if !is_replayed {
            self.failures.add(event);
        }
    }

    fn run_missed(&mut self, queue: &Queue, tube: &TubeName, cause: MissedRun) {
        if let Some(times) = self.job_times {
            times.missed_runs.add(queue, tube, cause);
        }
    }

    fn operated(&mut self, number: u64, outcome: OperatorOutcome) {
        self.operated.tell(number, outcome);
    }

    fn wants_bodies(&self, session: SessionId) -> bool {
        self.is_own(session)
    }

    fn outcome(&mut self, session: SessionId, outcome: Outcome) {
        if self.is_own(session) {
            if let Outcome::Reserved { body: Body::Here(bytes), .. } = &outcome {
                self.body_bytes += bytes.len() as u64;
            }
            self.host.outcome(session.connection, outcome);
        } else if !self.others.contains(&session.member) {
            self.others.push(session.member);
        }
    }
}
