//! Moves jobs exactly once, to a target that can stage them.
//!
//! A `batch` is read at the source, staged at the target, deleted at the source, and published as far as it got `DELETED`.
//! No job is ever reserved, so an interruption changes none. `index` finds the jobs, `pause` keeps workers away meanwhile,
//! and `leftovers` completes an interrupted batch, whose source `recognition` identifies. In each pass,
//! every tube and state gets a `turn`.

mod batch;
mod index;
pub(super) mod leftovers;
mod pause;
pub(super) mod recognition;
mod turn;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use roaring::RoaringTreemap;

use self::index::{Index, Line};
use self::recognition::{Relation, relation};
use super::error::Outcome;
use super::source::Source;
use crate::transfer::{Counts, Report, Target, Transfer, TransferError, warn};
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{StagingJob, TransferStatus};
use beanpole_system::clock::since_boot;

/// After a turn in which the target has taken no job, the command leaves those jobs alone for so many times as long.
const REFUSAL_PAUSE_FACTOR: u32 = 20;
const REFUSAL_PAUSE_MIN: Duration = Duration::from_secs(1);
const REFUSAL_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The state of a staged move.
pub(super) struct Staged<'a> {
    target: &'a Target<'a>,
    transfer: Transfer<'a>,
    leftovers: Vec<StagingJob>,
    index: Index,
    too_big: RoaringTreemap,
    /// The lines with refused jobs, and the boot time at which each is tried again.
    refused: BTreeMap<Line, Duration>,
    /// The tubes whose permissions at the target were checked.
    checked: BTreeSet<TubeName>,
    is_stopped: &'a AtomicBool,
}

impl<'a> Staged<'a> {
    pub(super) fn open(
        target: &'a Target<'a>,
        source: &Source,
        chosen: &[TubeName],
        is_stopped: &'a AtomicBool,
    ) -> Result<Self, TransferError> {
        let transfer = open(target, &source.transfer_name(chosen), source)?;
        let (leftovers, index, too_big, refused, checked) = Default::default();
        Ok(Self { target, transfer, leftovers, index, too_big, refused, checked, is_stopped })
    }

    /// Takes over the leftovers of this source, and those of the transfer `named`. Each new connection begins with this.
    pub(super) fn resume(
        &mut self,
        (source, report): (&mut Source, &mut Report),
        chosen: &[TubeName],
        named: Option<&str>,
    ) -> Outcome<()> {
        // Opening the same transfer again would take it back from a newer command.
        if self.transfer.name != source.transfer_name(chosen) {
            self.transfer = open(self.target, &source.transfer_name(chosen), source)?;
            (self.index, self.too_big) = Default::default();
        }
        self.leftovers = leftovers::examine(&mut self.transfer, source, report)?;
        let tubes = source.tubes(chosen)?;
        for other in self.other_moves()? {
            let jobs = self.target.staged_jobs(&other.name)?;
            // A move of other tubes may be running beside this one.
            let overlaps = chosen.is_empty()
                || jobs.iter().filter_map(leftovers::tube_of).any(|it| tubes.contains(&it));
            let relation = match overlaps {
                _ if named == Some(&other.name) => Relation::Source,
                true => relation(source, &other, &jobs)?,
                false => Relation::Unrelated,
            };
            match relation {
                Relation::Source => {
                    let mut other = open(self.target, &other.name, source)?;
                    leftovers::examine(&mut other, source, report)?;
                    self.transfer.adopt(other)?;
                    self.leftovers = self.transfer.staged_jobs()?;
                }
                Relation::Uncertain => {
                    return Err(TransferError::Unrecognized {
                        name: other.name,
                        address: other.source,
                    }
                    .into());
                }
                Relation::Unrelated => {}
            }
        }
        Ok(())
    }

    /// Moves about as many jobs as `counts` has. Returns whether another pass may find more.
    pub(super) fn pass(
        &mut self,
        source: &mut Source,
        report: &mut Report,
        counts: &Counts,
    ) -> Outcome<bool> {
        self.index.tubes = counts.keys().map(|(tube, _)| tube.clone()).collect();
        Report::uncovered(
            &self.target.uncovered(&Vec::from_iter(self.index.tubes.difference(&self.checked)))?,
        );
        self.checked.extend(self.index.tubes.iter().cloned());
        self.refused.retain(|line, _| counts.contains_key(line));
        let mut lines = Vec::from_iter(
            counts.iter().filter(|(line, _)| self.refused.get(line) <= Some(&since_boot())),
        );
        // Workers at the target are waiting for the ready jobs.
        lines.sort_by_key(|((_, state), _)| *state);
        for (line, count) in
            lines.into_iter().take_while(|_| !self.is_stopped.load(Ordering::Relaxed))
        {
            source.select(&line.0, line.1)?;
            let (began, before) = (since_boot(), report.total());
            if self.take_turn((source, report), line, *count)? {
                let pause = match report.total() == before {
                    true => (since_boot().saturating_sub(began) * REFUSAL_PAUSE_FACTOR)
                        .clamp(REFUSAL_PAUSE_MIN, REFUSAL_PAUSE_MAX),
                    false => Duration::ZERO,
                };
                self.refused.insert(line.clone(), since_boot() + pause);
            }
        }
        self.publish_deleted_leftovers(source, report)?;
        Ok(counts.len() > self.refused.len() || !self.leftovers.is_empty())
    }

    /// Fails unless the transfer is complete.
    pub(super) fn finish(&self) -> Result<(), TransferError> {
        let held = Vec::from_iter(self.leftovers.iter().map(|job| job.id.to_string()));
        match () {
            () if !self.refused.is_empty() => Err(TransferError::Incomplete),
            () if !held.is_empty() => Err(TransferError::Held(held.join(", "))),
            () => Ok(()),
        }
    }

    /// Names the interrupted moves that this command has not taken over.
    pub(super) fn warn_of_others(&self) -> Result<(), TransferError> {
        self.other_moves()?
            .iter()
            .filter(|it| it.is_interrupted())
            .for_each(|other| warn(&other.to_string()));
        Ok(())
    }

    fn other_moves(&self) -> Result<Vec<TransferStatus>, TransferError> {
        let mut transfers = self.target.transfers()?;
        transfers.retain(|it| it.name != self.transfer.name && !it.is_import());
        Ok(transfers)
    }

    fn publish_deleted_leftovers(
        &mut self,
        source: &mut Source,
        report: &mut Report,
    ) -> Outcome<()> {
        let stats =
            source.server.job_stats(&Vec::from_iter(self.leftovers.iter().map(|job| job.id)))?;
        if stats.iter().any(|it| it.text("state").is_empty()) {
            let existing = BTreeSet::from_iter(stats.iter().map(|it| it.number("id")));
            // Their delays have run on.
            let jobs = self.transfer.staged_jobs()?;
            let exists = Vec::from_iter(jobs.iter().map(|job| existing.contains(&job.id)));
            self.leftovers = leftovers::publish_missing(&mut self.transfer, jobs, &exists, report)?;
        }
        Ok(())
    }
}

fn open<'a>(
    target: &'a Target<'a>,
    name: &str,
    source: &Source,
) -> Result<Transfer<'a>, TransferError> {
    target.open(name, &source.server.typed_address(), source.stats.text("hostname"), &[])
}
