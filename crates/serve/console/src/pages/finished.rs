//! The records of deleted jobs.

use askama::Template;
use hyper::StatusCode;

use super::failure::Failure;
use super::frame::Frame;
use super::tubes::searched_tubes;
use crate::fields::Fields;
use crate::reply::{Answer, ok, page, see_other};
use crate::state::Visit;
use crate::words;
use beanpole_admin::finished::{class, coverage, deleter, fate};
use beanpole_protocol::admin::{FinishedPage, FinishedRequest, FinishedSort};

const SORTS: [(&str, &str, FinishedSort); 3] = [
    ("newest", "newest", FinishedSort::Newest),
    ("slowest", "longest run", FinishedSort::Slowest),
    ("waited", "longest wait", FinishedSort::Waited),
];

#[derive(Template)]
#[template(path = "finished.html")]
struct List<'a> {
    frame: Frame,
    fields: &'a Fields,
    found: FinishedPage,
    first: Option<String>,
    next: Option<String>,
}

#[derive(Template)]
#[template(path = "record.html")]
struct Record {
    frame: Frame,
    id: u64,
    found: FinishedPage,
}

pub(crate) async fn show(visit: &Visit) -> Result<Answer, Failure> {
    let fields = &visit.fields;
    if let Some(id) = fields.number::<u64>("id")? {
        return Ok(see_other(&format!("/job?id={id}")));
    }
    let ago = |seconds: u32| {
        (visit.console.clock.wall_nanos() / 1_000_000_000).saturating_sub(seconds.into())
    };
    let request = FinishedRequest {
        tubes: searched_tubes(visit, "tubes", true).await?,
        class: fields.text("class").to_owned(),
        worker: fields.text("worker").to_owned(),
        since: fields.seconds("newer", "Newer than")?.map(ago),
        until: fields.seconds("older", "Older than")?.map(ago),
        attempts_min: fields.number("attempts")?.unwrap_or(0),
        sort: fields.choice("sort", &SORTS.map(|(name, _, sort)| (name, sort)))?,
        after: fields.filled("after"),
        ..FinishedRequest::default()
    };
    let found = visit.console.member.finished(request).await?;
    let kept = ["tubes", "class", "worker", "newer", "older", "attempts", "sort"]
        .map(|name| (name, fields.text(name)));
    let link = |after: &str| words::link("/finished", kept.into_iter().chain([("after", after)]));
    let (first, next) = (fields.filled("after").map(|_| link("")), found.next.as_deref().map(link));
    Ok(ok(&List { frame: Frame::new(visit, "Finished", "/finished"), fields, found, first, next }))
}

/// The page of a job that is not in the queue. It has the status of a refusal.
pub(super) fn record(visit: &Visit, id: u64, found: FinishedPage) -> Answer {
    page(
        StatusCode::CONFLICT,
        &Record { frame: Frame::new(visit, format!("Job {id}"), "/finished"), id, found },
    )
}
