//! Failed jobs by tube and reason, and their retry.

use askama::Template;
use hyper::StatusCode;

use super::act::{nothing_selected, start};
use super::failed_filter::Filter;
use super::failure::Failure;
use super::frame::Frame;
use crate::body;
use crate::journal::Action;
use crate::member::Trouble;
use crate::reply::{Answer, page};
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
    contains: String,
    /// The newest come first.
    is_sorted: bool,
    jobs: Vec<JobStatus>,
    first: Option<String>,
    next: Option<String>,
}

/// Asks before all failed jobs are retried.
#[derive(Template)]
#[template(path = "retry.html")]
struct Question {
    frame: Frame,
    /// The jobs whose origin is known, and those of them without a failure record.
    count: u64,
    buried: u64,
}

pub(crate) async fn show(visit: &Visit) -> Result<Answer, Failure> {
    let (fields, member) = (&visit.fields, &visit.console.member);
    let (filter, contains) = (Filter::read(fields)?, fields.raw("contains").to_owned());
    let summary = member.failed(FailedSelection::default()).await?;
    let group = summary.groups.iter().find(|group| Filter::of(group) == filter);
    // Sorting a group reads all jobs of the tube that it is in.
    let elsewhere = summary.groups.iter().filter(|it| group.is_some_and(|own| own.tube != it.tube));
    let scanned = summary.jobs.saturating_sub(elsewhere.map(|it| it.jobs).sum());
    let searched = Some(contains.clone()).filter(|text| !text.is_empty());
    let mut request = JobsRequest {
        selection: JobSelection { contains: searched, ..filter.selection() },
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
        let place = [("contains", &*contains), ("order", order), ("after", after)];
        words::link("/failed", filter.fields().into_iter().chain(place))
    };
    let (first, next) = (request.after.map(|_| at("")), found.next.map(|next| at(&next)));
    // A request scans for a limited time, and a small group may be far back in its tube.
    let scans_on = next.clone().filter(|_| found.jobs.is_empty());
    let frame = Frame::new(visit, "Failed jobs", "/failed").followed_by(scans_on, 0);
    Ok(page(
        StatusCode::OK,
        &Page { frame, summary, filter, contains, is_sorted, jobs: found.jobs, first, next },
    ))
}

/// Starts again in queue order if the member cannot sort the jobs in time.
async fn list(
    visit: &Visit,
    request: &mut JobsRequest,
    is_sorted: &mut bool,
) -> Result<JobsPage, Trouble> {
    let member = &visit.console.member;
    if *is_sorted {
        match member.newest_jobs(request.clone()).await {
            Err(Trouble::Refused(_)) => (*is_sorted, request.after) = (false, None),
            answer => return answer,
        }
    }
    member.jobs(request.clone()).await
}

pub(crate) async fn ask(visit: &Visit) -> Result<Answer, Failure> {
    let (count, buried) = counts(visit).await?;
    Ok(page(
        StatusCode::OK,
        &Question { frame: Frame::new(visit, "Confirm", "/failed"), count, buried },
    ))
}

/// The numbers of [`Question`].
async fn counts(visit: &Visit) -> Result<(u64, u64), Trouble> {
    let of = |reason| {
        visit.console.member.failed(FailedSelection { reason, ..FailedSelection::default() })
    };
    let (all, buried) = tokio::try_join!(of(None), of(Some(FailureReason::Buried)))?;
    let count = all.jobs - all.unknown;
    Ok((count, buried.jobs.min(count)))
}

/// Retries all failed jobs, those with a failure record, a group, or the selected ones.
pub(crate) async fn retry(visit: &Visit) -> Result<Answer, Failure> {
    let fields = &visit.fields;
    if fields.text("scope") == "recorded" {
        return retry_recorded(visit).await;
    }
    let (filter, ids) = (Filter::read(fields)?, fields.jobs()?);
    if ids.is_empty() && filter.is_all() && fields.text("scope") != "all" {
        return Err(nothing_selected());
    }
    let unknown_to = fields.filled("to").map(|_| fields.tube("to")).transpose()?;
    let (expected, jobs) = match ids.as_slice() {
        [] => {
            let summary = visit.console.member.failed(filter.failed()).await?;
            let count = summary.jobs - if unknown_to.is_none() { summary.unknown } else { 0 };
            (count, words::many(count, "failed job"))
        }
        [id] => (1, format!("job {id}")),
        ids => (ids.len() as u64, words::many(ids.len(), "job")),
    };
    let to = unknown_to.as_ref().map(|tube| format!(" into {tube}")).unwrap_or_default();
    let what = format!("retry {jobs}{}{to}", filter.text());
    let action = Action { expected, back: "/failed".to_owned(), ..visit.action(what) };
    let (selection, change) =
        (JobSelection { ids, ..filter.selection() }, JobChange::Retry { unknown_to });
    start(visit, action, vec![JobChangeRequest { selection, change, after: None, limit: None }])
        .await
}

async fn retry_recorded(visit: &Visit) -> Result<Answer, Failure> {
    let expected = counts(visit).await.map(|(count, buried)| count - buried)?;
    let what = format!("retry {} with a failure record", words::many(expected, "job"));
    let step = |reason| {
        let failed = Some(FailedSelection { reason: Some(reason), ..FailedSelection::default() });
        let selection = JobSelection { failed, ..JobSelection::default() };
        JobChangeRequest {
            selection,
            change: JobChange::Retry { unknown_to: None },
            after: None,
            limit: None,
        }
    };
    let action = Action { expected, back: "/failed".to_owned(), ..visit.action(what) };
    start(visit, action, RULE_REASONS.map(step).into()).await
}
