//! A change of many jobs once it is confirmed: its start, its progress and its result.

use std::sync::Arc;
use std::time::Duration;

use askama::Template;
use tokio::time::timeout;

use super::failure::Failure;
use super::frame::Frame;
use crate::change::carry_out;
use crate::journal::{Action, Progress};
use crate::reply::{Answer, ok, see_other};
use crate::state::Visit;
use crate::undo::Moves;
use crate::words;
use beanpole_protocol::admin::JobChangeRequest;

/// A change that is made within this time has no page of its own progress.
const SHORT: Duration = Duration::from_secs(1);

/// How far a change has come.
#[derive(Template)]
#[template(path = "change.html")]
struct Page {
    frame: Frame,
    action: Action,
}

/// The moment of a question, for its field `as_of`: the cursor that limits `step` to the jobs which it has now. A form
/// that comes back keeps its own. It is `None` if there are no such jobs. Count them only afterwards.
pub(super) async fn moment(
    visit: &Visit,
    step: &JobChangeRequest,
) -> Result<Option<String>, Failure> {
    match visit.fields.filled("as_of") {
        None => Ok(visit.console.member.change_start(step).await?),
        kept => Ok(kept),
    }
}

/// Starts bulk commands for the jobs that the question has described, and leads to the page of their progress.
pub(super) async fn start(
    visit: &Visit,
    action: Action,
    mut steps: Vec<JobChangeRequest>,
    can_be_undone: bool,
) -> Result<Answer, Failure> {
    if let Some(moment) = visit.fields.filled("as_of") {
        steps = steps.into_iter().map(|step| step.as_of(moment.clone())).collect();
    }
    let action = Action { progress: Progress::Running, ..action };
    let number = visit.console.journal.begin(action).map_err(|_| {
        Failure::Bad(
            "Too many operations are running. Wait for one to finish, or stop one.".to_owned(),
        )
    })?;
    let moves = can_be_undone.then(Moves::default);
    let work = tokio::spawn(carry_out(Arc::clone(&visit.console), number, steps, moves));
    // It goes on without this page.
    drop(timeout(SHORT, work).await);
    Ok(see_other(&words::change_link(number)))
}

/// The action whose number is in this field.
pub(super) fn action(visit: &Visit, field: &str) -> Result<Action, Failure> {
    let found = visit.console.journal.find(visit.fields.id(field)?);
    found.ok_or_else(|| {
        Failure::Missing(
            "This operation is no longer in the audit log, or is from before a restart.".to_owned(),
        )
    })
}

/// Shows a change, again and again until it is done.
pub(crate) fn show(visit: &Visit) -> Result<Answer, Failure> {
    let action = action(visit, "id")?;
    let next = (action.progress == Progress::Running).then(|| visit.address.clone());
    let frame = Frame::new(visit, "Operation", "/log").followed_by(next, 1);
    Ok(ok(&Page { frame, action }))
}

pub(crate) fn stop(visit: &Visit) -> Result<Answer, Failure> {
    let action = action(visit, "id")?;
    visit.console.journal.stop(action.number);
    Ok(see_other(&words::change_link(action.number)))
}
