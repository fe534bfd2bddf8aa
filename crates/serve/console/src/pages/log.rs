//! Who has done what here.

use askama::Template;

use super::failure::Failure;
use super::frame::Frame;
use crate::journal::{Action, Progress};
use crate::reply::{Answer, ok};
use crate::state::Visit;
use crate::words;

#[derive(Template)]
#[template(path = "log.html")]
struct Page {
    frame: Frame,
    actions: Vec<Action>,
}

pub(crate) fn show(visit: &Visit) -> Result<Answer, Failure> {
    let actions = visit.console.journal.latest();
    let frame = Frame::new(visit, "Audit log", "/log");
    Ok(ok(&Page { frame, actions }))
}
