//! The page that says why there is no other.

use askama::Template;
use hyper::StatusCode;

use super::frame::Frame;
pub(crate) use crate::failure::Failure;
use crate::fields::BadField;
use crate::member::Trouble;
use crate::reply::{Answer, page};
use crate::state::Visit;

#[derive(Template)]
#[template(path = "failure.html")]
struct Page {
    frame: Frame,
    text: String,
    is_answer_missing: bool,
}

/// Why a form has come back. It is empty for a new form.
#[derive(Default)]
pub(crate) struct Objection {
    pub(super) status: StatusCode,
    /// The field that is at fault, or empty.
    field: String,
    text: String,
}

impl Objection {
    /// The message that belongs beside a field.
    pub(super) fn at(&self, field: &str) -> Option<&str> {
        (self.field == field).then_some(&self.text)
    }

    /// The message that belongs above a form which shows only these fields.
    pub(super) fn above(&self, shown: &[&str]) -> Option<&str> {
        (!self.text.is_empty() && !shown.contains(&self.field.as_str())).then_some(&self.text)
    }
}

impl From<Failure> for Objection {
    fn from(failure: Failure) -> Self {
        let field =
            if let Failure::Field(bad) = &failure { bad.name.clone() } else { String::new() };
        let (status, _, text) = failure.of_form().into_parts();
        Self { status, field, text }
    }
}

impl Failure {
    pub(crate) fn answer(self, visit: &Visit) -> Answer {
        let is_answer_missing =
            matches!(&self, Self::Trouble(it) if !matches!(it, Trouble::Refused(_)));
        let (status, title, text) = self.into_parts();
        page(status, &Page { frame: Frame::new(visit, title, ""), text, is_answer_missing })
    }

    /// Status, title and message.
    fn into_parts(self) -> (StatusCode, &'static str, String) {
        match self {
            Self::Field(BadField { text, .. }) | Self::Bad(text) => {
                (StatusCode::BAD_REQUEST, "Invalid request", text)
            }
            Self::Unknown(trouble) => {
                let text = format!(
                    "{trouble} The outcome is unknown: check it before you send the form again."
                );
                (StatusCode::SERVICE_UNAVAILABLE, "Outcome unknown", text)
            }
            Self::Missing(text) => (StatusCode::NOT_FOUND, "Not found", text),
            Self::Forbidden(text) => (StatusCode::FORBIDDEN, "Permission denied", text),
            Self::Trouble(Trouble::Refused(refused)) => {
                (StatusCode::CONFLICT, "Request rejected", refused.reason)
            }
            Self::Trouble(trouble) => {
                (StatusCode::SERVICE_UNAVAILABLE, "Server unavailable", trouble.to_string())
            }
        }
    }
}
