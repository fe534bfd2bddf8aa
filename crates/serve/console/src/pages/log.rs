//! Who has done what here.

use askama::Template;
use hyper::StatusCode;

use super::failure::Failure;
use super::frame::Frame;
use crate::journal::{Action, Progress};
use crate::reply::{Answer, page};
use crate::state::Visit;
use crate::words;

#[derive(Template)]
#[template(path = "log.html")]
struct Page {
    frame: Frame,
    actions: Vec<Action>,
    /// Seconds since 1970.
    now: u64,
}

pub(crate) fn show(visit: &Visit) -> Result<Answer, Failure> {
    let actions = visit.console.journal.latest();
    let now = visit.console.clock.wall_nanos() / 1_000_000_000;
    let frame = Frame::new(visit, "Audit log", "/log");
    Ok(page(StatusCode::OK, &Page { frame, actions, now }))
}
