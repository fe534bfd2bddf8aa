//! Moves jobs exactly once, to a target that can stage them.
//!
//! A `batch` is read at the source, staged at the target, deleted at the source, and published as far as it got `DELETED`.
//! No job is ever reserved, so an interruption changes none. `index` finds the jobs, `pause` keeps workers away meanwhile,
//! and `leftovers` completes an interrupted batch.

mod batch;
mod index;
pub(super) mod leftovers;
mod pause;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use roaring::RoaringTreemap;

use self::batch::{Deletion, Found};
use self::index::{Index, Key, Line, place_of};
use self::pause::Pause;
use super::error::{MoveError, Outcome};
use super::source::{ATTEMPTS_MAX, Source};
use crate::transfer::{Counts, Report, State, Target, Transfer, TransferError, warn};
use beanpole_protocol::admin::{
    JobBody, STAGING_ITEMS_MAX, StagingJob, StagingRefusal, TransferStatus,
};
use beanpole_protocol::{Command, Reply, TubeName};
use beanpole_system::clock::since_boot;

/// The fewest jobs that a batch tries. It tries twice as many as the last one has moved.
const BATCH_JOBS_MIN: usize = 2;

/// After this time, a turn ends with its next batch. New ready jobs reach no worker while their tube is paused.
const TURN_MAX: Duration = Duration::from_secs(1);

/// After a turn in which the target has taken no job, the command leaves those jobs alone for so many times as long.
const REFUSAL_PAUSE_FACTOR: u32 = 20;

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

/// One turn at the jobs of a tube in one state.
struct Turn<'a> {
    source: &'a mut Source,
    report: &'a mut Report,
    line: &'a Line,
    pause: Pause,
    has_searched: bool,
    /// The target takes no more of these jobs for now.
    is_refused: bool,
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
            if named == Some(&other.name) || overlaps && leftovers::is_from(source, &other, &jobs)?
            {
                let mut other = open(self.target, &other.name, source)?;
                leftovers::examine(&mut other, source, report)?;
                self.transfer.adopt(other)?;
                self.leftovers = self.transfer.staged_jobs()?;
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
            let (pause, began, before) = (Pause::new(&line.0), since_boot(), report.total());
            let mut turn =
                Turn { source, report, line, pause, has_searched: false, is_refused: false };
            self.take_turn(&mut turn, *count)?;
            turn.pause.end(&mut turn.source.server)?;
            if turn.is_refused {
                let factor = if report.total() == before { REFUSAL_PAUSE_FACTOR } else { 0 };
                self.refused
                    .insert(line.clone(), began + since_boot().saturating_sub(began) * factor);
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

    fn is_leftover(&self, id: u64) -> bool {
        self.leftovers.iter().any(|job| job.id == id)
    }

    /// Ends after about `left` jobs, so that busy producers do not keep the command from other tubes.
    fn take_turn(&mut self, turn: &mut Turn<'_>, mut left: u64) -> Outcome<()> {
        let ((tube, state), end, mut missed) = (turn.line, since_boot() + TURN_MAX, (0, 0));
        let mut size = if self.refused.remove(turn.line).is_some() {
            BATCH_JOBS_MIN
        } else {
            STAGING_ITEMS_MAX
        };
        while left > 0 && !turn.is_refused && !self.is_stopped.load(Ordering::Relaxed) {
            turn.pause.renew(&mut turn.source.server)?;
            let Some(id) = turn.head()? else { break };
            // A frozen command may be deleting buried jobs too. Those must be published first, to keep the order.
            if *state == State::Buried
                && self.leftovers.iter().any(|job| job.is_buried && job.tube == tube.as_str())
            {
                self.publish_deleted_leftovers(turn.source, turn.report)?;
                size = 1;
            }
            let head = place_of(&turn.source.server.fields(&Command::StatsJob(id))?)
                .map_or((0, id), |(_, key)| key);
            let (keys, too_big) = (self.candidates(turn, head, size)?, self.too_big.len());
            let known = self.index.count(turn.line);
            let moved = self.move_batch(turn, head, &keys)?;
            if moved > 0 && since_boot() >= end {
                break;
            }
            size = (2 * (moved + (self.too_big.len() - too_big) as usize))
                .clamp(BATCH_JOBS_MIN, STAGING_ITEMS_MAX);
            // Another head means that a worker has taken a job, if this has not.
            left = left.saturating_sub((moved as u64).max((![0, id].contains(&missed.0)).into()));
            let has_advanced =
                moved > 0 || self.too_big.len() > too_big || self.index.count(turn.line) < known;
            missed = (id, if has_advanced || missed.0 != id { 0 } else { missed.1 + 1 });
            if missed.1 == ATTEMPTS_MAX {
                // Servers answer NOT_FOUND without the permission.
                return Err(turn
                    .source
                    .server
                    .refused_in(tube, &Command::Delete(id), &Reply::NotFound)
                    .into());
            }
        }
        Ok(())
    }

    /// The jobs that probably follow `head`.
    fn candidates(
        &mut self,
        turn: &mut Turn<'_>,
        head: Key,
        size: usize,
    ) -> Result<Vec<Key>, MoveError> {
        let (server, line @ (tube, state)) = (&mut turn.source.server, turn.line);
        self.index.explore(server, line, head)?;
        let is_blocked = self.too_big.contains(head.1);
        if is_blocked && !turn.has_searched {
            let count = server.fields(&Command::StatsTube(tube.clone()))?.number(state.key());
            turn.has_searched = self.index.count(line) < count;
            // The total is the highest id, unless the server has restarted.
            let total = server.fields(&Command::Stats)?.number("total-jobs");
            self.index.search(server, line, count, [head.1, total])?;
            turn.report.not_found(tube, count.saturating_sub(self.index.count(line)));
        }
        let keys = Vec::from_iter(
            self.index.keys(line, head).filter(|key| !self.too_big.contains(key.1)).take(size),
        );
        turn.is_refused =
            is_blocked && keys.is_empty() && !self.index.remove_stale(server, line)?;
        Ok(keys)
    }

    /// Returns how many jobs it has moved.
    fn move_batch(&mut self, turn: &mut Turn<'_>, head: Key, keys: &[Key]) -> Outcome<usize> {
        let head = Some(head).filter(|head| !self.too_big.contains(head.1));
        let jobs = self.stage(turn, keys)?;
        let mut deletion = Deletion::default();
        let outcome = self.delete(turn, head, &jobs, &mut deletion);
        // Also after a failure, so that as few jobs as possible are in doubt.
        let deleted = Vec::from_iter(deletion.deleted.iter().map(|key| key.1));
        let stays = |id: &u64| {
            !deleted.contains(id) && !deletion.unanswered.contains(id) && !self.is_leftover(*id)
        };
        let staying = Vec::from_iter(jobs.iter().map(|job| job.key.1).filter(stays));
        self.transfer.stage(deletion.changed)?;
        self.transfer.publish(&deleted, &staying)?;
        self.leftovers.retain(|job| !deleted.contains(&job.id));
        deletion.deleted.iter().for_each(|key| self.index.remove(turn.line, *key));
        turn.report.arrived(&turn.line.0, turn.line.1, deleted.len() as u64);
        outcome?;
        Ok(deleted.len())
    }

    /// Reads jobs, and returns those that the target has staged.
    fn stage(&mut self, turn: &mut Turn<'_>, keys: &[Key]) -> Outcome<Vec<Found>> {
        let (mut found, mut jobs) = (Vec::new(), Vec::new());
        for (key, peeked) in keys
            .iter()
            .zip(batch::read(turn.source, &Vec::from_iter(keys.iter().map(|key| key.1)))?)
        {
            let Some((stats, body)) =
                peeked.filter(|(stats, _)| place_of(stats) == Some((turn.line.clone(), *key)))
            else {
                self.index.remove(turn.line, *key);
                continue;
            };
            turn.source.warn_of_dead_letter(&stats);
            let mut job = batch::described(&stats);
            if !self.is_leftover(job.id) {
                (job.bytes, job.hash, job.body) =
                    (body.len() as u64, batch::hash_of(&body), JobBody(body.into()));
            }
            jobs.push(job);
            found.push(Found { key: *key, stats });
        }
        let refused = self.transfer.stage(jobs)?;
        found.retain(|Found { key: (_, id), .. }| {
            let Some(why) = refused.get(id) else { return true };
            turn.report.refused(*id, &turn.line.0, *why);
            match why {
                StagingRefusal::TooBig => _ = self.too_big.insert(*id),
                _ => turn.is_refused = true,
            }
            false
        });
        Ok(found)
    }

    /// Deletes staged jobs for as long as they come in the source's order. Where the index cannot prove that, the job must
    /// have become the head. `head` is `None` if a refused job hides the order.
    fn delete(
        &self,
        turn: &mut Turn<'_>,
        head: Option<Key>,
        jobs: &[Found],
        deletion: &mut Deletion,
    ) -> Result<(), MoveError> {
        let state = turn.line.1;
        let follows = |one: Key, next: Key| match state {
            _ if head.is_none() || one == next => true,
            State::Ready => self.index.are_neighbors(one, next),
            State::Buried => false,
            State::Delayed => true,
        };
        let (mut last, mut was_paused) = (head.unwrap_or_default(), true);
        for run in jobs.chunk_by(|one, next| follows(one.key, next.key)) {
            was_paused &= turn.pause.renew(&mut turn.source.server)?;
            if !follows(last, run[0].key) && turn.head()? != Some(run[0].key.1) {
                break;
            }
            deletion.delete(&mut turn.source.server, run, was_paused)?;
            last = run[run.len() - 1].key;
        }
        Ok(())
    }
}

impl Turn<'_> {
    fn head(&mut self) -> Result<Option<u64>, MoveError> {
        Ok(match self.source.server.ask(&self.line.1.peek())? {
            Reply::Found { id, .. } => Some(id),
            _ => None,
        })
    }
}

fn open<'a>(
    target: &'a Target<'a>,
    name: &str,
    source: &Source,
) -> Result<Transfer<'a>, TransferError> {
    target.open(name, source.server.address(), source.stats.text("hostname"), &[])
}
