//! This member's copy of the queue: applies entries and passes the outcomes of its own clients' ops
//! to the [`SessionHost`].

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::encoding;
use super::failures::Failures;
use super::log_store::LogStore;
use super::observer::{JobTimes, STEP_LIMIT, Sessions};
use super::operated::Operated;
use super::session_host::{ReadId, SessionHost};
use super::types::{Entry, Payload};
use super::wall_times::WallTimes;
use beanpole_coordination::awaited_commits::AwaitedCommits;
use beanpole_coordination::clock::LogicalClock;
use beanpole_coordination::ends::End;
use beanpole_coordination::incarnation::{OwnIncarnation, Signature};
use beanpole_coordination::outbox::Outbox;
use beanpole_datadir::codec;
use beanpole_datadir::snapshot::LoadedSnapshot;
use beanpole_datadir::{SharedState, State, WaitBudget};
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::{
    Action, Batch, ConnectionNumber, Incarnation, LogicalTime, MemberId, MemberStatus, Op,
    OperatorAction, Part, Queue,
};
use beanpole_system::busy_time::BusyTime;
use beanpole_system::clock::since_boot;
use beanpole_system::memory::Memory;
use beanpole_system::task;
use beanpole_wal::wal::EntryId;

/// The deadline if the queue needs another entry at once, for work that was too long for one.
const DEADLINE_NOW: u64 = 0;

/// The deadline if no timer runs.
const DEADLINE_NEVER: u64 = u64::MAX;

/// The most entries whose digests are kept, to compare them with those of other members.
const DIGESTS_MAX: usize = 4096;

/// Under load, a member tells the digests of entries whose index is a multiple of this.
pub(super) const DIGEST_TOLD_EVERY: u64 = 64;

/// The pause after [`STEP_LIMIT`]. With a mere yield, a heartbeat or a command would wait for another step at each task on
/// its way.
const STEP_PAUSE: Duration = Duration::from_millis(1);

/// The time between two checks whether a member that has fallen behind has memory again.
const FULL_PAUSE: Duration = Duration::from_millis(100);

/// What applying an entry has cost.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EntryCost {
    /// See [`State::applied_ops`].
    pub(super) ops: u64,
    /// The bytes of the bodies in the replies.
    pub(super) replied_bytes: u64,
}

pub(super) struct Replica {
    incarnation: Arc<OwnIncarnation>,
    clock: Arc<LogicalClock>,
    pub(super) log: LogStore,
    outbox: Arc<Outbox>,
    pub(super) host: Arc<dyn SessionHost>,
    state: Arc<SharedState>,
    /// When the next timer is due, nanoseconds of logical time.
    deadline: AtomicU64,
    /// See [`Queue::holds_timers`].
    holds_timers: AtomicBool,
    /// Logical time of the last entry.
    entry_at: AtomicU64,
    /// The term of that entry, or that of the checkpoint if no entry has followed it.
    entry_term: AtomicU64,
    applied_index: AtomicU64,
    applied_more: Notify,
    /// The time of consecutive entries, which openraft may deliver in one call or in many.
    applying: Mutex<BusyTime>,
    /// Where clients wait for entries that are applied here.
    pub(super) awaited: Arc<AwaitedCommits>,
    pub(super) job_times: JobTimes,
    wall_times: Mutex<WallTimes>,
    /// The failures of jobs, without those that a start applies again.
    pub(super) failures: Failures,
    /// Where the outcomes of an operator's changes are awaited.
    pub(super) operated: Operated,
    /// The index and the running digest of the last entries, oldest first.
    digests: Mutex<VecDeque<(u64, u64)>>,
}

impl Replica {
    pub(super) fn new(
        incarnation: Arc<OwnIncarnation>,
        clock: Arc<LogicalClock>,
        log: LogStore,
        outbox: Arc<Outbox>,
        host: Arc<dyn SessionHost>,
        state: Arc<SharedState>,
    ) -> Self {
        let entry_term = state.lock().applied.map_or(0, |id| id.term);
        let (deadline, entry_at, applied_index) = {
            let state = state.lock();
            let applied_index = state.applied.map_or(0, |id| id.index);
            let (unread, host) = (applied_index + 1..log.last_index() + 1, Arc::clone(&host));
            let listener = Box::new(move |book: &_| host.credentials_logged(book));
            log.credentials().start(state.queue.credentials(), unread, listener);
            (deadline_of(&state.queue), state.queue.now().0, applied_index)
        };
        Self {
            wall_times: Mutex::new(WallTimes::new(clock.epoch_ms())),
            incarnation,
            clock,
            log,
            outbox,
            host,
            state,
            deadline: AtomicU64::new(deadline),
            holds_timers: AtomicBool::new(false),
            entry_at: AtomicU64::new(entry_at),
            entry_term: AtomicU64::new(entry_term),
            applied_index: AtomicU64::new(applied_index),
            applied_more: Notify::new(),
            applying: Mutex::default(),
            awaited: Arc::default(),
            job_times: JobTimes::new(),
            failures: Failures::default(),
            operated: Operated::default(),
            digests: Mutex::default(),
        }
    }

    /// Runs `work` on the state between two ops. It must be short, because applying waits.
    pub(super) fn with_state<R>(&self, work: impl FnOnce(&mut State) -> R) -> R {
        work(&mut self.state.lock())
    }

    /// The status of `member` in the applied state.
    pub(super) fn status_of(&self, member: u64) -> Option<MemberStatus> {
        self.with_state(|state| state.queue.member(MemberId(member)))
    }

    /// When the next entry is needed to move time forward; `None` if no timer runs. For a timer, at
    /// least `gap` after the last entry; for work that was too long for one entry, at once.
    pub(super) fn deadline(&self, gap: Duration) -> Option<LogicalTime> {
        match self.deadline.load(Ordering::Acquire) {
            DEADLINE_NEVER => None,
            DEADLINE_NOW => Some(LogicalTime(DEADLINE_NOW)),
            deadline => {
                let last = LogicalTime(self.entry_at.load(Ordering::Acquire));
                Some(LogicalTime(deadline).max(last.after(gap)))
            }
        }
    }

    pub(super) fn holds_timers(&self) -> bool {
        self.holds_timers.load(Ordering::Acquire)
    }

    fn follow_timers(&self, queue: &Queue) {
        self.deadline.store(deadline_of(queue), Ordering::Release);
        self.holds_timers.store(queue.holds_timers(), Ordering::Release);
    }

    /// The last term that can have started a timer. The time of an earlier term may be ahead, and would end it early.
    pub(super) fn timer_term(&self) -> u64 {
        self.entry_term.load(Ordering::Acquire)
    }

    pub(super) fn applied_index(&self) -> u64 {
        self.applied_index.load(Ordering::Acquire)
    }

    pub(super) async fn applied_to(&self, index: u64) {
        self.until(|| self.applied_index() >= index).await;
    }

    /// Completes when the log has opened this member's present incarnation.
    pub(super) async fn opened(&self) {
        self.until(|| self.is_open()).await;
    }

    /// Completes when `condition` is true. It is checked after new entries.
    pub(super) async fn until(&self, condition: impl Fn() -> bool) {
        loop {
            let more = self.applied_more.notified();
            if condition() {
                return;
            }
            more.await;
        }
    }

    /// Completes when `ends` are applied, or after `limit`: if the log has stopped, a slightly old
    /// answer to a read is better than none.
    pub(super) async fn settled(&self, ends: &[End], limit: Duration) {
        if ends.is_empty() {
            return;
        }
        let all = || self.with_state(|state| ends.iter().all(|end| end.is_settled(&state.queue)));
        drop(tokio::time::timeout(limit, self.until(all)).await);
    }

    /// Completes when this member's ops are applied, except for early ones, or after `limit`.
    pub(super) async fn own_ops_committed(&self, limit: Duration) {
        drop(tokio::time::timeout(limit, self.until(|| !self.outbox.awaits_commit())).await);
    }

    /// True if the log has opened this member's present incarnation.
    pub(super) fn is_open(&self) -> bool {
        self.with_state(|state| self.is_open_in(&state.queue))
    }

    fn is_open_in(&self, queue: &Queue) -> bool {
        if !self.outbox.is_open() {
            return false;
        }
        let Signature { member, incarnation } = self.incarnation.signature();
        queue.member(member).is_some_and(|status| status.incarnation == incarnation)
    }

    /// Lets the ops of this incarnation go, once everything committed before it is applied.
    ///
    /// # Errors
    ///
    /// The last incarnation that the log knows, when another one is needed: this one is over, or its number was
    /// used before. The data directory may be a copy from a backup, and under a number that was used, new ops
    /// would be taken for repeats.
    pub(super) fn claim_incarnation(&self) -> Result<(), Incarnation> {
        let Signature { member, incarnation } = self.incarnation.signature();
        let known = self.status_of(member.0).map(|it| it.incarnation).unwrap_or_default();
        let is_new = self.outbox.is_open() || known < incarnation;
        if self.incarnation.is_over() || !is_new {
            return Err(known);
        }
        self.outbox.open();
        Ok(())
    }

    /// Begins the next incarnation, whose number is durable.
    pub(super) fn begin_incarnation(&self, incarnation: Incarnation) {
        self.host.close_all();
        self.incarnation.begin(incarnation);
        self.outbox.begin_incarnation();
    }

    /// An entry and the running digest after it, for the leader to compare. That is the last entry
    /// applied if it was so at the last ping too (`last_told`). Else it is one at a multiple of
    /// [`DIGEST_TOLD_EVERY`]: under load, no two members would ever tell the digest of the same
    /// entry otherwise.
    pub(super) fn digest_to_tell(&self, last_told: u64) -> (u64, u64) {
        let (applied, chain) =
            self.with_state(|state| (self.applied_index(), state.applied_digest()));
        let shared = applied - applied % DIGEST_TOLD_EVERY;
        match applied == last_told {
            true => (applied, chain),
            false => self.digest_at(shared).map_or((applied, chain), |chain| (shared, chain)),
        }
    }

    /// The running digest after the entry `index`, if it is still kept.
    pub(super) fn digest_at(&self, index: u64) -> Option<u64> {
        let digests = self.digests.lock();
        let place = digests.binary_search_by_key(&index, |(at, _)| *at).ok()?;
        Some(digests[place].1)
    }

    pub(super) fn member(&self) -> MemberId {
        self.incarnation.member()
    }

    /// Answers this member's early ops up to `last`, which the leader has sequenced.
    pub(super) fn sequenced(&self, last: End) {
        self.outbox.sequenced(last).into_iter().for_each(|it| self.host.sequenced(it));
        self.host.send_replies();
    }

    /// Answers the reads of `connections`: the leader has confirmed that the state is up to date.
    pub(super) async fn answer_reads(&self, connections: &[(ConnectionNumber, ReadId)]) {
        let mut connections = connections.iter();
        while connections.len() > 0 {
            self.state.read_turn().await;
            self.with_state(|State { queue, .. }| {
                let now = self.clock.now().max(queue.now());
                let end = since_boot() + STEP_LIMIT;
                while !queue.is_read_budget_spent()
                    && since_boot() < end
                    && let Some(asked) = connections.next()
                {
                    self.host.answer_reads(queue, now, *asked);
                }
            });
            self.host.send_replies();
            if connections.len() > 0 {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Waits for memory before an entry brings jobs into it, while older jobs are written to
    /// disk. An entry cannot be refused, and without this wait jobs could exceed the memory: on a
    /// member with a slow disk, and during the replay at a start.
    pub(super) async fn wait_for_memory(&self, entry: &Entry, budget: &mut WaitBudget) {
        if !self.memory().is_overfull() {
            return *budget = WaitBudget::default();
        }
        let Payload::Normal(command) = &entry.payload else { return };
        let recalls = self.with_state(|state| state.queue.may_recall(command.batch()));
        if !recalls && !has_puts(command.batch()) {
            return;
        }
        while let Some(pause) = budget.pause(&self.state) {
            self.host.send_replies();
            tokio::time::sleep(pause).await;
        }
        if recalls && self.state.cannot_evict() && self.must_fall_behind() {
            tracing::error!(target: "beanpole", "the disk and the memory are full, so this member falls behind its log. Free disk space");
            self.applied_all();
            while self.must_fall_behind() {
                tokio::time::sleep(FULL_PAUSE).await;
            }
        }
    }

    /// Whether more jobs would get the process killed, and nobody else waits for this member. It cannot refuse what another
    /// member has accepted, nor the timers that fired while it was away or had space.
    fn must_fall_behind(&self) -> bool {
        let is_alone = || self.with_state(|state| state.membership.addresses.len() <= 1);
        let may_wait = self.log.follows_another(self.member().0) || !self.is_open() && is_alone();
        self.memory().is_overfull() && may_wait && self.memory().is_nearly_gone()
    }

    /// The memory budget and its use.
    pub(super) fn memory(&self) -> &Memory {
        self.state.memory()
    }

    /// Notifies all that wait for applied entries: there are no more entries for now.
    pub(super) fn applied_all(&self) {
        self.applied_more.notify_waiters();
        self.host.send_replies();
        self.outbox.wake();
        self.memory().tell_freed();
    }

    /// True if applying has kept other tasks from running for [`STEP_LIMIT`].
    pub(super) fn must_give_way(&self) -> bool {
        self.applying.lock().used() >= STEP_LIMIT
    }

    /// Sends the replies so far, and lets other tasks run.
    pub(super) async fn give_way(&self) {
        self.applied_all();
        tokio::task::yield_now().await;
        if self.must_give_way() {
            tokio::time::sleep(STEP_PAUSE).await;
        }
        *self.applying.lock() = BusyTime::default();
    }

    /// Applies an entry. Other tasks run meanwhile only if it takes long.
    pub(super) async fn apply_entry(&self, entry: &Entry) -> EntryCost {
        let mut cost = EntryCost::default();
        if self.apply_and_evict(entry, &mut cost).await {
            return cost;
        }
        loop {
            self.give_way().await;
            self.state.read_turn().await;
            if self.apply_and_evict(entry, &mut cost).await {
                break;
            }
        }
        self.applied_all();
        self.state.entry_finished().await;
        cost
    }

    /// Takes one step of an entry, and evicts jobs if too many are hot then. Returns true if the entry is complete.
    async fn apply_and_evict(&self, entry: &Entry, cost: &mut EntryCost) -> bool {
        let is_complete = self.apply_step(entry, cost);
        // An eviction can take longer than a step, and clients must not wait for both in a row.
        if self.must_give_way() {
            self.give_way().await;
        }
        let began = since_boot();
        self.memory().hot.set(self.with_state(State::evict));
        self.applying.lock().charge(began, since_boot());
        is_complete
    }

    /// Applies an entry until the read budget is spent, or for [`STEP_LIMIT`]. Returns true if it is complete.
    fn apply_step(&self, entry: &Entry, cost: &mut EntryCost) -> bool {
        let (mut state, id) = (self.state.lock(), encoding::entry_id(&entry.log_id));
        match &entry.payload {
            Payload::Blank if planted::is(Bug::HoldsForgotten) => state.queue.forget_reservations(),
            Payload::Blank => {}
            Payload::Membership(membership) => {
                state.membership = encoding::plain_membership(Some(&entry.log_id), membership);
            }
            Payload::Normal(command) => {
                if !self.apply_batch(&mut state, id, command.batch(), cost) {
                    return false;
                }
                self.entry_at.store(state.queue.now().0, Ordering::Release);
                self.entry_term.store(id.term, Ordering::Release);
                self.follow_timers(&state.queue);
            }
        }
        state.applied = Some(id);
        self.remember_digest(id.index, state.queue.running_digest());
        self.applied_index.store(id.index, Ordering::Release);
        self.log.applied(id.index);
        self.log.credentials().applied(id.index, state.queue.credentials());
        true
    }

    /// Like [`Self::apply_step`], for the queue and for those who follow this member's ops.
    fn apply_batch(
        &self,
        state: &mut State,
        EntryId { term, index, .. }: EntryId,
        batch: &Batch,
        cost: &mut EntryCost,
    ) -> bool {
        let signature = self.incarnation.signature();
        let (mut wall_times, at) = (self.wall_times.lock(), batch.now.max(state.queue.now()));
        if term == self.log.term() {
            wall_times.measure(term, at, self.clock.epoch_ms());
        }
        self.host.applying(index, at, wall_times.epoch_ms);
        let mut observer = Sessions {
            signature,
            now: self.clock.now().max(batch.now),
            wall_times: &wall_times,
            host: self.host.as_ref(),
            job_times: self.outbox.is_open().then_some(&self.job_times),
            failures: &self.failures,
            operated: &self.operated,
            body_bytes: 0,
            others: Vec::new(),
            has_applied: false,
            began: since_boot(),
        };
        let ops_before = state.applied_ops;
        let is_complete = state.apply_step(index, batch, &mut observer);
        self.host.applied(&state.queue);
        for member in &observer.others {
            self.awaited.note(member.0, index);
        }
        cost.ops += state.applied_ops - ops_before;
        cost.replied_bytes += observer.body_bytes;
        // Puts that are admitted before the eviction must see the new jobs.
        self.memory().hot.set(state.queue.hot_bytes() + state.queue.table_bytes());
        self.applying.lock().charge(observer.began, since_boot());
        if let Some(status) = state.queue.member(signature.member) {
            self.outbox.applied(status.incarnation, status.last);
            let is_ended = status.is_over && status.incarnation == signature.incarnation;
            // The cluster took this member for dead, or has removed it.
            if is_ended && self.end_incarnation() {
                tracing::warn!("the cluster declared this member dead: closing client connections");
            }
        }
        is_complete
    }

    fn remember_digest(&self, index: u64, chain: u64) {
        let mut digests = self.digests.lock();
        if digests.len() >= DIGESTS_MAX {
            digests.pop_front();
        }
        digests.push_back((index, chain));
    }

    /// Replaces the state with a received snapshot. That is a swap, because everything else was
    /// done when it was received.
    pub(super) fn install(
        &self,
        meta: codec::SnapshotMeta,
        loaded: Box<LoadedSnapshot>,
    ) -> io::Result<()> {
        let applied = meta.applied;
        let mut state = self.state.lock();
        if Some(applied) <= state.applied {
            return Err(refuse(format!("entry {} is applied already", applied.index)));
        }
        let was_open = self.is_open_in(&state.queue);
        let replaced = state.install(meta, *loaded);
        self.clock.follow_entry(applied.term, state.queue.now());
        self.clock.raise(state.queue.now());
        self.host.skipped_to(applied.index, state.queue.now(), self.clock.epoch_ms());
        self.follow_timers(&state.queue);
        self.entry_at.store(state.queue.now().0, Ordering::Release);
        self.entry_term.store(applied.term, Ordering::Release);
        self.applied_index.store(applied.index, Ordering::Release);
        self.log.applied(applied.index);
        self.log.credentials().installed(applied.index, state.queue.credentials());
        self.digests.lock().clear();
        if was_open || self.is_open_in(&state.queue) {
            tracing::warn!(
                applied = state.applied.map(|id| id.index),
                installed = state.snapshot_installed,
                "a snapshot replaced the local state: closing client connections"
            );
            // The outcomes of this incarnation's ops will never be seen here.
            self.end_incarnation();
        }
        drop(state);
        self.applied_more.notify_waiters();
        // Dropping a large state takes a while.
        drop(task::blocking(move || drop(replaced)));
        Ok(())
    }

    /// Ends the present incarnation and closes the clients. `cluster/liveness/incarnations` begins
    /// the next one. Returns false if it had ended already.
    fn end_incarnation(&self) -> bool {
        let ends = self.incarnation.end();
        if ends {
            self.host.close_all();
        }
        ends
    }
}

/// The error for a snapshot that openraft must not install.
pub(super) fn refuse(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, format!("no snapshot to install: {why}"))
}

fn deadline_of(queue: &Queue) -> u64 {
    if queue.work_pending() {
        return DEADLINE_NOW;
    }
    queue.next_deadline().map_or(DEADLINE_NEVER, |deadline| deadline.0)
}

/// True if the entry brings jobs into memory.
fn has_puts(batch: &Batch) -> bool {
    let is_put = |op: &Op| matches!(op.action, Action::Put { .. });
    batch.parts.iter().any(|part| match part {
        Part::Ops { ops, .. } => ops.iter().any(is_put),
        Part::Operator { action, .. }
        | Part::OperatorIf { action, .. }
        | Part::OperatorBy { action, .. } => !matches!(
            action,
            OperatorAction::Delete { .. }
                | OperatorAction::Pause { .. }
                | OperatorAction::PauseNew { .. }
        ),
        _ => false,
    })
}
