//! Takes the samples by which [`beanpole_coordination::progress`] judges this member.

use std::sync::Arc;

use crate::cluster::Cluster;
use beanpole_coordination::disk_health::DiskHealth;
use beanpole_coordination::failure_detector::Liveness;
use beanpole_coordination::intake::Capacity;
use beanpole_coordination::progress::{Lag, Progress, Role, Sample, Standing};
use beanpole_system::clock::since_boot;
use beanpole_system::offload::LARGE_BYTES;

impl Cluster {
    /// Judges the progress at `tick`, and tells the lease and the elections.
    pub(super) fn judge_progress(&self, progress: &mut Progress, tick: u64) -> Standing {
        let standing = progress.judge(tick, &self.sample());
        let before = std::mem::replace(&mut *self.standing.lock(), standing);
        if standing.is_stalled && !before.is_stalled {
            tracing::warn!(target: "beanpole", "this leader commits nothing, so it lets the other members elect a new one");
        }
        self.elections.observe(self.log.ballot(), standing, since_boot());
        self.lease.set_held_up(standing.disk >= DiskHealth::Hung || standing.lag >= Lag::Late);
        self.lease.set_round_trip(standing.pace.round_trip);
        if standing.disk == DiskHealth::Well {
            self.lease.set_overtaken(false);
        }
        standing
    }

    fn sample(&self) -> Sample {
        let (round_trip, least_round_trip) = self.with_metrics(|metrics| {
            let times = metrics.membership_config.voter_ids().map(|it| self.links.round_trip(it));
            times.fold(Default::default(), |(usual, least), it| {
                (it.usual.max(usual), it.least.max(least))
            })
        });
        let (committed, pace) = (self.committed_index(), self.pace());
        let intake = self.intake.lock().state(pace, since_boot());
        let (synced, flow) = (self.log.synced_index(), self.outbox.flow());
        let large_op_bytes = if flow.sent_bytes > LARGE_BYTES { flow.sent_bytes } else { 0 };
        Sample {
            term: self.log.term(),
            role: self.role(),
            round_trip,
            least_round_trip,
            synced,
            last: self.log.last_index(),
            committed,
            furthest: self
                .furthest_of_other_quorum(synced)
                .map_or(committed, |it| it.max(committed)),
            caught_up: self.committed_entries_of_voters(committed),
            sends_snapshot: Arc::strong_count(&self.snapshots_under_way) > 1,
            renewals: self.elections.renewals(),
            ops_done: flow.steps,
            has_ops: flow.is_awaited,
            unsynced_large_bytes: self.log.large_bytes_after(synced),
            uncommitted_large_bytes: self.log.large_bytes_after(committed).max(large_op_bytes),
            is_backed_up: self.log.is_backed_up(),
            holds_entries: intake != Capacity::Ready || self.lease.receives_snapshot(),
            waits_for_space: self.log.waits_for_room() || intake == Capacity::Lacking,
        }
    }

    /// The last entry that a follower has synced, if that is after `synced` and the live followers are a quorum.
    pub(super) fn furthest_of_other_quorum(&self, synced: u64) -> Option<u64> {
        let (_, furthest) = self.furthest_follower().filter(|(_, index)| *index > synced)?;
        let (roster, tick) = (self.roster(), self.lease.tick());
        let mut others = roster.all_voters();
        others.retain(|it| *it != self.member() && self.liveness(*it, tick) == Liveness::Alive);
        roster.is_quorum(&others).then_some(furthest)
    }

    fn committed_entries_of_voters(&self, committed: u64) -> u64 {
        self.with_metrics(|metrics| {
            let matched = |voter| Some(metrics.replication.as_ref()?.get(&voter)?.as_ref()?.index);
            metrics
                .membership_config
                .voter_ids()
                .filter_map(matched)
                .map(|it| it.min(committed))
                .sum()
        })
    }

    fn role(&self) -> Role {
        match self.leads() {
            true if self.voter_count() == 1 => Role::Alone,
            true if self.standing().is_stalled || self.leads_a_majority() => Role::Leader,
            false if self.elections.has_contact(since_boot()) => Role::Follower,
            _ => Role::Apart,
        }
    }

    /// On the leader, whether the waiting workers of `member` should get jobs. One that lags would deliver them late.
    pub(super) fn liveness_for_workers(&self, member: u64, tick: u64) -> Liveness {
        // Right after an election, no match index is known.
        let lags = || self.matched(member).is_some_and(|at| Some(at) < self.applied_indexes.due());
        match self.liveness(member, tick) {
            _ if member == self.member() => Liveness::Alive,
            Liveness::Alive if lags() => Liveness::Silent,
            other => other,
        }
    }
}
