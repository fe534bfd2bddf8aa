//! The decisions of a turn, without I/O: how large its batches are, when it ends, which jobs it may delete together, and what
//! becomes of each staged job.

use std::ops::Range;

use crate::mover::scan::{Key, Line};
use crate::mover::source::ATTEMPTS_MAX;
use crate::transfer::State;
use beanpole_protocol::admin::STAGING_ITEMS_MAX;

/// The fewest jobs that a batch tries.
const BATCH_JOBS_MIN: usize = 2;

/// The progress of one turn.
pub(super) struct Course {
    /// How many jobs the next batch tries.
    pub(super) batch_jobs: usize,
    /// A turn is only for the jobs that it began with, so that busy producers do not keep the command from other tubes.
    jobs_left: u64,
    last_head: Option<u64>,
    fruitless_batches: usize,
}

/// What has become of the jobs of one batch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) moved: usize,
    /// They had left their place at the source.
    pub(super) gone: usize,
    pub(super) too_big: usize,
    /// The target takes no more jobs of this tube and state for now.
    pub(super) is_refused: bool,
}

/// Why a turn ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Done,
    Refused,
    /// The head stays although no worker holds it, so the permission to delete it is missing.
    Forbidden,
}

/// Staged jobs that follow each other at the source, and can be deleted together.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Stretch {
    /// Their positions in the batch.
    pub(super) jobs: Range<usize>,
    /// An unknown job may precede them, unless the first one has become the head.
    pub(super) must_be_head: bool,
}

/// What the source has said to the delete of a staged job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Deleted,
    /// The delete has failed, or was never sent.
    NotDeleted,
    Unknown,
}

/// What the target does with a staged job after its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Publish,
    Discard,
    Keep,
}

impl Course {
    /// A turn at so many jobs. If the target has refused the last one, it will probably refuse a large batch too.
    pub(super) fn new(jobs: u64, was_refused: bool) -> Self {
        let batch_jobs = if was_refused { BATCH_JOBS_MIN } else { STAGING_ITEMS_MAX };
        Self { batch_jobs, jobs_left: jobs, last_head: None, fruitless_batches: 0 }
    }

    /// Takes the result of the batch that began at the job `head`. Returns `None` if another batch follows.
    pub(super) fn after_batch(&mut self, head: u64, tally: Tally, is_late: bool) -> Option<Ending> {
        let settled = tally.moved + tally.gone + tally.too_big;
        self.batch_jobs = (2 * settled).clamp(BATCH_JOBS_MIN, STAGING_ITEMS_MAX);
        let has_new_head = self.last_head.replace(head).is_some_and(|last| last != head);
        let is_overtaken_by_worker = has_new_head && tally.moved == 0;
        let departed = tally.moved as u64 + u64::from(is_overtaken_by_worker);
        self.jobs_left = self.jobs_left.saturating_sub(departed);
        let is_fruitless = settled == 0 && !has_new_head;
        self.fruitless_batches = if is_fruitless { self.fruitless_batches + 1 } else { 0 };
        if tally.is_refused {
            Some(Ending::Refused)
        } else if self.fruitless_batches == ATTEMPTS_MAX {
            Some(Ending::Forbidden)
        } else {
            let has_had_its_share = is_late && departed > 0;
            (has_had_its_share || self.jobs_left == 0).then_some(Ending::Done)
        }
    }
}

impl Fate {
    /// A job is discarded only if no command can have deleted it. The deletes of a leftover's command may still arrive.
    pub(super) fn of(answer: Answer, is_leftover: bool) -> Self {
        match answer {
            Answer::Deleted => Self::Publish,
            Answer::NotDeleted if !is_leftover => Self::Discard,
            Answer::NotDeleted | Answer::Unknown => Self::Keep,
        }
    }
}

/// Divides lines with their numbers of jobs into groups whose jobs fit into one batch together, and keeps their order. A group
/// has one state, and so no tube twice. A line that `is_special` stays alone.
pub(super) fn groups<'a>(
    lines: &[(&'a Line, u64)],
    is_special: impl Fn(&Line) -> bool,
) -> Vec<Vec<(&'a Line, u64)>> {
    let (mut groups, mut room) = (Vec::<Vec<(&Line, u64)>>::new(), 0);
    for &(line, jobs) in lines {
        let size = if is_special(line) { u64::MAX } else { jobs };
        match groups.last_mut() {
            Some(group) if size <= room && group[0].0.1 == line.1 => group.push((line, jobs)),
            _ => {
                groups.push(vec![(line, jobs)]);
                room = STAGING_ITEMS_MAX as u64;
            }
        }
        room = room.saturating_sub(size);
    }
    groups
}

/// Divides a batch so that its jobs are deleted in the source's order. `head` is `None` if that order cannot be kept.
pub(super) fn stretches(
    state: State,
    head: Option<Key>,
    keys: &[Key],
    are_neighbors: impl Fn(Key, Key) -> bool,
) -> Vec<Stretch> {
    let follows = |one: Key, next: Key| match state {
        _ if head.is_none() => true,
        State::Ready => one == next || are_neighbors(one, next),
        // Even the head may have been kicked and buried again before its tube was paused.
        State::Buried => false,
        State::Delayed => true,
    };
    let (mut all, mut start, mut previous) = (Vec::new(), 0, head.unwrap_or_default());
    for chunk in keys.chunk_by(|one, next| follows(*one, *next)) {
        let end = start + chunk.len();
        all.push(Stretch { jobs: start..end, must_be_head: !follows(previous, chunk[0]) });
        (start, previous) = (end, keys[end - 1]);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOTHING: Tally = Tally { moved: 0, gone: 0, too_big: 0, is_refused: false };

    #[test]
    fn a_turn_ends_with_its_jobs_its_time_a_refusal_or_a_head_that_stays() {
        let moved = Tally { moved: 10, ..NOTHING };
        for (tally, head_step, is_late, expected) in [
            (moved, 10, false, (10, Ending::Done)),
            (moved, 10, true, (1, Ending::Done)),
            (Tally { is_refused: true, ..moved }, 10, true, (1, Ending::Refused)),
            (NOTHING, 0, false, (ATTEMPTS_MAX, Ending::Forbidden)),
            (NOTHING, 0, true, (ATTEMPTS_MAX, Ending::Forbidden)),
            // Workers take every job first.
            (NOTHING, 1, false, (101, Ending::Done)),
            (Tally { gone: 2, ..NOTHING }, 1, true, (2, Ending::Done)),
        ] {
            let mut course = Course::new(100, false);
            let end = (1..1000).find_map(|batch: usize| {
                Some((batch, course.after_batch(batch as u64 * head_step, tally, is_late)?))
            });
            assert_eq!(end, Some(expected), "{tally:?}, {head_step}, {is_late}");
        }
    }

    #[test]
    fn a_batch_tries_twice_as_many_jobs_as_the_last_one_has_settled() {
        let mut course = Course::new(1000, true);
        assert_eq!(course.batch_jobs, 2);
        for (moved, gone, too_big, expected) in [(1, 2, 4, 14), (0, 0, 0, 2), (200, 0, 0, 256)] {
            course.after_batch(1, Tally { moved, gone, too_big, is_refused: false }, false);
            assert_eq!(course.batch_jobs, expected);
        }
    }

    #[test]
    fn a_job_is_published_only_if_it_was_deleted_and_discarded_only_if_it_cannot_have_been() {
        let fates = [Answer::Deleted, Answer::NotDeleted, Answer::Unknown]
            .map(|answer| [false, true].map(|is_leftover| Fate::of(answer, is_leftover)));
        assert_eq!(fates, [[Fate::Publish; 2], [Fate::Discard, Fate::Keep], [Fate::Keep; 2]]);
    }

    #[test]
    fn lines_of_one_state_share_a_batch_as_far_as_their_jobs_fit() {
        let tube = |name: &str| beanpole_protocol::TubeName::new(name.as_bytes()).unwrap();
        let (ready, buried) = ((tube("a"), State::Ready), (tube("a"), State::Buried));
        let special = (tube("special"), State::Ready);
        let lines = [1, 255, 1, 300, 2].map(|jobs| (&ready, jobs));
        let others = [(&special, 3), (&ready, 4), (&buried, 5), (&buried, 6)];
        let found = groups(&[&lines[..], &others].concat(), |line| *line == special);
        let jobs = found.iter().map(|group| Vec::from_iter(group.iter().map(|it| it.1)));
        assert_eq!(Vec::from_iter(jobs), [&[1, 255][..], &[1], &[300], &[2], &[3], &[4], &[5, 6]]);
    }

    #[test]
    fn a_job_whose_predecessor_is_unknown_must_be_the_head() {
        let keys = [3, 4, 9].map(|id| (0, id));
        for (state, head, expected) in [
            (State::Ready, Some(3), &[(0..2, false), (2..3, true)][..]),
            (State::Ready, Some(2), &[(0..2, false), (2..3, true)]),
            (State::Ready, Some(1), &[(0..2, true), (2..3, true)]),
            (State::Buried, Some(3), &[(0..1, true), (1..2, true), (2..3, true)]),
            (State::Delayed, Some(9), &[(0..3, false)]),
            (State::Ready, None, &[(0..3, false)]),
            (State::Buried, None, &[(0..3, false)]),
        ] {
            let found =
                stretches(state, head.map(|id| (0, id)), &keys, |one, next| one.1 + 1 == next.1);
            let found = Vec::from_iter(found.into_iter().map(|it| (it.jobs, it.must_be_head)));
            assert_eq!(found, expected, "{state:?}, {head:?}");
        }
    }
}
