//! The fields that name a group of failed jobs.

use crate::fields::{BadField, Fields};
use crate::member::Trouble;
use crate::state::Visit;
use crate::words;
use beanpole_protocol::admin::{
    FailedGroup, FailedSelection, FailureReason, JobSelection, JobsRequest,
};

/// One group of failed jobs, or all of them if nothing is set.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Filter {
    /// The tube that they are in.
    tube: String,
    origin: String,
    reason: Option<FailureReason>,
    /// A text in their bodies.
    pub(super) contains: String,
}

/// How many jobs a filter has.
pub(super) struct Count {
    pub(super) jobs: u64,
    /// Those of them whose origin is unknown, and those that somebody has buried.
    pub(super) unknown: u64,
    pub(super) buried: u64,
    /// The search would take too long for a page, so the numbers are those without it.
    pub(super) is_bound: bool,
}

impl Filter {
    pub(super) fn read(fields: &Fields) -> Result<Self, BadField> {
        let tube = |name| fields.filled(name).map(|_| fields.tube(name)).transpose();
        let reasons = FailureReason::ALL.map(|reason| (reason.name(), reason));
        Ok(Self {
            tube: tube("tube")?.unwrap_or_default(),
            origin: tube("origin")?.unwrap_or_default(),
            reason: fields
                .filled("reason")
                .map(|_| fields.choice("reason", &reasons))
                .transpose()?,
            contains: fields.text("contains").to_owned(),
        })
    }

    /// The jobs of a group that the same search finds.
    pub(super) fn within(&self, group: &FailedGroup) -> Self {
        let (origin, contains) = (group.origin.clone().unwrap_or_default(), self.contains.clone());
        Self { tube: group.tube.clone(), origin, reason: Some(group.reason), contains }
    }

    pub(super) fn is_all(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn fields(&self) -> [(&'static str, &str); 4] {
        let reason = self.reason.map_or("", FailureReason::name);
        [
            ("tube", &self.tube),
            ("origin", &self.origin),
            ("reason", reason),
            ("contains", &self.contains),
        ]
    }

    pub(super) async fn count(&self, visit: &Visit) -> Result<Count, Trouble> {
        let member = &visit.console.member;
        let is_search = !self.contains.is_empty();
        if is_search {
            let request = JobsRequest { selection: self.selection(), ..JobsRequest::default() };
            let page = member.jobs(request).await?;
            let failures = page.jobs.iter().filter_map(|job| job.failure.as_ref());
            let of = |reason| failures.clone().filter(|it| it.reason == reason).count() as u64;
            if page.next.is_none() {
                let (unknown, buried) = (of(FailureReason::Unknown), of(FailureReason::Buried));
                return Ok(Count {
                    jobs: page.jobs.len() as u64,
                    unknown,
                    buried,
                    is_bound: false,
                });
            }
        }
        let buried = FailedSelection { reason: Some(FailureReason::Buried), ..self.failed() };
        let (all, buried) = tokio::try_join!(member.failed(self.failed()), member.failed(buried))?;
        // A pattern also matches the origin, but this filter names the tube that the jobs are in.
        let elsewhere =
            all.groups.iter().filter(|it| !self.tube.is_empty() && it.tube != self.tube);
        let jobs = all.jobs - elsewhere.map(|it| it.jobs).sum::<u64>();
        let has_buried = self.reason.is_none_or(|it| it == FailureReason::Buried);
        let unknown = all.unknown.min(jobs);
        let buried = if has_buried { buried.jobs.min(jobs - unknown) } else { 0 };
        Ok(Count { jobs, unknown, buried, is_bound: is_search })
    }

    /// For example `up to 12 failed jobs of mail with the text "x"`.
    pub(super) fn jobs(&self, count: u64, is_bound: bool) -> String {
        let up_to = if is_bound { "up to " } else { "" };
        format!("{up_to}{}{}", words::many(count, "failed job"), self.text())
    }

    /// The question before its jobs are retried.
    pub(super) fn retry_link(&self) -> String {
        words::link("/retry", self.fields())
    }

    pub(super) fn link(&self) -> String {
        words::link("/failed", self.fields())
    }

    /// The question before its jobs are deleted.
    pub(super) fn delete_link(&self) -> String {
        words::link(
            "/act",
            [("do", "delete"), ("scope", "failed")].into_iter().chain(self.fields()),
        )
    }

    /// For example ` of mail in failed (TTR expired)`.
    pub(super) fn text(&self) -> String {
        let part = |word, tube: &str| (!tube.is_empty()).then(|| format!(" {word} {tube}"));
        let place = part("in", &self.tube).filter(|_| self.tube != self.origin);
        let reason = self.reason.map(|reason| format!(" ({})", reason.text()));
        let search =
            (!self.contains.is_empty()).then(|| format!(" with the text {:?}", self.contains));
        [part("of", &self.origin), place, reason, search].into_iter().flatten().collect()
    }

    fn failed(&self) -> FailedSelection {
        FailedSelection {
            tubes: self.tube.clone(),
            origin: self.origin.clone(),
            reason: self.reason,
        }
    }

    pub(super) fn selection(&self) -> JobSelection {
        JobSelection {
            tubes: self.tube.clone(),
            failed: Some(self.failed()),
            contains: Some(self.contains.clone()).filter(|text| !text.is_empty()),
            ignores_case: true,
            ..JobSelection::default()
        }
    }
}
