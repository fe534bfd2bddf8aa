//! The bytes of each tube, wherever its jobs are and whatever its checkpoint has recorded.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::cold::ColdModel;
use super::script::Player;
use crate::*;

/// A complete count of the jobs that are cold now, if the queue needs one.
pub(super) fn count(queue: &Queue) -> Option<ByteCount> {
    let mut count = queue.begin_byte_count()?;
    queue.cold.all().iter().for_each(|(_, job)| count.add(job.tube.number(), job.body.length()));
    Some(count)
}

fn evict_all(queue: &mut Queue) {
    while queue.evict(u64::MAX, 0) > 0 {}
}

/// A pool with cold jobs of 1, 2 and 4 bytes in `a`, a cold one of 8 in `b`, and a hot one of 16 in `b`.
fn backlog(level: u32) -> (Player, ColdModel) {
    let (mut player, cold) = (Player::new(), ColdModel::default());
    player.queue.cold = Box::new(cold.clone());
    player.play(&format!(
        "! level {level}
         ! rules a pool=default
         ! rules b pool=default
         ! operator put a 0 0 60 1 = inserted 1
         ! operator put a 0 9 60 22 = inserted 2
         ! operator put a 0 0 60 4444 = inserted 3
         ! operator bury 3 = 1 of 1
         ! operator put b 0 0 60 88888888 = inserted 4"
    ));
    evict_all(&mut player.queue);
    player.play("! operator put b 0 0 60 1616161616161616 = inserted 5");
    (player, cold)
}

fn checkpoint(queue: &mut Queue) -> Vec<Record> {
    let mut records = Vec::new();
    queue.begin_checkpoint();
    assert!(queue.checkpoint_slice(usize::MAX, &mut records));
    records
}

fn has_cold_bytes(records: &[Record]) -> bool {
    records.iter().any(|it| matches!(it, Record::ColdBytes(..)))
}

/// Restores a checkpoint with memory for `bytes_max` of jobs.
fn restart(player: &mut Player, cold: &ColdModel, bytes_max: u64) {
    let records = checkpoint(&mut player.queue).into_iter();
    let limit = HotLimit { bytes_max, evicted_bytes: 1, before_eviction: &mut || true };
    player.queue = Queue::restore_within(records, Box::new(cold.clone()), limit).unwrap();
}

const BACKLOG: &str = "? stats-tube a bytes = some(7)
                       ? stats-tube b bytes = some(24)
                       ? stats-tube default bytes = some(31)";

#[test]
fn bytes_follow_a_job_through_all_states_and_tubes() {
    for is_cold in [false, true] {
        let mut player = Player::new();
        player.queue.cold = Box::new(ColdModel::default());
        let transcript = "! level 7
             ! rules default max_failures=1 failed_to=dead
             1 put 0 0 1 22 = 1 INSERTED 1
             1 put 0 9 60 4444 = 1 INSERTED 2
             ? stats-tube default bytes = some(6)
             2 reserve = 2 RESERVED 1 22
             ? stats-tube default bytes = some(6)
             2 close =
             ! operator move 1 trash.default = 1 of 1
             ? stats-tube default bytes = some(4)
             ! operator copy 2 trash.default = 1 of 1
             ? stats-tube trash.default bytes = some(6)
             ! operator put default 0 0 1 88888888 2 = inserted 4
             ? stats-tube default bytes = some(8)
             ! operator delete 1 = 1 of 1
             ? stats-tube trash.default bytes = some(4)
             3 reserve = 3 RESERVED 4 88888888
             3 leave =
             ? stats-tube default bytes = some(0)
             ? stats-tube dead bytes = some(8)";
        for line in transcript.lines() {
            player.play(line);
            if is_cold {
                evict_all(&mut player.queue);
            }
        }
    }
}

#[test]
fn a_checkpoint_of_level_7_needs_no_count() {
    for bytes_max in [u64::MAX, 0] {
        let (mut player, cold) = backlog(7);
        restart(&mut player, &cold, bytes_max);
        assert!(player.queue.begin_byte_count().is_none());
        player.play(BACKLOG);
    }
}

#[test]
fn a_checkpoint_that_began_at_level_6_has_no_record_of_them() {
    let (mut player, _) = backlog(6);
    let mut records = Vec::new();
    player.queue.begin_checkpoint();
    player.play("! level 7");
    assert!(player.queue.checkpoint_slice(usize::MAX, &mut records));
    assert!(!has_cold_bytes(&records));
    assert!(has_cold_bytes(&checkpoint(&mut player.queue)));
}

#[test]
fn bytes_are_unknown_and_unrecorded_until_they_are_counted() {
    for bytes_max in [u64::MAX, 0] {
        let (mut player, cold) = backlog(6);
        restart(&mut player, &cold, bytes_max);
        player.play(
            "! level 7
             ? stats-tube a bytes = none
             ? stats-tube default bytes = none",
        );
        assert_eq!(player.queue.tube_bytes_behind(None).count(), 0);
        assert!(!has_cold_bytes(&checkpoint(&mut player.queue)));
        player.queue.finish_byte_count(count(&player.queue).unwrap());
        player.play(BACKLOG);
        restart(&mut player, &cold, bytes_max);
        player.play(BACKLOG);
    }
}

#[test]
fn a_count_is_right_wherever_it_begins_and_ends() {
    let changes = [
        "! operator delete 1 = 1 of 1",
        "! operator move 3 b = 1 of 1",
        "1 reserve-job 4 = 1 RESERVED 4 88888888",
        "! operator move 2 c = 1 of 1",
        "! operator put a 0 0 60 1 = inserted 6",
    ];
    for begin in 0..=changes.len() {
        for end in begin..=changes.len() {
            let (mut player, cold) = backlog(6);
            restart(&mut player, &cold, u64::MAX);
            let change = |player: &mut Player, lines: &[&str]| {
                for line in lines {
                    player.play(line);
                    player.queue.evict(1, 0);
                }
            };
            change(&mut player, &changes[..begin]);
            let count = count(&player.queue).unwrap();
            change(&mut player, &changes[begin..end]);
            player.queue.finish_byte_count(count);
            change(&mut player, &changes[end..]);
            player.play(
                "? stats-tube a bytes = some(1)
                 ? stats-tube b bytes = some(28)
                 ? stats-tube c bytes = some(2)
                 ? stats-tube default bytes = some(29)",
            );
        }
    }
}

#[test]
fn a_record_of_bytes_needs_cold_jobs_and_comes_once() {
    let (mut player, cold) = backlog(7);
    for tube in [TubeId::DEFAULT, TubeId(1), TubeId(77)] {
        let records = checkpoint(&mut player.queue).into_iter().chain([Record::ColdBytes(tube, 7)]);
        let error = Queue::restore(records, Box::new(cold.copy())).unwrap_err();
        assert!(
            matches!(error, RestoreError::Contradiction { item, .. } if item == Item::Tube(tube))
        );
    }
}

#[test]
fn the_invariants_find_a_wrong_sum() {
    let plants: [fn(&mut Queue); 3] = [
        |queue| queue.tube_mut(TubeId(1)).bytes += 1,
        |queue| queue.tube_mut(TubeId(1)).cold.bytes += 1,
        |queue| queue.shaped.pool_mut(TubeId::DEFAULT).jobs.bytes += 1,
    ];
    for (number, plant) in plants.into_iter().enumerate() {
        for level in [6, 7] {
            let (mut player, cold) = backlog(level);
            restart(&mut player, &cold, u64::MAX);
            player.queue.check_invariants();
            plant(&mut player.queue);
            let checked = catch_unwind(AssertUnwindSafe(|| player.queue.check_invariants()));
            assert!(checked.is_err(), "plant {number} at level {level} was not found");
        }
    }
}
