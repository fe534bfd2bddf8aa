//! All tubes, page by page. A pool is one row that opens.

use std::num::NonZeroUsize;

use askama::Template;

use super::failure::Failure;
use super::frame::Frame;
use crate::fields::Fields;
use crate::reply::{Answer, ok};
use crate::state::Visit;
use crate::words;
use beanpole_protocol::admin::{PoolView, TubeSort, TubeStatus, TubesPage, TubesRequest};
use beanpole_protocol::{TUBE_NAME_LENGTH_MAX, TubePattern};

const SORTS: [(&str, TubeSort); 5] = [
    ("name", TubeSort::Name),
    ("wait", TubeSort::Wait),
    ("ready", TubeSort::Ready),
    ("buried", TubeSort::Buried),
    ("bytes", TubeSort::Bytes),
];

/// How many tubes of a pool are shown outside their own list.
const PREVIEW_MAX: usize = 8;

#[derive(Template)]
#[template(path = "tubes.html")]
struct Page {
    frame: Frame,
    pattern: String,
    /// Words, and whether they are chosen.
    sorts: [(&'static str, bool); SORTS.len()],
    tubes: Vec<TubeStatus>,
    /// The pool whose tubes are listed, or empty.
    pool: String,
    /// The pool whose row is open, or empty, and its first tubes.
    open: String,
    opened: TubesPage,
    /// This page with all pools closed.
    address: String,
    matching: u64,
    /// Pages of the same list.
    first: Option<String>,
    next: Option<String>,
}

impl Page {
    /// The link that opens or closes a pool.
    fn toggle(&self, pool: &str) -> String {
        if pool == self.open {
            return self.address.clone();
        }
        let separator = if self.address.contains('?') { '&' } else { '?' };
        format!("{}{separator}{}#open", self.address, Fields::encode([("open", pool)]))
    }
}

/// The pattern for what somebody has typed into a field to find tubes. Without a `*`, that is a part of their names, unless
/// it is a whole name and the page `prefers_name`. It gets the case that the tubes have, so that a later action on the
/// pattern takes the tubes that were shown.
pub(super) async fn searched_tubes(
    visit: &Visit,
    field: &str,
    prefers_name: bool,
) -> Result<String, Failure> {
    let typed = visit.fields.pattern(field)?;
    let is_part = !typed.contains('*') && typed.len() + 2 <= TUBE_NAME_LENGTH_MAX;
    let pattern = if is_part { format!("*{typed}*") } else { typed.clone() };
    if typed.is_empty() || pattern == "*" {
        return Ok(typed);
    }
    let request =
        TubesRequest { pattern: pattern.clone(), ignores_case: true, ..TubesRequest::default() };
    let found = visit.console.member.tubes(request).await?.tubes;
    let names = found.iter().map(|tube| tube.name.as_str());
    let whole = names
        .clone()
        .filter(|name| name.eq_ignore_ascii_case(&typed))
        .max_by_key(|it| *it == typed);
    if let Some(name) = whole.filter(|_| prefers_name) {
        return Ok(name.to_owned());
    }
    let matches = |name: &str| TubePattern::new(&pattern).is_ok_and(|it| it.matches(name));
    let Some(name) = names.clone().next().filter(|_| !names.clone().any(matches)) else {
        return Ok(pattern);
    };
    let lowered = name.to_ascii_lowercase();
    let spelled = |part| {
        lowered.find(&str::to_ascii_lowercase(part)).map_or(part, |at| &name[at..at + part.len()])
    };
    Ok(Vec::from_iter(pattern.split('*').map(spelled)).join("*"))
}

/// The first tubes of a pool.
pub(super) async fn preview(
    visit: &Visit,
    pool: &str,
    sort: TubeSort,
) -> Result<TubesPage, Failure> {
    let (view, limit) = (PoolView::TubesOf(pool.to_owned()), NonZeroUsize::new(PREVIEW_MAX));
    let request = TubesRequest { sort, limit, ..TubesRequest::default() };
    Ok(visit.console.member.tubes(TubesRequest { pools: Some(view), ..request }).await?)
}

pub(crate) async fn show(visit: &Visit) -> Result<Answer, Failure> {
    let fields = &visit.fields;
    let pattern = searched_tubes(visit, "pattern", false).await?;
    let sort = fields.choice("sort", &SORTS)?;
    let after = fields.filled("after");
    let (pool, open) = (fields.text("pool"), fields.text("open"));
    let pools = Some(if pool.is_empty() {
        PoolView::Folded
    } else {
        PoolView::TubesOf(fields.tube("pool")?)
    });
    let request = TubesRequest {
        pattern: pattern.clone(),
        sort,
        after: after.clone(),
        ..TubesRequest::default()
    };
    let found = visit.console.member.tubes(TubesRequest { pools, ..request }).await?;
    let opened = match found.tubes.iter().any(|tube| tube.name == open && tube.pool_tubes.is_some())
    {
        true => {
            preview(visit, open, if sort == TubeSort::Name { TubeSort::Ready } else { sort })
                .await?
        }
        false => TubesPage::default(),
    };
    let word = fields.text("sort");
    let at = |after: &str| {
        words::link(
            "/tubes",
            [("pattern", &*pattern), ("pool", pool), ("sort", word), ("after", after)],
        )
    };
    let (first, next) = (after.map(|_| at("")), found.next.map(|next| at(&next)));
    let shown = Page {
        frame: Frame::new(visit, "Tubes", "/tubes"),
        sorts: SORTS.map(|(name, own)| (name, own == sort)),
        tubes: found.tubes,
        pool: pool.to_owned(),
        open: open.to_owned(),
        opened,
        address: at(fields.text("after")),
        matching: found.matching,
        first,
        next,
        pattern,
    };
    Ok(ok(&shown))
}
