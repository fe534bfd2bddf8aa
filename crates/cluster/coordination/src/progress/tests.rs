use super::*;
use crate::lease::{TICK, ticks};

const IDLE: Sample = Sample {
    term: 1,
    role: Role::Leader,
    round_trip: Duration::ZERO,
    least_round_trip: Duration::ZERO,
    synced: 7,
    last: 7,
    committed: 7,
    furthest: 7,
    caught_up: 0,
    sends_snapshot: false,
    renewals: 0,
    ops_done: 0,
    has_ops: false,
    unsynced_large_bytes: 0,
    uncommitted_large_bytes: 0,
    is_backed_up: false,
    holds_entries: false,
    waits_for_space: false,
};

const FOLLOWING: Sample = Sample { role: Role::Follower, ..IDLE };

/// A member whose last commit has taken `commit_millis`.
fn member(timing: &Timing, commit_millis: u64) -> Progress {
    let (mut progress, before) =
        (Progress::new(timing), Sample { synced: 6, committed: 6, furthest: 6, ..IDLE });
    progress.judge(1, &before);
    progress.judge(1 + commit_millis / 20, &before);
    progress.judge(200, &IDLE);
    progress
}

/// After how many milliseconds of the same sample the verdict is reached. The lease is renewed all the time.
fn after(mut progress: Progress, sample: Sample, is_reached: fn(Standing) -> bool) -> Option<u128> {
    let mut judge = |tick| progress.judge(201 + tick, &Sample { renewals: tick, ..sample });
    let tick = (0..ticks(Duration::from_secs(14))).find(|tick| is_reached(judge(*tick)))?;
    Some(TICK.as_millis() * u128::from(tick))
}

/// The same on a fast cluster, and on one whose commits take a second.
fn fast_and_slow(sample: Sample, is_reached: fn(Standing) -> bool) -> [Option<u128>; 2] {
    [0, 1_000].map(|millis| after(member(&Timing::default(), millis), sample, is_reached))
}

#[test]
fn an_idle_member_stays_well() {
    let has_concern =
        |it: Standing| it != Standing { pace: it.pace, is_calm: true, ..Standing::default() };
    for role in [Role::Apart, Role::Alone, Role::Leader, Role::Follower] {
        assert_eq!(fast_and_slow(Sample { role, ..IDLE }, has_concern), [None; 2], "{role:?}");
    }
}

#[test]
fn a_disk_is_slow_only_beside_members_that_are_clearly_faster() {
    let (together, behind) =
        (Sample { last: 8, ..IDLE }, Sample { last: 8, committed: 8, furthest: 8, ..IDLE });
    assert_eq!(fast_and_slow(together, |it| it.disk == DiskHealth::Slow), [None; 2]);
    assert_eq!(fast_and_slow(behind, |it| it.disk == DiskHealth::Slow), [Some(300), None]);
    let backed_up = Sample { is_backed_up: true, ..behind };
    assert_eq!(fast_and_slow(backed_up, |it| it.disk == DiskHealth::Slow), [Some(0); 2]);
    let large = Sample { unsynced_large_bytes: 32_000_000, ..behind };
    assert_eq!(fast_and_slow(large, |it| it.disk == DiskHealth::Slow)[0], Some(2_300));
}

#[test]
fn a_disk_that_syncs_nothing_is_hung_and_then_stuck() {
    let sample = Sample { last: 8, ..IDLE };
    assert_eq!(fast_and_slow(sample, |it| it.disk == DiskHealth::Hung), [Some(600), Some(3_600)]);
    assert_eq!(
        fast_and_slow(sample, |it| it.disk == DiskHealth::Stuck),
        [Some(5_000), Some(8_000)]
    );
    let full = Sample { waits_for_space: true, ..sample };
    assert_eq!(fast_and_slow(full, |it| it.disk == DiskHealth::Full), [Some(1_000); 2]);
}

#[test]
fn only_a_longer_election_timeout_changes_the_limits() {
    let behind = Sample { last: 8, committed: 8, furthest: 8, ..IDLE };
    for (election_max, slow_after) in [(100, 300), (400, 300), (800, 600)] {
        let timing =
            Timing { election_max: Duration::from_millis(election_max), ..Timing::default() };
        let after = |is_reached| after(member(&timing, 0), behind, is_reached);
        assert_eq!(after(|it| it.disk == DiskHealth::Slow), Some(slow_after));
        assert_eq!(after(|it| it.disk == DiskHealth::Hung), Some(2 * slow_after));
    }
}

#[test]
fn only_a_leader_with_a_quorum_of_heartbeats_is_stalled() {
    let waiting = Sample { synced: 8, last: 8, ..IDLE };
    let stalled = |sample| fast_and_slow(sample, |it| it.is_stalled);
    assert_eq!(stalled(waiting), [Some(1_500), Some(4_500)]);
    assert_eq!(
        stalled(Sample { round_trip: Duration::from_millis(300), ..waiting })[0],
        Some(2_700)
    );
    assert_eq!(stalled(Sample { uncommitted_large_bytes: 8_000_000, ..waiting })[0], Some(9_500));
    for role in [Role::Apart, Role::Alone, Role::Follower] {
        assert_eq!(stalled(Sample { role, ..waiting }), [None; 2], "{role:?}");
    }
}

#[test]
fn a_follower_that_waits_is_late_and_then_neglected_unless_it_is_at_fault() {
    for waiting in [Sample { committed: 8, ..FOLLOWING }, Sample { has_ops: true, ..FOLLOWING }] {
        assert_eq!(fast_and_slow(waiting, |it| it.lag == Lag::Late), [Some(500), Some(3_500)]);
        assert_eq!(fast_and_slow(waiting, |it| it.is_unserved), [Some(5_000), Some(8_000)]);
        let neglected = |sample| fast_and_slow(sample, |it| it.is_neglected);
        assert_eq!(neglected(waiting), [Some(1_000), Some(4_000)]);
        assert_eq!(neglected(Sample { holds_entries: true, ..waiting }), [None; 2]);
        assert_eq!(neglected(Sample { synced: 6, ..waiting }), [None; 2]);
        assert_eq!(neglected(Sample { role: Role::Apart, ..waiting }), [None; 2]);
    }
    let lost = fast_and_slow(Sample { committed: 8, ..FOLLOWING }, |it| it.lag == Lag::Lost);
    assert_eq!(lost, [Some(5_000), Some(8_000)]);
}

#[test]
fn neither_slow_commits_nor_lost_packets_excuse_missing_renewals() {
    let mut progress = member(&Timing::default(), 1_000);
    let lossy = Sample { round_trip: Duration::from_secs(1), ..FOLLOWING };
    assert!(!progress.judge(249, &lossy).is_neglected);
    assert!(progress.judge(250, &lossy).is_neglected);
    assert!(!progress.judge(251, &Sample { term: 2, ..FOLLOWING }).is_neglected);
}

#[test]
fn a_leader_is_slow_beside_one_fast_follower_although_every_commit_waits_for_it() {
    let mut progress = Progress::new(&Timing::default());
    let needed = |done| Sample { synced: done, committed: done, last: 8, furthest: 8, ..IDLE };
    (1..50).for_each(|tick| _ = progress.judge(tick, &needed(7)));
    assert!(progress.judge(50, &needed(8)).pace.commit > Duration::from_millis(900));
    let next = Sample { last: 9, furthest: 9, ..needed(8) };
    assert_eq!(after(progress, next, |it| it.disk == DiskHealth::Slow), Some(300));
}

#[test]
fn nobody_blames_a_leader_that_waits_for_a_voter_to_catch_up() {
    let waiting = Sample { synced: 8, last: 8, has_ops: true, ..IDLE };
    let snapshot = Sample { sends_snapshot: true, ..waiting };
    assert_eq!(fast_and_slow(snapshot, |it| it.is_stalled), [None; 2]);
    let follower = Sample { role: Role::Follower, ..waiting };
    assert_eq!(fast_and_slow(follower, |it| it.is_neglected), [None; 2]);
    let mut progress = Progress::new(&Timing::default());
    let mut judge =
        |tick: u64| progress.judge(tick, &Sample { caught_up: tick.min(500) / 50, ..waiting });
    assert_eq!((1..1_000).find(|tick| judge(*tick).is_stalled), Some(500 + ticks(STALLED_AFTER)));
}
