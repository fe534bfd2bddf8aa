//! Everything that needs a person: the problems and the advice that the status, the console and the alerts show.

pub(super) mod advice;
pub(super) mod agents;
pub(super) mod findings;
pub(super) mod periodic;
