//! `tube finished`, and what `tube job` adds for a job that is gone.

use std::num::NonZeroUsize;

use clap::Args;

use super::member::{Member, tell_of_more};
use super::selection::{AFTER_HELP, pattern, word};
use crate::commands::answer;
use beanpole_admin::RequestError;
use beanpole_admin::finished::{class, coverage, date, deleter, duration, fate};
use beanpole_admin::table::{aligned, span};
use beanpole_admin::text::{escaped, is_safe};
use beanpole_protocol::admin::{FinishedJob, FinishedPage, FinishedRequest, FinishedSort};
use beanpole_protocol::{TubePattern, parse_seconds};
use beanpole_system::clock::{Clock, SystemClock};

/// List the jobs that were deleted, whether they succeeded or not
#[derive(Debug, Args)]
pub(super) struct Finished {
    /// Only jobs of these tubes
    #[arg(value_name = "PATTERN", value_parser = TubePattern::new)]
    pub(super) tubes: Option<TubePattern>,

    /// Only jobs whose class contains this text, in any case
    #[arg(long, value_name = "TEXT")]
    class: Option<String>,

    /// Only jobs that this worker or operator deleted: the name of a token, an IP address, or IP:PORT
    #[arg(long, value_name = "NAME")]
    worker: Option<String>,

    /// Only jobs that were deleted at most this long ago
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    newer_than: Option<u32>,

    /// Only jobs that were deleted at least this long ago
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    older_than: Option<u32>,

    /// Only jobs that were reserved at least this often
    #[arg(long, value_name = "N")]
    min_attempts: Option<u32>,

    /// Which come first: the latest deletion, the longest run, or the longest wait
    #[arg(long, default_value = "newest", ignore_case = true,
          value_parser = word::<FinishedSort>(&["newest", "slowest", "waited"]))]
    sort: FinishedSort,

    /// Maximum number of jobs to list
    #[arg(long, value_name = "N", default_value = "100")]
    limit: NonZeroUsize,

    #[arg(long, value_name = "CURSOR", help = AFTER_HELP)]
    after: Option<String>,
}

impl Finished {
    pub(super) async fn run(&self, member: &Member) -> Result<FinishedPage, RequestError> {
        if self.newer_than.is_some() && self.newer_than < self.older_than {
            return Err(RequestError::Refused(
                "no job can match, because --newer-than is shorter than --older-than".to_owned(),
            ));
        }
        let now = SystemClock::new(None).wall_nanos() / 1_000_000_000;
        let ago = |seconds: u32| now.saturating_sub(seconds.into());
        let mut request = FinishedRequest {
            id: None,
            tubes: pattern(self.tubes.as_ref()),
            class: self.class.clone().unwrap_or_default(),
            worker: self.worker.clone().unwrap_or_default(),
            since: self.newer_than.map(ago),
            until: self.older_than.map(ago),
            attempts_min: self.min_attempts.unwrap_or(0),
            sort: self.sort,
            after: self.after.clone(),
            limit: Some(self.limit),
        };
        let mut all = member.client.finished(request.clone()).await?;
        while all.next.is_some() && all.jobs.len() < self.limit.get() {
            (request.after, request.limit) =
                (all.next.take(), NonZeroUsize::new(self.limit.get() - all.jobs.len()));
            append(&mut all, member.client.finished(request.clone()).await?);
        }
        tell_of_more(all.next.as_deref(), self.limit.get());
        Ok(all)
    }
}

/// Adds the next page. Other members may have answered for it, so the list lacks whatever any page has lacked.
fn append(all: &mut FinishedPage, page: FinishedPage) {
    all.jobs.extend(page.jobs);
    all.next = page.next;
    all.gaps.extend(page.gaps);
    all.gaps.sort_by_key(|gap| gap.from);
    all.gaps.dedup_by(|later, gap| {
        let overlaps = later.from <= Some(gap.until);
        if overlaps {
            gap.until = gap.until.max(later.until);
        }
        overlaps
    });
    all.unanswered.extend(page.unanswered);
    all.unanswered.sort_unstable();
    all.unanswered.dedup();
    all.has_unknown_classes |= page.has_unknown_classes;
}

/// The records as a table, and how far back they go.
pub(super) fn table(page: &FinishedPage) -> String {
    let row = |job: &FinishedJob| {
        let cells = [
            job.id.to_string(),
            job.tube.clone(),
            format!("{} ago", span(page.now.saturating_sub(job.deleted_at.unix))),
            deleter(job) + if job.to_trash { " (to the trash)" } else { "" },
            duration(job.waited_ms),
            job.ran_ms.map_or_else(|| "-".to_owned(), duration),
            job.attempts.to_string(),
            class(job).unwrap_or("-").to_owned(),
        ];
        cells.map(|cell| escaped(&cell, is_safe))
    };
    let head = ["ID", "TUBE", "DELETED", "BY", "WAITED", "RAN", "ATTEMPTS", "CLASS"];
    format!("{}\n\n{}", answer::table(head, page.jobs.iter().map(row)), coverage(page).join("\n"))
}

/// What became of one job.
pub(super) fn record(id: u64, page: &FinishedPage) -> String {
    let mut lines: Vec<_> = fate(id, page).iter().map(|line| escaped(line, is_safe)).collect();
    if let Some(job) = page.jobs.first() {
        let facts = [
            ["tube", &job.tube],
            ["class", class(job).unwrap_or("-")],
            ["deleted at", &date(job.deleted_at)],
            ["timeouts", &job.timeouts.to_string()],
        ];
        lines.extend([
            String::new(),
            aligned(&facts.map(|row| row.map(|cell| escaped(cell, is_safe)))),
        ]);
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use beanpole_protocol::admin::{Moment, Period};

    use super::*;

    #[test]
    fn a_list_keeps_the_gaps_of_all_its_pages() {
        let (mut all, gap) =
            (FinishedPage::default(), |until| Period { from: None, until: Moment::new(until, 0) });
        for (gaps, unanswered) in
            [(vec![gap(3)], vec![]), (vec![gap(9)], vec![2]), (vec![], vec![])]
        {
            append(&mut all, FinishedPage { gaps, unanswered, ..FinishedPage::default() });
        }
        assert_eq!((all.gaps, all.unanswered), (vec![gap(9)], vec![2]));
    }
}
