//! Moves the jobs of one tube in one state, batch by batch and in their order. `course` makes the decisions.

use std::time::Duration;

use super::Staged;
use super::batch::{self, Deletion, Found};
use super::course::{Course, Ending, Fate, Tally, stretches};
use super::pause::Keeper;
use crate::mover::error::MoveError;
use crate::mover::scan::{Key, Line, place_of};
use crate::mover::source::Source;
use crate::transfer::unconfirmed::{fingerprint, hash_of};
use crate::transfer::{Report, State, TransferError, listed, warn};
use beanpole_protocol::admin::{JobBody, STAGING_ITEMS_MAX, StagingJob, StagingRefusal};
use beanpole_protocol::{Command, Reply};
use beanpole_system::clock::since_boot;

/// After this time, a turn ends with its next batch. New ready jobs reach no worker while their tube is paused.
const TURN_MAX: Duration = Duration::from_secs(1);

/// One turn at the jobs of a tube in one state.
struct Turn<'a> {
    source: &'a mut Source,
    report: &'a mut Report,
    line: &'a Line,
}

/// How far a turn goes.
#[derive(Clone, Copy)]
enum Limit<'a> {
    /// Until this boot time.
    Deadline(Duration),
    /// Until none of these leftovers is ahead.
    Leftovers(&'a [Key]),
}

impl Staged<'_> {
    /// Moves about so many jobs of a line. Returns whether the target has refused the rest.
    pub(super) fn take_turn(
        &mut self,
        (source, report): (&mut Source, &mut Report),
        line: &Line,
        jobs: u64,
    ) -> Result<bool, MoveError> {
        let course = Course::new(jobs, self.refused.contains_key(line));
        let limit = Limit::Deadline(since_boot() + TURN_MAX);
        let ending = self.move_in_order(&mut Turn { source, report, line }, course, limit)?;
        Ok(ending == Ending::Refused)
    }

    /// Moves leftovers of a line, after the ready jobs that precede them. If the target refuses those, the leftovers overtake
    /// them, because a worker at the source would otherwise run a job that is going to be published.
    pub(super) fn move_leftovers(
        &mut self,
        (source, report): (&mut Source, &mut Report),
        line: &Line,
        mut keys: Vec<Key>,
    ) -> Result<(), MoveError> {
        let turn = &mut Turn { source, report, line };
        if line.1 == State::Ready {
            let course = Course::new(turn.count()?, false);
            self.move_in_order(turn, course, Limit::Leftovers(&keys))?;
        }
        keys.retain(|key| self.is_leftover(key.1));
        keys.sort_unstable();
        for keys in keys.chunks(STAGING_ITEMS_MAX) {
            self.pauses.renew(&mut turn.source.server)?;
            self.move_batch(turn, None, keys)?;
        }
        Ok(())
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
            return self.move_batch(turn, Some(head), &keys);
        }
        if keys.is_empty() {
            self.search_behind(turn, head)?;
            keys = self.candidates(turn.line, head, jobs);
        }
        match keys.is_empty() {
            true => Ok(Tally { is_refused: true, ..Tally::default() }),
            false => self.move_batch(turn, None, &keys),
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

    /// Stages, deletes and publishes jobs. Without a `head`, their order at the source is ignored.
    fn move_batch(
        &mut self,
        turn: &mut Turn<'_>,
        head: Option<Key>,
        keys: &[Key],
    ) -> Result<Tally, MoveError> {
        let (mut tally, mut deletion) = (Tally::default(), Deletion::default());
        let jobs = self.stage(turn, keys, &mut tally)?;
        let keeper = Keeper::start(&turn.source.server, [turn.line.0.clone()].into());
        let outcome = self.delete(turn, head, &jobs, &mut deletion);
        match deletion.has_doubt() {
            true => self.keeper = Some(keeper),
            false => drop(keeper),
        }
        // Also after a failure, so that as few jobs as possible are in doubt.
        let [published, discarded] = [Fate::Publish, Fate::Discard].map(|fate| {
            let has_fate = |id: &u64| Fate::of(deletion.answer(*id), self.is_leftover(*id)) == fate;
            Vec::from_iter(jobs.iter().map(|job| job.key.1).filter(has_fate))
        });
        let undeleted = jobs.iter().filter(|job| !published.contains(&job.key.1));
        self.transfer
            .stage(deletion.changed)
            .and_then(|_| self.transfer.publish(&published, &discarded))
            .inspect_err(|error| turn.warn_of_staged(undeleted, error))?;
        self.leftovers.retain(|job| !published.contains(&job.id));
        deletion.deleted.iter().for_each(|key| self.index.remove(turn.line, *key));
        turn.report.arrived(&turn.line.0, turn.line.1, published.len() as u64);
        outcome?;
        Ok(Tally { moved: published.len(), ..tally })
    }

    /// Reads jobs, and returns those that the target has staged. Counts the others in `tally`.
    fn stage(
        &mut self,
        turn: &mut Turn<'_>,
        keys: &[Key],
        tally: &mut Tally,
    ) -> Result<Vec<Found>, MoveError> {
        let (mut found, mut jobs) = (Vec::new(), Vec::new());
        let ids = Vec::from_iter(keys.iter().map(|key| key.1));
        for (key, peeked) in keys.iter().zip(batch::read(turn.source, &ids)?) {
            let Some((stats, body)) =
                peeked.filter(|(stats, _)| place_of(stats) == Some((turn.line.clone(), *key)))
            else {
                self.index.remove(turn.line, *key);
                tally.gone += 1;
                continue;
            };
            self.imports.require_new(&stats)?;
            turn.source.warn_of_dead_letter(&stats);
            let mut job = batch::described(&stats);
            if !self.is_leftover(job.id) {
                (job.bytes, job.hash, job.body) =
                    (body.len() as u64, hash_of(&body), JobBody(body.into()));
            }
            jobs.push(job);
            found.push(Found { key: *key, stats });
        }
        self.require_undelivered(&jobs)?;
        // A server does not tell its highest id, and counts its jobs only since its start.
        let later = turn.source.stats.number("total-jobs");
        self.target.raise_ids_above(ids.iter().max().map_or(0, |id| id.saturating_add(later)))?;
        // A frozen target would stage the batch when it thaws. If the command has ended by then, the next one cannot know that
        // no delete has followed, and publishes the jobs that workers have finished meanwhile.
        self.target.wait_until_available()?;
        let refused =
            self.transfer.stage(jobs).inspect_err(|error| turn.warn_of_staged(&found, error))?;
        for (id, why) in ids.iter().filter_map(|id| refused.get_key_value(id)) {
            turn.report.refused(*id, &turn.line.0, *why);
            if *why == StagingRefusal::TooBig {
                self.note_too_big(*id);
                tally.too_big += 1;
            } else {
                tally.is_refused = true;
            }
        }
        found.retain(|job| !refused.contains_key(&job.key.1));
        Ok(found)
    }

    /// Deletes staged jobs for as long as they come in the source's order.
    fn delete(
        &mut self,
        turn: &mut Turn<'_>,
        head: Option<Key>,
        jobs: &[Found],
        deletion: &mut Deletion,
    ) -> Result<(), MoveError> {
        let keys = Vec::from_iter(jobs.iter().map(|job| job.key));
        let stretches =
            stretches(turn.line.1, head, &keys, |one, next| self.index.are_neighbors(one, next));
        let mut was_paused = true;
        for stretch in stretches {
            let jobs = &jobs[stretch.jobs];
            was_paused &= self.pauses.renew(&mut turn.source.server)?;
            if stretch.must_be_head && turn.head()? != Some(jobs[0].key.1) {
                break;
            }
            deletion.delete(&mut turn.source.server, jobs, was_paused)?;
        }
        Ok(())
    }

    /// Fails if `move --resume` has published any of these jobs while their source was away.
    fn require_undelivered(&self, jobs: &[StagingJob]) -> Result<(), MoveError> {
        let is_delivered =
            |job: &&StagingJob| self.delivered.contains(&fingerprint(job.id, &job.tube, job.hash));
        let ids = listed(jobs.iter().filter(is_delivered).map(|job| job.id));
        if ids.is_empty() { Ok(()) } else { Err(MoveError::SourceReturned(ids)) }
    }

    fn is_leftover(&self, id: u64) -> bool {
        self.leftovers.iter().any(|job| job.id == id)
    }
}

impl Turn<'_> {
    /// Names the jobs that `error` may leave on both servers, unless a newer command takes care of them.
    fn warn_of_staged<'a>(&self, jobs: impl IntoIterator<Item = &'a Found>, error: &TransferError) {
        let ids = listed(jobs.into_iter().map(|job| job.key.1));
        if !ids.is_empty() && !matches!(error, TransferError::Fenced) {
            warn(&format!(
                "the target may have staged jobs of tube {} that were not deleted at the source. Keep workers away from \
                 that tube until you have repeated the command: a job that they have finished by then runs twice. Their \
                 ids at the source: {ids}",
                self.line.0
            ));
        }
    }

    fn head(&mut self) -> Result<Option<u64>, MoveError> {
        Ok(match self.source.server.ask(&self.line.1.peek())? {
            Reply::Found { id, .. } => Some(id),
            _ => None,
        })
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
