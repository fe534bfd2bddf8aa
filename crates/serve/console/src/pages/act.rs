//! Changes of jobs: the question before one, and its progress.

use std::sync::Arc;
use std::time::Duration;

use askama::Template;
use hyper::StatusCode;
use tokio::time::timeout;

use super::failed_filter::Filter;
use super::failure::Failure;
use super::frame::Frame;
use super::tube::{STATES, chosen_state};
use crate::body;
use crate::change::{Group, Verb, carry_out};
use crate::journal::{Action, Progress};
use crate::member::Trouble;
use crate::reply::{Answer, page, see_other};
use crate::state::Visit;
use crate::trash::is_trash;
use crate::words;
use beanpole_protocol::admin::{
    JobChangeRequest, JobSelection, JobSort, JobStatus, JobsRequest, PAGE_MAX,
};

const VERBS: [(&str, Verb); 7] = [
    ("kick", Verb::Kick),
    ("bury", Verb::Bury),
    ("release", Verb::Release),
    ("move", Verb::Move),
    ("copy", Verb::Copy),
    ("delete", Verb::Delete),
    ("purge", Verb::Purge),
];

/// A change that is made within this time has no page of its own progress.
const SHORT: Duration = Duration::from_secs(1);

/// What is asked before a change.
#[derive(Template)]
#[template(path = "question.html")]
struct Question {
    frame: Frame,
    what: String,
    verb: &'static str,
    meaning: String,
    needs_target: bool,
    to: String,
    /// What the form gives back.
    fields: Vec<(&'static str, String)>,
    /// The [`Choice::precondition`] of each job.
    preconditions: Vec<String>,
    jobs: Vec<JobStatus>,
    count: u64,
    back: String,
}

/// How far a change has come.
#[derive(Template)]
#[template(path = "change.html")]
struct Change {
    frame: Frame,
    action: Action,
}

/// Which jobs are meant.
struct Choice {
    verb: Verb,
    word: &'static str,
    groups: Vec<Group>,
    /// Those that were chosen one by one.
    jobs: Vec<JobStatus>,
    /// The page from which they were chosen.
    back: String,
}

impl Question {
    fn title(&self) -> String {
        capital(&self.what)
    }

    /// The question for the same jobs without the trash.
    fn purge(&self) -> String {
        let jobs = self.fields.iter().filter(|(name, _)| *name != "do");
        words::link("/act", jobs.map(|(name, value)| (*name, &**value)).chain([("do", "purge")]))
    }

    /// What is on the button.
    fn answer(&self) -> String {
        capital(self.verb)
    }
}

impl Change {
    fn title(&self) -> String {
        capital(&self.action.what)
    }
}

fn capital(text: &str) -> String {
    let (first, rest) = text.split_at(text.len().min(1));
    format!("{}{rest}", first.to_uppercase())
}

impl Choice {
    async fn read(visit: &Visit) -> Result<Self, Failure> {
        let fields = &visit.fields;
        let verb = fields.choice("do", &VERBS)?;
        let word = VERBS.iter().find(|(_, own)| *own == verb).map_or("", |(word, _)| word);
        // The form of a tube has the fields for both scopes.
        let scope = fields.text("scope");
        if scope == "failed" {
            let groups = vec![failed_of(visit, verb).await?];
            return Ok(Self { verb, word, groups, jobs: Vec::new(), back: "/failed".to_owned() });
        }
        let ids = if scope == "all" { Vec::new() } else { fields.jobs()? };
        if !ids.is_empty() {
            let jobs = chosen(visit, ids).await?;
            let tube = jobs.first().map_or("/tubes".to_owned(), |job| words::tube_link(&job.tube));
            let groups = Group::of_jobs(verb, &jobs);
            let back = if fields.text("from") == "failed" { "/failed".to_owned() } else { tube };
            return Ok(Self { verb, word, groups, jobs, back });
        }
        if scope == "selected" || fields.text("tube").is_empty() {
            return Err(nothing_selected());
        }
        let group = all_of(visit, verb).await?;
        let back = words::link("/tube", [("name", &*group.tube), ("state", fields.text("state"))]);
        Ok(Self { verb, word, groups: vec![group], jobs: Vec::new(), back })
    }

    /// What must still be true of a job when the change is confirmed. Without the tube, a deletion that is
    /// submitted twice would find the job in the trash, and delete it permanently.
    fn precondition(&self, job: &JobStatus) -> String {
        let state = match self.verb {
            // Another worker may have reserved the job since.
            Verb::Release => job.reserves.to_string(),
            verb if verb.is_deletion() => words::state(job.state).to_owned(),
            _ => String::new(),
        };
        format!("{}:{}:{state}", job.id, job.tube)
    }

    fn check_preconditions(&self, confirmed: &[&str]) -> Result<(), Trouble> {
        let has_changed = |job: &&JobStatus| !confirmed.contains(&&*self.precondition(job));
        match self.jobs.iter().find(has_changed) {
            // A script sends no preconditions.
            Some(JobStatus { id, state, tube, .. }) if !confirmed.is_empty() => {
                Err(Trouble::Refused(format!(
                    "This request changed nothing, because job {id} is now {} in {tube}. Select the jobs again.",
                    words::state(*state)
                )))
            }
            _ => Ok(()),
        }
    }

    fn count(&self) -> u64 {
        self.groups.iter().map(|group| group.count).sum()
    }

    /// For example `delete 12 buried jobs from mail`.
    fn what(&self) -> String {
        if let [Group { failed: Some((_, text)), count, .. }] = &self.groups[..] {
            return format!("{} {}{text}", self.word, words::many(count, "failed job"));
        }
        let states = self.groups.iter().flat_map(|group| &group.states);
        let states: Vec<_> = states.map(|state| words::state(*state)).collect();
        let kind = if states.len() == 1 { format!("{} job", states[0]) } else { "job".to_owned() };
        let tubes: Vec<_> = self.groups.iter().map(|group| group.tube.as_str()).collect();
        let jobs = match self.jobs.as_slice() {
            [job] => format!("job {}", job.id),
            _ => words::many(self.count(), &kind),
        };
        format!("{} {jobs} from {}", self.word, tubes.join(", "))
    }

    fn meaning(&self) -> String {
        let is_for_good = self.groups.iter().any(|group| is_trash(&group.tube));
        let text = match self.verb {
            Verb::Kick => "The jobs become ready for workers.",
            Verb::Bury => "The jobs are not delivered until they are kicked.",
            Verb::Release => {
                return "The jobs are taken from their workers, and become ready. This does not stop a worker: if it is \
                        still running its job, the job runs twice."
                    .to_owned();
            }
            Verb::Move => "The jobs keep their state, priority, delay and TTR.",
            Verb::Copy => "The copies have the same body, priority, delay and TTR.",
            Verb::Purge => "The jobs are permanently deleted. This cannot be undone.",
            Verb::Delete if is_for_good => {
                "Jobs that are already in the trash are permanently deleted."
            }
            Verb::Delete => "The jobs are moved to a trash tube, from which you can restore them.",
        };
        format!("{text} Reserved jobs are skipped.")
    }
}

/// The chosen jobs, as far as they are still there.
async fn chosen(visit: &Visit, ids: Vec<u64>) -> Result<Vec<JobStatus>, Failure> {
    let selection = JobSelection { ids, ..JobSelection::default() };
    let mut request = JobsRequest { selection, sort: JobSort::Id, ..JobsRequest::default() };
    let mut jobs = Vec::new();
    for _ in 0..PAGE_MAX {
        let page = visit.console.member.jobs(request.clone()).await?;
        jobs.extend(page.jobs);
        request.after = page.next;
        if request.after.is_none() {
            break;
        }
    }
    match jobs.is_empty() {
        true => Err(Failure::Missing("These jobs no longer exist.".to_owned())),
        false => Ok(jobs),
    }
}

/// All jobs of a tube in a state, or in all with which it can be done.
async fn all_of(visit: &Visit, verb: Verb) -> Result<Group, Failure> {
    let tube = visit.fields.tube("tube")?;
    let states = match chosen_state(&visit.fields)? {
        None => verb.states().to_vec(),
        Some(state) if verb.states().contains(&state) => vec![state],
        Some(state) => {
            let state = words::state(state);
            return Err(Failure::Bad(format!("This action does not apply to {state} jobs.")));
        }
    };
    let count = visit.console.member.tube(&tube).await?.jobs(&states);
    Ok(Group { tube, ids: Vec::new(), states, count, failed: None })
}

/// A group of the Failed page.
async fn failed_of(visit: &Visit, verb: Verb) -> Result<Group, Failure> {
    if !verb.is_deletion() {
        return Err(Failure::Bad(
            "A group of failed jobs can only be retried or deleted.".to_owned(),
        ));
    }
    let (tube, filter) = (visit.fields.tube("tube")?, Filter::read(&visit.fields)?);
    let groups = visit.console.member.failed(filter.failed()).await?.groups;
    let count = groups.iter().filter(|group| group.tube == tube).map(|group| group.jobs).sum();
    let failed = Some((filter.failed(), filter.text()));
    Ok(Group { tube, ids: Vec::new(), states: Vec::new(), count, failed })
}

/// Asks whether a change is meant.
pub(crate) async fn ask(visit: &Visit) -> Result<Answer, Failure> {
    let choice = Choice::read(visit).await?;
    let fields = ["do", "scope", "tube", "state", "job", "origin", "reason", "from"]
        .into_iter()
        .flat_map(|name| visit.fields.all(name).map(move |value| (name, value.to_owned())));
    let shown = Question {
        frame: Frame::new(visit, "Confirm", "/tubes"),
        what: choice.what(),
        verb: choice.word,
        meaning: choice.meaning(),
        needs_target: choice.verb.has_target(),
        to: visit.fields.text("to").to_owned(),
        fields: fields.collect(),
        count: choice.count(),
        preconditions: choice.jobs.iter().map(|job| choice.precondition(job)).collect(),
        jobs: choice.jobs,
        back: choice.back,
    };
    Ok(page(StatusCode::OK, &shown))
}

/// Begins a change.
pub(crate) async fn begin(visit: &Visit) -> Result<Answer, Failure> {
    let choice = Choice::read(visit).await?;
    choice.check_preconditions(&visit.fields.all("if").collect::<Vec<_>>())?;
    let to = match choice.verb.has_target() {
        true => visit.fields.tube("to")?,
        false => String::new(),
    };
    let verb = choice.verb;
    let target = if to.is_empty() { String::new() } else { format!(" to {to}") };
    let action = Action {
        expected: choice.count(),
        undo: undo(visit, &choice, &to).await?,
        back: choice.back.clone(),
        ..visit.action(format!("{}{target}", choice.what()))
    };
    start(visit, action, choice.groups.iter().map(|group| group.step(verb, &to)).collect()).await
}

pub(super) fn nothing_selected() -> Failure {
    Failure::Bad("No jobs selected. Select at least one.".to_owned())
}

/// Starts bulk commands, and leads to the page of their progress.
pub(super) async fn start(
    visit: &Visit,
    action: Action,
    steps: Vec<JobChangeRequest>,
) -> Result<Answer, Failure> {
    let action = Action { progress: Progress::Running, ..action };
    let number = visit.console.journal.begin(action).map_err(|_| {
        Failure::Bad(
            "Too many operations are running. Wait for one to finish, or stop one.".to_owned(),
        )
    })?;
    let work = tokio::spawn(carry_out(Arc::clone(&visit.console), number, steps));
    // It goes on without this page.
    drop(timeout(SHORT, work).await);
    Ok(see_other(&words::change_link(number)))
}

/// The ways to take a change back. Jobs that were not chosen one by one cannot be told from those that are in the
/// other tube already, so there is no way then: it would bring back what was deleted before.
async fn undo(visit: &Visit, choice: &Choice, to: &str) -> Result<Vec<(String, String)>, Failure> {
    let mut ways = Vec::new();
    for group in &choice.groups {
        let Some(there) = group.destination(choice.verb, to) else { continue };
        let member = &visit.console.member;
        if !group.ids.is_empty() || member.tube(&there).await?.jobs(&STATES) == 0 {
            ways.push(group.undo(&there));
        }
    }
    Ok(ways)
}

fn action(visit: &Visit) -> Result<Action, Failure> {
    let found = visit.console.journal.find(visit.fields.id()?);
    found
        .ok_or_else(|| Failure::Missing("This operation is no longer in the audit log.".to_owned()))
}

/// Shows a change, again and again until it is done.
pub(crate) fn show(visit: &Visit) -> Result<Answer, Failure> {
    let action = action(visit)?;
    let next = (action.progress == Progress::Running).then(|| visit.address.clone());
    let frame = Frame::new(visit, "Operation", "/log").followed_by(next, 1);
    Ok(page(StatusCode::OK, &Change { frame, action }))
}

pub(crate) fn stop(visit: &Visit) -> Result<Answer, Failure> {
    let action = action(visit)?;
    visit.console.journal.stop(action.number);
    Ok(see_other(&words::change_link(action.number)))
}
