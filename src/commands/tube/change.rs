//! `tube clear`, `kick`, `bury`, `release`, `move` and `copy`. They change jobs step by step, after saying how many and asking.

use std::io::{IsTerminal, stdin};
use std::num::NonZeroU32;
use std::time::Duration;

use clap::Args;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::sleep;

use beanpole_admin::RequestError;
use beanpole_admin::table::word;
use beanpole_protocol::admin::{
    FailedSelection, JobChange, JobChangeRequest, JobSelection, JobSort, JobState, JobStatus,
    JobsChanged, JobsRequest, PAGE_MAX, TubesRequest,
};
use beanpole_protocol::{TubeName, TubePattern};

use super::member::Member;
use super::selection::Choice;
use crate::commands::values::{is_yes, read_tube};
use beanpole_system::clock::since_boot;
use beanpole_system::progress::say;

/// Jobs are counted up to this number if they have to be looked at one by one.
const COUNTED_MAX: usize = 10_000;

/// How long the last step may take after Ctrl-C.
const LAST_STEP_LIMIT: Duration = Duration::from_secs(5);

/// With a limited rate, the jobs of one second are spread over this many steps.
const STEPS_PER_SECOND: u32 = 10;

pub(super) const DRY_RUN_HELP: &str = "Only count the jobs that would be changed";

/// The arguments of `clear`, `kick`, `bury` and `release`.
#[derive(Debug, Args)]
pub(super) struct Change {
    /// Jobs of these tubes
    #[arg(value_name = "PATTERN", value_parser = TubePattern::new, required_unless_present = "ids")]
    pub(super) tubes: Option<TubePattern>,

    #[command(flatten)]
    choice: Choice,

    #[arg(long, help = DRY_RUN_HELP)]
    dry_run: bool,
}

/// The arguments of `move` and `copy`.
#[derive(Debug, Args)]
pub(super) struct ToTube {
    /// The destination tube
    #[arg(long, value_name = "TUBE", value_parser = read_tube)]
    pub(super) to: TubeName,

    #[command(flatten)]
    pub(super) jobs: Change,
}

/// How a change is carried out.
pub(super) struct Options {
    /// Only count the jobs.
    pub(super) is_dry_run: bool,
    /// Do not ask first.
    pub(super) is_confirmed: bool,
    /// The most jobs per second.
    pub(super) rate: Option<NonZeroU32>,
}

/// The result of a command that changes jobs.
pub(super) enum Outcome {
    /// `done` says what has happened to the jobs.
    Changed {
        changed: JobsChanged,
        done: String,
    },
    DryRun(Count),
}

impl Outcome {
    pub(super) fn jobs(&self) -> u64 {
        match self {
            Self::Changed { changed: JobsChanged { jobs, .. }, .. }
            | Self::DryRun(Count { jobs, .. }) => *jobs,
        }
    }
}

/// The jobs that a command would change.
#[derive(serde::Serialize)]
#[serde(tag = "reply", rename = "dry-run")]
pub(super) struct Count {
    jobs: u64,
    /// The count has stopped at [`COUNTED_MAX`].
    is_lower_bound: bool,
    /// The number with its tubes, for people.
    #[serde(skip)]
    pub(super) text: String,
    /// The numbers by state, to follow a sentence. It is empty if only one state is selected.
    #[serde(skip)]
    by_state: String,
    /// The jobs, if they had to be looked at one by one.
    #[serde(skip)]
    ids: Vec<u64>,
    /// Workers can give back more.
    #[serde(skip)]
    may_grow: bool,
}

impl Change {
    pub(super) async fn run(
        &self,
        member: &Member,
        what: JobChange,
    ) -> Result<Outcome, RequestError> {
        let options =
            Options { is_dry_run: self.dry_run, is_confirmed: self.choice.yes, rate: None };
        change(member, self.choice.of(self.tubes.as_ref()), what, options).await
    }
}

/// Changes the selected jobs.
pub(super) async fn change(
    member: &Member,
    selection: JobSelection,
    change: JobChange,
    Options { is_dry_run, is_confirmed, rate }: Options,
) -> Result<Outcome, RequestError> {
    if change == JobChange::Kick && selection.states.is_empty() && selection.ids.is_empty() {
        note_delayed_jobs(member, &selection).await;
    }
    let selection = changeable(selection, &change)?;
    warn_of_failed_jobs(member, &selection, &change).await;
    warn_of_job_id(member, &selection).await;
    if change == JobChange::Release {
        say(
            "warning: this does not stop a worker. If it is still running its job, the job runs twice\n",
        );
    }
    let done = done(&change);
    if is_dry_run {
        let count = count(member, &selection, &change).await?;
        return Ok(Outcome::DryRun(Count {
            text: format!("{} would be {done}{}", count.text, count.by_state),
            ..count
        }));
    }
    let (mut request, began) = (JobChangeRequest::new(selection, change), since_boot());
    let mut changed = JobsChanged::default();
    if !is_confirmed {
        let start = member.client.change_start(&request).await?;
        let count = count(member, &request.selection, &request.change).await?;
        confirm(&count, &done)?;
        // A named job may have been reserved at the question.
        request.selection.ids.retain(|id| count.ids.contains(id));
        let Some(start) = start.filter(|_| count.jobs > 0 || count.may_grow) else {
            return Ok(Outcome::Changed { changed, done });
        };
        request = request.as_of(start);
    }
    let is_copy = matches!(request.change, JobChange::CopyTo(_));
    let ended = steps(member, (request, began), rate, &mut changed).await;
    member.progress.end();
    if ended.is_err() && changed.jobs > 0 {
        say(&format!("jobs {done} before the interruption: {}\n", changed.jobs));
    }
    if is_copy && changed.jobs > 0 && changed.next.is_some() {
        say("warning: a repeated command starts over, and copies these jobs a second time\n");
    }
    ended.map(|()| Outcome::Changed { changed, done })
}

fn confirm(Count { text: count, by_state, .. }: &Count, done: &str) -> Result<(), RequestError> {
    if !stdin().is_terminal() {
        return Err(RequestError::Refused(format!(
            "{count} would be {done}{by_state}, but this is not a terminal: pass --yes to confirm"
        )));
    }
    say(&format!("{count} will be {done}{by_state}. Continue? [y/N] "));
    match is_yes(&mut stdin().lock()) {
        true => Ok(()),
        false => Err(RequestError::Refused("not confirmed: nothing was changed".to_owned())),
    }
}

/// A kick of a tube takes only its buried jobs, which would look like a failure if there are just delayed ones.
async fn note_delayed_jobs(member: &Member, selection: &JobSelection) {
    let request = TubesRequest { pattern: selection.tubes.clone(), ..TubesRequest::default() };
    if member.client.tubes(request).await.is_ok_and(|it| it.tubes.iter().any(|it| it.delayed > 0)) {
        say("note: delayed jobs stay delayed. --state delayed kicks them\n");
    }
}

/// A number is a valid name, but without such a tube it was probably meant as the id of a job.
async fn warn_of_job_id(member: &Member, selection: &JobSelection) {
    let Ok(id) = selection.tubes.parse::<u64>() else { return };
    let request = TubesRequest { pattern: selection.tubes.clone(), ..TubesRequest::default() };
    if member.client.first_tubes(request, 1).await.is_ok_and(|it| it.tubes.is_empty()) {
        say(&format!(
            "warning: there is no tube {id}. If you mean job {id}, pass --id {id} instead\n"
        ));
    }
}

async fn warn_of_failed_jobs(member: &Member, selection: &JobSelection, change: &JobChange) {
    if !matches!(change, JobChange::Kick | JobChange::MoveTo(_)) {
        return;
    }
    let request = FailedSelection { tubes: selection.tubes.clone(), ..FailedSelection::default() };
    let failed = member.client.failed(request).await;
    let is_selected =
        |tube: &str| TubePattern::new(&selection.tubes).ok().is_none_or(|it| it.matches(tube));
    if failed.is_ok_and(|it| it.groups.iter().any(|group| is_selected(&group.tube))) {
        say(
            "warning: there are failed jobs here. This command keeps their number of attempts, so Laravel may fail them \
             again without running them. `beanpole tube retry` resets it\n",
        );
    }
}

/// Sends steps until there are no more jobs, or somebody stops it: `next` is left then. `began` is the boot time at which
/// the jobs were selected.
async fn steps(
    member: &Member,
    (mut request, began): (JobChangeRequest, Duration),
    rate: Option<NonZeroU32>,
    changed: &mut JobsChanged,
) -> Result<(), RequestError> {
    let (done, older_than) = (done(&request.change), request.selection.older_than);
    let limit =
        rate.map(|rate| NonZeroU32::new(rate.get() / STEPS_PER_SECOND).unwrap_or(NonZeroU32::MIN));
    request.limit = limit;
    let mut interrupt = signal(SignalKind::interrupt()).ok();
    let mut is_stopped = false;
    loop {
        // It runs from the start of this step, so that no burst makes up for a stall.
        let pause = rate
            .zip(limit)
            .map(|(rate, jobs)| sleep(Duration::from_secs(jobs.get().into()) / rate.get()));
        // A job that has reached the age meanwhile was not selected.
        request.selection.older_than = older_than.map(|age| age + (since_boot() - began).as_secs());
        let step = tokio::select! {
            step = member.client.change(request.clone()) => step?,
            () = stopped(&mut interrupt, &mut is_stopped) => {
                let reason = "stopped; the last step has not been answered and may still be carried out";
                return Err(RequestError::Refused(reason.to_owned()));
            }
        };
        changed.jobs += step.jobs;
        changed.looked_at += step.looked_at;
        changed.is_lower_bound |= step.is_lower_bound;
        changed.next.clone_from(&step.next);
        let Some(next) = step.next.filter(|_| !is_stopped) else { return Ok(()) };
        request.advance(next);
        member.progress.tell(|| format!("jobs {done}: {}", changed.jobs));
        if let Some(pause) = pause.filter(|_| step.jobs > 0) {
            tokio::select! {
                () = pause => {}
                () = interrupted(&mut interrupt) => return Ok(()),
            }
        }
    }
}

/// Completes when somebody presses Ctrl-C.
async fn interrupted(interrupt: &mut Option<Signal>) {
    match interrupt {
        Some(signal) => signal.recv().await,
        None => std::future::pending().await,
    };
}

/// Notes that somebody has pressed Ctrl-C, and completes when the step under way had its time to end.
async fn stopped(interrupt: &mut Option<Signal>, is_stopped: &mut bool) {
    interrupted(interrupt).await;
    *is_stopped = true;
    sleep(LAST_STEP_LIMIT).await;
}

/// The selection without jobs that the change leaves alone.
fn changeable(selection: JobSelection, change: &JobChange) -> Result<JobSelection, RequestError> {
    let possible = change.states();
    if selection.ids.len() > PAGE_MAX {
        return Err(RequestError::Refused(format!("too many ids: at most {PAGE_MAX} are allowed")));
    }
    if let Some(state) = selection.states.iter().find(|state| !possible.contains(state)) {
        let state = word(state);
        return Err(RequestError::Refused(format!("{state} jobs cannot be {}", done(change))));
    }
    let meant = if selection.ids.is_empty() { change.default_states() } else { possible };
    let states = if selection.states.is_empty() { meant.to_vec() } else { selection.states };
    Ok(JobSelection { states, ..selection })
}

/// Says how many jobs are selected, and of which tubes.
async fn count(
    member: &Member,
    selection: &JobSelection,
    change: &JobChange,
) -> Result<Count, RequestError> {
    let JobSelection { tubes, states, ids, older_than, contains, failed, .. } = selection;
    let is_unfiltered = ids.is_empty() && older_than.is_none() && contains.is_none();
    let skips_unknown = matches!(change, JobChange::Retry { unknown_to: None });
    let mut at_least = "";
    let (mut by_state, mut found_ids, mut may_grow) = (String::new(), Vec::new(), false);
    let count = match failed {
        None if is_unfiltered => {
            let request = TubesRequest { pattern: tubes.clone(), ..TubesRequest::default() };
            let found = member.client.first_tubes(request, usize::MAX).await?.tubes;
            by_state =
                count_by_state(states, |state| found.iter().map(|tube| tube.jobs(&[state])).sum());
            let reserved: u64 = found.iter().map(|tube| tube.reserved).sum();
            let takes_returned = matches!(change, JobChange::Delete | JobChange::MoveTo(_))
                && change.states().iter().all(|it| states.contains(it));
            may_grow = reserved > 0 && takes_returned;
            if may_grow {
                by_state +=
                    &format!(", and any of {reserved} reserved jobs that workers give back");
            }
            found.iter().map(|tube| tube.jobs(states)).sum()
        }
        Some(failed) if is_unfiltered && states == change.states() => {
            let summary = member.client.failed(failed.clone()).await?;
            summary.jobs - if skips_unknown { summary.unknown } else { 0 }
        }
        _ => {
            let (selection, sort) = (selection.clone(), JobSort::default());
            let request = JobsRequest { selection, sort, after: None, ..JobsRequest::default() };
            let found = member.jobs(request, COUNTED_MAX).await?;
            found_ids.extend(found.jobs.iter().map(|job| job.id));
            at_least = if found.next.is_some() { "at least " } else { "" };
            // Failed jobs, and jobs that are named by their ids, are meant in any state.
            if failed.is_none() && ids.is_empty() {
                by_state = count_by_state(states, |state| {
                    found.jobs.iter().filter(|job| job.state == state).count() as u64
                });
            }
            let has_origin =
                |job: &JobStatus| job.failure.as_ref().is_some_and(|it| it.origin.is_some());
            found.jobs.iter().filter(|job| !skips_unknown || has_origin(job)).count() as u64
        }
    };
    let tubes = failed.as_ref().map_or(tubes, |failed| &failed.tubes);
    let noun = if count == 1 { "job" } else { "jobs" };
    let place = if tubes.is_empty() { String::new() } else { format!(" of {tubes}") };
    let text = format!("{at_least}{count} {noun}{place}");
    Ok(Count {
        jobs: count,
        is_lower_bound: !at_least.is_empty(),
        text,
        by_state,
        ids: found_ids,
        may_grow,
    })
}

/// A total alone would hide that delayed and buried jobs are among them.
fn count_by_state(states: &[JobState], jobs_in: impl Fn(JobState) -> u64) -> String {
    let counts = states.iter().map(|state| (jobs_in(*state), word(state)));
    let parts: Vec<_> = counts
        .filter(|(jobs, _)| *jobs > 0)
        .map(|(jobs, state)| format!("{jobs} {state}"))
        .collect();
    match states.len() > 1 && !parts.is_empty() {
        true => format!(" ({}; --state selects by state)", parts.join(", ")),
        false => String::new(),
    }
}

/// What happens to the jobs.
fn done(change: &JobChange) -> String {
    match change {
        JobChange::Delete => "deleted".to_owned(),
        JobChange::Kick => "kicked".to_owned(),
        JobChange::Bury => "buried".to_owned(),
        JobChange::Release => "released".to_owned(),
        JobChange::Retry { .. } => "retried".to_owned(),
        JobChange::MoveTo(tube) => format!("moved to {tube}"),
        JobChange::CopyTo(tube) => format!("copied to {tube}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_yes_is_one() {
        for (typed, expected) in [
            ("y\n", true),
            (" YES \n", true),
            ("n\n", false),
            ("\n", false),
            ("", false),
            ("yo", false),
        ] {
            assert_eq!(is_yes(&mut typed.as_bytes()), expected, "{typed:?}");
        }
    }

    #[test]
    fn jobs_that_a_change_leaves_alone_are_not_selected() {
        let of =
            |states: &[JobState]| JobSelection { states: states.to_vec(), ..Default::default() };
        let states = |selection, change| changeable(selection, &change).ok().map(|it| it.states);
        let (ready, buried) = (JobState::Ready, JobState::Buried);
        assert_eq!(states(of(&[]), JobChange::Kick), Some(vec![buried]));
        let named = JobSelection { ids: vec![7], ..of(&[]) };
        assert_eq!(states(named, JobChange::Kick), Some(vec![JobState::Delayed, buried]));
        assert_eq!(states(of(&[buried]), JobChange::Delete), Some(vec![buried]));
        assert_eq!(states(of(&[buried, ready]), JobChange::Kick), None);
        assert_eq!(states(of(&[JobState::Reserved]), JobChange::Delete), None);
    }
}
