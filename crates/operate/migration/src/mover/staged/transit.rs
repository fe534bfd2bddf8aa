//! Takes one batch through its steps: stage, delete, publish. The caller has chosen its jobs, and paused their tubes.

use std::collections::BTreeSet;

use super::Staged;
use super::batch::{self, Deletion, Found};
use super::course::{Fate, Stretch, Tally, stretches};
use crate::mover::error::MoveError;
use crate::mover::scan::{Key, Line, place_of};
use crate::mover::source::Source;
use crate::transfer::unconfirmed::{fingerprint, hash_of};
use crate::transfer::{Report, TransferError, listed, warn};
use beanpole_protocol::admin::{JobBody, StagingJob, StagingRefusal};

/// The jobs that one line has in a batch.
pub(super) struct Part<'a> {
    pub(super) line: &'a Line,
    /// Without it, the order at the source is ignored.
    head: Option<Key>,
    pub(super) keys: Vec<Key>,
    /// Those that the target has staged.
    jobs: Vec<Found>,
    pub(super) tally: Tally,
}

impl<'a> Part<'a> {
    pub(super) fn new(line: &'a Line, head: Option<Key>, keys: Vec<Key>) -> Self {
        Self { line, head, keys, jobs: Vec::new(), tally: Tally::default() }
    }

    fn ids(&self) -> impl Iterator<Item = u64> {
        self.jobs.iter().map(|job| job.key.1)
    }
}

impl Staged<'_> {
    /// Stages, deletes and publishes the jobs of parts that have different tubes, and counts the outcome in each part.
    pub(super) fn move_batch(
        &mut self,
        (source, report): (&mut Source, &mut Report),
        parts: &mut [Part<'_>],
    ) -> Result<(), MoveError> {
        let mut deletion = Deletion::default();
        self.stage((source, report), parts)?;
        let keeper = self.pauses.keeper(&source.server);
        let outcome = self.delete(source, parts, &mut deletion);
        match deletion.has_doubt() {
            true => self.keeper = Some(keeper),
            false => drop(keeper),
        }
        // Also after a failure, so that as few jobs as possible are in doubt.
        let [published, discarded] = [Fate::Publish, Fate::Discard].map(|fate| {
            let has_fate = |id: &u64| Fate::of(deletion.answer(*id), self.is_leftover(*id)) == fate;
            Vec::from_iter(parts.iter().flat_map(Part::ids).filter(has_fate))
        });
        self.transfer
            .stage(deletion.changed)
            .and_then(|_| self.transfer.publish(&published, &discarded))
            .inspect_err(|error| warn_of_staged(parts, &deletion.deleted, error))?;
        self.leftovers.retain(|job| !deletion.deleted.contains(&job.id));
        for part in parts {
            for job in part.jobs.iter().filter(|job| deletion.deleted.contains(&job.key.1)) {
                self.index.remove(part.line, job.key);
                part.tally.moved += 1;
            }
            report.arrived(&part.line.0, part.line.1, part.tally.moved as u64);
        }
        outcome
    }

    /// Leaves in each part the jobs that the target has staged, and counts the others.
    fn stage(
        &mut self,
        (source, report): (&mut Source, &mut Report),
        parts: &mut [Part<'_>],
    ) -> Result<(), MoveError> {
        let ids = Vec::from_iter(parts.iter().flat_map(|part| &part.keys).map(|key| key.1));
        let jobs = self.read(source, &ids, parts)?;
        self.require_undelivered(&jobs)?;
        // A server does not tell its highest id, and counts its jobs only since its start.
        let later = source.stats.number("total-jobs");
        self.target.raise_ids_above(ids.iter().max().map_or(0, |id| id.saturating_add(later)))?;
        // A frozen target would stage the batch when it thaws. If the command has ended by then, the next one cannot know that
        // no delete has followed, and publishes the jobs that workers have finished meanwhile.
        self.target.wait_until_available()?;
        let refused = self.transfer.stage(jobs);
        let refused = refused.inspect_err(|it| warn_of_staged(parts, &BTreeSet::new(), it))?;
        for Part { line, jobs, tally, .. } in parts {
            for (id, why) in jobs.iter().filter_map(|job| refused.get_key_value(&job.key.1)) {
                report.refused(*id, &line.0, *why);
                if *why == StagingRefusal::TooBig {
                    self.note_too_big(*id);
                    tally.too_big += 1;
                } else {
                    tally.is_refused = true;
                }
            }
            jobs.retain(|job| !refused.contains_key(&job.key.1));
        }
        Ok(())
    }

    /// Reads the jobs of the parts, whose `ids` are given in order, until they fill a batch. Returns them for the target.
    fn read(
        &mut self,
        source: &mut Source,
        ids: &[u64],
        parts: &mut [Part<'_>],
    ) -> Result<Vec<StagingJob>, MoveError> {
        let (mut peeked, mut all) = (batch::read(source, ids)?.into_iter(), Vec::new());
        // A job that changes its tube meanwhile could be found in two parts.
        let mut found = BTreeSet::new();
        for Part { line, keys, jobs, tally, .. } in parts {
            for (key, peeked) in keys.iter().zip(&mut peeked) {
                let Some((stats, body)) = peeked.filter(|(stats, _)| {
                    place_of(stats) == Some(((*line).clone(), *key)) && found.insert(key.1)
                }) else {
                    self.index.remove(line, *key);
                    tally.gone += 1;
                    continue;
                };
                self.imports.require_new(&stats)?;
                source.warn_of_dead_letter(&stats);
                let mut job = batch::described(&stats);
                if !self.is_leftover(job.id) {
                    (job.bytes, job.hash, job.body) =
                        (body.len() as u64, hash_of(&body), JobBody(body.into()));
                }
                all.push(job);
                jobs.push(Found { key: *key, stats });
            }
        }
        Ok(all)
    }

    /// Deletes the staged jobs of each part for as long as they come in the source's order. Each round takes one stretch of
    /// every part.
    fn delete(
        &mut self,
        source: &mut Source,
        parts: &[Part<'_>],
        deletion: &mut Deletion,
    ) -> Result<(), MoveError> {
        let mut left = Vec::from_iter(parts.iter().map(|it| (it, self.stretches(it).into_iter())));
        let mut was_paused = true;
        while left.iter().any(|(_, stretches)| stretches.len() > 0) {
            was_paused &= self.pauses.renew(&mut source.server)?;
            let doubtful = left.iter().filter(|(_, stretches)| {
                stretches.as_slice().first().is_some_and(|it| it.must_be_head)
            });
            let lines = Vec::from_iter(doubtful.map(|(part, _)| part.line));
            let (mut heads, mut round) = (source.heads(&lines)?.into_iter(), Vec::new());
            left.retain_mut(|(part, stretches)| {
                let Some(stretch) = stretches.next() else { return false };
                let jobs = &part.jobs[stretch.jobs];
                let is_next = !stretch.must_be_head || heads.next() == Some(Some(jobs[0].key.1));
                round.extend(jobs.iter().filter(|_| is_next));
                is_next
            });
            deletion.delete(&mut source.server, round, was_paused)?;
        }
        Ok(())
    }

    fn stretches(&self, part: &Part<'_>) -> Vec<Stretch> {
        let keys = Vec::from_iter(part.jobs.iter().map(|job| job.key));
        stretches(part.line.1, part.head, &keys, |one, next| self.index.are_neighbors(one, next))
    }

    /// Fails if `move --resume` has published any of these jobs while their source was away.
    fn require_undelivered(&self, jobs: &[StagingJob]) -> Result<(), MoveError> {
        let is_delivered =
            |job: &&StagingJob| self.delivered.contains(&fingerprint(job.id, &job.tube, job.hash));
        let ids = listed(jobs.iter().filter(is_delivered).map(|job| job.id));
        if ids.is_empty() { Ok(()) } else { Err(MoveError::SourceReturned(ids)) }
    }
}

/// Names the jobs that `error` may leave on both servers, unless a newer command takes care of them.
fn warn_of_staged(parts: &[Part<'_>], deleted: &BTreeSet<u64>, error: &TransferError) {
    for part in parts {
        let ids = listed(part.ids().filter(|id| !deleted.contains(id)));
        if !ids.is_empty() && !matches!(error, TransferError::Fenced) {
            warn(&format!(
                "the target may have staged jobs of tube {} that were not deleted at the source. Keep workers away from \
                 that tube until you have repeated the command: a job that they have finished by then runs twice. Their \
                 ids at the source: {ids}",
                part.line.0
            ));
        }
    }
}
