//! Failure records, backoff and retries.

use beanpole_protocol::admin::{FailedSelection, FailureReason, JobChange, JobSelection};

use super::cold::ColdModel;
use super::play;
use super::preconditions::{begin, step};
use super::script::Player;
use crate::state::ORIGIN_GROUPS_MAX;
use crate::*;

/// Job 1 of `mail` and job 2 of `video` are dead letters, and a worker has buried job 3 of `video`.
const THREE_FAILED: &str = "
    ! level 3
    ! rules * max_failures=1 failed_to=failed
    1 use mail = 1 USING mail
    1 put 7 0 60 a = 1 INSERTED 1
    1 use video = 1 USING video
    1 put 7 0 1 b = 1 INSERTED 2
    1 put 7 0 60 c = 1 INSERTED 3
    2 reserve-job 1 = 2 RESERVED 1 a
    2 identify app-1 10.0.0.7:4000
    2 leave
    3 reserve-job 2 = 3 RESERVED 2 b
    3 reserve-job 3 = 3 RESERVED 3 c
    3 bury 3 7 = 3 BURIED
    +1000";

const THREE_GROUPS: &str =
    "1 mail worker-disconnected in failed, 1 video ttr-expired in failed, 1 video buried in video";

fn selected(player: &Player, failed: FailedSelection) -> Vec<u64> {
    let selection = JobSelection { failed: Some(failed), ..JobSelection::default() };
    let mut walk = JobWalk::new(&selection, None, &player.queue).expect("the selection is valid");
    let mut ids = Vec::new();
    while walk.step(&player.queue, player.now, |id, _| {
        ids.push(id.0);
        Take::Taken
    }) {}
    ids
}

#[test]
fn a_retry_returns_each_job_to_its_own_tube_with_fresh_counters() {
    let mut player = play(THREE_FAILED);
    player.play(&format!(
        "? list-tubes = default failed video
         ? failure 1 = mail worker-disconnected 1s 1x app-1 at 10.0.0.7:4000
         ? failure 2 = video ttr-expired 0s 1x
         ? failure 3 = video buried
         ? failed = {THREE_GROUPS}
         4 watch mail = 4 WATCHING 2
         4 reserve = 4 waits
         ! operator retry 1,2,3 = 3 of 3, 4 RESERVED 1 a
         ? stats-job 1 tube reserves pri age = tubename(\"mail\") 1 7 0
         ? stats-job 2 tube state reserves timeouts = tubename(\"video\") ready 0 0
         ? stats-job 3 tube state reserves buries kicks = tubename(\"video\") ready 0 0 0
         ? failure 2 = none
         ? failed =
         ! operator retry 1,2,3 = 0 of 3"
    ));
}

#[test]
fn failed_jobs_are_selected_by_origin_tube_and_reason() {
    let mut player = play(THREE_FAILED);
    player.play("1 put 0 0 60 healthy = 1 INSERTED 4");
    for (tubes, origin, reason, expected) in [
        ("", "", None, &[1, 2, 3][..]),
        ("video", "", None, &[2, 3]),
        ("failed", "", None, &[1, 2]),
        ("", "failed", None, &[]),
        ("v*", "", Some(FailureReason::Buried), &[3]),
    ] {
        let failed = FailedSelection { tubes: tubes.into(), origin: origin.into(), reason };
        assert_eq!(selected(&player, failed), expected, "{tubes} {origin} {reason:?}");
    }
}

#[test]
fn backoff_follows_timeouts_and_disconnects_and_retry_delays_only_timeouts() {
    for (rule, after_disconnect, after_timeout) in
        [("backoff", "delayed 2", "delayed 5"), ("retry_delays", "ready 0", "delayed 2")]
    {
        play(&format!(
            "! level 3
             ! rules default {rule}=2,5
             1 put 0 0 1 a = 1 INSERTED 1
             2 reserve = 2 RESERVED 1 a
             2 close
             ? stats-job 1 state = ready
             3 reserve = 3 RESERVED 1 a
             3 leave
             ? stats-job 1 state time-left = {after_disconnect}
             +2000
             1 reserve = 1 RESERVED 1 a
             +1000
             ? stats-job 1 state time-left = {after_timeout}"
        ));
    }
}

#[test]
fn a_record_lasts_until_the_job_is_back_in_service_in_its_own_tube() {
    let mut player = play(THREE_FAILED);
    player.play(
        "! operator move 1 trash.failed = 1 of 1
         ? failed = 1 video ttr-expired in failed, 1 video buried in video
         ! operator move 1 failed = 1 of 1
         ! operator copy 1 spare = 1 of 1
         ? failure 4 = none
         ! operator put failed 0 0 60 edited 1 = inserted 5
         ? failure 5 = mail worker-disconnected 1s 1x app-1 at 10.0.0.7:4000
         ! operator move 5 mail = 1 of 1
         ? failure 5 = none
         ! rules failed expire=1 max_failures=1
         +1000
         ? stats-job 2 state = buried
         ? failure 2 = video ttr-expired 1s 1x
         6 reserve-job 2 = 6 RESERVED 2 b
         ? failed = 1 video buried in video
         6 leave
         ? failure 2 = video worker-disconnected 0s 2x
         ! rules video expire=1
         1 kick-job 3 = 1 KICKED
         +1000
         ? failure 3 = video job-expired 0s 1x
         1 kick-job 3 = 1 KICKED
         ? failure 3 = none",
    );
}

#[test]
fn expiry_takes_no_job_out_of_the_trash_and_invents_no_origin() {
    play(
        "! level 3
         ! rules * expire=1 failed_to=failed
         1 use trash.mail = 1 USING trash.mail
         1 put 0 0 60 a = 1 INSERTED 1
         1 use failed = 1 USING failed
         1 put 0 0 60 b = 1 INSERTED 2
         +1000
         ? stats-job 1 tube state = tubename(\"trash.mail\") buried
         ? stats-job 2 state = buried
         ? failed = 1 unknown origin unknown in failed
         ! operator retry 2 mail = 1 of 1
         ? stats-job 2 tube = tubename(\"mail\")",
    );
}

#[test]
fn a_dead_letter_of_level_2_has_no_record_and_needs_a_destination() {
    play(
        "! level 2
         ! rules default max_failures=1 failed_to=failed
         1 put 0 0 60 a = 1 INSERTED 1
         1 put 0 0 60 b = 1 INSERTED 2
         2 reserve = 2 RESERVED 1 a
         2 leave
         ! level 3
         ? failure 1 = ? unknown
         ? failed = 1 unknown origin unknown in failed
         ! operator retry 1 = 0 of 1
         ! operator retry 1,2 mail = 1 of 2
         ? stats-job 1 tube reserves = tubename(\"mail\") 0",
    );
}

#[test]
fn a_retry_leaves_a_job_whose_tube_cannot_be_created() {
    play(THREE_FAILED).play(
        "! limit tubes 2
         ! operator retry 1,2 = no room
         ? failed = 1 mail worker-disconnected in failed, 1 video buried in video",
    );
}

#[test]
fn a_repeated_step_does_not_retry_a_job_that_has_failed_again() {
    let mut player = play(THREE_FAILED);
    let (_, precondition) = begin(&player, "*", JobChange::Retry { unknown_to: None }.states(), 0);
    assert_eq!(step(&mut player, "retry 1,3", &precondition), "2 of 2");
    player.play(
        "5 reserve-job 1 = 5 RESERVED 1 a
         5 reserve-job 3 = 5 RESERVED 3 c
         5 bury 3 0 = 5 BURIED
         5 leave",
    );
    assert_eq!(player.line("? failed"), THREE_GROUPS);
    assert_eq!(step(&mut player, "retry 1,2,3", &precondition), "1 of 3");
}

#[test]
fn records_and_counts_of_cold_jobs_survive_a_checkpoint() {
    let (mut player, cold) = (Player::new(), ColdModel::default());
    player.queue.set_cold(Box::new(cold.clone()));
    player.play(THREE_FAILED);
    player.play("4 reserve-with-timeout 0 = 4 TIMED_OUT\n4 identify app-2 10.0.0.8:1");
    player.queue.evict_jobs([1, 2, 3].map(JobId).into());
    let mut records = Vec::new();
    player.queue.begin_checkpoint();
    assert!(player.queue.checkpoint_slice(usize::MAX, &mut records));
    player.queue = Queue::restore(records.into_iter(), Box::new(cold.copy())).expect("it is sound");
    player.play(&format!(
        "? failed = {THREE_GROUPS}
         ! operator retry 1 = 1 of 1
         4 reserve-job 1 = 4 RESERVED 1 a
         4 leave
         ? failure 1 = mail worker-disconnected 0s 1x app-2 at 10.0.0.8:1"
    ));
}

#[test]
fn a_restored_backup_counts_its_failed_jobs_and_records_failures_from_its_first_entry() {
    let mut player = play(THREE_FAILED);
    player.play("! rules late expire=1\n! operator put late 0 0 60 d = inserted 4");
    let mut backup = Backup::default();
    player.queue.records().for_each(|record| backup.look(&record));
    let jobs = player.queue.records().filter_map(Record::for_new_queue);
    let records = backup.head().expect("it has a header").into_iter().chain(jobs);
    player.queue = Queue::restore(records, Box::new(ColdInMemory::default())).expect("it is sound");
    player.play(&format!("? failed = {THREE_GROUPS}\n+1000\n? failure 4 = late job-expired 0s 0x"));
}

#[test]
fn the_counts_are_bounded_and_their_sum_is_exact_for_any_number_of_origins() {
    let mut player = play("! level 3\n! rules t* expire=1 failed_to=failed");
    let jobs = ORIGIN_GROUPS_MAX as u64 + 10;
    (1..=jobs).for_each(|job| drop(player.line(&format!("! operator put t{job} 0 0 60 a"))));
    while player.queue.next_deadline().is_some() {
        player.line("+1000");
    }
    assert_eq!(player.queue.failure_counts.0.len(), ORIGIN_GROUPS_MAX + 1);
    assert!(player.line("? failed").starts_with("10 other tubes job-expired in failed, 1 t1 "));
    for job in (1..=jobs).rev() {
        assert_eq!(player.line(&format!("! operator retry {job}")), "1 of 1");
    }
    assert!(player.queue.failure_counts.0.is_empty());
}
