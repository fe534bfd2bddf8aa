//! Pauses of tubes, and their ends.

use askama::Template;

use super::failure::{Failure, Objection};
use super::frame::Frame;
use crate::fields::BadField;
use crate::reply::{Answer, page, see_other};
use crate::state::Visit;
use crate::words;
use beanpole_protocol::admin::{PauseRequest, TubesPage, TubesRequest};
use beanpole_protocol::format_seconds;

/// How long a pause is if nobody says it, seconds.
const PAUSE_DEFAULT: u32 = 3600;

#[derive(Template)]
#[template(path = "pause.html")]
struct Question {
    frame: Frame,
    pattern: String,
    tubes: u64,
    /// The first of them that are paused already.
    paused: Vec<String>,
    is_end: bool,
    duration: String,
    back: String,
    objection: Objection,
}

/// All tubes if no pattern is typed.
fn pattern(visit: &Visit) -> Result<String, Failure> {
    let typed = visit.fields.pattern("tubes")?;
    Ok(if typed.is_empty() { "*".to_owned() } else { typed })
}

/// Whether the form's button says "Pause". A duration of 0 would do the opposite.
fn is_pause(visit: &Visit) -> bool {
    visit.fields.text("do") == "pause"
}

pub(crate) async fn ask(visit: &Visit, objection: Objection) -> Result<Answer, Failure> {
    let pattern = pattern(visit)?;
    let request = TubesRequest { pattern: pattern.clone(), ..TubesRequest::default() };
    let TubesPage { matching: tubes, paused, .. } = visit.console.member.tubes(request).await?;
    let shown = Question {
        frame: Frame::new(visit, "Confirm", "/tubes"),
        tubes,
        paused,
        is_end: !is_pause(visit)
            && matches!(visit.fields.seconds("seconds", "Duration"), Ok(Some(0))),
        duration: visit.fields.filled("seconds").unwrap_or_else(|| format_seconds(PAUSE_DEFAULT)),
        back: words::tubes_link(&pattern),
        pattern,
        objection,
    };
    Ok(page(shown.objection.status, &shown))
}

pub(crate) async fn set(visit: &Visit) -> Result<Answer, Failure> {
    let tubes = pattern(visit)?;
    let seconds = visit.fields.seconds("seconds", "Duration")?.unwrap_or(PAUSE_DEFAULT);
    let what = match seconds {
        0 if is_pause(visit) => return Err(BadField::new("seconds", "Enter at least 1s.").into()),
        0 => format!("resume {tubes}"),
        _ => format!("pause {tubes} for {}", format_seconds(seconds)),
    };
    let back = words::tubes_link(&tubes);
    visit.console.member.pause(PauseRequest { tubes, seconds }).await?;
    visit.note(visit.action(what));
    Ok(see_other(&back))
}
