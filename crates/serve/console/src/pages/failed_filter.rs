//! The fields that name a group of failed jobs.

use crate::fields::{BadField, Fields};
use crate::words;
use beanpole_protocol::admin::{FailedGroup, FailedSelection, FailureReason, JobSelection};

/// One group of failed jobs, or all of them if nothing is set.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Filter {
    /// The tube that they are in.
    tube: String,
    origin: String,
    reason: Option<FailureReason>,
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
        })
    }

    pub(super) fn of(group: &FailedGroup) -> Self {
        let origin = group.origin.clone().unwrap_or_default();
        Self { tube: group.tube.clone(), origin, reason: Some(group.reason) }
    }

    pub(super) fn is_all(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn fields(&self) -> [(&'static str, &str); 3] {
        let reason = self.reason.map_or("", FailureReason::name);
        [("tube", &self.tube), ("origin", &self.origin), ("reason", reason)]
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
        [part("of", &self.origin), place, reason].into_iter().flatten().collect()
    }

    pub(super) fn failed(&self) -> FailedSelection {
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
            ..JobSelection::default()
        }
    }
}
