//! Moves the jobs of one tube in one state, batch by batch and in their order.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Staged;
use super::batch::{self, Deletion, Found};
use super::index::{Index, Key, Line, place_of};
use super::pause::Pause;
use crate::mover::error::{MoveError, Outcome};
use crate::mover::source::{ATTEMPTS_MAX, Source};
use crate::transfer::{Report, State};
use beanpole_protocol::admin::{JobBody, STAGING_ITEMS_MAX, StagingRefusal};
use beanpole_protocol::{Command, Reply};
use beanpole_system::clock::since_boot;

/// The fewest jobs that a batch tries. It tries twice as many as the last one has settled.
const BATCH_JOBS_MIN: usize = 2;

/// After this time, a turn ends with its next batch. New ready jobs reach no worker while their tube is paused.
const TURN_MAX: Duration = Duration::from_secs(1);

/// One turn at the jobs of a tube in one state.
struct Turn<'a> {
    source: &'a mut Source,
    report: &'a mut Report,
    line: &'a Line,
    pause: Pause,

    /// The target takes no more of these jobs for now.
    is_refused: bool,
}

impl Staged<'_> {
    /// Moves about `left` jobs of a line, so that busy producers do not keep the command from other tubes. Returns whether
    /// the target has refused the rest.
    pub(super) fn take_turn(
        &mut self,
        (source, report): (&mut Source, &mut Report),
        line: &Line,
        mut left: u64,
    ) -> Outcome<bool> {
        let ((tube, state), end) = (line, since_boot() + TURN_MAX);
        let turn = &mut Turn { source, report, line, pause: Pause::new(tube), is_refused: false };
        let (mut last_head, mut attempts) = (None, 0);
        let mut size =
            if self.refused.remove(line).is_some() { BATCH_JOBS_MIN } else { STAGING_ITEMS_MAX };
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
            // Jobs that were moved or have gone leave the index.
            let settled = known - self.index.count(line) + self.too_big.len() - too_big;
            size = (2 * settled as usize).clamp(BATCH_JOBS_MIN, STAGING_ITEMS_MAX);
            // Another head means that a worker has taken a job, if this has not.
            let has_new_head = last_head.replace(id).is_some_and(|last| last != id);
            left = left.saturating_sub((moved as u64).max(has_new_head.into()));
            attempts = if settled > 0 || has_new_head { 0 } else { attempts + 1 };
            if attempts == ATTEMPTS_MAX {
                // Servers answer NOT_FOUND without the permission.
                let server = &turn.source.server;
                return Err(server.refused_in(tube, &Command::Delete(id), &Reply::NotFound).into());
            }
        }
        turn.pause.end(&mut turn.source.server)?;
        Ok(turn.is_refused)
    }

    fn is_leftover(&self, id: u64) -> bool {
        self.leftovers.iter().any(|job| job.id == id)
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
        let known = |index: &Index| {
            Vec::from_iter(
                index.keys(line, head).filter(|key| !self.too_big.contains(key.1)).take(size),
            )
        };
        if self.too_big.contains(head.1) && known(&self.index).is_empty() {
            self.index.remove_stale(server, line)?;
            let count = server.fields(&Command::StatsTube(tube.clone()))?.number(state.key());
            // The total is the highest id, unless the server has restarted.
            let total = server.fields(&Command::Stats)?.number("total-jobs");
            self.index.search(server, line, count, [head.1, total])?;
            turn.report.not_found(tube, count.saturating_sub(self.index.count(line)));
            turn.is_refused = known(&self.index).is_empty();
        }
        Ok(known(&self.index))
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
