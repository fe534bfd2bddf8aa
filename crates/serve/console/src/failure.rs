//! Why a request has no page of its own as its answer.

use super::fields::BadField;
use super::member::Trouble;

/// Why a page cannot be shown. The texts are for people.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// One field is wrong.
    Field(BadField),
    /// What was typed is wrong.
    Bad(String),
    /// There is no such page, tube or job.
    Missing(String),
    /// The visitor may not do it.
    Forbidden(String),
    /// The server does not do or say it.
    Trouble(Trouble),
    /// The server has not said whether it has made a change.
    Unknown(Trouble),
}

impl From<BadField> for Failure {
    fn from(error: BadField) -> Self {
        Self::Field(error)
    }
}

impl From<Trouble> for Failure {
    fn from(trouble: Trouble) -> Self {
        Self::Trouble(trouble)
    }
}

impl Failure {
    /// Whether a change may have been made all the same.
    pub(crate) fn is_uncertain(&self) -> bool {
        matches!(self, Self::Trouble(trouble) if trouble.is_uncertain())
    }

    /// The same as the result of a form.
    pub(crate) fn of_form(self) -> Self {
        match self {
            Self::Trouble(trouble) if trouble.is_uncertain() => Self::Unknown(trouble),
            failure => failure,
        }
    }
}
