//! Changes of many jobs: which they are, and in which steps the server makes them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::journal::Progress;
use super::state::Console;
use super::trash::trash_of;
use super::undo::Moves;
use beanpole_protocol::admin::{JobChange, JobChangeRequest, JobSelection, JobState, JobStatus};

/// What can be done with jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verb {
    Kick,
    Bury,
    Release,
    Move,
    Copy,
    /// Moves to the trash, so it is never permanent.
    Delete,
    /// Deletes without the trash, which needs room that a full server lacks.
    Purge,
}

/// Jobs of one tube.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Group {
    /// Its `tubes` is the name of that tube.
    pub(super) selection: JobSelection,
    pub(super) count: u64,
}

impl Verb {
    /// The states of jobs with which it can be done.
    pub(super) fn states(self) -> &'static [JobState] {
        self.change("", "").states()
    }

    pub(super) fn is_deletion(self) -> bool {
        matches!(self, Self::Delete | Self::Purge)
    }

    /// Whether it needs another tube.
    pub(super) fn has_target(self) -> bool {
        matches!(self, Self::Move | Self::Copy)
    }

    pub(super) fn change(self, tube: &str, to: &str) -> JobChange {
        match self {
            Self::Kick => JobChange::Kick,
            Self::Bury => JobChange::Bury,
            Self::Release => JobChange::Release,
            Self::Move => JobChange::MoveTo(to.to_owned()),
            Self::Copy => JobChange::CopyTo(to.to_owned()),
            Self::Purge => JobChange::Delete,
            Self::Delete => JobChange::MoveTo(trash_of(tube)),
        }
    }
}

impl Group {
    /// The chosen jobs by their tubes, without those with which it cannot be done.
    pub(super) fn of_jobs(verb: Verb, jobs: &[JobStatus]) -> Vec<Self> {
        let mut groups = BTreeMap::new();
        for job in jobs.iter().filter(|job| verb.states().contains(&job.state)) {
            let Self { selection, count } = groups.entry(&job.tube).or_default();
            selection.tubes.clone_from(&job.tube);
            selection.ids.push(job.id);
            *count += 1;
            // The server checks the states again when it deletes.
            if verb.is_deletion() && !selection.states.contains(&job.state) {
                selection.states.push(job.state);
            }
        }
        groups.into_values().collect()
    }

    /// What the server is asked for first.
    pub(super) fn step(&self, verb: Verb, to: &str) -> JobChangeRequest {
        JobChangeRequest::new(self.selection.clone(), verb.change(&self.selection.tubes, to))
    }
}

/// Makes a change step by step, until it is done or somebody stops it. `moves` is `None` unless it can be undone.
pub(super) async fn carry_out(
    console: Arc<Console>,
    number: u64,
    steps: Vec<JobChangeRequest>,
    mut moves: Option<Moves>,
) {
    let mut steps = VecDeque::from(steps);
    let end = loop {
        let Some(mut step) = steps.pop_front() else { break Progress::Done };
        let changed = match console.member.change(step.clone()).await {
            Ok(changed) => changed,
            Err(trouble) => break Progress::Failed(trouble),
        };
        moves = moves.and_then(|it| it.with(&step, &changed));
        let goes_on = console.journal.advance(number, &changed);
        if let Some(next) = changed.next {
            step.advance(next);
            steps.push_front(step);
        }
        if !goes_on && !steps.is_empty() {
            break Progress::Stopped;
        }
    };
    console.journal.end(number, end, moves);
}
