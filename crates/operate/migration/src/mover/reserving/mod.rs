//! Moves jobs at least once, to a target that only speaks the client protocol.
//!
//! Each job is reserved at the source, put at the target, and then deleted at the source.

mod hand_over;
mod job;

use std::time::Duration;

use self::job::Taken;
use super::error::MoveError;
use super::server::Server;
use super::source::{ATTEMPTS_MAX, Source};
use crate::transfer::{Control, Counts, Report, State};
use beanpole_protocol::{Command, Reply, TubeName};
use beanpole_system::clock::since_boot;

/// The most jobs that are under way at once. The target syncs them together.
const JOBS_MAX: usize = 256;

/// No more jobs are taken when those under way have so many bytes.
const JOB_BYTES_MAX: usize = 1 << 20;

/// Jobs are taken for at most this part of the shortest TTR among them.
const TTR_PART: u32 = 4;

/// One pass of a move by puts.
pub(super) struct Mover<'a> {
    pub(super) from: &'a mut Source,
    pub(super) to: &'a mut Server,
    pub(super) control: &'a Control<'a>,
    /// Set if the pass fails with jobs in transit.
    pub(super) has_broken_batch: &'a mut bool,
    /// The refusal, if workers have exhausted a `max_reserved`.
    pub(super) busy: Option<MoveError>,
}

impl Mover<'_> {
    /// Moves the jobs of the tubes and states in `counts`.
    pub(super) fn pass(&mut self, report: &mut Report, counts: &Counts) -> Result<(), MoveError> {
        // Before any job is reserved, because workers count that as an attempt.
        if !counts.is_empty() {
            self.to.require_not_draining()?;
        }
        for ((tube, state), count) in counts.iter().take_while(|_| !self.control.is_stopped()) {
            self.from.select(tube, *state)?;
            self.to.use_tube(tube)?;
            let end = report.total() + count;
            while report.total() < end
                && let moved @ 1.. = self.move_batch(tube, *state, report)?
            {
                report.arrived(tube, *state, moved as u64);
            }
            if let Some(refusal) = self.busy.take_if(|_| self.control.follows) {
                report.withheld(tube, &refusal.without_advice());
            }
        }
        Ok(())
    }

    /// Returns how many jobs it has moved.
    fn move_batch(
        &mut self,
        tube: &TubeName,
        state: State,
        report: &mut Report,
    ) -> Result<usize, MoveError> {
        // Before any job is reserved, so that a refusal changes nothing and the probe uses up no TTR.
        if state == State::Buried
            && matches!(self.from.server.ask(&state.peek())?, Reply::Found { .. })
        {
            self.to.require_reservation(tube)?;
        }
        let mut jobs = Vec::new();
        let mut moving = self.take(tube, &state.peek(), &mut jobs);
        if moving.is_ok() {
            moving = self.hand_over(tube, &jobs);
            if matches!(moving, Err(MoveError::Server { .. })) {
                report.may_exist_twice(tube, &Vec::from_iter(jobs.iter().map(|job| job.id)));
            }
        }
        if moving.is_err() {
            *self.has_broken_batch |= !jobs.is_empty();
            // Else they would all be ready when the connection ends. Those that were moved are gone.
            let _ = self.from.server.ask_all(&jobs.iter().map(Taken::put_back).collect::<Vec<_>>());
        }
        moving.map(|()| jobs.len())
    }

    /// Reserves the next jobs that a peek finds, and adds them to `jobs`.
    fn take(
        &mut self,
        tube: &TubeName,
        peek: &Command,
        jobs: &mut Vec<Taken>,
    ) -> Result<(), MoveError> {
        let began = since_boot();
        let (mut bytes, mut time_left) = (0, Duration::MAX);
        // The last job that could not be reserved, and how often.
        let mut missed = (0, 0);
        while jobs.len() < JOBS_MAX
            && !self.control.is_stopped()
            && bytes < JOB_BYTES_MAX
            && since_boot().saturating_sub(began) < time_left
            && let Reply::Found { id, .. } = self.from.server.ask(peek)?
        {
            let (before, reply, after) = self.from.server.reserve_with_stats(id)?;
            let job = match reply {
                Reply::Reserved { body, .. } => Taken::new(id, body, &before, &after),
                // A worker was faster. If the job stays at the head, the permission is missing.
                Reply::NotFound if missed != (id, ATTEMPTS_MAX) => {
                    missed = (id, if missed.0 == id { missed.1 + 1 } else { 1 });
                    continue;
                }
                // The rule `max_reserved` limits the size of a batch.
                Reply::OutOfMemory if !jobs.is_empty() => break,
                reply => {
                    let refusal =
                        self.from.server.refused_in(tube, &Command::ReserveJob(id), &reply);
                    if reply != Reply::OutOfMemory {
                        return Err(refusal);
                    }
                    self.busy = Some(refusal);
                    break;
                }
            };
            // A rule or an operator has moved it since the peek.
            if after.text("tube") != tube.as_str() {
                self.from.server.ask(&job.put_back())?;
                continue;
            }
            self.from.warn_of_dead_letter(&before);
            bytes += job.body.len();
            time_left = time_left.min(Duration::from_secs(job.ttr.into()) / TTR_PART);
            jobs.push(job);
        }
        Ok(())
    }
}
