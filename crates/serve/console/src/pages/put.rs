//! A job by hand: a new one, one like another, or one in the place of another.

use std::time::Duration;

use askama::Template;
use data_encoding::HEXLOWER_PERMISSIVE;
use tokio::time::timeout;

use super::failure::{Failure, Objection};
use super::frame::Frame;
use crate::body::is_text;
use crate::fields::{BadField, Fields};
use crate::journal::Action;
use crate::member::Trouble;
use crate::reply::{Answer, ok, page, see_other};
use crate::state::Visit;
use crate::trash::is_trash;
use crate::words;
use beanpole_protocol::admin::{JobBody, JobState, JobStatus, PutRequest};
use beanpole_protocol::format_seconds;

/// The longest body that can be changed here, bytes. As a form it may be three times as long.
const EDITED_BYTES_MAX: u64 = 1 << 20;

/// How long a refused form waits to hear about the job that it edits.
const LOOK_LIMIT: Duration = Duration::from_millis(500);

/// The time to run if nobody says it, seconds, and the priority.
const TTR_DEFAULT: u32 = 60;
const PRIORITY_DEFAULT: u32 = 1024;

/// How a form has a body. Browsers end each line of a text field with CR LF, so the form says how it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writing {
    Lf,
    CrLf,
    /// It is no text, or has both ends of lines.
    Hex,
}

const WRITINGS: [(&str, Writing); 3] =
    [("lf", Writing::Lf), ("crlf", Writing::CrLf), ("hex", Writing::Hex)];

#[derive(Template)]
#[template(path = "put.html")]
struct Page {
    frame: Frame,
    tube: String,
    priority: String,
    delay: String,
    ttr: String,
    body: String,
    writing: &'static str,
    /// The job in whose place this one comes.
    replaces: Option<u64>,
    /// That job is buried, so the page says that saving kicks it.
    kicks: bool,
    /// See [`Fields::original`].
    original: String,
    /// That job is in a dead-letter tube, where the new one stays.
    is_dead_letter: bool,
    objection: Objection,
}

impl Writing {
    fn of(body: &[u8]) -> Self {
        let text = String::from_utf8_lossy(body).replace("\r\n", "\n");
        let has_crlf = text.len() < body.len();
        match (is_text(body), has_crlf) {
            (true, _) => Self::Lf,
            (false, true)
                if Self::CrLf.read(&text).is_ok_and(|own| own == body)
                    && is_text(text.as_bytes()) =>
            {
                Self::CrLf
            }
            _ => Self::Hex,
        }
    }

    fn word(self) -> &'static str {
        WRITINGS.iter().find(|(_, own)| *own == self).map_or("", |(word, _)| word)
    }

    fn write(self, body: &[u8]) -> String {
        match self {
            Self::Lf | Self::CrLf => String::from_utf8_lossy(body).replace("\r\n", "\n"),
            Self::Hex => {
                let line = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x} ")).collect();
                body.chunks(32).map(line).collect::<Vec<String>>().join("\n")
            }
        }
    }

    fn read(self, typed: &str) -> Result<Vec<u8>, BadField> {
        let lines = typed.replace("\r\n", "\n");
        Ok(match self {
            Self::Lf => lines.into_bytes(),
            Self::CrLf => lines.replace('\n', "\r\n").into_bytes(),
            Self::Hex => {
                let digits: String = typed.split_whitespace().collect();
                HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).map_err(|_| {
                    BadField::new("body", "Invalid body: expected pairs of hexadecimal digits.")
                })?
            }
        })
    }
}

/// The form: empty, or with the job `id` in it, which is replaced if `mend` is there.
pub(crate) async fn ask(visit: &Visit) -> Result<Answer, Failure> {
    let fields = &visit.fields;
    let mut shown = Page {
        frame: Frame::new(visit, title(None), "/tubes"),
        tube: fields.text("tube").to_owned(),
        priority: PRIORITY_DEFAULT.to_string(),
        delay: format_seconds(0),
        ttr: format_seconds(TTR_DEFAULT),
        body: String::new(),
        writing: "lf",
        replaces: None,
        kicks: false,
        original: String::new(),
        is_dead_letter: false,
        objection: Objection::default(),
    };
    if let Some(id) = fields.number("id")? {
        let details = visit.console.member.job(id, EDITED_BYTES_MAX).await?;
        let (job, body) = (details.job, details.body.0);
        if (body.len() as u64) < job.bytes {
            let most = words::bytes(EDITED_BYTES_MAX);
            return Err(Failure::Bad(format!(
                "Cannot edit a body larger than {most} in the console."
            )));
        }
        let writing = Writing::of(&body);
        (shown.writing, shown.body) = (writing.word(), writing.write(&body));
        (shown.tube, shown.priority) = (job.tube.clone(), job.priority.to_string());
        (shown.delay, shown.ttr) = (format_seconds(job.delay), format_seconds(job.ttr));
        if fields.filled("mend").is_some() {
            (shown.replaces, shown.kicks) = (Some(id), job.state == JobState::Buried);
            shown.is_dead_letter = visit.console.member.tube(&job.tube).await?.is_dead_letter;
            shown.frame.title = title(shown.replaces);
            shown.delay = format_seconds(remaining_delay(&job));
            shown.original = Fields::encode([
                ("tube", &*shown.tube),
                ("priority", &*shown.priority),
                ("delay", &*shown.delay),
            ]);
        }
    }
    Ok(ok(&shown))
}

/// Puts the job of the form.
pub(crate) async fn set(visit: &Visit) -> Result<Answer, Failure> {
    let fields = &visit.fields;
    let (writing, replaces) = (fields.choice("writing", &WRITINGS)?, fields.number("replaces")?);
    let mut request = PutRequest {
        tube: fields.tube("tube")?,
        priority: fields.number("priority")?.unwrap_or(PRIORITY_DEFAULT),
        delay: fields.seconds("delay", "Delay")?.unwrap_or(0),
        ttr: fields.seconds("ttr", "TTR")?.unwrap_or(TTR_DEFAULT),
        body: JobBody(writing.read(fields.raw("body"))?),
        replaces,
    };
    if let Some(id) = request.replaces {
        let job = visit.console.member.job(id, 0).await?.job;
        keep_untouched(&mut request, fields, &job)?;
    }
    put(visit, request).await
}

/// The form with all that was typed. That must not depend on an answer of the server.
pub(crate) async fn again(visit: &Visit, objection: Objection) -> Result<Answer, Failure> {
    let (fields, member) = (&visit.fields, &visit.console.member);
    let (writing, replaces) = (fields.choice("writing", &WRITINGS)?, fields.number("replaces")?);
    let look = async {
        let job = member.job(replaces?, 0).await.ok()?.job;
        Some((job.state == JobState::Buried, member.tube(&job.tube).await.ok()?.is_dead_letter))
    };
    let (kicks, is_dead_letter) =
        timeout(LOOK_LIMIT, look).await.ok().flatten().unwrap_or_default();
    let typed = |name| fields.raw(name).to_owned();
    let shown = Page {
        frame: Frame::new(visit, title(replaces), "/tubes"),
        tube: typed("tube"),
        priority: typed("priority"),
        delay: typed("delay"),
        ttr: typed("ttr"),
        body: fields.raw("body").replace("\r\n", "\n"),
        writing: writing.word(),
        replaces,
        kicks,
        original: typed("original"),
        is_dead_letter,
        objection,
    };
    Ok(page(shown.objection.status, &shown))
}

/// Takes the untouched fields from the job as it is now: while the form was open, its delay has run on, and
/// it may have been released, moved or buried. Its body and TTR cannot change.
fn keep_untouched(
    request: &mut PutRequest,
    fields: &Fields,
    job: &JobStatus,
) -> Result<(), Trouble> {
    if job.state == JobState::Buried
        && fields.original().is_some()
        && fields.filled("kick").is_none()
    {
        let why = "Not saved: the job was buried while you were editing it. Saving again kicks it.";
        return Err(Trouble::refused(why));
    }
    if !fields.is_edited("tube") {
        if is_trash(&job.tube) && !is_trash(&request.tube) {
            let why = "Not saved: the job was deleted while you were editing it. Move it out of the trash first.";
            return Err(Trouble::refused(why));
        }
        request.tube.clone_from(&job.tube);
    }
    if !fields.is_edited("priority") {
        request.priority = job.priority;
    }
    if !fields.is_edited("delay") {
        request.delay = remaining_delay(job);
    }
    Ok(())
}

pub(super) async fn put(visit: &Visit, request: PutRequest) -> Result<Answer, Failure> {
    let (tube, replaces) = (request.tube.clone(), request.replaces);
    let id = visit.console.member.put(request).await?;
    let detail = match replaces {
        Some(old) => format!(", replacing job {old}"),
        None if visit.console.member.coalesces(&tube).await => {
            ", or kept it instead of a new one if it was waiting (coalesce)".to_owned()
        }
        None => String::new(),
    };
    let action = visit.action(format!("put job {id} into {tube}{detail}"));
    let number = visit.note(Action { jobs: 1, back: words::tube_link(&tube), ..action });
    // Not the page of the job, which a worker may have deleted by then.
    Ok(see_other(&words::change_link(number)))
}

/// Seconds, rounded up because a delay must never end early.
fn remaining_delay(job: &JobStatus) -> u32 {
    match job.state {
        JobState::Delayed => u32::try_from(job.time_left + 1).unwrap_or(u32::MAX),
        _ => 0,
    }
}

fn title(replaces: Option<u64>) -> String {
    replaces.map_or_else(|| "Put a job".to_owned(), |id| format!("Edit job {id}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_comes_back_from_a_form_as_it_was() {
        for (body, writing) in [
            (&b"{\"a\":1}"[..], Writing::Lf),
            (b"\na\nb\n", Writing::Lf),
            (b"a\r\nb\r\n", Writing::CrLf),
            (b"a\r\nb\n", Writing::Hex),
            (b"a\rb", Writing::Hex),
            (b"s:4:\"\0*\0a\";", Writing::Hex),
            (b"\xff\r\n", Writing::Hex),
            (b"", Writing::Lf),
        ] {
            assert_eq!(Writing::of(body), writing, "{body:?}");
            let sent = writing.write(body).replace('\n', "\r\n");
            assert_eq!(writing.read(&sent).expect("it was written so"), body);
        }
        assert!(Writing::Hex.read("0").is_err() && Writing::Hex.read("0g").is_err());
    }
}
