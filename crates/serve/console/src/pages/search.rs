//! Looks for jobs. Each page looks for a short time and then leads to the next one, which goes on from there, so
//! that nothing has to run when nobody looks any more.

use std::time::Duration;

use askama::Template;

use super::failure::Failure;
use super::frame::Frame;
use super::tube::{STATES, chosen_state};
use super::tubes::searched_tubes;
use crate::body;
use crate::reply::{Answer, ok, see_other};
use crate::state::Visit;
use crate::words;
use beanpole_protocol::admin::{JobSelection, JobState, JobStatus, JobsRequest, PAGE_MAX};

/// A page looks for so long. Its last question may take a while longer.
const LOOK_LIMIT: Duration = Duration::from_secs(1);

#[derive(Template)]
#[template(path = "search.html")]
struct Page {
    frame: Frame,
    contains: String,
    tubes: String,
    states: Vec<(&'static str, bool)>,
    older: String,
    /// `None` before the first search.
    found: Option<Found>,
}

#[derive(Default)]
struct Found {
    jobs: Vec<JobStatus>,
    looked_at: u64,
    /// How many jobs there are in all, if that is known.
    total: Option<u64>,
    /// The pages that go on and stop, if there is more to look at.
    next: Option<String>,
    stop: Option<String>,
}

pub(crate) async fn show(visit: &Visit) -> Result<Answer, Failure> {
    let fields = &visit.fields;
    if let Some(id) = fields.number::<u64>("id")? {
        return Ok(see_other(&words::link("/job", [("id", &*id.to_string())])));
    }
    let state = chosen_state(fields)?;
    let is_asked =
        ["contains", "tubes", "state", "older"].iter().any(|it| fields.filled(it).is_some());
    let found = if is_asked { Some(look(visit, state).await?) } else { None };
    let next = found.as_ref().and_then(|found| found.next.clone());
    let goes_on = found.as_ref().is_some_and(|found| found.stop.is_some());
    let shown = Page {
        frame: Frame::new(visit, "Search", "/search").followed_by(next.filter(|_| goes_on), 0),
        contains: fields.text("contains").to_owned(),
        tubes: fields.text("tubes").to_owned(),
        states: STATES.map(|own| (words::state(own), Some(own) == state)).into(),
        older: fields.text("older").to_owned(),
        found,
    };
    Ok(ok(&shown))
}

async fn look(visit: &Visit, state: Option<JobState>) -> Result<Found, Failure> {
    let (fields, console) = (&visit.fields, &visit.console);
    let selection = JobSelection {
        tubes: searched_tubes(visit, "tubes", true).await?,
        states: state.into_iter().collect(),
        ids: Vec::new(),
        older_than: fields.seconds("older", "Older than")?.map(u64::from),
        contains: fields.filled("contains"),
        ignores_case: true,
        failed: None,
    };
    let mut found = Found { looked_at: fields.number("looked")?.unwrap_or(0), ..Found::default() };
    found.total = console.source().number("jobs", "ready").map(|_| console.source().sum("jobs"));
    let earlier: Vec<u64> =
        fields.all("found").filter_map(|id| id.parse().ok()).take(PAGE_MAX).collect();
    if !earlier.is_empty() {
        let selection = JobSelection {
            ids: earlier,
            contains: selection.contains.clone(),
            ignores_case: true,
            ..JobSelection::default()
        };
        let jobs = console.member.jobs(JobsRequest { selection, ..JobsRequest::default() });
        found.jobs = jobs.await?.jobs;
    }
    let mut request =
        JobsRequest { selection, after: fields.filled("after"), ..JobsRequest::default() };
    let end = console.now() + LOOK_LIMIT;
    loop {
        let more = console.member.jobs(request.clone()).await?;
        found.looked_at += more.looked_at;
        found.jobs.extend(more.jobs);
        request.after = more.next;
        if request.after.is_none() || found.jobs.len() >= PAGE_MAX || console.now() >= end {
            break;
        }
    }
    if let Some(after) = &request.after {
        let is_full = found.jobs.len() >= PAGE_MAX;
        // A full page is left behind by the next one.
        let kept = if is_full { &[][..] } else { &found.jobs[..] };
        let kept: Vec<String> = kept.iter().map(|job| job.id.to_string()).collect();
        let asked = ["tubes", "state", "older", "contains"].map(|name| (name, fields.raw(name)));
        let looked = found.looked_at.to_string();
        let continuation = |stop| {
            let place = [("after", &**after), ("looked", &*looked), ("stop", stop)];
            let kept = kept.iter().map(|id| ("found", id.as_str()));
            words::link("/search", asked.into_iter().chain(place).chain(kept))
        };
        let is_stopped = fields.filled("stop").is_some();
        found.next = Some(continuation(""));
        found.stop = (!is_full && !is_stopped).then(|| continuation("1"));
    }
    Ok(found)
}
