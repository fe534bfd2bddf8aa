//! Finds the jobs that exceed the target's size limit, without changing any job.
//!
//! The protocol cannot list jobs, so this scans the ids around those that `peek` commands reveal.

use std::collections::{BTreeSet, VecDeque};

use roaring::RoaringTreemap;

use super::error::MoveError;
use super::scan::{GAP_MAX, Scan, places};
use super::server::Server;
use beanpole_protocol::{Command, Reply, TubeName};

/// The most bytes of bodies that are asked for at once.
const BODIES_BYTES_MAX: u64 = 16 << 20;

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

impl SizeCheck {
    /// Checks the unreserved jobs of `tubes`, of which there are `jobs`.
    pub(super) fn run(
        (from, to): (&mut Server, &mut Server),
        tubes: &[TubeName],
        jobs: u64,
    ) -> Result<Self, MoveError> {
        let target = to.fields(&Command::Stats)?;
        let [source_limit, limit] =
            [from.fields(&Command::Stats)?, target].map(|stats| stats.number("max-job-size"));
        if source_limit <= limit {
            return Ok(Self::default());
        }
        let peeks_max = (BODIES_BYTES_MAX / source_limit).max(1) as usize;
        let mut check = Self { limit, unchecked: jobs, peeks_max, ..Self::default() };
        let names: BTreeSet<&str> = tubes.iter().map(TubeName::as_str).collect();
        let heads = heads(from, tubes)?;
        let mut scans = VecDeque::from_iter(heads.iter().flat_map(|id| Scan::around(*id, GAP_MAX)));
        let mut tried = RoaringTreemap::new();
        // All scans advance together, because any of them may find the missing jobs.
        while let Some(mut scan) = scans.pop_front().filter(|_| check.unchecked > 0) {
            let ids = Vec::from_iter(scan.next_ids().filter(|id| tried.insert(*id)));
            if check.scan(from, &names, &ids)? {
                scan.credit = GAP_MAX;
            }
            // Otherwise its credit is spent, or another scan is ahead of it.
            if !ids.is_empty() {
                scans.push_back(scan);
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
        for ((tube, _), (_, id)) in places(from, ids)? {
            if tubes.contains(tube.as_str()) {
                jobs.push((id, tube.to_string()));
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
