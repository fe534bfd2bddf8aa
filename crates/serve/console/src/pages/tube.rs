//! One tube: its figures, rules and jobs.

use askama::Template;

use super::failure::Failure;
use super::frame::Frame;
use super::rules::RulesForm;
use super::tubes::preview;
use crate::body;
use crate::fields::{BadField, Fields};
use crate::plot::Graphs;
use crate::reply::{Answer, ok};
use crate::state::Visit;
use crate::trash::{is_trash, untrashed};
use crate::words;
use beanpole_protocol::admin::{
    JobSelection, JobSort, JobState, JobStatus, JobsRequest, RecentTimes, Span, TubeSort,
    TubeStatus,
};

pub(super) const STATES: [JobState; 4] =
    [JobState::Ready, JobState::Reserved, JobState::Delayed, JobState::Buried];

const SORTS: [(&str, JobSort); 4] = [
    ("queue", JobSort::Queue),
    ("id", JobSort::Id),
    ("age", JobSort::Age),
    ("priority", JobSort::Priority),
];

/// The most jobs for which other orders than that of the queue are offered: the server looks at all of them within
/// the time for a page.
const SORTED_JOBS_MAX: u64 = 200_000;

#[derive(Template)]
#[template(path = "tube.html")]
struct Page {
    frame: Frame,
    /// For a pool, with the sums of its tubes.
    tube: TubeStatus,
    /// The fullest tubes of a pool.
    tubes: Vec<TubeStatus>,
    /// For a trash tube, where its jobs came from.
    origin: Option<String>,
    is_trash: bool,
    form: RulesForm,
    graphs: Graphs,
    /// The states with their numbers of jobs, and whether they are chosen.
    states: Vec<(&'static str, u64, bool)>,
    /// The chosen state, and its number of jobs.
    state: &'static str,
    count: u64,
    sorts: [(&'static str, bool); SORTS.len()],
    jobs: Vec<JobStatus>,
    first: Option<String>,
    next: Option<String>,
}

impl Page {
    fn times(&self) -> [(&'static str, Option<RecentTimes>); 2] {
        let activity = self.tube.activity.unwrap_or_default();
        [("Mean wait", activity.wait), ("Mean run time", activity.run)]
    }

    /// A pool's own tube usually has no jobs to list.
    fn has_job_list(&self) -> bool {
        self.tube.pool_tubes.is_none() || self.states.iter().any(|(_, count, _)| *count > 0)
    }

    fn has_failed_jobs(&self) -> bool {
        !self.is_trash && self.jobs.iter().any(|job| job.failure.is_some())
    }

    fn has_rules(&self) -> bool {
        self.form.rules.iter().any(|rule| !rule.value.is_empty())
    }
}

/// The state in the field of that name, if there is one.
pub(super) fn chosen_state(fields: &Fields) -> Result<Option<JobState>, BadField> {
    let states = STATES.map(|state| (words::state(state), state));
    fields.filled("state").map(|_| fields.choice("state", &states)).transpose()
}

pub(crate) async fn show(visit: &Visit) -> Result<Answer, Failure> {
    let (fields, member) = (&visit.fields, &visit.console.member);
    let name = fields.tube("name")?;
    let tube = member.tube_or_pool(&name).await?;
    let (own, tubes) = match tube.pool_tubes {
        Some(_) => (member.tube(&name).await?, preview(visit, &name, TubeSort::Ready).await?.tubes),
        None => (tube.clone(), Vec::new()),
    };
    let counts = STATES.map(|state| own.jobs(&[state]));
    let (sort, after) = (fields.choice("sort", &SORTS)?, fields.filled("after"));
    // Without a choice, the state in which something is wrong, or else the first with jobs in it.
    let filled = [3, 0, 1, 2].into_iter().find(|at| counts[*at] > 0).unwrap_or(0);
    let state = chosen_state(fields)?.unwrap_or(STATES[filled]);
    let word = words::state(state);
    let selection =
        JobSelection { tubes: name.clone(), states: vec![state], ..JobSelection::default() };
    let (jobs, rules) = tokio::try_join!(
        member.jobs(JobsRequest {
            selection,
            sort,
            after: after.clone(),
            ..JobsRequest::default()
        }),
        member.rules()
    )?;
    let at = |after: &str| {
        let sort = fields.text("sort");
        words::link("/tube", [("name", &*name), ("state", word), ("sort", sort), ("after", after)])
    };
    let (first, next) = (after.map(|_| at("")), jobs.next.map(|next| at(&next)));
    let states = STATES.into_iter().zip(counts);
    let states = states.map(|(own, count)| (words::state(own), count, own == state));
    let span = fields.choice("span", &Span::ALL.map(|span| (span.name(), span)))?;
    let series = visit.console.tube_histories.lock().view(&name, span, visit.console.now());
    let shown = Page {
        graphs: Graphs::new(&series, span, &format!("{}&", at(""))),
        frame: Frame::new(visit, name.as_str(), "/tubes"),
        origin: untrashed(&name),
        is_trash: is_trash(&name),
        form: RulesForm::of(&name, &rules),
        count: own.jobs(&[state]),
        tubes,
        states: states.collect(),
        state: word,
        sorts: SORTS.map(|(name, own)| (name, own == sort)),
        jobs: jobs.jobs,
        first,
        next,
        tube,
    };
    Ok(ok(&shown))
}
