//! Answers operators' queries: status, limits, memory, history, and whether a member can be
//! stopped.

use std::time::Duration;

use super::limits::memory_for;
use crate::cluster::Cluster;
use crate::failures::FailureFigures;
use beanpole_coordination::failure_detector::Liveness;
use beanpole_coordination::lease::{LeaseState, ticks};
use beanpole_datadir::{CheckpointMade, Start};

use beanpole_coordination::disk_health::DiskHealth;
use beanpole_coordination::roster::Members;
use beanpole_protocol::admin::{
    AppliedStatus, CheckpointStatus, ClusterStatus, Contact, HistoryStatus, LimitStatus,
    LimitsStatus, MemberStatus, MemberUsage, MemoryStatus, PHASE_NO_MAJORITY, PHASE_REPLAYING,
    PHASE_SERVING, PHASE_STUCK, Reply, Request, Role, ShareStatus, StartStatus,
};
use beanpole_queue::{Counters, Level, Limits};
use beanpole_system::clock::since_boot;
use beanpole_system::histogram::HistogramFigures;
use beanpole_system::memory::ShareFigures;
use beanpole_system::task;

/// The most attempts, over one second, before `check` reports that a member cannot be stopped.
const CHECKS_MAX: u32 = 10;

/// The interval between those attempts.
const CHECK_PAUSE: Duration = Duration::from_millis(100);

/// The metrics that a member can report without contacting another.
pub struct MemberFigures {
    /// The counters of the queue.
    pub counters: Counters,
    /// The limits of the queue, and their use.
    pub limits: LimitsStatus,
    /// The cluster as this member sees it.
    pub status: ClusterStatus,
    /// The number of leader changes that this member has seen since it started.
    pub leader_changes: u64,
    /// Failures to reach another member, by cause.
    pub peer_failures: Vec<(&'static str, u64)>,
    /// How long jobs were ready before they were reserved.
    pub jobs_waited: HistogramFigures,
    /// How long jobs were reserved before they were deleted.
    pub jobs_held: HistogramFigures,
    /// The failures of jobs, by cause.
    pub job_failures: [FailureFigures; beanpole_queue::FailureCause::ALL.len()],
}

impl Cluster {
    pub(super) fn figures(&self) -> MemberFigures {
        MemberFigures {
            jobs_waited: self.replica.job_times.waited.figures(),
            jobs_held: self.replica.job_times.held.figures(),
            job_failures: self.replica.failures.figures(),
            counters: self.replica.with_state(|state| state.queue.counters()),
            limits: self.limits_status(),
            status: self.own_status(),
            leader_changes: self.leadership.changes(),
            peer_failures: self.links.failures(),
        }
    }

    /// Whether `member` is reachable, as far as this member knows.
    pub(in crate::cluster) fn contact(&self, member: u64) -> Contact {
        if member == self.member() {
            return Contact::Here;
        }
        if !self.leads() {
            let leads = self.other_leader().is_some_and(|(leader, _)| leader == member);
            return match leads && self.leadership.has_leader() {
                true => Contact::Heard,
                false => Contact::Unknown,
            };
        }
        match self.liveness(member, self.lease.tick()) {
            Liveness::Alive => Contact::Heard,
            Liveness::Silent => Contact::Silent,
            Liveness::Dead => Contact::Dead,
        }
    }

    /// The cluster's status according to the leader, or this member's view if the leader does not
    /// respond.
    pub(in crate::cluster) async fn status(&self) -> ClusterStatus {
        let own = self.own_status();
        match self.forward_to_leader(&Request::Status, true).await {
            Ok(Reply::Status(status)) => {
                let ClusterStatus { this_member, phase, applied, .. } = own;
                ClusterStatus { this_member, phase, applied, ..status }
            }
            Ok(_) | Err(_) => own,
        }
    }

    pub(super) fn own_status(&self) -> ClusterStatus {
        let (jobs, applied, digest) = self.replica.with_state(|state| {
            (state.jobs(), state.applied.map(|id| id.index), state.applied_digest())
        });
        // openraft keeps reporting the last leader, even a dead one, until an election starts.
        let is_led = self.leadership.has_leader() || !self.meets_others();
        let (leader, term, nodes, voters) = self.with_metrics(|metrics| {
            let membership = metrics.membership_config.membership();
            let nodes = membership.nodes().map(|(id, node)| (*id, node.addr.clone()));
            let nodes: Vec<(u64, String)> = nodes.collect();
            let voters: Members = membership.voter_ids().collect();
            (metrics.current_leader.filter(|_| is_led), metrics.current_term, nodes, voters)
        });
        let role = |id| match () {
            () if leader == Some(id) => Role::Leader,
            () if voters.contains(&id) => Role::Follower,
            () => Role::Learner,
        };
        let last = applied.unwrap_or(0);
        let member = |(id, address)| self.member_status(id, address, role(id), last);
        let members = nodes.into_iter().map(member).collect();
        let (level_held_back_by, level_rises_in_seconds) = self.level_outlook();
        ClusterStatus {
            cluster: format!("{:032x}", self.identity.cluster),
            this_member: self.member(),
            leader,
            term,
            phase: self.phase().to_owned(),
            advice: None,
            setup: None,
            advisories: Vec::new(),
            problems: None,
            // A member replays its log only once it has a leader, and would look empty until then.
            jobs: (leader.is_some() || self.replica.is_open()).then_some(jobs),
            applied: applied.map(|index| AppliedStatus { index, digest: format!("{digest:016x}") }),
            level: Some(self.level().0),
            level_held_back_by,
            level_rises_in_seconds,
            members,
            voters: self.roster_in_force().voters,
            is_joint: self.roster().voters.len() > 1,
            transfers: self.replica.with_state(|state| state.queue.transfers(self.clock.now())),
        }
    }

    /// The status of one member. `last` is this member's applied index.
    fn member_status(&self, id: u64, address: String, role: Role, last: u64) -> MemberStatus {
        let info = match id == self.member() {
            true => Some(self.info.clone()),
            false => self.failure_detector.info(id),
        };
        let (client_address, version) =
            info.map(|info| (info.client_address, info.version)).unzip();
        // The first member of a restored queue has none in the membership at first. Agents save what it reports.
        let address = match &self.address {
            Some(own) if address.is_empty() && id == self.member() => own.clone(),
            _ => address,
        };
        let matched = self.matched(id);
        MemberStatus {
            id,
            address,
            client_address,
            role,
            contact: self.contact(id),
            matched,
            lag_entries: matched.map(|matched| last.saturating_sub(matched)),
            is_in_step: self.leads().then(|| self.is_in_step(id)),
            version,
            problem: self.rollbacks.contains(id).then(|| self.explain_rollback(id)),
        }
    }

    pub(super) fn phase(&self) -> &'static str {
        // The lease also reads as expired right after startup, before any leader could have renewed
        // it. That is not a lost quorum.
        let is_old = self.lease.tick() > ticks(self.timing.lease);
        let is_disk_stuck = self.standing().disk == DiskHealth::Stuck;
        match self.lease.state() {
            _ if is_disk_stuck => PHASE_STUCK,
            LeaseState::Expired if self.replica.is_open() || is_old => PHASE_NO_MAJORITY,
            // Scripts and probes connect as soon as they read `serving`.
            _ if self.host.turns_away() => PHASE_REPLAYING,
            _ if self.replica.is_open() && self.level() >= Level::FLOOR => PHASE_SERVING,
            _ => PHASE_REPLAYING,
        }
    }

    pub(super) fn limits_status(&self) -> LimitsStatus {
        let (limits, used) = self.limits();
        let status = |of: fn(&Limits) -> u64| LimitStatus { limit: of(&limits), used: of(&used) };
        LimitsStatus {
            tubes: status(|it| it.tubes),
            watches: status(|it| it.watches),
            held: status(|it| it.reserved_jobs),
            sessions: status(|it| it.sessions),
            memory: memory_for(limits, self.replica.memory()),
        }
    }

    /// The memory budget of this member and its use.
    pub(super) fn memory_status(&self) -> Reply {
        let memory = self.replica.memory();
        let coming = self.inbox.waiting_bytes() as u64;
        let status = |share: ShareFigures| ShareStatus {
            name: share.name.to_owned(),
            limit: share.limit,
            // Forwarded ops in the inbox count toward the log's share, where they will soon be.
            used: share.used + if share.name == memory.log.name { coming } else { 0 },
        };
        Reply::Memory(MemoryStatus {
            budget: memory.budget,
            resident: memory.measure(),
            shares: memory.figures().into_iter().map(status).collect(),
        })
    }

    /// The memory and disk usage of this member.
    pub(super) fn own_usage(&self) -> MemberUsage {
        let (memory, storage) = (self.replica.memory(), &self.store.gauges);
        MemberUsage {
            member: self.member(),
            memory_resident: memory.measure(),
            memory_budget: memory.budget,
            disk_free: storage.has_disk().then(|| storage.free_and_kept_bytes().0),
            is_disk_full: !storage.has_room(),
        }
    }

    /// The past starts and checkpoints in this member's data directory.
    pub(super) async fn history_status(&self) -> Reply {
        let Some(history) = self.store.history() else {
            return Reply::refused("a server without a data directory (-b) has no history");
        };
        let read = task::blocking(move || history.read()).await;
        let (starts, checkpoints) = read.unwrap_or_default();
        let millis = |nanos: u64| nanos / 1_000_000;
        let start = |it: Start| StartStatus {
            incarnation: it.incarnation,
            at_ms: millis(it.at),
            checkpoint: it.checkpoint,
            torn_bytes: it.torn_bytes,
            stopped_at_ms: it.stopped_at.map(millis),
        };
        let checkpoint = |it: CheckpointMade| CheckpointStatus {
            index: it.index,
            at_ms: millis(it.at),
            jobs: it.jobs,
            bytes: it.bytes,
            millis: it.millis,
        };
        Reply::History(HistoryStatus {
            starts: starts.into_iter().map(start).collect(),
            checkpoints: checkpoints.into_iter().map(checkpoint).collect(),
        })
    }

    /// Checks whether the cluster keeps its quorum if this member is stopped.
    pub(in crate::cluster) async fn check(&self) -> Reply {
        let mut asked = 0;
        loop {
            let status = self.status().await;
            let (can_stop, reason) = can_spare(&status, self.member());
            if can_stop && let Some(reason) = self.why_puts_need_this_member(&status) {
                return Reply::Check { can_stop: false, reason };
            }
            if can_stop {
                return self.check_remaining_links(&status, reason).await;
            }
            asked += 1;
            if asked == CHECKS_MAX {
                return Reply::Check { can_stop, reason };
            }
            // On a busy machine, a member may lag briefly.
            tokio::time::sleep(CHECK_PAUSE).await;
        }
    }

    /// Puts need a quorum with disk space. If they have none anyway, a member may stop, for example to get a larger disk.
    fn why_puts_need_this_member(&self, status: &ClusterStatus) -> Option<String> {
        let full = self.shortages.space_reports.lock().full_members(since_boot());
        let full_or_this = &full | &Members::from([self.member()]);
        let is_needed = self.store.gauges.has_room()
            && Votes::without(status, &full).is_quorum()
            && !Votes::without(status, &full_or_this).is_quorum();
        let member = full.first().filter(|_| is_needed)?;
        Some(format!("the disk of member {member} is full, so the others would refuse all puts"))
    }

    /// The second half of [`Self::check`]. Enough voters remain, as `reason` says, but they must
    /// also be able to connect to each other.
    async fn check_remaining_links(&self, status: &ClusterStatus, reason: String) -> Reply {
        let remains = |it: &&MemberStatus| {
            it.id != self.member() && it.role != Role::Learner && could_carry_on(it)
        };
        let remaining = status.members.iter().filter(remains).map(|it| it.id).collect();
        match self.check_links_among(&remaining).await {
            Ok(()) => Reply::Check { can_stop: true, reason },
            Err(reason) => Reply::Check { can_stop: false, reason },
        }
    }
}

/// The votes in the voter set that is furthest from its quorum. Each set needs its own.
#[derive(Default)]
struct Votes {
    /// The voters that remain.
    others: usize,
    /// Those of them that are reachable and caught up.
    up: usize,
    needed: usize,
}

impl Votes {
    fn without(status: &ClusterStatus, absent: &Members) -> Self {
        let up = status.members.iter().filter(|it| could_carry_on(it) && !absent.contains(&it.id));
        let up: Members = up.map(|it| it.id).collect();
        let votes = status.voters.iter().map(|set| Self {
            others: (set - absent).len(),
            up: (set & &up).len(),
            needed: set.len() / 2 + 1,
        });
        votes.max_by_key(|it| it.needed.saturating_sub(it.up)).unwrap_or_default()
    }

    fn is_quorum(&self) -> bool {
        self.up >= self.needed
    }
}

/// Whether every active voter set keeps its quorum without `member`, and the explanation for the
/// operator.
fn can_spare(status: &ClusterStatus, member: u64) -> (bool, String) {
    let votes = Votes::without(status, &Members::from([member]));
    let Votes { others, up, needed } = votes;
    let reason = match status.leader {
        None => "no leader is elected".to_owned(),
        Some(_) if others == 0 => "it is the only voter".to_owned(),
        Some(_) => {
            format!(
                "of {others} other voters, {up} are reachable and caught up, and {needed} are \
                 needed"
            )
        }
    };
    (status.leader.is_some() && votes.is_quorum(), reason)
}

/// True if a member is reachable and caught up.
fn could_carry_on(member: &MemberStatus) -> bool {
    // Only a leader knows who has caught up.
    member.is_in_step.unwrap_or(matches!(member.contact, Contact::Here | Contact::Heard))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The status of four members, of which member 4 is a learner.
    fn status(voters: &[&[u64]], in_step: &[u64]) -> ClusterStatus {
        let member = |id| MemberStatus {
            id,
            address: String::new(),
            client_address: None,
            role: if id == 4 { Role::Learner } else { Role::Follower },
            contact: Contact::Heard,
            matched: None,
            lag_entries: Some(0),
            is_in_step: Some(in_step.contains(&id)),
            version: None,
            problem: None,
        };
        ClusterStatus {
            leader: Some(1),
            members: (1..=4).map(member).collect(),
            voters: voters.iter().map(|set| set.iter().copied().collect()).collect(),
            ..ClusterStatus::default()
        }
    }

    #[test]
    fn a_member_can_be_spared_if_each_set_of_voters_keeps_its_majority() {
        let can_spare = |voters, in_step, member| can_spare(&status(voters, in_step), member).0;
        assert!(can_spare(&[&[1, 2, 3]], &[1, 2], 3));
        assert!(!can_spare(&[&[1, 2, 3]], &[1, 2], 1), "3 is behind");
        assert!(can_spare(&[&[1, 2, 3]], &[1, 2, 3], 4), "it has no vote");
        assert!(!can_spare(&[&[1]], &[1, 4], 1), "it is the only voter");
        let joint: &[&[u64]] = &[&[1, 2, 3], &[1, 4]];
        assert!(!can_spare(joint, &[1, 2, 3], 3), "4 is needed too, and is behind");
        assert!(can_spare(joint, &[1, 2, 4], 3));
    }
}
