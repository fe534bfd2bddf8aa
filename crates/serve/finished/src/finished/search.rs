//! Scans the blocks of a ring for one page of records, and merges the pages of several members.

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;

use beanpole_admin::unescaped_class;
use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::{
    FinishedJob, FinishedPage, FinishedRequest, FinishedSort, Moment, PAGE_MAX, Period,
};

use super::block::{Block, Ending, Head, Row};
use super::ring::Snapshot;

/// The place of a record in a list: the value that it is sorted by, and its id. The largest comes first.
type Rank = (u64, u64);

/// A request that has been checked.
#[derive(Clone, Debug)]
pub struct Search {
    request: FinishedRequest,
    tubes: TubePattern,
    after: Option<Rank>,
    length: usize,
    visible: Option<Vec<TubePattern>>,
    periods: Option<Vec<Period>>,
}

/// The best records so far. It has one more than a page, which shows whether another page follows.
#[derive(Default)]
struct Found {
    jobs: BTreeMap<Rank, FinishedJob>,
    has_unknown_classes: bool,
}

impl Search {
    /// Searches only the `visible` tubes, and only blocks that overlap `periods`. `None` means all.
    ///
    /// # Errors
    ///
    /// The pattern or the cursor is invalid. The text is for people.
    pub fn new(
        mut request: FinishedRequest,
        visible: Option<Vec<TubePattern>>,
        periods: Option<Vec<Period>>,
    ) -> Result<Self, String> {
        let tubes = TubePattern::new(if request.tubes.is_empty() { "*" } else { &request.tubes });
        let rank = |text: &str| {
            let rank = text
                .split_once(':')
                .and_then(|(value, id)| value.parse().ok().zip(id.parse().ok()));
            rank.ok_or_else(|| format!("invalid cursor `{text}`: expected the `next` value of a page with the same sort order"))
        };
        // People copy classes from JSON, where each backslash is doubled.
        request.class = request.class.trim().to_lowercase().replace(r"\\", r"\");
        Ok(Self {
            tubes: tubes.map_err(|error| error.to_string())?,
            after: request.after.as_deref().map(rank).transpose()?,
            length: request.limit.map_or(PAGE_MAX, |limit| limit.get().min(PAGE_MAX)),
            request,
            visible,
            periods,
        })
    }

    /// Finds the records of a page. It may read all blocks, so it must not run in a thread that serves clients.
    pub fn run(&self, ring: &Snapshot) -> FinishedPage {
        let mut found = Found::default();
        self.scan(&ring.open, &mut found);
        ring.sealed.iter().map_while(Weak::upgrade).for_each(|block| self.scan(&block, &mut found));
        let mut page = FinishedPage {
            jobs: found.jobs.into_values().rev().collect(),
            has_unknown_classes: found.has_unknown_classes,
            has_hidden_tubes: self.visible.is_some(),
            ..FinishedPage::default()
        };
        self.cut(&mut page, false);
        page
    }

    /// Adds the page of another member, which was asked for the gaps of `page`.
    pub fn merge(&self, page: &mut FinishedPage, other: FinishedPage) {
        let event = |job: &FinishedJob| (job.id, job.deleted_at.logical);
        let known: BTreeSet<_> = page.jobs.iter().map(event).collect();
        page.jobs.extend(other.jobs.into_iter().filter(|job| !known.contains(&event(job))));
        page.jobs.sort_by_key(|job| Reverse(self.rank_of(job)));
        self.cut(page, page.next.is_some() || other.next.is_some());
        let pairs =
            page.gaps.iter().flat_map(|own| other.gaps.iter().map(move |other| (own, other)));
        let common = pairs.map(|(own, other)| Period {
            from: own.from.max(other.from),
            until: own.until.min(other.until),
        });
        page.gaps = common
            .filter(|it| it.from.is_none_or(|from| from.logical < it.until.logical))
            .collect();
        page.is_recording |= other.is_recording;
        page.has_unknown_classes |= other.has_unknown_classes;
    }

    fn cut(&self, page: &mut FinishedPage, has_more: bool) {
        let has_more = has_more || page.jobs.len() > self.length;
        page.jobs.truncate(self.length);
        let last = page.jobs.last().filter(|_| has_more).map(|job| self.rank_of(job));
        page.next = last.map(|(value, id)| format!("{value}:{id}"));
    }

    fn rank_of(&self, job: &FinishedJob) -> Rank {
        self.rank(job.id, job.deleted_at.logical, job.ran_ms.unwrap_or(0), job.waited_ms)
    }

    fn rank(&self, id: u64, at: u64, ran_ms: u64, waited_ms: u64) -> Rank {
        match self.request.sort {
            FinishedSort::Slowest => (ran_ms, id),
            FinishedSort::Waited => (waited_ms, id),
            FinishedSort::Newest => (at, id),
        }
    }

    fn overlaps(&self, first: Moment, last: Moment) -> bool {
        self.request.since.is_none_or(|since| since <= last.unix)
            && self.request.until.is_none_or(|until| first.unix <= until)
    }

    /// `worst` is the rank that a record has to exceed.
    fn may_match(&self, block: &Block, worst: Option<Rank>) -> bool {
        let Head { times: (first, last), ids: (lowest, highest), .. } = block.head;
        let is_wanted = |it: &Period| {
            first <= it.until.logical && it.from.is_none_or(|from| from.logical <= last)
        };
        let is_on_page = worst.is_none_or(|worst| worst.0 <= last)
            && self.after.is_none_or(|after| first <= after.0);
        self.request.id.is_none_or(|id| (lowest..=highest).contains(&id))
            && self.overlaps(block.moment(first), block.moment(last))
            && self.periods.as_ref().is_none_or(|periods| periods.iter().any(is_wanted))
            && (self.request.sort != FinishedSort::Newest || is_on_page)
    }

    fn scan(&self, block: &Block, found: &mut Found) {
        let worst = found.jobs.keys().next().copied().filter(|_| found.jobs.len() > self.length);
        if !self.may_match(block, worst) {
            return;
        }
        let texts: Vec<Text<'_>> =
            block.texts().into_iter().map(|bytes| Text { bytes, ..Text::default() }).collect();
        let mut best = Vec::new();
        for (id, at, row) in block.rows() {
            let (rank, at) = (self.rank(id, at, row.ran_ms, row.waited_ms), block.moment(at));
            if worst < Some(rank)
                && self.after.is_none_or(|after| rank < after)
                && self.request.id.is_none_or(|wanted| wanted == id)
                && row.attempts >= self.request.attempts_min
                && self.overlaps(at, at)
                && self.has_texts(&row, &texts, found) == Some(true)
            {
                best.push((rank, at, row));
            }
        }
        best.sort_unstable_by_key(|(rank, ..)| Reverse(*rank));
        for (rank, at, row) in best.into_iter().take(self.length + 1) {
            found.jobs.extend(job(rank.1, at, &row, &texts).map(|job| (rank, job)));
            if found.jobs.len() > self.length + 1 {
                found.jobs.pop_first();
            }
        }
    }

    /// Whether the tube, the worker and the class match. `None` if the block is malformed.
    fn has_texts(&self, row: &Row, texts: &[Text<'_>], found: &mut Found) -> Option<bool> {
        let (tube, class, ending) =
            (texts.get(row.tube)?, texts.get(row.class)?, texts.get(row.ending)?);
        if !*tube.is_tube.get_or_init(|| self.is_tube(&String::from_utf8_lossy(tube.bytes)))
            || !*ending
                .is_worker
                .get_or_init(|| ending.ending().is_some_and(|it| self.is_worker(&it)))
        {
            return Some(false);
        }
        let is_class = || {
            unescaped_class(class.bytes)
                .unwrap_or_default()
                .to_lowercase()
                .contains(&self.request.class)
        };
        let is_class = *class.is_class.get_or_init(is_class);
        if !is_class && class.bytes.is_empty() && !found.has_unknown_classes {
            found.has_unknown_classes = ending.ending()?.was_cold;
        }
        Some(is_class)
    }

    fn is_tube(&self, tube: &str) -> bool {
        self.tubes.matches(tube)
            && self.visible.as_ref().is_none_or(|all| all.iter().any(|it| it.matches(tube)))
    }

    fn is_worker(&self, ending: &Ending<'_>) -> bool {
        // A listing shows `NAME at ADDRESS`, which people paste.
        self.request.worker.trim().split(" at ").all(|wanted| {
            wanted.is_empty()
                || ending.by_name == Some(wanted)
                || ending.by_address.is_some_and(|it| {
                    wanted.parse() == Ok(it) || wanted.parse() == Ok(it.ip().to_canonical())
                })
        })
    }
}

/// A text of a block. Each condition is evaluated once for all rows that share it.
#[derive(Default)]
struct Text<'a> {
    bytes: &'a [u8],
    is_tube: OnceCell<bool>,
    is_class: OnceCell<bool>,
    is_worker: OnceCell<bool>,
}

impl Text<'_> {
    fn ending(&self) -> Option<Ending<'_>> {
        postcard::from_bytes(self.bytes).ok()
    }
}

fn job(id: u64, at: Moment, row: &Row, texts: &[Text<'_>]) -> Option<FinishedJob> {
    let ending = texts.get(row.ending)?.ending()?;
    Some(FinishedJob {
        id,
        tube: String::from_utf8_lossy(texts.get(row.tube)?.bytes).into_owned(),
        class: unescaped_class(texts.get(row.class)?.bytes),
        was_cold: ending.was_cold,
        deleted_at: at,
        delay: row.delay,
        waited_ms: row.waited_ms,
        // A job that was no longer reserved has a run time if its worker has deleted it late.
        ran_ms: (ending.state.is_none() || row.ran_ms > 0).then_some(row.ran_ms),
        attempts: row.attempts,
        timeouts: row.timeouts,
        state: ending.state,
        failure: ending.failure,
        to_trash: ending.to_trash,
        by_operator: ending.by_operator,
        by_name: ending.by_name.map(str::to_owned),
        by_address: ending.by_address.map(|address| address.to_string()),
        replaced_by: ending.replaced_by,
    })
}
