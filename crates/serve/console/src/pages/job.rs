//! One job, with its body.

use askama::Template;

use super::failure::Failure;
use super::frame::Frame;
use crate::body::{VIEWS, View};
use crate::member::Trouble;
use crate::reply::{Answer, ok};
use crate::state::Visit;
use crate::trash::is_trash;
use crate::words;
use beanpole_admin::JobArguments;
use beanpole_protocol::admin::{JobDetails, JobState};
use beanpole_protocol::format_seconds;

/// How much of a body is shown, bytes.
const SHOWN_BYTES_MAX: u64 = 256 << 10;

#[derive(Template)]
#[template(path = "job.html")]
struct Page {
    frame: Frame,
    details: JobDetails,
    /// The views that are possible, with their pages, and whether they are chosen.
    views: Vec<(&'static str, String, bool)>,
    arguments: JobArguments,
    body: String,
    is_cut: bool,
    is_trash: bool,
    how_trashed: Option<String>,
}

pub(crate) async fn show(visit: &Visit) -> Result<Answer, Failure> {
    let id = visit.fields.id("id")?;
    let details = visit.console.member.find_job(id, SHOWN_BYTES_MAX).await?;
    if details.is_err()
        && let Some(found) = visit.console.member.record_of(id).await
    {
        return Ok(super::finished::record(visit, id, found));
    }
    let details = details.map_err(Trouble::Refused)?;
    let how_trashed = visit.console.member.how_trashed(&details.job).await;
    let body = &details.body.0;
    let (view, text) = match visit.fields.filled("view") {
        None => View::best(body),
        Some(_) => {
            let view = visit.fields.choice("view", &VIEWS)?;
            let text = view.of(body);
            (view, text.unwrap_or_else(|| format!("The body is not valid {}.", view.label())))
        }
    };
    let possible = VIEWS.into_iter().filter(|(_, own)| *own == view || own.of(body).is_some());
    let views = possible.map(|(name, own)| {
        let link = words::link("/job", [("id", &*id.to_string()), ("view", name)]);
        (own.label(), link, own == view)
    });
    let shown = Page {
        frame: Frame::new(visit, format!("Job {id}"), "/tubes"),
        views: views.collect(),
        arguments: JobArguments::of(body).unwrap_or_default(),
        body: text,
        is_cut: (body.len() as u64) < details.job.bytes,
        is_trash: is_trash(&details.job.tube),
        details,
        how_trashed,
    };
    Ok(ok(&shown))
}

impl Page {
    fn state(&self) -> &'static str {
        words::state(self.details.job.state)
    }

    fn can_retry(&self) -> bool {
        let job = &self.details.job;
        let has_origin = job.failure.as_ref().is_some_and(|failure| failure.origin.is_some());
        has_origin && job.state != JobState::Reserved && !self.is_trash
    }

    fn figures(&self) -> Vec<(&'static str, String)> {
        let job = &self.details.job;
        let count = |number: u32| words::count(number);
        vec![
            ("Priority", count(job.priority)),
            ("TTR", format_seconds(job.ttr)),
            ("Delay", format_seconds(job.delay)),
            ("Reserves", count(job.reserves)),
            ("Timeouts", count(job.timeouts)),
            ("Releases", count(job.releases)),
            ("Buries", count(job.buries)),
            ("Kicks", count(job.kicks)),
        ]
    }
}
