//! What operators change in tubes, as the leader does it: step by step, each one entry of the log.

use std::time::Duration;

use super::listing::WALK_LIMIT;
use crate::operator::state::Operator;
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{
    CHANGE_START, JobChange, JobChangeRequest, JobSelection, JobState, JobsChanged, MovedJobs,
    PutRequest, Reply, Request,
};
use beanpole_queue::{
    Body, CommandStart, JobId, JobWalk, LogicalTime, OperatorAction, OperatorOutcome, Take,
};
use beanpole_raft::{Refusal, until};

/// How long new jobs wait for memory, and for disk space.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);

/// What a job needs beside its body, bytes, until the queue counts it.
const JOB_BYTES: u64 = 512;

/// The request for the first cursor of a bulk command.
fn start_request(step: &JobChangeRequest) -> Request {
    Request::ChangeJobs(JobChangeRequest { after: Some(CHANGE_START.to_owned()), ..step.clone() })
}

/// Whether a request may be carried out twice. Asking for the first cursor changes nothing, even for a copy.
fn is_repeatable(request: &Request) -> bool {
    let is_start =
        matches!(request, Request::ChangeJobs(step) if step.after.as_deref() == Some(CHANGE_START));
    is_start || request.properties().is_repeatable
}

/// The most jobs or tubes that change in one step.
pub(super) const STEP_MAX: usize = 1000;

/// The most bytes of bodies that are copied in one step, and one body more.
const COPIED_BYTES_MAX: u64 = 1 << 20;

/// The most cold bodies that are copied in one step. Each can be a read from the disk, for which all clients wait.
const COPIED_COLD_BODIES_MAX: usize = 250;

impl Operator {
    /// Sends a change of jobs or tubes to the leader. A bulk command gets its start first: if its first step is
    /// repeated after a failover, the new leader must not choose a later one.
    pub(in crate::operator) async fn ask_for_change(
        &self,
        mut request: Request,
    ) -> Result<Reply, Refusal> {
        if let Request::ChangeJobs(step) = &mut request
            && step.after.is_none()
        {
            let start = start_request(step);
            match self.member.ask_leader(&start, is_repeatable(&start)).await? {
                Reply::JobsChanged(start) if start.next.is_some() => step.after = start.next,
                other => return Ok(other),
            }
        }
        self.member.ask_leader(&request, is_repeatable(&request)).await
    }

    /// Changes the jobs of one step.
    pub(in crate::operator) async fn change_jobs(
        &self,
        request: &JobChangeRequest,
    ) -> Result<Reply, Refusal> {
        let JobChangeRequest { selection, change, after, limit, .. } = request;
        let operator = request.operator.as_deref();
        // Refused even if no job matches.
        action_of(change, Vec::new())?;
        let states = changed_states(change, &selection.states);
        if states.is_empty() {
            return Ok(Reply::JobsChanged(JobsChanged::default()));
        }
        let mut selection = JobSelection { states, ..selection.clone() };
        if matches!(change, JobChange::Retry { .. }) {
            selection.failed.get_or_insert_default();
        }
        self.member.require_applied().await?;
        let cursor = after.as_deref().filter(|after| *after != CHANGE_START).map(split_cursor);
        let mut walk = self.begin_walk(&selection, cursor.map(|(position, _)| position))?;
        let now = || self.member.read(|queue, _| queue.command_start());
        let start = cursor.and_then(|(_, start)| start).unwrap_or_else(now);
        let most = limit.map_or(STEP_MAX, |limit| STEP_MAX.min(limit.get() as usize));
        walk.keep_to(start);
        let mut result = JobsChanged::default();
        if after.as_deref() != Some(CHANGE_START) {
            let jobs = self.select(&mut walk, change, most).await?;
            let precondition = walk.precondition(start);
            result.jobs = change_all(change, &jobs, |action| {
                self.member.operate(operator, action, Some(&precondition))
            })
            .await?;
            result.moved = matches!(change, JobChange::MoveTo(_)).then(|| MovedJobs {
                ids: jobs.iter().map(|id| id.0).collect(),
                as_of: joined_cursor(&walk.start_of_ids(), now()),
            });
        }
        let next = walk.next().map(|position| joined_cursor(&position, start));
        Ok(Reply::JobsChanged(JobsChanged { looked_at: walk.looked_at(), next, ..result }))
    }

    /// Selects the jobs of one step, at most `most`, and waits for the memory that they need.
    async fn select(
        &self,
        walk: &mut JobWalk,
        change: &JobChange,
        most: usize,
    ) -> Result<Vec<JobId>, Refusal> {
        let (mut jobs, mut bodies) = (Vec::new(), Vec::new());
        let is_copied = matches!(change, JobChange::CopyTo(_));
        let (mut copied_bytes, mut cold_bodies) = (0, 0);
        self.walk_on(walk, WALK_LIMIT, |queue, id, job| {
            let stays = match change {
                JobChange::MoveTo(to) => to == queue.tube_of(job).as_str(),
                JobChange::Retry { unknown_to: None } => !queue.knows_origin(job),
                _ => false,
            };
            if stays {
                return Take::Taken;
            }
            if jobs.len() == most
                || copied_bytes >= COPIED_BYTES_MAX
                || cold_bodies == COPIED_COLD_BODIES_MAX
            {
                return Take::Full;
            }
            jobs.push(id);
            if is_copied {
                // The disk then works during the commit. The step cannot pause, so clients would wait for it afterwards.
                queue.expect_body(job.body());
                bodies.push(job.body().length());
                copied_bytes += job.body().length();
                cold_bodies += usize::from(matches!(job.body(), Body::Cold(_)));
            }
            Take::Taken
        })
        .await;
        let moves = matches!(change, JobChange::MoveTo(_) | JobChange::Retry { .. });
        if is_copied {
            self.require_room(&bodies).await?;
        } else if moves {
            // Jobs from the disk come into memory when they move.
            self.require_memory(0).await?;
        }
        if self.server.facts.storage.refuses_recalls() && !matches!(change, JobChange::Delete) {
            return Err(no_capacity("the disk and the job memory are full"));
        }
        Ok(jobs)
    }

    /// Puts a job, also in the place of another.
    pub(in crate::operator) async fn put(&self, put: &PutRequest) -> Result<Reply, Refusal> {
        let PutRequest { tube, priority, delay, ttr, body, replaces } = put.clone();
        self.require_room(&[body.0.len() as u64]).await?;
        let action = OperatorAction::Put {
            tube: tube_named(&tube)?,
            priority,
            delay,
            ttr,
            body: body.0.into(),
            replaces: replaces.map(JobId),
        };
        match (self.member.operate(None, action, None).await?, replaces) {
            (OperatorOutcome { lacks_room: true, .. }, _) => Err(tube_limit(&tube)),
            (OperatorOutcome { inserted: Some(job), .. }, _) => Ok(Reply::Inserted { id: job.0 }),
            (_, replaced) => Err(Refusal::Request(format!(
                "job {} is reserved or no longer exists, so it was not replaced",
                replaced.unwrap_or_default()
            ))),
        }
    }

    async fn require_memory(&self, bytes: u64) -> Result<(), Refusal> {
        let memory = &self.server.memory;
        match until(MEMORY_TIMEOUT, || memory.jobs_room() >= bytes && !memory.is_pressed()).await {
            true => Ok(()),
            false => Err(no_capacity("job memory is full")),
        }
    }

    /// Waits until there is room for jobs with bodies of these lengths, as a `put` does.
    pub(in crate::operator) async fn require_room(&self, bodies: &[u64]) -> Result<(), Refusal> {
        self.require_memory(bodies.iter().map(|bytes| JOB_BYTES + bytes).sum()).await?;
        let storage = &self.server.facts.storage;
        until(MEMORY_TIMEOUT, || !storage.awaits_space(bodies)).await;
        match storage.admits(bodies) {
            true => Ok(()),
            false if storage.quorum_allowance().has_refused() => {
                Err(no_capacity("the disks of other members are full"))
            }
            false => Err(no_capacity("the disk is full")),
        }
    }
}

/// Changes the jobs of one step through `operate`, which may handle only the first ones at a time.
async fn change_all<F: Future<Output = Result<OperatorOutcome, Refusal>>>(
    change: &JobChange,
    mut jobs: &[JobId],
    mut operate: impl FnMut(OperatorAction) -> F,
) -> Result<u64, Refusal> {
    let mut changed = 0;
    while !jobs.is_empty() {
        let outcome = match operate(action_of(change, jobs.to_vec())?).await {
            // The next leader would be asked for the whole step, and copy its first jobs again.
            Err(Refusal::Moved) if changed > 0 && matches!(change, JobChange::CopyTo(_)) => {
                return Err(Refusal::Uncertain);
            }
            outcome => outcome?,
        };
        if outcome.lacks_room {
            return Err(tube_limit(match change {
                JobChange::MoveTo(to) | JobChange::CopyTo(to) => to,
                _ => "for a retried job",
            }));
        }
        changed += outcome.changed;
        jobs = &jobs[usize::try_from(outcome.looked_at).unwrap_or(jobs.len())..];
    }
    Ok(changed)
}

fn joined_cursor(position: &str, start: CommandStart) -> String {
    format!("{position}@{}:{}", start.time.0, start.next_burial)
}

/// Splits a cursor into the position of the walk and the start of the command. A
/// malformed cursor is returned whole, for the walk to reject.
fn split_cursor(cursor: &str) -> (&str, Option<CommandStart>) {
    let split = || {
        let (position, start) = cursor.split_once('@')?;
        let (time, next_burial) = start.split_once(':')?;
        let (time, next_burial) = (LogicalTime(time.parse().ok()?), next_burial.parse().ok()?);
        Some((position, Some(CommandStart { time, next_burial })))
    };
    split().unwrap_or((cursor, None))
}

fn no_capacity(cause: &str) -> Refusal {
    Refusal::Request(format!("no capacity for more jobs: {cause}"))
}

pub(super) fn tube_limit(tube: &str) -> Refusal {
    Refusal::Request(format!(
        "cannot create tube {tube}: the tube limit is reached. Raise it with `beanpole cluster limits`"
    ))
}

fn tube_named(name: &str) -> Result<TubeName, Refusal> {
    TubeName::new(name.as_bytes()).map_err(|error| Refusal::Request(format!("`{name}`: {error}")))
}

/// The states of jobs that a change can change, among those that are selected.
fn changed_states(change: &JobChange, selected: &[JobState]) -> Vec<JobState> {
    let is_selected = |state: &&JobState| selected.is_empty() || selected.contains(state);
    change.states().iter().filter(is_selected).copied().collect()
}

fn action_of(change: &JobChange, jobs: Vec<JobId>) -> Result<OperatorAction, Refusal> {
    Ok(match change {
        JobChange::Delete => OperatorAction::Delete { jobs },
        JobChange::Kick => OperatorAction::Kick { jobs },
        JobChange::Bury => OperatorAction::Bury { jobs },
        JobChange::Release => OperatorAction::Release { jobs },
        JobChange::MoveTo(to) => OperatorAction::Move { jobs, to: tube_named(to)? },
        JobChange::CopyTo(to) => OperatorAction::Copy { jobs, to: tube_named(to)? },
        JobChange::Retry { unknown_to } => OperatorAction::Retry {
            jobs,
            unknown_to: unknown_to.as_deref().map(tube_named).transpose()?,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result of a step of three jobs whose leader is deposed after `entries` entries of one job each.
    async fn deposed_after(entries: usize, change: &JobChange) -> Refusal {
        let one = OperatorOutcome { looked_at: 1, changed: 1, ..OperatorOutcome::default() };
        let mut outcomes = std::iter::repeat_n(one, entries);
        let operate = |_| std::future::ready(outcomes.next().ok_or(Refusal::Moved));
        change_all(change, &[1, 2, 3].map(JobId), operate).await.expect_err("the step is cut short")
    }

    #[tokio::test]
    async fn a_copy_step_is_repeated_after_a_failover_only_if_nothing_was_copied() {
        let copy = JobChange::CopyTo("copies".into());
        assert!(matches!(deposed_after(0, &copy).await, Refusal::Moved));
        assert!(matches!(deposed_after(1, &copy).await, Refusal::Uncertain));
        assert!(matches!(deposed_after(1, &JobChange::Kick).await, Refusal::Moved));
        let step = JobChangeRequest::new(JobSelection::default(), copy);
        assert!(is_repeatable(&start_request(&step)));
        assert!(!is_repeatable(&Request::ChangeJobs(step)));
    }

    #[test]
    fn cursors_with_and_without_a_start_are_read() {
        let start = CommandStart { time: LogicalTime(5), next_burial: 6 };
        assert_eq!(split_cursor("id:1:2@5:6"), ("id:1:2", Some(start)));
        for whole in ["id:1:2", "id:1:2@5", "id:1:2@x:6"] {
            assert_eq!(split_cursor(whole), (whole, None));
        }
    }
}
