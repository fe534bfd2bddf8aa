//! All tubes, page by page.

use askama::Template;
use hyper::StatusCode;

use super::failure::Failure;
use super::frame::Frame;
use crate::reply::{Answer, page};
use crate::state::Visit;
use crate::words;
use beanpole_protocol::admin::{TubeSort, TubeStatus, TubesRequest};

const SORTS: [(&str, TubeSort); 4] = [
    ("name", TubeSort::Name),
    ("wait", TubeSort::Wait),
    ("ready", TubeSort::Ready),
    ("buried", TubeSort::Buried),
];

#[derive(Template)]
#[template(path = "tubes.html")]
struct Page {
    frame: Frame,
    pattern: String,
    /// Words, and whether they are chosen.
    sorts: [(&'static str, bool); SORTS.len()],
    tubes: Vec<TubeStatus>,
    matching: u64,
    /// Pages of the same list.
    first: Option<String>,
    next: Option<String>,
}

pub(crate) async fn show(visit: &Visit) -> Result<Answer, Failure> {
    let fields = &visit.fields;
    let (pattern, sort) = (fields.pattern("pattern")?, fields.choice("sort", &SORTS)?);
    let after = fields.filled("after");
    let request =
        TubesRequest { pattern: pattern.clone(), sort, after: after.clone(), limit: None };
    let found = visit.console.member.tubes(request).await?;
    let word = fields.text("sort");
    let at = |after: &str| {
        words::link("/tubes", [("pattern", &*pattern), ("sort", word), ("after", after)])
    };
    let (first, next) = (after.map(|_| at("")), found.next.map(|next| at(&next)));
    let shown = Page {
        frame: Frame::new(visit, "Tubes", "/tubes"),
        sorts: SORTS.map(|(name, own)| (name, own == sort)),
        tubes: found.tubes,
        matching: found.matching,
        first,
        next,
        pattern,
    };
    Ok(page(StatusCode::OK, &shown))
}
