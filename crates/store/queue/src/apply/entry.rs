//! Applies a log entry in steps, so that the caller can do other work during one that takes long.
//!
//! A step ends when the cold store's [read budget](crate::ColdJobs::is_budget_spent) is spent, or the observer is out
//! of time. Both differ between members, so no outcome may depend on them. Steps end only before the entry has changed
//! anything, or before an op or a part, when all earlier outcomes have been delivered. Only those that
//! [await a body](crate::ColdJobs::awaits_body) are left for the beginning of the next step.

use beanpole_planted::{self as planted, Bug};

use super::dispatch::{Observer, Progress};
use super::held_timers::TimerCursor;
use crate::ids::JobId;
use crate::log::{Batch, OperatorAction, Part};
use crate::state::work::{WORK_QUOTA_JOBS, Work};
use crate::state::{Queue, Timer};

/// The number of cold jobs that are located together, with parallel reads.
const EXPECTED_JOBS: usize = 32;

/// The progress of one entry through [`Queue::apply_step`].
#[derive(Debug)]
pub struct Applying {
    quota: u32,
    work: Work,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    New,
    /// The cold jobs that the entry will need are being located, from this position on.
    Expecting(Vec<JobId>, usize),
    /// The timers have fired, and the parts before this position are applied.
    Parts(usize),
}

impl Default for Applying {
    fn default() -> Self {
        Self::within(WORK_QUOTA_JOBS)
    }
}

impl Applying {
    /// Outcomes depend on the quota, so only tests may choose it.
    pub(crate) fn within(quota: u32) -> Self {
        Self { quota, work: Work::default(), stage: Stage::New }
    }
}

impl Queue {
    /// Applies one log entry. Timers and unfinished work of earlier entries run first, within
    /// [`WORK_QUOTA_JOBS`], and then the parts of the batch in order. Returns how much of the quota
    /// was used.
    pub fn apply(&mut self, batch: &Batch, observer: &mut impl Observer) -> u32 {
        self.apply_within(WORK_QUOTA_JOBS, batch, observer)
    }

    /// Like [`Self::apply`], with a different quota.
    pub(crate) fn apply_within(
        &mut self,
        quota: u32,
        batch: &Batch,
        observer: &mut impl Observer,
    ) -> u32 {
        let mut applying = Applying::within(quota);
        loop {
            match self.apply_step(&mut applying, batch, observer) {
                Some(used) => return used,
                None => self.renew_read_budget(),
            }
        }
    }

    /// Like [`Self::apply`], but returns `None` if the step ends before the entry does. The caller must then
    /// [renew](Self::renew_read_budget) a spent read budget, and repeat the call with the same arguments.
    ///
    /// Between two steps, the queue may be read and jobs may be evicted. No checkpoint may begin, and the running
    /// digest belongs to no entry.
    pub fn apply_step(
        &mut self,
        applying: &mut Applying,
        batch: &Batch,
        observer: &mut impl Observer,
    ) -> Option<u32> {
        let Applying { quota, work, stage } = applying;
        self.emit_held(work, observer);
        loop {
            if !work.held.is_empty() {
                return None;
            }
            match stage {
                Stage::New => *stage = Stage::Expecting(self.expected_jobs(batch), 0),
                Stage::Expecting(jobs, next) if *next < jobs.len() => {
                    if self.is_read_budget_spent() {
                        return None;
                    }
                    let end = jobs.len().min(*next + EXPECTED_JOBS);
                    self.expect_jobs(&jobs[*next..end], batch);
                    *next = end;
                }
                Stage::Expecting(..) => {
                    self.run_due_work(*quota, batch, work, observer);
                    *stage = Stage::Parts(0);
                }
                Stage::Parts(next) => {
                    let Some(part) = batch.parts.get(*next) else { break };
                    if self.apply_part(part, work, observer) == Progress::Paused {
                        return None;
                    }
                    self.emit_outcomes(work, observer);
                    *next += 1;
                }
            }
        }
        self.failure_events.drain(..).for_each(|event| observer.failed(&event));
        self.note_left_timers(work.waiting_jobs_max);
        self.running_digest.end_batch(self.clock, &self.next, &self.totals);
        Some(*quota - work.moves_left)
    }

    /// Fires timers, and continues the unfinished work of earlier entries.
    fn run_due_work(
        &mut self,
        quota: u32,
        batch: &Batch,
        work: &mut Work,
        observer: &mut impl Observer,
    ) {
        self.clock = self.clock.max(batch.now);
        work.waiting_jobs_max = batch.waiting_jobs_max();
        // Without a share of its own, a bulk command would change one job per entry while a backlog expires.
        let has_bulk = batch
            .parts
            .iter()
            .any(|part| matches!(part, Part::OperatorIf { .. } | Part::OperatorBy { .. }));
        let bulk_share = if has_bulk { quota / 2 } else { 0 };
        let quota = quota - bulk_share;
        work.moves_left = quota;
        if batch.parts.iter().any(|part| matches!(part, Part::Returned | Part::LockedOut))
            && !planted::is(Bug::OutageCounts)
        {
            self.returned = self.clock;
            if batch.parts.contains(&Part::Returned) {
                self.doubt_waiters(work);
            }
        }
        // Timers may use the first half of the quota and continuations the rest, so that neither
        // starves.
        let mut cursor = TimerCursor::new(work.waiting_jobs_max);
        self.fire_due(&mut cursor, quota / 2, work);
        self.run_continuations(work);
        self.fire_due(&mut cursor, 0, work);
        self.continue_rollout(quota, work);
        work.moves_left += bulk_share;
        self.emit_outcomes(work, observer);
    }

    /// The cold jobs that the batch or a due timer refers to, if there are enough to read several at once.
    fn expected_jobs(&self, batch: &Batch) -> Vec<JobId> {
        if self.job_counts.jobs() == self.jobs.len() as u64 {
            return Vec::new();
        }
        let mut cold: Vec<JobId> = Vec::new();
        let mut add = |job: JobId| cold.extend((!self.jobs.contains(&job)).then_some(job));
        // Most timers that are due during a hold do not fire.
        let timers_max = if batch.waiting_jobs_max().is_some() { 0 } else { WORK_QUOTA_JOBS };
        let timers = self.deadlines.due_recalls(batch.now).take(timers_max as usize);
        timers.filter_map(|timer| self.job_of_timer(timer)).for_each(&mut add);
        for part in &batch.parts {
            if let Part::Ops { ops, .. } = part {
                ops.iter().filter_map(|op| op.action.job_maybe_cold()).for_each(&mut add);
            } else if let Some(action) = part.operator_action() {
                action.jobs().iter().copied().for_each(&mut add);
            }
        }
        if cold.len() > 1 { cold } else { Vec::new() }
    }

    /// The first job that a timer moves, if it may be cold.
    pub(super) fn job_of_timer(&self, timer: Timer) -> Option<JobId> {
        match timer {
            Timer::Delay(job, _) => Some(job),
            Timer::Age(tube) => self.first_ready(tube),
            _ => None,
        }
    }

    /// Has the cold store locate jobs, and begin to read their bodies if the batch makes copies.
    fn expect_jobs(&self, jobs: &[JobId], batch: &Batch) {
        self.cold.expect(jobs);
        let mut actions = batch.parts.iter().filter_map(Part::operator_action);
        if actions.any(|action| matches!(action, OperatorAction::Copy { .. })) {
            for job in jobs.iter().filter_map(|id| self.find_job(*id)) {
                self.expect_body(&job.body);
            }
        }
    }
}
