//! A job by hand: a new one, one like another, or one in the place of another.

use askama::Template;
use hyper::StatusCode;

use super::failure::Failure;
use super::frame::Frame;
use super::job;
use crate::console::body::is_text;
use crate::console::fields::BadField;
use crate::console::journal::Action;
use crate::console::reply::{Answer, page, see_other};
use crate::console::state::Visit;
use crate::console::words;
use beanpole_protocol::admin::{JobBody, PutRequest};

/// The longest body that can be changed here, bytes. As a form it may be three times as long.
const EDITED_BYTES_MAX: u64 = 1 << 20;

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
    priority: u32,
    delay: u32,
    ttr: u32,
    body: String,
    writing: &'static str,
    /// The job in whose place this one comes.
    replaces: Option<u64>,
    /// Why the server has not put it.
    error: Option<String>,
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
                let digits: Vec<char> = typed.split_whitespace().flat_map(str::chars).collect();
                let byte = |pair: &[char]| match pair {
                    [high, low] => Some((high.to_digit(16)? * 16 + low.to_digit(16)?) as u8),
                    _ => None,
                };
                let bytes = digits.chunks(2).map(byte).collect::<Option<_>>();
                bytes.ok_or_else(|| {
                    BadField("The body has to be pairs of hexadecimal digits.".to_owned())
                })?
            }
        })
    }
}

/// The form: empty, or with the job `id` in it, which is replaced if `mend` is there.
pub(in crate::console) async fn ask(visit: &Visit) -> Result<Answer, Failure> {
    let fields = &visit.fields;
    let mut shown = Page {
        frame: Frame::new(visit, "Put a job", "/tubes"),
        tube: fields.text("tube").to_owned(),
        priority: PRIORITY_DEFAULT,
        delay: 0,
        ttr: TTR_DEFAULT,
        body: String::new(),
        writing: "lf",
        replaces: None,
        error: None,
    };
    if let Some(id) = fields.number("id")? {
        let details = job::read(visit, id, EDITED_BYTES_MAX).await?;
        let (job, body) = (details.job, details.body.0);
        if (body.len() as u64) < job.bytes {
            let most = words::bytes(EDITED_BYTES_MAX);
            return Err(Failure::Bad(format!("Only bodies up to {most} can be changed here.")));
        }
        let writing = Writing::of(&body);
        shown.writing =
            WRITINGS.iter().find(|(_, own)| *own == writing).map_or("", |(word, _)| word);
        shown.body = writing.write(&body);
        (shown.tube, shown.priority, shown.ttr) = (job.tube, job.priority, job.ttr);
        if fields.filled("mend").is_some() {
            shown.frame.title = format!("Mend job {id}");
            shown.replaces = Some(id);
        }
    }
    Ok(page(StatusCode::OK, &shown))
}

/// Puts the job of the form. If the server refuses it, the form comes back with all that was typed.
pub(in crate::console) async fn set(visit: &Visit) -> Result<Answer, Failure> {
    let fields = &visit.fields;
    let writing = fields.choice("writing", &WRITINGS)?;
    let request = PutRequest {
        tube: fields.tube("tube")?,
        priority: fields.number("priority")?.unwrap_or(PRIORITY_DEFAULT),
        delay: fields.number("delay")?.unwrap_or(0),
        ttr: fields.number("ttr")?.unwrap_or(TTR_DEFAULT),
        body: JobBody(writing.read(fields.raw("body"))?),
        replaces: fields.number("replaces")?,
    };
    let error = match visit.console.member.put(request.clone()).await {
        Ok(id) => {
            let tube = &request.tube;
            let place = request.replaces.map(|old| format!(", which takes the place of job {old}"));
            let what = format!("put job {id} into {tube}{}", place.unwrap_or_default());
            let number =
                visit.note(Action { jobs: 1, back: words::tube_link(tube), ..visit.action(what) });
            // Not the page of the job, which a worker may have done by then.
            return Ok(see_other(&words::change_link(number)));
        }
        Err(trouble) => trouble.to_string(),
    };
    let shown = Page {
        frame: Frame::new(visit, "Not put", "/tubes"),
        tube: request.tube,
        priority: request.priority,
        delay: request.delay,
        ttr: request.ttr,
        body: fields.raw("body").replace("\r\n", "\n"),
        writing: WRITINGS.iter().find(|(_, own)| *own == writing).map_or("", |(word, _)| word),
        replaces: request.replaces,
        error: Some(error),
    };
    Ok(page(StatusCode::CONFLICT, &shown))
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
