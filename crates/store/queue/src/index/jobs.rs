//! Keeps the job indexes consistent. Every change of a job's state or tube must go through this
//! file.
//!
//! [`Queue::find_job`] finds both hot and cold jobs, but a job must be hot to be changed (see
//! [`Queue::load`]).

use std::borrow::Cow;
use std::collections::BTreeSet;

use beanpole_planted::{self as planted, Bug};

use crate::ids::{JobId, LogicalTime, SessionId, TubeId};
use crate::state::{
    Body, Deadlines, Deleter, Failure, FailureCounts, Job, JobCounts, JobState, Order, Place,
    Queue, RunTimes, Session, Table, Timer, Tube, URGENT_BELOW,
};

/// The indexes and counts that refer to the jobs of one tube, borrowed apart from the job table.
pub(crate) struct Places<'a> {
    pub(crate) id: TubeId,
    pub(crate) tube: &'a mut Tube,
    pub(crate) hot_tubes: &'a mut BTreeSet<TubeId>,
    pub(crate) sessions: &'a mut Table<SessionId, Session>,
    pub(crate) deadlines: &'a mut Deadlines,
    pub(crate) counts: &'a mut JobCounts,
}

impl Queue {
    pub(crate) fn job(&self, id: JobId) -> &Job {
        self.jobs.get(&id).expect("a job that is looked at is hot")
    }

    pub(crate) fn job_mut(&mut self, id: JobId) -> &mut Job {
        self.jobs.change(&id).expect("a job that changes is hot")
    }

    /// Finds a job. A hot one is borrowed, and a cold one is copied from the store.
    pub fn find_job(&self, id: JobId) -> Option<Cow<'_, Job>> {
        match self.jobs.get(&id) {
            Some(job) => Some(Cow::Borrowed(job)),
            None => self.cold.find(id).map(Cow::Owned),
        }
    }

    /// The tube's ready job with the lowest priority value, and then the lowest id.
    pub(crate) fn first_ready(&self, tube: TubeId) -> Option<JobId> {
        self.tube(tube).first(Order::Ready).map(|(_, job)| job)
    }

    /// Replaces the failure record of a hot job, and returns the old one. The new one is dropped if the job is back
    /// in service in its original tube.
    pub(crate) fn set_failure(
        &mut self,
        id: JobId,
        failure: Option<Box<Failure>>,
    ) -> Option<Box<Failure>> {
        let job = self.jobs.change(&id).expect("a job that changes is hot");
        self.job_counts.remove_bytes(job);
        self.failure_counts.leave(job);
        let old = std::mem::replace(&mut job.failure, failure);
        self.failure_counts.enter(job, self.tubes.get(&job.tube).expect("a job's tube exists"));
        self.job_counts.add_bytes(job);
        old
    }

    /// Adds a new job, which must have no failure record, to the table and the index of its state.
    pub(crate) fn insert_job(&mut self, id: JobId, job: Job) {
        let (tube, priority, state) = (job.tube, job.priority, job.state);
        self.job_counts.add_bytes(&job);
        let mut places = self.places(tube);
        places.tube.bytes += job.body.length();
        places.enter(id, priority, state);
        self.look_at_tube(tube);
        assert!(self.jobs.insert(id, job), "{id:?} is not new");
    }

    /// Changes the state of a hot job, and updates the indexes.
    pub(crate) fn move_job(&mut self, id: JobId, to: JobState) -> &mut Job {
        let job = self.jobs.change(&id).expect("a job that is moved exists");
        self.job_counts.remove_bytes(job);
        self.failure_counts.leave(job);
        let from = std::mem::replace(&mut job.state, to);
        let mut places = Places {
            id: job.tube,
            tube: self.tubes.change(&job.tube).expect("a job's tube exists"),
            hot_tubes: &mut self.hot_tubes,
            sessions: &mut self.sessions,
            deadlines: &mut self.deadlines,
            counts: &mut self.job_counts,
        };
        self.failure_counts.enter(job, places.tube);
        places.counts.add_bytes(job);
        places.leave(id, job.priority, from);
        places.enter(id, job.priority, to);
        // A shaped tube makes a job ready before it delivers it again.
        if let JobState::Reserved { sequence, .. } = from
            && !matches!(to, JobState::Reserved { .. })
        {
            let times = RunTimes { returned: self.returned, now: self.clock };
            self.shaped.end_run(places.tube, sequence, times);
        }
        self.shaped.look(&mut self.contended, job.tube, places.tube);
        if places.tube.has_expiry() {
            self.heads_changed.insert(job.tube);
        }
        job
    }

    /// Removes a hot job, and drops its tube if that leaves it unused.
    pub(crate) fn remove_job(&mut self, id: JobId, by: Deleter) {
        let job = self.jobs.remove(&id).expect("a job that is removed exists");
        self.leave_tube(job.tube, id, job.priority, job.state, job.body.length());
        self.job_counts.remove_bytes(&job);
        self.failure_counts.leave(&job);
        if let Body::Cold(at) = job.body {
            self.cold.let_go(at);
        }
        let tube = job.tube;
        self.times.push_deleted(id, job, by);
        self.drop_if_unused(tube);
    }

    /// Moves a job to another tube. It keeps its state, priority, delay and TTR, but its age and
    /// failure count restart. The old tube is dropped if that leaves it unused.
    ///
    /// This does not serve waiters: if the job is ready, the caller must call `make_ready`.
    pub(crate) fn change_tube(&mut self, id: JobId, to: TubeId) {
        self.load(id);
        let failure = self.set_failure(id, None);
        let Job { tube: from, priority, state, ref body, .. } = *self.job(id);
        let bytes = body.length();
        self.leave_tube(from, id, priority, state, bytes);
        let now = self.clock;
        let job = self.job_mut(id);
        (job.tube, job.created, job.tallies.timeouts) = (to, now, 0);
        let mut places = self.places(to);
        places.tube.bytes += bytes;
        places.enter(id, priority, state);
        self.set_failure(id, failure);
        self.tube_mut(to).persisted.total_jobs += 1;
        self.look_at_tube(to);
        self.drop_if_unused(from);
    }

    fn leave_tube(&mut self, from: TubeId, id: JobId, priority: u32, state: JobState, bytes: u64) {
        self.places(from).leave(id, priority, state);
        let tube = self.tubes.change(&from).expect("a job's tube exists");
        tube.bytes -= bytes;
        // In a release, a figure that is only shown must not stop all members.
        debug_assert!(
            !self.are_bytes_known || tube.has_no_stray_bytes(),
            "stray bytes in {tube:?}"
        );
        if let JobState::Reserved { sequence, .. } = state {
            let times = RunTimes { returned: self.returned, now: self.clock };
            self.shaped.end_run(tube, sequence, times);
        }
        self.shaped.look(&mut self.contended, from, tube);
        if tube.has_expiry() {
            self.heads_changed.insert(from);
        }
    }

    pub(crate) fn places(&mut self, tube: TubeId) -> Places<'_> {
        Places {
            id: tube,
            tube: self.tubes.change(&tube).expect("a job's tube exists"),
            hot_tubes: &mut self.hot_tubes,
            sessions: &mut self.sessions,
            deadlines: &mut self.deadlines,
            counts: &mut self.job_counts,
        }
    }
}

impl FailureCounts {
    /// Counts a job after a change, or clears a failure record that is over.
    #[inline]
    fn enter(&mut self, job: &mut Job, tube: &Tube) {
        let Some(failure) = &job.failure else { return };
        let is_buried = matches!(job.state, JobState::Buried { .. });
        let is_over = match (failure.is_of_rule(), failure.origin == tube.persisted.name) {
            (true, is_in_origin) => is_in_origin && !is_buried,
            (false, is_in_origin) => !is_in_origin || !is_buried,
        };
        if is_over {
            job.failure = None;
        } else if let Some(group) = job.failure_group() {
            self.add(group);
        }
    }

    /// Stops counting a job before a change.
    #[inline]
    fn leave(&mut self, job: &Job) {
        if let Some(group) = job.failure_group() {
            self.remove(group);
        }
    }
}

impl Places<'_> {
    /// Indexes a job and counts it in its state.
    pub(crate) fn enter(&mut self, id: JobId, priority: u32, state: JobState) {
        self.list(id, priority, state);
        match state {
            JobState::Ready { .. } => {
                self.counts.ready += 1;
                if priority < URGENT_BELOW {
                    self.tube.urgent += 1;
                    self.counts.urgent += 1;
                }
            }
            JobState::Reserved { .. } => {
                self.tube.reserved += 1;
                self.counts.reserved += 1;
            }
            JobState::Delayed { .. } => self.counts.delayed += 1,
            JobState::Buried { .. } => self.counts.buried += 1,
        }
    }

    fn leave(&mut self, id: JobId, priority: u32, state: JobState) {
        self.unlist(id, priority, state);
        match state {
            JobState::Ready { .. } => {
                self.counts.ready -= 1;
                if priority < URGENT_BELOW {
                    self.tube.urgent -= 1;
                    self.counts.urgent -= 1;
                }
            }
            JobState::Reserved { .. } => {
                self.tube.reserved -= u64::from(!planted::is(Bug::StatsDrift));
                self.counts.reserved -= 1;
            }
            JobState::Delayed { .. } => self.counts.delayed -= 1,
            JobState::Buried { .. } => self.counts.buried -= 1,
        }
    }

    /// Adds a hot job to the index of its state. It does not change the counts per state, which
    /// include cold jobs.
    pub(super) fn list(&mut self, id: JobId, priority: u32, state: JobState) {
        let now = match state {
            JobState::Ready { .. } => {
                self.tube.ready.insert((priority, id));
                self.tube.ready.len()
            }
            JobState::Reserved { by, deadline, is_overdue, .. } => {
                let holder = self.sessions.change(&by).expect("a holder is a session");
                holder.reserved.insert((deadline, id));
                let held = holder.reserved.len();
                match is_overdue {
                    true => self.list_overdue(id, deadline),
                    false => self.deadlines.add(deadline, Timer::Expiry(id)),
                }
                held
            }
            JobState::Delayed { until } => {
                self.change_delayed(|tube| _ = tube.delayed.insert((until, id)));
                self.tube.delayed.len()
            }
            JobState::Buried { sequence } => {
                self.tube.buried.insert(sequence, id);
                self.tube.buried.len()
            }
        };
        self.counts.orders += u64::from(now == 1);
        if now == 1 && self.tube.has_hot() {
            self.hot_tubes.insert(self.id);
        }
    }

    pub(super) fn unlist(&mut self, id: JobId, priority: u32, state: JobState) {
        let left = match state {
            JobState::Ready { .. } => {
                self.tube.ready.remove(&(priority, id));
                self.tube.ready.len()
            }
            JobState::Reserved { by, deadline, is_overdue, .. } => {
                let holder = self.sessions.change(&by).expect("a holder is a session");
                holder.reserved.remove(&(deadline, id));
                let held = holder.reserved.len();
                match is_overdue {
                    true => self.unlist_overdue(id, deadline),
                    false => self.deadlines.remove(deadline, Timer::Expiry(id)),
                }
                held
            }
            JobState::Delayed { until } => {
                self.change_delayed(|tube| _ = tube.delayed.remove(&(until, id)));
                self.tube.delayed.len()
            }
            JobState::Buried { sequence } => {
                self.tube.buried.remove(&sequence);
                self.tube.buried.len()
            }
        };
        self.counts.orders -= u64::from(left == 0);
        if left == 0 && !self.tube.has_hot() {
            self.hot_tubes.remove(&self.id);
        }
    }

    fn list_overdue(&mut self, id: JobId, deadline: LogicalTime) {
        self.tube.overdue.get_or_insert_default().jobs.insert((deadline, id));
        self.counts.overdue += 1;
        self.watch_overdue();
    }

    fn unlist_overdue(&mut self, id: JobId, deadline: LogicalTime) {
        self.tube.overdue.as_mut().expect("an overdue job is listed").jobs.remove(&(deadline, id));
        self.counts.overdue -= 1;
        self.watch_overdue();
    }

    /// Sets the timer of the tube's first overdue job. Must follow every change to those jobs or to the tube's rules.
    pub(crate) fn watch_overdue(&mut self) {
        let Some(mut overdue) = self.tube.overdue.take() else { return };
        if let Some(earlier) = overdue.timer {
            self.deadlines.remove(earlier, Timer::Overrun(self.id));
        }
        let Some((deadline, _)) = overdue.jobs.first() else { return };
        let limit = deadline.after(self.tube.overrun().unwrap_or_default());
        self.deadlines.add(limit, Timer::Overrun(self.id));
        overdue.timer = Some(limit);
        self.tube.overdue = Some(overdue);
    }

    /// Sets the first cold job of an order.
    pub(super) fn set_cold_first(&mut self, order: Order, first: Option<Place>) {
        self.change_delayed(|tube| tube.cold[order].first = first);
    }

    /// Runs a change that may affect the tube's first delayed job. Only that job has a timer, whether it is hot or cold.
    fn change_delayed(&mut self, change: impl FnOnce(&mut Tube)) {
        let before = self.tube.first(Order::Delayed);
        change(self.tube);
        let after = self.tube.first(Order::Delayed);
        if before == after {
            return;
        }
        if let Some((until, job)) = before {
            self.deadlines.remove(LogicalTime(until), Timer::Delay(job, self.id));
        }
        if let Some((until, job)) = after {
            self.deadlines.add(LogicalTime(until), Timer::Delay(job, self.id));
        }
    }
}
