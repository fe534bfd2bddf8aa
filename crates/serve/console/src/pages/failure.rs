//! The page that says why there is no other.

use askama::Template;
use hyper::StatusCode;

use super::frame::Frame;
use crate::fields::BadField;
use crate::member::Trouble;
use crate::reply::{Answer, page};
use crate::state::Visit;

/// Why a page cannot be shown. The texts are for people.
#[derive(Debug)]
pub(crate) enum Failure {
    /// What was typed is wrong.
    Bad(String),
    /// There is no such page, tube or job.
    Missing(String),
    /// The visitor may not do it.
    Forbidden(String),
    /// The server does not do or say it.
    Trouble(Trouble),
}

#[derive(Template)]
#[template(path = "failure.html")]
struct Page {
    frame: Frame,
    text: String,
    is_answer_missing: bool,
}

impl From<BadField> for Failure {
    fn from(error: BadField) -> Self {
        Self::Bad(error.0)
    }
}

impl From<Trouble> for Failure {
    fn from(trouble: Trouble) -> Self {
        Self::Trouble(trouble)
    }
}

impl Failure {
    pub(crate) fn answer(self, visit: &Visit) -> Answer {
        let is_answer_missing = matches!(
            self,
            Self::Trouble(
                Trouble::Absent | Trouble::Late | Trouble::Busy | Trouble::Unreachable(_)
            )
        );
        let (status, title, text) = self.into_parts();
        page(status, &Page { frame: Frame::new(visit, title, ""), text, is_answer_missing })
    }

    /// Status, title and message.
    pub(super) fn into_parts(self) -> (StatusCode, &'static str, String) {
        match self {
            Self::Bad(text) => (StatusCode::BAD_REQUEST, "Invalid request", text),
            Self::Missing(text) => (StatusCode::NOT_FOUND, "Not found", text),
            Self::Forbidden(text) => (StatusCode::FORBIDDEN, "Permission denied", text),
            Self::Trouble(Trouble::Refused(reason)) => {
                (StatusCode::CONFLICT, "Request rejected", reason)
            }
            Self::Trouble(trouble) => {
                (StatusCode::SERVICE_UNAVAILABLE, "Server unavailable", trouble.to_string())
            }
        }
    }
}
