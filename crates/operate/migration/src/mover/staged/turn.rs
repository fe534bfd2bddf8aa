//! Moves the jobs of one tube in one state, batch by batch and in their order. Short lines first share their batches.
//! `course` makes the decisions, and `transit` moves a batch.

use std::collections::BTreeMap;
use std::time::Duration;

use super::course::{Course, Ending, Tally};
use super::transit::Part;
use super::{Staged, Turn};
use crate::mover::error::MoveError;
use crate::mover::scan::{Key, Line, place_of, places};
use crate::mover::source::Source;
use crate::transfer::{Report, State};
use beanpole_protocol::admin::STAGING_ITEMS_MAX;
use beanpole_protocol::{Command, Reply};
use beanpole_system::clock::since_boot;

/// After this time, a turn ends with its next batch. New ready jobs reach no worker while their tube is paused.
const TURN_MAX: Duration = Duration::from_secs(1);

/// How far a turn goes.
#[derive(Clone, Copy)]
enum Limit<'a> {
    /// Until this boot time.
    Deadline(Duration),
    /// Until none of these leftovers is ahead.
    Leftovers(&'a [Key]),
}

impl Staged<'_> {
    /// Moves the jobs of short lines together, because a batch takes two commits at the target however small it is. Returns
    /// the lines that have jobs left, with their numbers. Whatever has kept those back is left to a turn of their own.
    pub(super) fn share_batches<'l>(
        &mut self,
        (source, report): (&mut Source, &mut Report),
        mut lines: Vec<(&'l Line, u64)>,
    ) -> Result<Vec<(&'l Line, u64)>, MoveError> {
        while lines.len() > 1 && !self.control.is_stopped() {
            let (mut parts, before) = (self.first_jobs(source, &lines)?, report.total());
            // A source drops an empty tube with its pause. So each batch has a new pause, which begins after its jobs were
            // found: a job that is still there when it is read has kept its tube in existence.
            parts
                .iter()
                .filter(|it| !it.keys.is_empty())
                .for_each(|it| self.pauses.hold(&it.line.0));
            self.pauses.renew(&mut source.server)?;
            self.move_batch((source, report), &mut parts)?;
            self.pauses.end(&mut source.server)?;
            for ((_, jobs), part) in lines.iter_mut().zip(parts) {
                *jobs -= part.tally.moved as u64;
            }
            lines.retain(|(_, jobs)| *jobs > 0);
            if report.total() == before {
                break;
            }
        }
        Ok(lines)
    }

    /// Moves about so many jobs of a line. Returns whether the target has refused the rest.
    pub(super) fn take_turn(&mut self, turn: &mut Turn<'_>, jobs: u64) -> Result<bool, MoveError> {
        let course = Course::new(jobs, self.refused.contains_key(turn.line));
        let limit = Limit::Deadline(since_boot() + TURN_MAX);
        Ok(self.move_in_order(turn, course, limit)? == Ending::Refused)
    }

    /// Moves leftovers of a line, after the ready jobs that precede them. If the target refuses those, the leftovers overtake
    /// them, because a worker at the source would otherwise run a job that is going to be published.
    pub(super) fn move_leftovers(
        &mut self,
        turn: &mut Turn<'_>,
        mut keys: Vec<Key>,
    ) -> Result<(), MoveError> {
        if turn.line.1 == State::Ready && self.index.tubes.contains(&turn.line.0) {
            let course = Course::new(turn.count()?, false);
            self.move_in_order(turn, course, Limit::Leftovers(&keys))?;
        }
        keys.retain(|key| self.is_leftover(key.1));
        keys.sort_unstable();
        for keys in keys.chunks(STAGING_ITEMS_MAX) {
            self.pauses.renew(&mut turn.source.server)?;
            self.move_keys(turn, None, keys.to_vec())?;
        }
        Ok(())
    }

    /// For each line, its head and the jobs that probably follow it, up to the given number.
    fn first_jobs<'l>(
        &mut self,
        source: &mut Source,
        lines: &[(&'l Line, u64)],
    ) -> Result<Vec<Part<'l>>, MoveError> {
        let ids = source.heads(&Vec::from_iter(lines.iter().map(|(line, _)| *line)))?;
        let ids = ids.into_iter().flatten().filter(|id| !self.too_big.contains(*id));
        let heads = BTreeMap::from_iter(places(&mut source.server, &Vec::from_iter(ids))?);
        // All scans come first, because a later one could find a job between two that are chosen as neighbors.
        for (line, _) in lines.iter().filter(|(_, jobs)| *jobs > 1) {
            if let Some(head) = heads.get(*line) {
                self.index.explore(&mut source.server, line, *head)?;
            }
        }
        let part = |&(line, jobs): &(&'l Line, u64)| {
            let head = heads.get(line).copied();
            let keys = match head {
                Some(head) if jobs > 1 => self.candidates(line, head, jobs as usize),
                _ => Vec::from_iter(head),
            };
            Part::new(line, head, keys)
        };
        Ok(lines.iter().map(part).collect())
    }

    fn move_in_order(
        &mut self,
        turn: &mut Turn<'_>,
        mut course: Course,
        limit: Limit<'_>,
    ) -> Result<Ending, MoveError> {
        let (tube, state) = turn.line;
        turn.source.select(tube, *state)?;
        while !self.control.is_stopped() {
            self.pauses.renew(&mut turn.source.server)?;
            let Some(id) = turn.head()? else { break };
            let head = turn.key_of(id)?;
            if let Limit::Leftovers(keys) = limit
                && !keys.iter().any(|key| *key >= head && self.is_leftover(key.1))
            {
                break;
            }
            let tally = self.move_from_head(turn, head, course.batch_jobs)?;
            let is_late = matches!(limit, Limit::Deadline(deadline) if since_boot() >= deadline);
            match course.after_batch(id, tally, is_late) {
                None => {}
                Some(Ending::Forbidden) => {
                    let (server, delete) = (&turn.source.server, Command::Delete(id));
                    return Err(server.refused_in(tube, &delete, &Reply::NotFound));
                }
                Some(ending) => return Ok(ending),
            }
        }
        Ok(Ending::Done)
    }

    /// Moves one batch of the jobs that probably follow `head`.
    fn move_from_head(
        &mut self,
        turn: &mut Turn<'_>,
        head: Key,
        mut jobs: usize,
    ) -> Result<Tally, MoveError> {
        // A frozen command may be deleting buried jobs too. Those must be published first, to keep the order.
        if self.has_buried_leftovers(turn.line) {
            self.publish_deleted_leftovers(turn.source, turn.report)?;
            jobs = 1;
        }
        self.index.explore(&mut turn.source.server, turn.line, head)?;
        let mut keys = self.candidates(turn.line, head, jobs);
        if !self.too_big.contains(head.1) {
            return self.move_keys(turn, Some(head), keys);
        }
        if keys.is_empty() {
            self.search_behind(turn, head)?;
            keys = self.candidates(turn.line, head, jobs);
        }
        match keys.is_empty() {
            true => Ok(Tally { is_refused: true, ..Tally::default() }),
            false => self.move_keys(turn, None, keys),
        }
    }

    fn candidates(&self, line: &Line, head: Key, jobs: usize) -> Vec<Key> {
        self.index.keys(line, head).filter(|key| !self.too_big.contains(key.1)).take(jobs).collect()
    }

    /// Looks for the jobs that a head hides, because it cannot be moved.
    fn search_behind(&mut self, turn: &mut Turn<'_>, head: Key) -> Result<(), MoveError> {
        self.index.remove_stale(&mut turn.source.server, turn.line)?;
        let count = turn.count()?;
        // The total is the highest id, unless the server has restarted.
        let total = turn.source.server.fields(&Command::Stats)?.number("total-jobs");
        self.index.search(&mut turn.source.server, turn.line, count, [head.1, total])?;
        turn.report.not_found(&turn.line.0, count.saturating_sub(self.index.count(turn.line)));
        Ok(())
    }

    fn move_keys(
        &mut self,
        turn: &mut Turn<'_>,
        head: Option<Key>,
        keys: Vec<Key>,
    ) -> Result<Tally, MoveError> {
        let mut parts = [Part::new(turn.line, head, keys)];
        self.move_batch((turn.source, turn.report), &mut parts)?;
        Ok(parts[0].tally)
    }

    pub(super) fn is_leftover(&self, id: u64) -> bool {
        self.leftovers.iter().any(|job| job.id == id)
    }
}

impl Turn<'_> {
    fn head(&mut self) -> Result<Option<u64>, MoveError> {
        Ok(self.source.heads(&[self.line])?.remove(0))
    }

    /// A job that has just left gets a key that sorts early.
    fn key_of(&mut self, id: u64) -> Result<Key, MoveError> {
        let stats = self.source.server.fields(&Command::StatsJob(id))?;
        Ok(place_of(&stats).map_or((0, id), |(_, key)| key))
    }

    /// How many jobs the line has now.
    fn count(&mut self) -> Result<u64, MoveError> {
        let (tube, state) = self.line;
        Ok(self.source.server.fields(&Command::StatsTube(tube.clone()))?.number(state.key()))
    }
}
