//! The periodic work of a member.
//!
//! At every beat, it judges its progress and updates its lease. The leader also sends heartbeats and
//! proposes changes in the members' liveness. A follower starts an election if the leader is
//! unresponsive.
//!
//! Waking up is most of what an idle member costs. So while all is well, the leader's beats are its heartbeats, and a
//! follower's are their arrivals. With any cause for concern, there is a beat at every tick.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::cluster::shared::{DIVERGED, REMOVED};
use crate::types::leading;
use beanpole_coordination::disk_health::DiskHealth;
use beanpole_coordination::failure_detector::{Liveness, Verdict};
use beanpole_coordination::leadership::Leader;
use beanpole_coordination::lease::{LeaseState, TICK, ticks, whole_ticks};
use beanpole_coordination::progress::Progress;
use beanpole_link::Purpose;
use beanpole_queue::{Incarnation, MemberId, Part};
use beanpole_system::clock::since_boot;
use beanpole_system::{periodic, task};

/// The minimum interval between two attempts of a leader to give way.
const HAND_OVER_PAUSE: Duration = Duration::from_secs(1);

/// The interval for comparing digests and resuming interrupted membership changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The least time between two rounds of housekeeping. It is a little less than a calm beat, so that each has one.
const ROUND_PAUSE: Duration = Duration::from_millis(80);

/// The same while all is well, and nothing has been applied for a second.
const IDLE_ROUND_PAUSE: Duration = Duration::from_millis(380);

pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    let mut ticker = Ticker::default();
    let mut progress = Progress::new(&cluster.timing);
    let mut delay = Duration::ZERO;
    loop {
        let calm_ticks = ticker.beat(&cluster, &mut progress, delay).await;
        let pause = match calm_ticks {
            // Each process has its own phase, so that two followers do not campaign at the same moment.
            0 => periodic::next(TICK),
            _ => sleep(TICK * u32::try_from(calm_ticks).unwrap_or(1)),
        };
        cluster.lease.rest(calm_ticks.max(1));
        let due = pause.deadline();
        tokio::select! {
            biased;
            () = cluster.want_beat.notified() => {}
            () = pause => {}
        }
        delay = due.elapsed();
    }
}

/// Revalidates a suspect lease: waits until everything committed is applied, and then releases the
/// held replies. Runs until cancelled.
pub(in crate::cluster) async fn catch_up(cluster: Arc<Cluster>) {
    loop {
        cluster.want_catch_up.notified().await;
        let asked = cluster.lease.tick();
        cluster.apply_committed().await;
        cluster.lease.caught_up(asked);
        cluster.host.lease_changed();
    }
}

/// What earlier beats have found. All times are ticks.
#[derive(Default)]
struct Ticker {
    tick: u64,
    led_term: Option<u64>,
    was_calm: bool,
    round_at: u64,
    checked_at: u64,
    gives_way_from: u64,
    has_logged_difference: bool,
}

impl Ticker {
    /// Does the work of a beat that has come `delay` after its time. Returns for how many ticks none is needed.
    async fn beat(
        &mut self,
        cluster: &Arc<Cluster>,
        progress: &mut Progress,
        delay: Duration,
    ) -> u64 {
        let tick = cluster.lease.beat();
        let passed = tick - std::mem::replace(&mut self.tick, tick);
        cluster.outbox.beat(passed, cluster.replica.with_state(|state| state.queue.next_key()));
        if passed > 0 {
            cluster.crowding.tick(tick, delay, cluster.lease.state() != LeaseState::Expired);
            cluster.applied_indexes.push(tick, cluster.replica.applied_index(), cluster.pace());
            if delay > TICK {
                cluster.elections.excuse(since_boot());
            }
        }
        let standing = cluster.judge_progress(progress, tick);
        // Verifying and loading a snapshot is one long request, during which no chunk reports
        // progress.
        if cluster.receiver.try_lock().is_err() {
            cluster.lease.note_snapshot();
        }
        cluster.reachability.tick(tick);
        let led_term = leading(&cluster.raft).map(|leader| leader.term);
        let is_new_role = std::mem::replace(&mut self.led_term, led_term) != led_term;
        if is_new_role && led_term.is_some() {
            cluster.failure_detector.begin_term(tick);
            cluster.reachability.reset();
            *cluster.complaints.lock() = Default::default();
        }
        self.begin_round_if_due(cluster, is_new_role);
        if cluster.meets_others() {
            cluster.leadership.observe(tick, cluster.heard_leader());
        }
        if tick >= self.checked_at + ticks(CHECK_INTERVAL) {
            self.checked_at = tick;
            cluster.update_certificate_host();
        }
        let is_check = passed > 0 && self.checked_at == tick;
        let calm_ticks = match led_term {
            Some(_) => self.lead(cluster, is_check).await,
            None => follow(cluster),
        };
        let is_well = cluster.lease.state() == LeaseState::Valid
            && standing.disk == DiskHealth::Well
            && standing.is_calm
            && !cluster.crowding.is_pacing();
        self.was_calm = is_well && calm_ticks > 0;
        if is_well { calm_ticks } else { 0 }
    }

    fn begin_round_if_due(&mut self, cluster: &Cluster, is_new_role: bool) {
        let is_idle =
            self.was_calm && cluster.applied_indexes.due() == Some(cluster.log.last_index());
        let pause = if is_idle { IDLE_ROUND_PAUSE } else { ROUND_PAUSE };
        if is_new_role || self.tick >= self.round_at + ticks(pause) {
            self.round_at = self.tick;
            cluster.store.state.rounds.begin(pause);
        }
    }

    async fn lead(&mut self, cluster: &Arc<Cluster>, is_check: bool) -> u64 {
        let (tick, timing) = (self.tick, &cluster.timing);
        if tick >= cluster.heartbeat_due.load(Ordering::Relaxed) {
            let interval =
                if self.was_calm { timing.heartbeat.max(timing.beat()) } else { timing.heartbeat };
            cluster.heartbeat_due.store(tick + ticks(interval), Ordering::Relaxed);
            // An error means that openraft has ended, which `Node::failed` notices.
            cluster.raft.trigger().heartbeat().await.ok();
        }
        if tick >= self.gives_way_from && cluster.give_way_if_due().await {
            self.gives_way_from = tick + ticks(HAND_OVER_PAUSE);
        }
        // Logical time does not advance before this leader has taken over, or while it has no
        // quorum.
        let Some(lease_start) = cluster.lease_start(tick).filter(|_| cluster.inbox.is_open())
        else {
            return 0;
        };
        cluster.elections.settle();
        cluster.clock.remember();
        if cluster.lease.renew(lease_start) {
            cluster.want_catch_up.notify_one();
        }
        cluster.replica.memory().set_pressed(cluster.failure_detector.has_memory_full(tick));
        // If the inbox is full, a later beat proposes the record again.
        let propose = |record: Part| {
            let is_accepted = cluster.inbox.push_own(record);
            cluster.outbox.wake();
            is_accepted
        };
        for record in cluster.missing_records(tick, is_check) {
            propose(record);
        }
        cluster.crowding.restart_leases_if_due(|| cluster.lease_restart().is_none_or(propose));
        if is_check {
            self.compare_digests(cluster);
            let cluster = Arc::clone(cluster);
            drop(task::spawn(async move {
                cluster.correct_address().await;
                cluster.finish_left_over().await;
            }));
        }
        if !cluster.is_pinged_by_all(tick) {
            return 0;
        }
        cluster.heartbeat_due.load(Ordering::Relaxed).saturating_sub(tick).min(ticks(timing.beat()))
    }

    /// Compares this leader's digest with those of the other members, and exits if a majority
    /// agrees on a different one. A follower that has diverged is told in the response to its next
    /// ping.
    fn compare_digests(&mut self, cluster: &Cluster) {
        let own = |index| cluster.replica.digest_at(index);
        let verdicts = cluster.failure_detector.verdicts(own);
        let differing: Vec<u64> =
            verdicts.iter().filter(|it| !it.agrees).map(|it| it.member).collect();
        if differing.is_empty() {
            return;
        }
        if !std::mem::replace(&mut self.has_logged_difference, true) {
            tracing::error!(target: "beanpole", ?differing, "the members' states have diverged");
        }
        if cluster.failure_detector.agreeing_against(&differing, own) >= cluster.agreement_needed()
        {
            cluster.fail(DIVERGED);
        }
    }
}

/// The work of a beat on a member that does not lead. Returns for how many ticks none is needed.
fn follow(cluster: &Cluster) -> u64 {
    if cluster.is_removed(cluster.member()) {
        cluster.fail(REMOVED);
    }
    let now = since_boot();
    if !cluster.elections.is_heard(now) {
        // An election may follow, so connect to the others in good time.
        for (member, address) in cluster.others() {
            cluster.links.open(member, &address, Purpose::Heartbeat);
        }
    }
    if !cluster.elections.defends_leader(now) && cluster.campaign_pause().is_some() {
        cluster.want_campaign.notify_one();
    }
    whole_ticks(cluster.elections.calm_for(now))
}

impl Cluster {
    /// The leader that is known to be alive: this member if it has a quorum, or another that has responded recently.
    fn heard_leader(&self) -> Option<Leader> {
        let (leader, term) =
            self.with_metrics(|metrics| (metrics.current_leader, metrics.current_term));
        let member = leader?;
        let is_heard = match member == self.member() {
            true => self.leads_a_majority(),
            false => self.elections.is_heard(since_boot()),
        };
        is_heard.then_some(Leader { member, term })
    }

    /// True if all other members are linked to this leader, and have pinged it since the last beat.
    fn is_pinged_by_all(&self, tick: u64) -> bool {
        let since = tick.saturating_sub(ticks(self.timing.beat_overdue()));
        self.with_metrics(|metrics| {
            let members = metrics.membership_config.nodes().map(|(member, _)| *member);
            members.filter(|member| *member != self.member()).all(|member| {
                self.failure_detector.was_heard_since(member, since)
                    && self.liveness(member, tick) == Liveness::Alive
            })
        })
    }

    /// The record that restarts the leases of all sessions, if any has one.
    fn lease_restart(&self) -> Option<Part> {
        self.replica
            .with_state(|state| state.queue.has_leased_sessions())
            .then_some(Part::LockedOut)
    }

    /// The records to propose so that the log reflects the current liveness and membership of each
    /// member.
    fn missing_records(&self, tick: u64, is_check: bool) -> Vec<Part> {
        let members_now: Vec<u64> = self.with_metrics(|metrics| {
            let committed = metrics.committed_membership_config.nodes();
            let effective = metrics.membership_config.nodes();
            committed.chain(effective).map(|(id, _)| *id).collect()
        });
        // A leader's first entry opens its own incarnation, so no further record about it is
        // needed.
        self.failure_detector.heard(self.member(), Incarnation::default(), tick);
        self.replica.with_state(|state| {
            let detector = &self.failure_detector;
            let record = |member: MemberId| {
                let liveness = self.liveness_for_workers(member.0, tick);
                detector.missing_record(member, &state.queue, liveness, &members_now, tick)
            };
            let on_clients = |member: MemberId| {
                let is_due = is_check && members_now.contains(&member.0);
                is_due.then(|| detector.record_on_clients(member, &state.queue, tick))?
            };
            state.queue.members().filter_map(|it| record(it).or_else(|| on_clients(it))).collect()
        })
    }

    /// The live voter with the highest match index, other than this member, and that index.
    pub(in crate::cluster) fn furthest_follower(&self) -> Option<(u64, u64)> {
        let tick = self.lease.tick();
        let is_heard = |member| self.liveness(member, tick) == Liveness::Alive;
        self.with_metrics(|metrics| {
            let replication = metrics.replication.as_ref()?;
            let voters: Vec<u64> = metrics.membership_config.voter_ids().collect();
            let others = replication.iter().filter(|(member, _)| {
                **member != self.member() && voters.contains(member) && is_heard(**member)
            });
            others
                .filter_map(|(member, at)| Some((*member, at.as_ref()?.index)))
                .max_by_key(|(_, index)| *index)
        })
    }

    /// Has this member's certificate validated against its address in the membership, which is the
    /// one that peers connect to.
    fn update_certificate_host(&self) {
        let Some(tls) = self.identity.encryption.offered() else { return };
        if let Some(address) = self.address_of(self.member()).filter(|it| !it.is_empty()) {
            tls.set_member_address(&address);
        }
    }

    /// Writes this member's configured address to the membership, where peers will look it up. Does
    /// so only if none is recorded yet, or if it has changed and this is the only member.
    pub(in crate::cluster) async fn correct_address(&self) {
        let Some(address) = &self.address else { return };
        let is_wrong = self.with_metrics(|metrics| {
            let membership = &metrics.membership_config;
            let is_alone = membership.nodes().count() == 1;
            let known = membership.get_node(&self.member()).map(|node| &node.addr);
            known.is_some_and(|known| known != address && (is_alone || known.is_empty()))
        });
        if !is_wrong {
            return;
        }
        let node = openraft::BasicNode::new(address);
        let change = openraft::ChangeMembers::SetNodes([(self.member(), node)].into());
        if let Err(error) = self.raft.change_membership(change, true).await {
            tracing::warn!(%error, "cannot update this member's address yet");
        }
    }

    /// How many members must agree on a digest before one that differs counts as diverged: a
    /// majority, and at least two.
    fn agreement_needed(&self) -> usize {
        (self.voter_count() / 2 + 1).max(2)
    }

    /// True if the digest of `member` differs from this leader's, and enough others agree with the
    /// leader. They must have applied at least as much as `member`, because the divergence may
    /// begin only at that entry.
    pub(in crate::cluster) fn has_wrong_state(&self, member: u64) -> bool {
        let own = |index| self.replica.digest_at(index);
        let Some(odd) = self.failure_detector.verdict(member, own).filter(|it| !it.agrees) else {
            return false;
        };
        let tick = self.lease.tick();
        let is_heard = |other| self.liveness(other, tick) == Liveness::Alive;
        let verdicts = self.failure_detector.verdicts(own);
        let confirms = |it: &&Verdict| it.agrees && it.index >= odd.index && is_heard(it.member);
        1 + verdicts.iter().filter(confirms).count() >= self.agreement_needed()
    }
}
