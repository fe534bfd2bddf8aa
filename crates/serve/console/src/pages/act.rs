//! Changes of jobs: which jobs are meant, and the question before a change.

use std::sync::Arc;

use askama::Template;

use super::failed_filter::Filter;
use super::failure::{Failure, Objection};
use super::frame::Frame;
use super::operation;
use super::tube::chosen_state;
use crate::body;
use crate::change::{Group, Verb};
use crate::fields::BadField;
use crate::journal::Action;
use crate::member::Trouble;
use crate::reply::{Answer, page};
use crate::state::Visit;
use crate::trash::is_trash;
use crate::undo::{Moves, UNDONE_JOBS_MAX};
use crate::words;
use beanpole_protocol::admin::{
    JobChange, JobChangeRequest, JobSelection, JobSort, JobState, JobStatus, JobsRequest, PAGE_MAX,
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
    /// See [`operation::moment`].
    as_of: String,
    back: String,
    objection: Objection,
}

/// Which jobs are meant.
struct Choice {
    verb: Verb,
    word: &'static str,
    scope: Scope,
    groups: Vec<Group>,
    /// The page from which they were chosen.
    back: String,
}

enum Scope {
    /// Those that were chosen one by one.
    Jobs(Vec<JobStatus>),
    /// Those of a tube.
    Tube,
    /// A group of failed jobs, and whether its count is only an upper bound.
    Failed(Filter, bool),
    /// Those that an earlier action has moved.
    Undo(Arc<Moves>),
}

impl Question {
    /// The question for the same jobs without the trash.
    fn purge(&self) -> String {
        let jobs = self.fields.iter().filter(|(name, _)| *name != "do");
        let count = if self.as_of.is_empty() { String::new() } else { self.count.to_string() };
        let same = [("do", "purge"), ("as_of", &*self.as_of), ("count", &*count)];
        words::link("/act", jobs.map(|(name, value)| (*name, &**value)).chain(same))
    }
}

impl Choice {
    /// The groups of a tube and of failed jobs are not counted yet.
    async fn read(visit: &Visit) -> Result<Self, Failure> {
        let mut choice = Self::of_fields(visit).await?;
        // A reloaded question finds the jobs in the trash, where its first submission has put them.
        if choice.verb == Verb::Delete && !choice.groups.is_empty() {
            choice.groups.retain(|group| !is_trash(&group.selection.tubes));
            if choice.groups.is_empty() {
                let text =
                    "These jobs are in the trash already. Only Purge deletes them permanently.";
                return Err(Trouble::refused(text).into());
            }
        }
        Ok(choice)
    }

    async fn of_fields(visit: &Visit) -> Result<Self, Failure> {
        let fields = &visit.fields;
        let verb = fields.choice("do", &VERBS)?;
        let word = VERBS.iter().find(|(_, own)| *own == verb).map_or("", |(word, _)| word);
        let one = |selection| vec![Group { selection, count: 0 }];
        if fields.filled("undo").is_some() {
            let Action { moves, back, .. } = operation::action(visit, "undo")?;
            let moves = moves.ok_or_else(|| Failure::Bad("This cannot be undone.".to_owned()))?;
            let (verb, word, scope) = (Verb::Move, "move", Scope::Undo(moves));
            return Ok(Self { verb, word, scope, groups: Vec::new(), back });
        }
        // The form of a tube has the fields for both scopes.
        let scope = fields.text("scope");
        if scope == "failed" {
            let filter = failed_of(visit, verb)?;
            let (groups, scope) = (one(filter.selection()), Scope::Failed(filter, false));
            return Ok(Self { verb, word, scope, groups, back: "/failed".to_owned() });
        }
        let ids = if scope == "all" { Vec::new() } else { fields.jobs()? };
        if !ids.is_empty() {
            let jobs = chosen(visit, ids).await?;
            let tube = jobs.first().map_or("/tubes".to_owned(), |job| words::tube_link(&job.tube));
            let groups = Group::of_jobs(verb, &jobs);
            let back = if fields.text("from") == "failed" { "/failed".to_owned() } else { tube };
            return Ok(Self { verb, word, scope: Scope::Jobs(jobs), groups, back });
        }
        if scope == "selected" || fields.text("tube").is_empty() {
            return Err(nothing_selected());
        }
        let all = all_of(visit, verb)?;
        let back = words::link("/tube", [("name", &*all.tubes), ("state", fields.text("state"))]);
        Ok(Self { verb, word, scope: Scope::Tube, groups: one(all), back })
    }

    /// Counts the jobs of a tube or of a group. A form has the number that its question showed.
    async fn count_jobs(&mut self, visit: &Visit) -> Result<(), Failure> {
        let takes_returned_jobs = self.takes_returned_jobs();
        let [Group { selection, count }] = &mut self.groups[..] else { return Ok(()) };
        *count = match (&mut self.scope, visit.fields.number("count")?) {
            (Scope::Jobs(_) | Scope::Undo(_), _) => return Ok(()),
            (_, Some(shown)) => shown,
            (Scope::Failed(filter, is_bound), None) => {
                let counted = filter.count(visit).await?;
                *is_bound = counted.is_bound;
                counted.jobs
            }
            (Scope::Tube, None) => {
                let tube = visit.console.member.tube(&selection.tubes).await?;
                tube.jobs(&selection.states) + if takes_returned_jobs { tube.reserved } else { 0 }
            }
        };
        Ok(())
    }

    fn jobs(&self) -> &[JobStatus] {
        if let Scope::Jobs(jobs) = &self.scope { jobs } else { &[] }
    }

    fn has_target(&self) -> bool {
        self.verb.has_target() && !matches!(self.scope, Scope::Undo(_))
    }

    fn steps(&self, to: &str) -> Vec<JobChangeRequest> {
        match &self.scope {
            Scope::Undo(moves) => moves.steps_back(),
            _ => self.groups.iter().map(|group| group.step(self.verb, to)).collect(),
        }
    }

    fn can_be_undone(&self) -> bool {
        let moves =
            |group: &Group| matches!(group.step(self.verb, "").change, JobChange::MoveTo(_));
        !self.groups.is_empty() && self.groups.iter().all(moves) && self.count() <= UNDONE_JOBS_MAX
    }

    /// What must still be true of a job when the change is confirmed.
    fn precondition(&self, job: &JobStatus) -> String {
        let state = match self.verb {
            // Another worker may have reserved the job since.
            Verb::Release => job.reserves.to_string(),
            verb if verb.is_deletion() => words::state(job.state).to_owned(),
            verb => verb.states().contains(&job.state).to_string(),
        };
        format!("{}:{}:{state}", job.id, job.tube)
    }

    fn check_preconditions(&self, confirmed: &[&str]) -> Result<(), Trouble> {
        let has_changed = |job: &&JobStatus| !confirmed.contains(&&*self.precondition(job));
        match self.jobs().iter().find(has_changed) {
            // A script sends no preconditions.
            Some(JobStatus { id, state, tube, .. }) if !confirmed.is_empty() => {
                Err(Trouble::refused(format!(
                    "This request changed nothing, because job {id} is now {} in {tube}.",
                    words::state(*state)
                )))
            }
            _ => Ok(()),
        }
    }

    fn count(&self) -> u64 {
        match &self.scope {
            Scope::Undo(moves) => moves.count(),
            _ => self.groups.iter().map(|group| group.count).sum(),
        }
    }

    /// For example `delete 12 buried jobs from mail`.
    fn what(&self) -> String {
        let (word, count) = (self.word, self.count());
        let selections = self.groups.iter().map(|group| &group.selection);
        let tubes = Vec::from_iter(selections.clone().map(|it| it.tubes.as_str())).join(", ");
        let kind = match selections.flat_map(|it| &it.states).collect::<Vec<_>>()[..] {
            [state] => format!("{} job", words::state(*state)),
            _ => "job".to_owned(),
        };
        match (&self.scope, self.jobs()) {
            (Scope::Undo(moves), _) => {
                format!("move {} back to {}", words::many(count, "job"), moves.origins())
            }
            (Scope::Failed(filter, is_bound), _) => {
                format!("{word} {}", filter.jobs(count, *is_bound))
            }
            (_, [job]) => format!("{word} job {} from {}", job.id, job.tube),
            _ => format!("{word} {} from {tubes}", words::many(count, &kind)),
        }
    }

    fn meaning(&self) -> String {
        let text = match self.verb {
            Verb::Kick => "The jobs become ready for workers.",
            Verb::Bury => "The jobs are not delivered until they are kicked.",
            Verb::Release => {
                return "The jobs are taken from their workers, and become ready. This does not stop a worker: if it is \
                        still running its job, the job runs twice."
                    .to_owned();
            }
            Verb::Move if matches!(self.scope, Scope::Undo(_)) => {
                "Only the jobs of that operation go back, unless they have been moved again since."
            }
            Verb::Move => "The jobs keep their state, priority, delay and TTR.",
            Verb::Copy => "The copies have the same body, priority, delay and TTR.",
            Verb::Purge => "The jobs are permanently deleted.",
            Verb::Delete => "The jobs are moved to a trash tube, unless they are in one.",
        };
        let undo = match (&self.scope, self.can_be_undone()) {
            (Scope::Undo(_), _) => "",
            (_, true) => " You can undo this.",
            (_, false) => " This cannot be undone.",
        };
        let reserved = match self.takes_returned_jobs() {
            true => {
                "The number includes reserved jobs, which are taken too if their workers give them back before you confirm."
            }
            false => "Reserved jobs are skipped.",
        };
        format!("{text}{undo} {reserved} Jobs that arrive after this question are left alone.")
    }

    /// A job that keeps failing is always on its way through a worker, so the change of a whole tube includes those.
    fn takes_returned_jobs(&self) -> bool {
        let is_whole = |group: &Group| group.selection.states == Verb::Move.states();
        matches!(self.scope, Scope::Tube)
            && self.verb != Verb::Copy
            && self.groups.iter().all(is_whole)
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

/// All jobs of a tube in a state, or in those that the verb usually means.
fn all_of(visit: &Visit, verb: Verb) -> Result<JobSelection, Failure> {
    let tubes = visit.fields.tube("tube")?;
    let states: Vec<JobState> = match chosen_state(&visit.fields)? {
        None => verb.change(&tubes, "").default_states().to_vec(),
        Some(state) if verb.states().contains(&state) => vec![state],
        Some(state) => {
            let state = words::state(state);
            return Err(Failure::Bad(format!("This action does not apply to {state} jobs.")));
        }
    };
    Ok(JobSelection { tubes, states, ..JobSelection::default() })
}

/// A group of the Failed page.
fn failed_of(visit: &Visit, verb: Verb) -> Result<Filter, Failure> {
    if !verb.is_deletion() {
        return Err(Failure::Bad(
            "A group of failed jobs can only be retried or deleted.".to_owned(),
        ));
    }
    visit.fields.tube("tube")?;
    Ok(Filter::read(&visit.fields)?)
}

/// Asks whether a change is meant. A refused form is asked about the same jobs again.
pub(crate) async fn ask(visit: &Visit, objection: Objection) -> Result<Answer, Failure> {
    let mut choice = Choice::read(visit).await?;
    let mut as_of = None;
    // Jobs that were chosen one by one have their preconditions instead.
    if let (Scope::Tube | Scope::Failed(..), [group]) = (&choice.scope, &choice.groups[..]) {
        // The destination is not known yet, and does not matter for the selection.
        as_of = operation::moment(visit, &group.step(choice.verb, "default")).await?;
    }
    if as_of.is_some() {
        choice.count_jobs(visit).await?;
    }
    let fields =
        ["do", "scope", "tube", "state", "job", "origin", "reason", "contains", "from", "undo"]
            .into_iter()
            .flat_map(|name| visit.fields.all(name).map(move |value| (name, value.to_owned())));
    let shown = Question {
        frame: Frame::new(visit, "Confirm", "/tubes"),
        what: choice.what(),
        verb: choice.word,
        meaning: choice.meaning(),
        needs_target: choice.has_target(),
        to: visit.fields.text("to").to_owned(),
        fields: fields.collect(),
        count: choice.count(),
        preconditions: choice.jobs().iter().map(|job| choice.precondition(job)).collect(),
        jobs: choice.jobs().to_vec(),
        as_of: as_of.unwrap_or_default(),
        back: choice.back,
        objection,
    };
    Ok(page(shown.objection.status, &shown))
}

/// Begins a change.
pub(crate) async fn begin(visit: &Visit) -> Result<Answer, Failure> {
    let mut choice = Choice::read(visit).await?;
    choice.check_preconditions(&visit.fields.all("if").collect::<Vec<_>>())?;
    choice.count_jobs(visit).await?;
    let to = if choice.has_target() { visit.fields.tube("to")? } else { String::new() };
    let is_there = |group: &Group| group.selection.tubes == to;
    if choice.verb == Verb::Move && choice.has_target() && choice.groups.iter().all(is_there) {
        return Err(BadField::new("to", "The jobs are in this tube already.").into());
    }
    let target = if to.is_empty() { String::new() } else { format!(" to {to}") };
    let action = Action {
        expected: choice.count(),
        back: choice.back.clone(),
        ..visit.action(format!("{}{target}", choice.what()))
    };
    operation::start(visit, action, choice.steps(&to), choice.can_be_undone()).await
}

pub(super) fn nothing_selected() -> Failure {
    Failure::Bad("No jobs selected. Select at least one.".to_owned())
}
