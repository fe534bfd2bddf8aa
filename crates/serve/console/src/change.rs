//! Changes of many jobs: which they are, in which steps the server makes them, and how they are taken back.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::journal::Progress;
use super::member::Trouble;
use super::state::Console;
use super::trash::{is_trash, trash_of};
use super::words;
use beanpole_protocol::admin::{
    FailedSelection, JobChange, JobChangeRequest, JobSelection, JobState, JobStatus, JobsChanged,
    JobsRequest,
};

/// What can be done with jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verb {
    Kick,
    Bury,
    Release,
    Move,
    Copy,
    Delete,
    /// Deletes without the trash, which needs room that a full server lacks.
    Purge,
}

/// Jobs of one tube.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) tube: String,
    /// Empty: all in these states.
    pub(super) ids: Vec<u64>,
    pub(super) states: Vec<JobState>,
    pub(super) count: u64,
    /// Only those that have failed in this way, and its description.
    pub(super) failed: Option<(FailedSelection, String)>,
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

    fn change(self, tube: &str, to: &str) -> JobChange {
        match self {
            Self::Kick => JobChange::Kick,
            Self::Bury => JobChange::Bury,
            Self::Release => JobChange::Release,
            Self::Move => JobChange::MoveTo(to.to_owned()),
            Self::Copy => JobChange::CopyTo(to.to_owned()),
            Self::Purge => JobChange::Delete,
            Self::Delete if is_trash(tube) => JobChange::Delete,
            Self::Delete => JobChange::MoveTo(trash_of(tube)),
        }
    }
}

impl Group {
    /// The chosen jobs by their tubes, without those with which it cannot be done.
    pub(super) fn of_jobs(verb: Verb, jobs: &[JobStatus]) -> Vec<Self> {
        let mut groups = BTreeMap::new();
        for job in jobs.iter().filter(|job| verb.states().contains(&job.state)) {
            let empty = || Self { tube: job.tube.clone(), ..Self::default() };
            let group = groups.entry(&job.tube).or_insert_with(empty);
            group.ids.push(job.id);
            group.count += 1;
            // The server checks the states again when it deletes.
            if verb.is_deletion() && !group.states.contains(&job.state) {
                group.states.push(job.state);
            }
        }
        groups.into_values().collect()
    }

    /// What the server is asked for first.
    pub(super) fn step(&self, verb: Verb, to: &str) -> JobChangeRequest {
        let selection = JobSelection {
            tubes: self.tube.clone(),
            states: self.states.clone(),
            ids: self.ids.clone(),
            failed: self.failed.clone().map(|(failed, _)| failed),
            ..JobSelection::default()
        };
        JobChangeRequest {
            selection,
            change: verb.change(&self.tube, to),
            after: None,
            limit: None,
        }
    }

    /// The tube to which the change moves the jobs, if it does.
    pub(super) fn destination(&self, verb: Verb, to: &str) -> Option<String> {
        match verb.change(&self.tube, to) {
            JobChange::MoveTo(tube) => Some(tube),
            _ => None,
        }
    }

    /// The question by which the jobs are moved back from there: its name and its address.
    pub(super) fn undo(&self, there: &str) -> (String, String) {
        let ids: Vec<String> = self.ids.iter().map(u64::to_string).collect();
        let tube = if ids.is_empty() { there } else { "" };
        let fields = [("do", "move"), ("to", &self.tube), ("tube", tube)];
        let jobs = ids.iter().map(|id| ("job", id.as_str()));
        let link = words::link("/act", fields.into_iter().chain(jobs));
        (format!("Undo: move back to {}", self.tube), link)
    }
}

/// Makes a change step by step, until it is done or somebody stops it.
pub(super) async fn carry_out(console: Arc<Console>, number: u64, steps: Vec<JobChangeRequest>) {
    for mut step in steps {
        loop {
            let changed = match take_step(&console, step.clone()).await {
                Ok(changed) => changed,
                Err(trouble) => {
                    return console.journal.end(number, Progress::Failed(trouble.to_string()));
                }
            };
            if !console.journal.advance(number, changed.jobs) {
                return console.journal.end(number, Progress::Stopped);
            }
            if changed.next.is_none() {
                break;
            }
            step.after = changed.next;
        }
    }
    console.journal.end(number, Progress::Done);
}

/// Members select failed jobs only for a retry, so other changes list a page of them and name their ids.
async fn take_step(console: &Console, step: JobChangeRequest) -> Result<JobsChanged, Trouble> {
    if step.selection.failed.is_none() || matches!(step.change, JobChange::Retry { .. }) {
        return console.member.change(step).await;
    }
    let JobChangeRequest { selection, change, after, .. } = step;
    let tubes = selection.tubes.clone();
    let page =
        console.member.jobs(JobsRequest { selection, after, ..JobsRequest::default() }).await?;
    let mut jobs = 0;
    // With tube and state, the member skips a job that has been retried since.
    for state in change.states() {
        let failed = page.jobs.iter().filter(|job| job.state == *state && job.failure.is_some());
        let ids: Vec<_> = failed.map(|job| job.id).collect();
        if !ids.is_empty() {
            let selection = JobSelection {
                tubes: tubes.clone(),
                states: vec![*state],
                ids,
                ..JobSelection::default()
            };
            let step =
                JobChangeRequest { selection, change: change.clone(), after: None, limit: None };
            jobs += console.member.change(step).await?.jobs;
        }
    }
    Ok(JobsChanged { jobs, looked_at: page.looked_at, next: page.next })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_jobs_go_to_the_trash_and_from_there_for_good() {
        let group =
            Group { tube: "mail".to_owned(), ids: vec![5, 6], count: 2, ..Group::default() };
        let step = group.step(Verb::Delete, "");
        assert_eq!(step.change, JobChange::MoveTo("trash.mail".to_owned()));
        assert_eq!(group.undo("trash.mail").1, "/act?do=move&to=mail&job=5&job=6");
        let all = Group { ids: Vec::new(), states: vec![JobState::Buried], ..group.clone() };
        assert_eq!(all.undo("trash.mail").1, "/act?do=move&to=mail&tube=trash.mail");
        let trash = Group { tube: "trash.mail".to_owned(), ..group };
        assert_eq!(trash.step(Verb::Delete, "").change, JobChange::Delete);
        assert_eq!(trash.destination(Verb::Delete, ""), None);
    }
}
