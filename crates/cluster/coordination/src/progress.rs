//! Judges at every beat whether this member and its leader get their work done.
//!
//! No wait is judged by its length alone. It is compared with the [`Pace`] at which the cluster has recently committed, so
//! members that become slow together find no fault with each other.

use std::time::Duration;

use super::disk_health::{DiskHealth, SpaceWatch};
use super::timing::{Pace, Timing};
use super::wait::Wait;
use beanpole_planted::{self as planted, Bug};

/// A disk is slow if it takes [`SLOW_FACTOR`] times as long for an entry as the others, within these limits.
const SLOW_AFTER: Duration = Duration::from_millis(300);
const SLOW_AFTER_MAX: Duration = Duration::from_secs(8);
const SLOW_FACTOR: u32 = 8;

/// The least times without a sync after which a disk is hung, and stuck.
const HUNG_AFTER: Duration = Duration::from_millis(600);
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// The least time without a commit after which a leader gives way.
const STALLED_AFTER: Duration = Duration::from_millis(1_500);

/// The least waits after which a follower is late, and neglected.
const LATE_AFTER: Duration = Duration::from_millis(500);
const NEGLECTED_AFTER: Duration = Duration::from_secs(1);

/// The slowest rates at which a healthy disk writes a large entry, and a healthy link carries it, bytes per second.
const WRITE_RATE_MIN: f64 = 16e6;
const LINK_RATE_MIN: f64 = 1e6;

/// What a member's contact with the others is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// It has no contact with a leader or a quorum, which explains every wait except that for its disk.
    #[default]
    Apart,
    /// It is the only voter.
    Alone,
    /// It leads, and a quorum answers its heartbeats, or did so until it was stalled.
    Leader,
    /// It hears a leader.
    Follower,
}

/// The counters of a member at one beat.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    /// The current term.
    pub term: u64,
    /// The member's part in it.
    pub role: Role,
    /// The round trip to the furthest voter.
    pub round_trip: Duration,
    /// The same without the time that lost packets and busy hosts add.
    pub least_round_trip: Duration,
    /// The last entry on this member's disk.
    pub synced: u64,
    /// The last entry of its log.
    pub last: u64,
    /// The last entry that the cluster has committed. This member may lack it.
    pub committed: u64,
    /// The last entry that the fastest other member has synced. It is `committed` unless this member leads, and the others
    /// could form a quorum.
    pub furthest: u64,
    /// A sum that grows while this leader's voters get committed entries.
    pub caught_up: u64,
    /// A voter is taking a snapshot from this leader.
    pub sends_snapshot: bool,
    /// How often the leader has renewed this member's lease.
    pub renewals: u64,
    /// A counter that grows when the leader takes this member's ops.
    pub ops_done: u64,
    /// Clients wait for such ops.
    pub has_ops: bool,
    /// The bytes of large entries that are not synced.
    pub unsynced_large_bytes: usize,
    /// The bytes of large entries and ops that are not committed.
    pub uncommitted_large_bytes: usize,
    /// So much waits for the disk that no more may be added.
    pub is_backed_up: bool,
    /// This member reads no entries, because it could not store them, or is receiving a snapshot first.
    pub holds_entries: bool,
    /// Its log, or the entries that it holds back, wait for free space.
    pub waits_for_space: bool,
}

/// How far a follower is behind, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lag {
    /// Entries arrive and its ops are committed in time.
    #[default]
    InStep,
    /// Its clients would be served sooner elsewhere.
    Late,
    /// It has got none of the committed entries for so long that it should serve no clients.
    Lost,
}

/// The verdict of a beat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// How fast the cluster works.
    pub pace: Pace,
    /// How this member's disk is doing.
    pub disk: DiskHealth,
    /// This leader commits nothing although entries wait, and no voter is catching up. It acts as if it had no quorum.
    pub is_stalled: bool,
    /// How far this follower is behind.
    pub lag: Lag,
    /// The leader does not serve this follower, and the follower's own disk does not explain that.
    pub is_neglected: bool,
    /// It has got nothing that it waits for in several seconds, so the link to the leader is at fault.
    pub is_unserved: bool,
    /// This member has kept entries waiting for more than a beat, so a leader that falls silent may be waiting for it.
    pub delays_leader: bool,
    /// Nothing has waited for more than a beat.
    pub is_calm: bool,
}

/// What the earlier beats have shown.
#[derive(Debug, Default)]
pub struct Progress {
    extension: Duration,
    term: u64,
    space: SpaceWatch,
    syncs: Wait,
    commits: Wait,
    fastest_syncs: Wait,
    catch_ups: Wait,
    arrivals: Wait,
    own_ops: Wait,
    renewals: Wait,
}

impl Progress {
    /// Nothing has been seen yet.
    pub fn new(timing: &Timing) -> Self {
        Self { extension: timing.extension(), ..Self::default() }
    }

    /// Adds the sample of `tick`, and judges it.
    pub fn judge(&mut self, tick: u64, sample: &Sample) -> Standing {
        self.observe(tick, sample);
        let pace = match planted::is(Bug::FixedPatience) {
            true => Pace::default(),
            false => Pace { round_trip: sample.round_trip, commit: self.commits.peak() },
        };
        let patience = |least: Duration| pace.allow(least + self.extension);
        let transfer = time_for(sample.uncommitted_large_bytes, LINK_RATE_MIN);
        let longest = self.arrivals.age().max(self.own_ops.stalled().saturating_sub(transfer));
        let lag = match () {
            () if self.arrivals.stalled() >= patience(STUCK_AFTER) => Lag::Lost,
            () if longest >= patience(LATE_AFTER) => Lag::Late,
            () => Lag::InStep,
        };
        let delays_leader = !self.syncs.stalled().is_zero() || sample.holds_entries;
        // While nothing is committed, only the leader can tell whether a member is catching up, so it judges itself.
        let passed_over = self.own_ops.stalled().saturating_sub(self.commits.stalled());
        let unserved = self.arrivals.stalled().max(passed_over).saturating_sub(transfer);
        // A renewal needs no disk. And a leader that loses packets must not earn patience by that.
        let distance = Pace {
            round_trip: sample.least_round_trip.min(pace.round_trip),
            commit: Duration::ZERO,
        };
        let has_waited = |least: Duration| {
            unserved >= patience(least) && !delays_leader
                || self.renewals.stalled() >= distance.allow(least + self.extension)
        };
        let judges_leader = !planted::is(Bug::HeartbeatsSuffice);
        let idle = self.commits.stalled().min(self.catch_ups.stalled());
        let is_stalled = idle >= patience(STALLED_AFTER) + transfer;
        let waits = [&self.syncs, &self.commits, &self.arrivals, &self.own_ops];
        Standing {
            pace,
            is_stalled: is_stalled && sample.role == Role::Leader && judges_leader,
            lag,
            is_neglected: has_waited(NEGLECTED_AFTER) && judges_leader,
            is_unserved: has_waited(STUCK_AFTER),
            delays_leader,
            is_calm: waits.iter().all(|wait| wait.stalled().is_zero()),
            disk: self.judge_disk(tick, sample, pace),
        }
    }

    fn observe(&mut self, tick: u64, sample: &Sample) {
        let Sample { synced, last, committed, renewals, ops_done, .. } = *sample;
        let is_new_term = std::mem::replace(&mut self.term, sample.term) != sample.term;
        if is_new_term || sample.role == Role::Apart {
            self.commits.excuse();
            self.fastest_syncs.excuse();
        }
        if sample.sends_snapshot {
            self.catch_ups.excuse();
        }
        if is_new_term || sample.role != Role::Follower {
            [&mut self.arrivals, &mut self.own_ops, &mut self.renewals]
                .into_iter()
                .for_each(Wait::excuse);
        }
        // The leader may be stalled because of this member.
        if sample.holds_entries || self.syncs.stalled() >= STALLED_AFTER / 2 {
            self.renewals.excuse();
        }
        self.syncs.observe(tick, synced, last);
        self.commits.observe(tick, committed, last);
        self.fastest_syncs.observe(tick, sample.furthest, last);
        self.catch_ups.observe(tick, sample.caught_up, sample.caught_up + 1);
        self.arrivals.observe(tick, last, committed);
        self.own_ops.observe(tick, ops_done, ops_done + u64::from(sample.has_ops));
        self.renewals.observe(tick, renewals, renewals + 1);
    }

    fn judge_disk(&mut self, tick: u64, sample: &Sample, pace: Pace) -> DiskHealth {
        let writing = time_for(sample.unsynced_large_bytes, WRITE_RATE_MIN);
        let stalled = self.syncs.stalled().saturating_sub(writing);
        let patience = |least: Duration| least + self.extension * 2 + pace.commit * 3;
        let slow_after = (self.fastest_syncs.peak() * SLOW_FACTOR).min(SLOW_AFTER_MAX);
        let slow_after = slow_after.max(SLOW_AFTER + self.extension) + writing;
        let is_far_behind = self.syncs.age() >= slow_after || sample.is_backed_up;
        match () {
            () if self.space.is_full(tick, sample.waits_for_space) => DiskHealth::Full,
            () if stalled >= patience(STUCK_AFTER) => DiskHealth::Stuck,
            () if stalled >= patience(HUNG_AFTER) => DiskHealth::Hung,
            () if is_far_behind && sample.furthest > sample.synced => DiskHealth::Slow,
            () => DiskHealth::Well,
        }
    }
}

fn time_for(bytes: usize, bytes_per_second: f64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / bytes_per_second)
}

#[cfg(test)]
mod tests;
