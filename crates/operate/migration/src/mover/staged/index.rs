//! Remembers the jobs that scans around the heads have found. It is a hint, which may be stale or incomplete.

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringTreemap;

use crate::mover::error::MoveError;
use crate::mover::scan::{GAP_MAX, IDS_MAX, Key, Line, Scan, place_of, places};
use crate::mover::server::Server;
use beanpole_protocol::TubeName;

/// A scan around a head may try this many ids in each direction, and each new job earns it more. Where jobs are scarcer
/// than that, taking them one by one is faster.
const CREDIT_FIRST: u64 = 32;
const CREDIT_PER_JOB: u64 = 64;
const CREDIT_MAX: u64 = 2048;

/// The most ids of such a scan in each direction.
const SCANNED_MAX: u64 = 16_384;

/// The most jobs in the index, about 35 bytes each. It then begins anew.
const JOBS_MAX: usize = 2_000_000;

/// The jobs that scans have found.
#[derive(Default)]
pub(super) struct Index {
    lines: BTreeMap<Line, BTreeSet<Key>>,
    jobs: usize,
    /// The ids that were scanned, up to the highest one that had a job.
    scanned: RoaringTreemap,
    /// Jobs of other tubes are ignored.
    pub(super) tubes: BTreeSet<TubeName>,
}

impl Index {
    /// The known jobs of a line from `first` on, and then those before it.
    pub(super) fn keys(&self, line: &Line, first: Key) -> impl Iterator<Item = Key> {
        self.lines
            .get(line)
            .into_iter()
            .flat_map(move |keys| keys.range(first..).chain(keys.range(..first)))
            .copied()
    }

    pub(super) fn count(&self, line: &Line) -> u64 {
        self.lines.get(line).map_or(0, |keys| keys.len() as u64)
    }

    pub(super) fn remove(&mut self, line: &Line, key: Key) {
        let Some(keys) = self.lines.get_mut(line) else { return };
        self.jobs -= usize::from(keys.remove(&key));
        if keys.is_empty() {
            self.lines.remove(line);
        }
    }

    /// Removes the jobs of a line that are no longer there.
    pub(super) fn remove_stale(&mut self, from: &mut Server, line: &Line) -> Result<(), MoveError> {
        for keys in Vec::from_iter(self.keys(line, Key::default())).chunks(IDS_MAX as usize) {
            for (key, stats) in
                keys.iter().zip(from.job_stats(&Vec::from_iter(keys.iter().map(|key| key.1)))?)
            {
                if place_of(&stats) != Some((line.clone(), *key)) {
                    self.remove(line, *key);
                }
            }
        }
        Ok(())
    }

    /// Whether no unknown job can stand between two ready ones.
    pub(super) fn are_neighbors(&self, (priority, id): Key, (next_priority, next_id): Key) -> bool {
        priority == next_priority
            && id <= next_id
            && self.scanned.rank(next_id) - self.scanned.rank(id) == next_id - id
    }

    /// Scans the ids around a head, unless that is known.
    pub(super) fn explore(
        &mut self,
        from: &mut Server,
        line: &Line,
        head: Key,
    ) -> Result<(), MoveError> {
        if self.lines.get(line).is_some_and(|keys| keys.contains(&head)) {
            return Ok(());
        }
        self.make_room();
        for mut scan in Scan::around(head.1, CREDIT_FIRST) {
            while scan.credit > 0 && scan.next.abs_diff(head.1) < SCANNED_MAX {
                let before = self.jobs;
                self.advance(from, &mut scan)?;
                scan.credit =
                    CREDIT_MAX.min(scan.credit + (self.jobs - before) as u64 * CREDIT_PER_JOB);
            }
        }
        Ok(())
    }

    /// Scans much farther, around each of `ids`, until `count` jobs of a line are known.
    pub(super) fn search(
        &mut self,
        from: &mut Server,
        line: &Line,
        count: u64,
        ids: [u64; 2],
    ) -> Result<(), MoveError> {
        let ids: BTreeSet<_> = ids.into_iter().chain(self.scanned.max()).collect();
        let mut scans: Vec<_> = ids.into_iter().flat_map(|id| Scan::around(id, GAP_MAX)).collect();
        self.make_room();
        while !scans.is_empty() && self.count(line) < count && self.jobs < JOBS_MAX {
            for scan in &mut scans {
                if self.advance(from, scan)? {
                    scan.credit = GAP_MAX;
                }
            }
            scans.retain(|scan| scan.credit > 0);
        }
        Ok(())
    }

    fn make_room(&mut self) {
        if self.jobs >= JOBS_MAX || self.jobs == 0 {
            (self.lines, self.jobs, self.scanned) = Default::default();
        }
    }

    /// Scans the next ids. Returns whether any has a job.
    fn advance(&mut self, from: &mut Server, scan: &mut Scan) -> Result<bool, MoveError> {
        let ids = scan.next_ids();
        let mut highest = None;
        for (line, key) in places(from, &Vec::from_iter(ids.clone()))? {
            highest = Some(key.1);
            if self.tubes.contains(&line.0) {
                self.jobs += usize::from(self.lines.entry(line).or_default().insert(key));
            }
        }
        // Higher ids may be given to new jobs.
        let end = highest.max(self.scanned.max()).map_or(0, |id| id.saturating_add(1)).min(ids.end);
        if ids.start < end {
            self.scanned.insert_range(ids.start..end);
        }
        Ok(highest.is_some())
    }
}
