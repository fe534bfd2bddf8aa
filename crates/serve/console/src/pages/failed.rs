//! Failed jobs by tube and reason, and their retry.

use askama::Template;

use super::act::nothing_selected;
use super::failed_filter::Filter;
use super::failure::{Failure, Objection};
use super::frame::Frame;
use super::operation;
use crate::body;
use crate::journal::Action;
use crate::member::Trouble;
use crate::reply::{Answer, ok, page};
use crate::state::Visit;
use crate::words;
use beanpole_protocol::admin::{
    FailedSelection, FailedSummary, FailureReason, JobChange, JobChangeRequest, JobSelection,
    JobStatus, JobsPage, JobsRequest,
};

/// With more failed jobs than this, the member is not asked to sort them.
const SORTED_JOBS_MAX: u64 = 200_000;

/// The reasons for which rules fail a job.
const RULE_REASONS: [FailureReason; 4] = [
    FailureReason::TtrExpired,
    FailureReason::WorkerDisconnected,
    FailureReason::JobExpired,
    FailureReason::TooManyDeliveries,
];

#[derive(Template)]
#[template(path = "failed.html")]
struct Page {
    frame: Frame,
    summary: FailedSummary,
    filter: Filter,
    /// The newest come first.
    is_sorted: bool,
    jobs: Vec<JobStatus>,
    first: Option<String>,
    next: Option<String>,
}

/// Asks before failed jobs are retried.
#[derive(Template)]
#[template(path = "retry.html")]
struct Question {
    frame: Frame,
    filter: Filter,
    /// The jobs, and those of them that somebody has buried.
    count: u64,
    buried: u64,
    is_bound: bool,
    /// Their origin is unknown, so the form has a field with this value.
    to: Option<String>,
    /// See [`operation::moment`].
    as_of: String,
    objection: Objection,
}

pub(crate) async fn show(visit: &Visit) -> Result<Answer, Failure> {
    let (fields, member) = (&visit.fields, &visit.console.member);
    let filter = Filter::read(fields)?;
    let summary = member.failed(FailedSelection::default()).await?;
    let group = summary.groups.iter().find(|group| filter.within(group) == filter);
    // Sorting a group reads all jobs of the tube that it is in.
    let elsewhere = summary.groups.iter().filter(|it| group.is_some_and(|own| own.tube != it.tube));
    let scanned = summary.jobs.saturating_sub(elsewhere.map(|it| it.jobs).sum());
    let mut request = JobsRequest {
        selection: filter.selection(),
        after: fields.filled("after"),
        ..JobsRequest::default()
    };
    // A cursor belongs to one order.
    let mut is_sorted = match request.after {
        Some(_) => fields.text("order") == "newest",
        None => scanned <= SORTED_JOBS_MAX,
    };
    let found = match summary.jobs {
        0 => JobsPage::default(),
        _ => list(visit, &mut request, &mut is_sorted).await?,
    };
    let at = |after: &str| {
        let order = if is_sorted { "newest" } else { "" };
        let place = [("order", order), ("after", after)];
        words::link("/failed", filter.fields().into_iter().chain(place))
    };
    let (first, next) = (request.after.map(|_| at("")), found.next.map(|next| at(&next)));
    // A request scans for a limited time, and a small group may be far back in its tube.
    let scans_on = next.clone().filter(|_| found.jobs.is_empty());
    let frame = Frame::new(visit, "Failed jobs", "/failed").followed_by(scans_on, 0);
    Ok(ok(&Page { frame, summary, filter, is_sorted, jobs: found.jobs, first, next }))
}

/// Starts again in queue order if the member cannot sort the jobs in time.
async fn list(
    visit: &Visit,
    request: &mut JobsRequest,
    is_sorted: &mut bool,
) -> Result<JobsPage, Trouble> {
    let member = &visit.console.member;
    if *is_sorted {
        match member.jobs(JobsRequest { is_newest_first: true, ..request.clone() }).await {
            Err(Trouble::Refused(_)) => (*is_sorted, request.after) = (false, None),
            answer => return answer,
        }
    }
    member.jobs(request.clone()).await
}

/// Asks about the jobs of a filter. A refused form is asked about the same jobs again.
pub(crate) async fn ask(visit: &Visit, objection: Objection) -> Result<Answer, Failure> {
    let (fields, filter) = (&visit.fields, Filter::read(&visit.fields)?);
    if !fields.jobs()?.is_empty() {
        return Err(Failure::Bad("Selected jobs are retried without a question.".to_owned()));
    }
    let step = JobChangeRequest::new(filter.selection(), JobChange::Retry { unknown_to: None });
    let as_of = operation::moment(visit, &step).await?;
    let counted = filter.count(visit).await?;
    let needs_tube = fields.text("reason") == FailureReason::Unknown.name();
    let count = if needs_tube { counted.jobs } else { counted.jobs - counted.unknown };
    let count = if as_of.is_some() { fields.number("count")?.unwrap_or(count) } else { 0 };
    let shown = Question {
        frame: Frame::new(visit, "Confirm", "/failed"),
        filter,
        count,
        buried: counted.buried.min(count),
        is_bound: counted.is_bound,
        to: needs_tube.then(|| fields.raw("to").to_owned()),
        as_of: as_of.unwrap_or_default(),
        objection,
    };
    Ok(page(shown.objection.status, &shown))
}

/// Retries the selected jobs, or those of a filter. With the scope `recorded`, it spares those that somebody has buried.
pub(crate) async fn retry(visit: &Visit) -> Result<Answer, Failure> {
    let fields = &visit.fields;
    let (filter, ids, scope) = (Filter::read(fields)?, fields.jobs()?, fields.text("scope"));
    if ids.is_empty() && filter.is_all() && !["all", "recorded"].contains(&scope) {
        return Err(nothing_selected());
    }
    let unknown_to = fields.filled("to").map(|_| fields.tube("to")).transpose()?;
    let spares_buried = scope == "recorded";
    let (expected, jobs) = match ids.as_slice() {
        [] => {
            let counted = filter.count(visit).await?;
            let known = counted.jobs - if unknown_to.is_none() { counted.unknown } else { 0 };
            let spared = fields.number("buried")?.unwrap_or(counted.buried);
            let count = fields.number("count")?.unwrap_or(known);
            let count = count.saturating_sub(if spares_buried { spared } else { 0 });
            (count, filter.jobs(count, counted.is_bound))
        }
        [id] => (1, format!("job {id}")),
        ids => (ids.len() as u64, words::many(ids.len(), "job")),
    };
    let to = unknown_to.as_ref().map(|tube| format!(" into {tube}")).unwrap_or_default();
    let but = if spares_buried { ", but none that somebody has buried" } else { "" };
    let what = format!("retry {jobs}{to}{but}");
    let action = Action { expected, back: "/failed".to_owned(), ..visit.action(what) };
    let selection = JobSelection { ids, ..filter.selection() };
    let step = JobChangeRequest::new(selection, JobChange::Retry { unknown_to });
    let of_reason = |reason| {
        let mut step = step.clone();
        step.selection.failed.get_or_insert_default().reason = Some(reason);
        step
    };
    let steps = if spares_buried { RULE_REASONS.map(of_reason).into() } else { vec![step] };
    operation::start(visit, action, steps, false).await
}
