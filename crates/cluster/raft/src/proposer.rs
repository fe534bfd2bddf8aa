//! Batches the ops in the outbox and the inbox into log entries, and proposes them while this
//! member leads.
//!
//! This is group commit, in a single task: a few proposals are in flight, and the next batch fills
//! while the log syncs them. No job ever waits for a batching timer. When no ops are pending,
//! the task proposes an empty batch at the queue's next deadline, so that delays and TTRs expire.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use tokio::sync::oneshot;

use super::cluster::Cluster;
use super::roles::Roles;
use super::types::{Command, LeaderId, ServerMetrics, TypeConfig, leading};
use beanpole_coordination::deferred_sync::{has_only_deferrable_ops, may_defer_sync};
use beanpole_coordination::lease::TICK;
use beanpole_coordination::next_entry::NextEntry;
use beanpole_queue::{Batch, Level, LogicalTime, MemberId, Part};
use beanpole_system::simulated::reached;
use beanpole_wal::wal::WRITES_IN_FLIGHT_MAX;

/// Up to this many proposals may be in flight regardless of their size. More would make entries
/// smaller, and each entry wakes threads on every member.
const PROPOSALS_ALWAYS: usize = 2;

/// Up to this many may be in flight if those beyond [`PROPOSALS_ALWAYS`] have at least
/// [`FILLED_OPS`] ops.
const PROPOSALS_FILLED: usize = 4;

/// The hard limit on proposals in flight: enough for one every [`NEXT_AFTER`] for 300 ms.
const PROPOSALS_MAX: usize = 64;

/// This long after the last proposal, another of any size may follow even though earlier ones are
/// still in flight. Commits are slow then, because of distance or disks, and an op that just missed
/// an entry would otherwise wait for two round trips.
const NEXT_AFTER: Duration = Duration::from_millis(5);

/// While the log's writes overlap, up to this many proposals follow each other at the log's pace
/// instead of [`NEXT_AFTER`]: one for each write in flight, and as many for the way to the followers.
const PROPOSALS_OVERLAPPING: usize = 2 * WRITES_IN_FLIGHT_MAX;

/// The least gap between those. It bounds the CPU time that goes to small entries.
const NEXT_AFTER_MIN: Duration = Duration::from_millis(1);

/// The number of ops at which an entry counts as well filled.
const FILLED_OPS: usize = 128;

/// The initial backoff after openraft rejects a request.
const RETRY: Duration = Duration::from_millis(5);

/// The maximum backoff, after several rejections in a row.
const RETRY_MAX: Duration = Duration::from_millis(100);

/// The most times that the backoff is doubled.
const RETRY_DOUBLINGS_MAX: u32 = 5;

/// The longest sleep before deadlines are checked again. It is short because tokio's timers stop
/// while the machine is suspended, and logical time does not.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// The minimum gap between an entry and a following one that only advances time. Without it, many
/// jobs that become due in quick succession would each cost an entry and an fsync.
const ADVANCE_GAP: Duration = Duration::from_millis(2);

/// After such an entry has taken [`ADVANCE_LONG`], the next one waits this long. A read that arrived
/// meanwhile could otherwise lose the race for its read index, and wait for that entry too.
const ADVANCE_PAUSE: Duration = Duration::from_millis(1);
const ADVANCE_LONG: Duration = Duration::from_millis(10);

/// openraft has stopped, so this member cannot continue.
#[derive(Debug, thiserror::Error)]
#[error("the log has stopped: {0}")]
pub struct Stopped(String);

impl Cluster {
    /// Proposes entries whenever this member leads.
    ///
    /// Runs until openraft stops. Cancelling it loses nothing, because each member's outbox keeps
    /// its ops until they are applied.
    ///
    /// # Errors
    ///
    /// [`Stopped`] when openraft has stopped.
    pub(super) async fn keep_proposing(self: Arc<Self>) -> Result<(), Stopped> {
        loop {
            let leader = self.until_leading().await?;
            let Some(time) = self.take_over(leader).await? else {
                self.inbox.close();
                continue;
            };
            let ended = Term::new(&self, leader, time).run().await;
            self.clock.stop_leading();
            self.inbox.close();
            ended?;
        }
    }

    async fn until_leading(&self) -> Result<LeaderId, Stopped> {
        let mut roles = Roles::of(&self.raft);
        loop {
            if let Some(leader) = leading(&self.raft) {
                return Ok(leader);
            }
            roles.changed().await.map_err(|_| Stopped("Raft has shut down".to_owned()))?;
        }
    }

    /// True if a timer of the queue is due, which takes an entry to fire.
    fn is_timer_due(&self, now: LogicalTime) -> bool {
        self.replica.deadline(ADVANCE_GAP).is_some_and(|deadline| deadline <= now)
    }

    fn leads_as(&self, leader: LeaderId) -> bool {
        leading(&self.raft) == Some(leader)
    }

    /// Takes over as leader: waits until all entries of earlier terms are applied, resumes logical
    /// time from the previous leader, and opens the inbox. Returns `None` if leadership was lost
    /// meanwhile, or if the others are too old to follow this member.
    async fn take_over(&self, leader: LeaderId) -> Result<Option<Time>, Stopped> {
        while self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await.is_err() {
            self.raft.is_initialized().await.map_err(|fatal| Stopped(fatal.to_string()))?;
            if !self.leads_as(leader) {
                return Ok(None);
            }
            tokio::time::sleep(RETRY).await;
        }
        if !self.may_use_floor().await {
            return Ok(None);
        }
        let time = if self.clock.is_running() { Time::Known } else { Time::Estimated };
        let estimate = match time {
            Time::Known if !self.clock.is_outdated() => None,
            _ => Some(self.estimate_time().await),
        };
        // The clock may follow the next leader by now.
        if !self.leads_as(leader) {
            return Ok(None);
        }
        self.replica.with_state(|state| {
            self.clock.begin_leading(state.queue.now(), estimate);
            self.clock.follow_in(leader.term, self.clock.now());
            self.inbox.open(&state.queue);
        });
        // A new leader's first entry also opens its own incarnation. If that number was used
        // before, `cluster/liveness/incarnations.rs` starts another.
        self.replica.claim_incarnation().ok();
        self.outbox.restart();
        tracing::debug!(term = leader.term, "this member has taken over the lead");
        Ok(Some(time))
    }
}

/// The source of a new leader's logical time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Time {
    /// The previous leader.
    Known,
    /// An estimate. This process has had no leader since it started, so the whole cluster may have
    /// been down.
    Estimated,
}

struct Proposal {
    result: oneshot::Receiver<ClientWriteResult<TypeConfig>>,
    at: LogicalTime,
    /// The entry's only purpose is to advance time.
    is_advance: bool,
    /// The entry changes tube rules. They will affect later entries, but the applied queue does not
    /// show them yet.
    has_rules: bool,
}

/// The proposer's state during one term as leader.
struct Term<'a> {
    cluster: &'a Cluster,
    leader: LeaderId,
    /// When the cluster was last found to be unavailable. While this is set, entries begin with
    /// `Part::Returned`; it is cleared when one of them is applied.
    away_at: Option<LogicalTime>,
    next: NextEntry,
    in_flight: VecDeque<Proposal>,
    proposed_at: LogicalTime,
    /// No quorum answers, or this member's own disk is far behind. More entries would only pile up.
    is_blocked: bool,
    /// An entry that only advances time is in flight.
    is_advancing: bool,
    /// The end of the last [`ADVANCE_PAUSE`].
    paused_until: LogicalTime,
    refusals: u32,
    metrics: ServerMetrics,
}

type Answer = Result<ClientWriteResult<TypeConfig>, oneshot::error::RecvError>;

impl<'a> Term<'a> {
    fn new(cluster: &'a Cluster, leader: LeaderId, time: Time) -> Self {
        let (metrics, now) = (cluster.raft.server_metrics(), cluster.clock.now());
        // A timer that is already due means that the previous leader's clock ran on while it could
        // not commit.
        let was_away = time == Time::Estimated || cluster.is_timer_due(now);
        Self {
            cluster,
            leader,
            away_at: was_away.then_some(now),
            next: NextEntry::default(),
            in_flight: VecDeque::new(),
            proposed_at: LogicalTime(0),
            is_blocked: false,
            is_advancing: false,
            paused_until: LogicalTime(0),
            refusals: 0,
            metrics,
        }
    }

    /// Runs until this member loses leadership. Proposals in flight may be lost then, and the
    /// members resend their ops.
    async fn run(mut self) -> Result<(), Stopped> {
        while self.cluster.leads_as(self.leader) {
            // Read the clock once, for both proposing and sleeping. A deadline between two readings
            // would be missed.
            let now = self.cluster.clock.now();
            // Logical time keeps running without a quorum. Record the outage, so that what expires
            // during it is not counted against clients.
            let has_quorum = self.cluster.leads_a_majority();
            if !has_quorum && self.cluster.is_timer_due(now) {
                self.away_at = Some(now);
            }
            self.is_blocked = !has_quorum || self.cluster.log.is_backed_up();
            while self.has_room(now) {
                let Some((batch, is_advance)) = self.next_batch(now) else { break };
                self.proposed_at = now;
                self.propose(batch, is_advance).await?;
            }
            // Sequence early ops now: their replies must not wait for the entries in flight.
            let Cluster { outbox, inbox, .. } = self.cluster;
            if !self.next.is_full()
                && !self.has_room(now)
                && (outbox.has_unsequenced() || inbox.has_unsequenced())
            {
                self.gather(now);
            }
            if let Some(answer) = self.next_answer(now).await {
                self.answered(answer).await?;
            }
            if self.in_flight.len() < PROPOSALS_ALWAYS && self.awaited_ops() > 0 {
                // The runtime polls its sockets before it resumes this task, so ops that have
                // already arrived share the next entry and its fsync.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// The number of ops whose clients are waiting for the next entry.
    fn awaited_ops(&self) -> usize {
        let Cluster { outbox, inbox, .. } = self.cluster;
        self.next.awaited_ops() + outbox.waiting_ops() + inbox.waiting_ops()
    }

    /// True if the limits on proposals in flight allow another one.
    fn has_room(&self, now: LogicalTime) -> bool {
        let is_filled = || self.awaited_ops() >= FILLED_OPS;
        match self.in_flight.len() {
            _ if self.is_blocked => false,
            few if few < PROPOSALS_ALWAYS => true,
            many if many >= PROPOSALS_MAX => false,
            some => self.next_at() <= now || (some < PROPOSALS_FILLED && is_filled()),
        }
    }

    /// The time from which another proposal is allowed regardless of its size.
    fn next_at(&self) -> LogicalTime {
        let has_place = self.in_flight.len() < PROPOSALS_OVERLAPPING;
        // Slightly slower than the log, so that no member's log makes an entry wait a second time.
        let gap = self.cluster.log.overlap_gap().filter(|_| has_place).map(|gap| gap * 9 / 8);
        self.proposed_at.after(gap.unwrap_or(NEXT_AFTER).clamp(NEXT_AFTER_MIN, NEXT_AFTER))
    }

    /// Moves pending parts into the next entry, and acknowledges this member's early ops among
    /// them.
    fn gather(&mut self, now: LogicalTime) {
        let Cluster { outbox, inbox, replica, .. } = self.cluster;
        if self.next.gather(outbox, inbox, now)
            && let Some(last) = inbox.last_sequenced(replica.member())
        {
            replica.sequenced(last);
        }
    }

    /// The next batch to propose, and whether its only purpose is to advance time.
    fn next_batch(&mut self, now: LogicalTime) -> Option<(Batch, bool)> {
        self.gather(now);
        let is_advance = self.away_at.is_none() && !self.is_next_due(now);
        let must_wait = self.is_advancing || now < self.paused_until;
        let hold = self.cluster.timer_hold();
        let ends_hold = hold.is_none() && self.cluster.replica.holds_timers();
        if is_advance && (must_wait || !(ends_hold || self.cluster.is_timer_due(now))) {
            return None;
        }
        self.is_advancing |= is_advance;
        let mut parts = self.parts();
        let is_needed = is_advance || !parts.is_empty();
        parts.extend(hold.inspect(|_| reached("timers held")));
        is_needed.then_some((Batch { now, parts }, is_advance))
    }

    /// True if the next entry must be proposed now. Otherwise it is empty, or held.
    fn is_next_due(&mut self, now: LogicalTime) -> bool {
        let Cluster { replica, inbox, .. } = self.cluster;
        if !self.next.is_due(inbox, now) {
            return false;
        }
        // An entry in flight may bring a job. A single server needs no fsync for a reserve, and would gain little.
        let is_held = self.in_flight.is_empty()
            && !self.is_alone()
            && replica.with_state(|state| self.next.hold_reserves(inbox, &state.queue, now));
        if is_held {
            reached("reserve held for the next entry");
        }
        !is_held
    }

    fn is_alone(&self) -> bool {
        self.metrics.borrow_watched().membership_config.nodes().count() == 1
    }

    /// Takes the parts of the next entry.
    fn parts(&mut self) -> Vec<Part> {
        let mut parts = self.next.take(&self.cluster.inbox);
        // So whatever this version proposes is applied at the floor or above, and nothing else has to check for that.
        if self.cluster.replica.with_state(|state| state.queue.level()) < Level::FLOOR {
            parts.insert(0, Part::Level { level: Level::FLOOR });
        }
        if self.away_at.is_some() {
            parts.insert(0, Part::Returned);
        }
        for part in &mut parts {
            if let Part::Open { grace_millis, .. } = part {
                *grace_millis = self.grace_millis();
            }
        }
        if !parts.is_empty() {
            let first = usize::from(self.away_at.is_some());
            parts.splice(first..first, self.disconnections());
        }
        parts
    }

    /// Records that make the queue skip the waiters of members whose links have closed. They go
    /// before the entry's ops. If they waited for the failure detector's next tick, jobs could be
    /// handed to dead workers.
    fn disconnections(&self) -> Vec<Part> {
        let record = |member: MemberId| {
            let status = self.cluster.replica.status_of(member.0)?;
            let record = Part::Hearing { member, incarnation: status.incarnation, is_heard: false };
            (status.is_heard && !status.is_over).then_some(record)
        };
        let members = self.cluster.reachability.disconnected();
        members.into_iter().map(MemberId).filter_map(record).collect()
    }

    /// How long the jobs of a member's previous incarnation stay reserved after its next one opens.
    fn grace_millis(&self) -> u32 {
        let alone = self.cluster.raft.voter_ids().count() <= 1;
        let dead_after = self.cluster.timing.dead_after.as_millis();
        if alone { 0 } else { u32::try_from(dead_after).unwrap_or(u32::MAX) }
    }

    async fn propose(&mut self, batch: Batch, is_advance: bool) -> Result<(), Stopped> {
        let at = batch.now;
        let has_rules = batch.parts.iter().any(|part| matches!(part, Part::Rules { .. }));
        let (responder, result) = ProgressResponder::complete_only();
        let command = match self.may_defer_sync(&batch) {
            true => Command::with_deferred_sync(batch),
            false => Command::new(batch),
        };
        let request = self.cluster.raft.write(command).with_leader(self.leader);
        request.responder(responder).await.map_err(|fatal| Stopped(fatal.to_string()))?;
        self.in_flight.push_back(Proposal { result, at, is_advance, has_rules });
        Ok(())
    }

    /// True if `batch` may be acknowledged before its fsync. See
    /// [`beanpole_coordination::deferred_sync`].
    fn may_defer_sync(&self, batch: &Batch) -> bool {
        let oldest = self.in_flight.front().map(|proposal| proposal.at);
        let may_be_lost =
            || self.cluster.replica.with_state(|state| may_defer_sync(batch, &state.queue, oldest));
        let knows_rules = || !self.in_flight.iter().any(|proposal| proposal.has_rules);
        has_only_deferrable_ops(batch) && self.is_alone() && knows_rules() && may_be_lost()
    }

    /// The answer to the oldest proposal; `None` if something else needs attention first.
    async fn next_answer(&mut self, now: LogicalTime) -> Option<Answer> {
        let sleep = self.sleep(now);
        let outbox = &self.cluster.outbox;
        let answered = async {
            match self.in_flight.front_mut() {
                Some(oldest) => (&mut oldest.result).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            answer = answered => Some(answer),
            () = outbox.woken() => None,
            () = tokio::time::sleep(sleep) => None,
            _ = self.metrics.changed() => None,
        }
    }

    /// How long to sleep until another entry may or must be proposed.
    fn sleep(&self, now: LogicalTime) -> Duration {
        if self.is_blocked {
            return TICK;
        }
        let must_wait = (PROPOSALS_ALWAYS..PROPOSALS_MAX).contains(&self.in_flight.len());
        let next_at = must_wait.then(|| self.next_at());
        let deadline = self.cluster.replica.deadline(ADVANCE_GAP).filter(|_| !self.is_advancing);
        let deadline = deadline.map(|it| it.max(self.paused_until));
        let coming = [next_at, deadline, self.next.held_until()]
            .into_iter()
            .flatten()
            .filter(|time| *time > now);
        coming.map(|time| time.since(now)).min().unwrap_or(SLEEP_MAX).min(SLEEP_MAX)
    }

    async fn answered(&mut self, answer: Answer) -> Result<(), Stopped> {
        let proposal = self.in_flight.pop_front().expect("the oldest has just been answered");
        self.is_advancing &= !proposal.is_advance;
        match answer {
            Ok(Ok(_)) => {
                self.away_at.take_if(|at| *at <= proposal.at);
                self.refusals = 0;
                let now = proposal.is_advance.then(|| self.cluster.clock.now());
                if let Some(now) = now.filter(|now| now.since(proposal.at) >= ADVANCE_LONG) {
                    self.paused_until = now.after(ADVANCE_PAUSE);
                }
                return Ok(());
            }
            Ok(Err(
                ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_),
            )) => {}
            Ok(Err(error)) => return Err(Stopped(error.to_string())),
            Err(_) => return Err(Stopped("a proposal was dropped".into())),
        }
        if self.settle().await {
            // Reopening the inbox makes all members resend their ops. Back off while proposals keep
            // being rejected.
            tokio::time::sleep((RETRY * (1 << self.refusals)).min(RETRY_MAX)).await;
            self.refusals = (self.refusals + 1).min(RETRY_DOUBLINGS_MAX);
            let Cluster { replica, inbox, outbox, .. } = self.cluster;
            self.next = NextEntry::default();
            replica.with_state(|state| inbox.open(&state.queue));
            outbox.restart();
        }
        Ok(())
    }

    /// Drains the proposals in flight after a rejection. They follow a gap in the op numbers, so
    /// the state machine ignores their ops. Once the last has completed, every accepted entry is
    /// applied. Returns false if this member no longer leads.
    async fn settle(&mut self) -> bool {
        self.is_advancing = false;
        while let Some(later) = self.in_flight.front_mut() {
            tokio::select! {
                _ = &mut later.result => drop(self.in_flight.pop_front()),
                _ = self.metrics.changed() => {
                    if !self.cluster.leads_as(self.leader) {
                        return false;
                    }
                }
            }
        }
        true
    }
}
