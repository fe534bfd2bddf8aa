//! Failed jobs by tube and reason, and their retry.

use askama::Template;
use hyper::StatusCode;

use super::act::{nothing_selected, start};
use super::failure::Failure;
use super::frame::Frame;
use crate::body;
use crate::fields::{BadField, Fields};
use crate::journal::Action;
use crate::reply::{Answer, page};
use crate::state::Visit;
use crate::words;
use beanpole_protocol::admin::{
    FailedGroup, FailedSelection, FailedSummary, FailureReason, JobChange, JobChangeRequest,
    JobSelection, JobStatus, JobsRequest,
};

#[derive(Template)]
#[template(path = "failed.html")]
struct Page {
    frame: Frame,
    summary: FailedSummary,
    filter: Filter,
    jobs: Vec<JobStatus>,
    first: Option<String>,
    next: Option<String>,
}

/// One group of failed jobs, or all of them if nothing is set.
#[derive(Default, PartialEq, Eq)]
struct Filter {
    /// The tube that they are in.
    tube: String,
    origin: String,
    reason: Option<FailureReason>,
}

impl Filter {
    fn read(fields: &Fields) -> Result<Self, BadField> {
        let tube = |name| fields.filled(name).map(|_| fields.tube(name)).transpose();
        let reasons = FailureReason::ALL.map(|reason| (reason.name(), reason));
        Ok(Self {
            tube: tube("tube")?.unwrap_or_default(),
            origin: tube("origin")?.unwrap_or_default(),
            reason: fields
                .filled("reason")
                .map(|_| fields.choice("reason", &reasons))
                .transpose()?,
        })
    }

    fn of(group: &FailedGroup) -> Self {
        let origin = group.origin.clone().unwrap_or_default();
        Self { tube: group.tube.clone(), origin, reason: Some(group.reason) }
    }

    fn is_all(&self) -> bool {
        *self == Self::default()
    }

    fn fields(&self) -> [(&'static str, &str); 3] {
        let reason = self.reason.map_or("", FailureReason::name);
        [("tube", &self.tube), ("origin", &self.origin), ("reason", reason)]
    }

    fn link(&self, after: &str) -> String {
        words::link("/failed", self.fields().into_iter().chain([("after", after)]))
    }

    /// For example ` of mail in failed (TTR expired)`.
    fn text(&self) -> String {
        let part = |word, tube: &str| (!tube.is_empty()).then(|| format!(" {word} {tube}"));
        let place = part("in", &self.tube).filter(|_| self.tube != self.origin);
        let reason = self.reason.map(|reason| format!(" ({})", reason.text()));
        [part("of", &self.origin), place, reason].into_iter().flatten().collect()
    }

    fn failed(&self) -> FailedSelection {
        FailedSelection {
            tubes: self.tube.clone(),
            origin: self.origin.clone(),
            reason: self.reason,
        }
    }

    fn selection(&self) -> JobSelection {
        JobSelection {
            tubes: self.tube.clone(),
            failed: Some(self.failed()),
            ..JobSelection::default()
        }
    }
}

pub(crate) async fn show(visit: &Visit) -> Result<Answer, Failure> {
    let member = &visit.console.member;
    let (filter, after) = (Filter::read(&visit.fields)?, visit.fields.filled("after"));
    let request = JobsRequest {
        limit: None,
        selection: filter.selection(),
        after: after.clone(),
        ..JobsRequest::default()
    };
    let (summary, found) =
        tokio::try_join!(member.failed(FailedSelection::default()), member.jobs(request))?;
    let (first, next) = (after.map(|_| filter.link("")), found.next.map(|next| filter.link(&next)));
    // A request scans for a limited time, and a small group may be far back in its tube.
    let scans_on = next.clone().filter(|_| found.jobs.is_empty() && summary.jobs > 0);
    let frame = Frame::new(visit, "Failed jobs", "/failed").followed_by(scans_on, 0);
    Ok(page(StatusCode::OK, &Page { frame, summary, filter, jobs: found.jobs, first, next }))
}

/// Retries all failed jobs, a group, or the selected ones.
pub(crate) async fn retry(visit: &Visit) -> Result<Answer, Failure> {
    let fields = &visit.fields;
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
