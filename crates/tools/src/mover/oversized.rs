//! Finds the jobs that exceed the target's size limit, without changing any job.
//!
//! The protocol cannot list jobs, so this scans the ids around those that `peek` commands reveal.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use super::error::MoveError;
use super::server::Server;
use beanpole_protocol::{Command, Reply, TubeName};
use beanpole_system::stderr;

/// How many ids are asked for at once.
const IDS_MAX: usize = 256;

/// The most bytes of bodies that are asked for at once.
const BODIES_BYTES_MAX: u64 = 16 << 20;

/// The search in one direction ends after this many consecutive batches of ids without a job.
const EMPTY_BATCHES_MAX: u32 = 400;

/// The most oversized jobs that are named.
const NAMED_MAX: usize = 20;

/// A job that the target would refuse.
#[derive(Debug)]
pub(super) struct Oversized {
    pub(super) id: u64,
    pub(super) tube: String,
    pub(super) bytes: u64,
}

/// The search, and its result.
#[derive(Debug, Default)]
pub(super) struct SizeCheck {
    /// The target's limit, bytes.
    pub(super) limit: u64,
    /// The first [`NAMED_MAX`] oversized jobs.
    pub(super) named: Vec<Oversized>,
    /// How many jobs are oversized.
    pub(super) count: u64,
    /// How many jobs were not found.
    pub(super) unchecked: u64,
    /// How many bodies are asked for at once.
    peeks_max: usize,
}

/// The unchecked ids between two known jobs, and how many more empty batches each end may yield.
struct Span {
    ids: Range<u64>,
    upward_left: u32,
    downward_left: u32,
}

impl SizeCheck {
    /// Checks the unreserved jobs of `tubes`, of which there are `jobs`.
    pub(super) fn run(
        (from, to): (&mut Server, &mut Server),
        tubes: &[TubeName],
        jobs: u64,
    ) -> Result<Self, MoveError> {
        let Some(target) = to.permitted_fields(&Command::Stats)? else {
            stderr::print(
                "warning: job sizes were not checked, because reading the target's size limit (-z) needs the \
                 permission `look`\n",
            );
            return Ok(Self::default());
        };
        let [source_limit, limit] =
            [from.fields(&Command::Stats)?, target].map(|stats| stats.number("max-job-size"));
        if source_limit <= limit {
            return Ok(Self::default());
        }
        let peeks_max = (BODIES_BYTES_MAX / source_limit).max(1) as usize;
        let mut check = Self { limit, unchecked: jobs, peeks_max, ..Self::default() };
        let names: BTreeSet<&str> = tubes.iter().map(TubeName::as_str).collect();
        let mut spans = Span::around(&heads(from, tubes)?);
        // All spans advance together, because the missing jobs may be in any of them.
        while let Some(mut span) = spans.pop_front().filter(|_| check.unchecked > 0) {
            if span.upward_left > 0 {
                let ids: Vec<u64> = span.ids.by_ref().take(IDS_MAX).collect();
                let has_jobs = check.scan(from, &names, &ids)?;
                span.upward_left = if has_jobs { EMPTY_BATCHES_MAX } else { span.upward_left - 1 };
            }
            if span.downward_left > 0 {
                let ids: Vec<u64> = span.ids.by_ref().rev().take(IDS_MAX).collect();
                let has_jobs = check.scan(from, &names, &ids)?;
                span.downward_left =
                    if has_jobs { EMPTY_BATCHES_MAX } else { span.downward_left - 1 };
            }
            if !span.ids.is_empty() && span.upward_left + span.downward_left > 0 {
                spans.push_back(span);
            }
        }
        Ok(check)
    }

    /// Checks the jobs of `tubes` among `ids`. Returns true if there are any.
    fn scan(
        &mut self,
        from: &mut Server,
        tubes: &BTreeSet<&str>,
        ids: &[u64],
    ) -> Result<bool, MoveError> {
        let mut jobs = Vec::new();
        for (id, stats) in ids.iter().zip(from.job_stats(ids)?) {
            if tubes.contains(stats.text("tube")) && stats.text("state") != "reserved" {
                jobs.push((*id, stats.text("tube").to_owned()));
            }
        }
        jobs.chunks(self.peeks_max).try_for_each(|jobs| self.measure(from, jobs))?;
        Ok(!jobs.is_empty())
    }

    fn measure(&mut self, from: &mut Server, jobs: &[(u64, String)]) -> Result<(), MoveError> {
        let peeks: Vec<_> = jobs.iter().map(|(id, _)| Command::Peek(*id)).collect();
        for ((id, tube), reply) in jobs.iter().zip(from.ask_all(&peeks)?) {
            let Reply::Found { body, .. } = reply else { continue };
            self.unchecked = self.unchecked.saturating_sub(1);
            let bytes = body.len() as u64;
            self.count += u64::from(bytes > self.limit);
            if bytes > self.limit && self.named.len() < NAMED_MAX {
                self.named.push(Oversized { id: *id, tube: tube.clone(), bytes });
            }
        }
        Ok(())
    }

    /// The result as lines of text; empty if all jobs fit.
    pub(super) fn text(&self) -> String {
        let Self { limit, count, unchecked, .. } = self;
        let name = |Oversized { id, tube, bytes }: &Oversized| {
            format!("Too big for the target: job {id} in tube {tube}, with {bytes} bytes.\n")
        };
        let mut text: String = self.named.iter().map(name).collect();
        if *count > 0 {
            text += &format!(
                "Jobs over the target's size limit (-z) of {limit} bytes: {count}. They cannot be \
                 moved (JOB_TOO_BIG): raise the limit, or delete them.\n"
            );
        }
        if *unchecked > 0 {
            text += &format!(
                "Jobs that could not be checked against the target's size limit (-z) of {limit} \
                 bytes: {unchecked}.\n"
            );
        }
        text
    }

    /// The result as JSON; `None` if all jobs fit.
    pub(super) fn json(&self) -> Option<serde_json::Value> {
        let Self { limit, count, unchecked, .. } = self;
        let job =
            |it: &Oversized| serde_json::json!({"id": it.id, "tube": it.tube, "bytes": it.bytes});
        let first: Vec<_> = self.named.iter().map(job).collect();
        (count + unchecked > 0).then(|| {
            serde_json::json!({"limit": limit, "jobs": count, "first": first, "unchecked": unchecked})
        })
    }
}

impl Span {
    /// The spans below, between and above the ids of known jobs.
    fn around(heads: &BTreeSet<u64>) -> VecDeque<Self> {
        let starts = std::iter::once(None).chain(heads.iter().copied().map(Some));
        let ends = heads.iter().copied().map(Some).chain([None]);
        let span = |(start, end): (Option<u64>, Option<u64>)| Self {
            ids: start.unwrap_or(1)..end.unwrap_or(u64::MAX),
            upward_left: start.map_or(0, |_| EMPTY_BATCHES_MAX),
            downward_left: end.map_or(0, |_| EMPTY_BATCHES_MAX),
        };
        starts.zip(ends).map(span).collect()
    }
}

/// The ids of the next ready, buried and delayed job of each tube.
fn heads(from: &mut Server, tubes: &[TubeName]) -> Result<BTreeSet<u64>, MoveError> {
    let mut heads = BTreeSet::new();
    for tube in tubes {
        // Without permission for the tube, the peeks repeat those of the previous one.
        from.ask(&Command::Use(tube.clone()))?;
        for reply in
            from.ask_all(&[Command::PeekReady, Command::PeekBuried, Command::PeekDelayed])?
        {
            if let Reply::Found { id, .. } = reply {
                heads.insert(id);
            }
        }
    }
    Ok(heads)
}
