//! Connects clients to the replicated queue: submits their ops, and passes the outcomes to their connections.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use beanpole_protocol::trunk::Offer;
use beanpole_protocol::{CommandName, Reply, TubePattern};
use tokio::sync::Semaphore;

use super::admission::{Admission, PutVerdict};
use super::authenticator::Authenticator;
use super::clients::Clients;
use super::contacts::Contacts;
use super::counters::LocalCounters;
use super::facts::MemberFacts;
use super::handshakes::Handshakes;
use super::lists::Lists;
use super::old_clients::OldClients;
use super::reads::ReadContext;
use super::recorder::Recorder;
use super::slices::Slices;
use super::slots::Slots;
use super::views::Views;
use crate::access::Names;
use beanpole_datadir::SharedState;
use beanpole_finished::Position;
use beanpole_metrics::Cause;
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::{
    Action, ConnectionNumber, CredentialBook, Deletion, LogicalTime, Op, Outcome, Queue, SessionId,
};
use beanpole_raft::{
    Administration, Lease, LeaseState, Opened, Outbox, OwnIncarnation, ReadId, ReadRequests, Scope,
    SessionHost, Signature,
};
use beanpole_system::memory::{Memory, return_unused};

/// After this many consecutive crashes, each within a minute of the start, the server assumes that it ran out of
/// memory, and refuses puts until enough is free.
const SHORT_LIVES_MAX: u32 = 3;

/// A crash loop counts as over when the server has served for this long.
const CRASH_LOOP_NOTICE: Duration = Duration::from_secs(60);

/// How often it then checks the free memory.
const RECOVERY_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// An upper bound for the disk space that a put takes besides two copies of its body, bytes.
const PUT_OVERHEAD_BYTES_MAX: u64 = 8 << 10;

/// A put waits this long for its disk space to be allocated.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(10);

/// What all connections of a member share.
pub(crate) struct ServerContext {
    incarnation: Arc<OwnIncarnation>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) facts: MemberFacts,
    pub(crate) memory: Arc<Memory>,
    /// Decides which puts are accepted.
    pub(crate) admission: Admission,
    outbox: Arc<Outbox>,
    reads: Arc<ReadRequests>,
    state: Weak<SharedState>,
    /// The counters that are local to this member, and not replicated.
    pub(crate) local: LocalCounters,
    /// The permits for lists of tubes.
    pub(crate) lists: Arc<Lists>,
    /// The file descriptors for clients.
    pub(crate) slots: Arc<Slots>,
    /// The connections that wait for a TLS handshake at the client port.
    pub(crate) handshakes: Handshakes,
    /// The same at the member port, so that a crowd of clients does not lock out operators.
    pub(crate) operator_handshakes: Handshakes,
    /// The time of the thread that connections get.
    pub(crate) slices: Arc<Slices>,
    /// One large body is hashed at a time, because the memory budget does not count it.
    pub(crate) hashing: Arc<Semaphore>,
    /// `None`: clients need no authentication, and may do everything.
    pub(crate) authenticator: Option<Authenticator>,
    /// The registry of connections, which also accounts for their memory.
    pub(crate) clients: Clients,
    /// What trunks are told about the cluster.
    pub(crate) views: Views,
    pub(crate) old_clients: OldClients,
    /// The hosts that have connected.
    pub(crate) contacts: Contacts,
    /// Finished jobs and graphs.
    pub(crate) recorder: Recorder,
    draining: AtomicBool,
    awaits_peers: AtomicBool,
    /// Puts are refused after crashes, until there is enough free memory.
    recovering: AtomicBool,
    /// The uptime at which it began to serve, if that followed a crash loop.
    served_after_crashes: OnceLock<Duration>,
    /// The ports are closed. One that cannot be closed ends its new connections at once.
    turns_away: AtomicBool,
    stopping: AtomicBool,
    entry_time: AtomicU64,
}

impl ServerContext {
    /// A context without connections.
    pub(crate) fn new(
        opened: &Opened,
        facts: MemberFacts,
        memory: Arc<Memory>,
        slots: Arc<Slots>,
        names: Option<Arc<Names>>,
        recorder: Recorder,
    ) -> Self {
        Self {
            incarnation: opened.incarnation(),
            lease: opened.lease(),
            admission: Admission::new(Arc::clone(&memory)),
            lists: Lists::new(Arc::clone(&memory)),
            slots,
            handshakes: Handshakes::new(opened.crowding(), opened.lease()),
            operator_handshakes: Handshakes::new(opened.crowding(), opened.lease()),
            slices: Slices::new(),
            hashing: Arc::new(Semaphore::new(1)),
            authenticator: names.map(Authenticator::new),
            clients: Clients::new(Arc::clone(&memory), u64::from(facts.settings.job_size_max)),
            memory,
            facts,
            outbox: opened.outbox(),
            reads: opened.reads(),
            state: opened.state(),
            local: LocalCounters::new(),
            views: Views::default(),
            old_clients: OldClients::default(),
            contacts: Contacts::default(),
            recorder,
            draining: AtomicBool::new(false),
            awaits_peers: AtomicBool::new(false),
            recovering: AtomicBool::new(false),
            served_after_crashes: OnceLock::new(),
            turns_away: AtomicBool::new(true),
            stopping: AtomicBool::new(false),
            entry_time: AtomicU64::new(0),
        }
    }

    /// The largest body of a put, bytes.
    pub(crate) fn job_size_max(&self) -> u32 {
        self.facts.settings.job_size_max
    }

    /// The id of this member.
    pub(crate) fn member(&self) -> u64 {
        self.incarnation.member().0
    }

    /// Reads the local queue without asking the leader. It may be stale, so the result is only a hint.
    /// Returns `None` while an entry is being applied.
    pub(crate) fn try_read_local<R>(&self, read: impl FnOnce(&Queue) -> Option<R>) -> Option<R> {
        read(&self.state.upgrade()?.try_lock()?.queue)
    }

    /// Like [`Self::try_read_local`], but only if this member may send another early op.
    pub(crate) fn if_early<R>(&self, read: impl FnOnce(&Queue) -> Option<R>) -> Option<R> {
        self.try_read_local(|queue| self.accepts_early_ops(queue).then(|| read(queue))?)
    }

    fn accepts_early_ops(&self, queue: &Queue) -> bool {
        !self.is_stopping()
            && queue.accepts_early_ops(self.outbox.early_ops() as u64)
            && !self.facts.storage.refuses_tubes()
    }

    /// Whether a command would make the state outgrow a full disk, although it adds no job.
    pub(crate) fn lacks_space_for(&self, action: &Action) -> bool {
        let storage = &self.facts.storage;
        match action {
            Action::Use { tube } | Action::Watch { tube } if storage.refuses_tubes() => {
                self.try_read_local(|queue| Some(!queue.has_tube(tube))).unwrap_or(false)
            }
            _ => action.keeps_jobs() && storage.refuses_recalls(),
        }
    }

    /// Keeps [`Self::views`] up to date. Never completes.
    pub(crate) async fn follow_cluster(self: Arc<Self>, member: Administration) {
        let all = vec![TubePattern::new("*").expect("it is a pattern")];
        loop {
            let (usable, workable) = (all.clone(), all.clone());
            let mut offer = Offer { usable, workable, accepts_notes: true, ..Offer::default() };
            offer.refuses_puts = self.refuses_puts();
            if let Some(term) = member.leading_term().filter(|_| !self.is_stopping()) {
                offer.term = term;
                offer.has_room = !offer.refuses_puts && self.clients.invites_channels();
                offer.epoch = self.state.upgrade().and_then(|state| {
                    let queue = &state.lock().queue;
                    queue.session_epoch().filter(|_| self.accepts_early_ops(queue))
                });
            }
            self.views.update(member.view(), offer);
            member.next_round().await;
        }
    }

    /// The connections and channels whose sessions hold overdue jobs.
    pub(super) fn holders_of_overdue_jobs(&self) -> BTreeSet<ConnectionNumber> {
        let Some(state) = self.state.upgrade() else { return BTreeSet::new() };
        let queue = &state.lock().queue;
        if queue.overdue_jobs() == 0 {
            return BTreeSet::new();
        }
        self.clients.select(|number| queue.holds_overdue(self.session(*number)))
    }

    /// The time of the entry that is being applied, during which the queue cannot be read.
    pub(crate) fn entry_time(&self) -> LogicalTime {
        LogicalTime(self.entry_time.load(Ordering::Relaxed))
    }

    /// Submits an op for replication.
    pub(crate) fn submit(&self, op: Op) {
        self.outbox.push(op);
    }

    /// Submits `ops` in their order.
    pub(crate) fn submit_all(&self, ops: impl IntoIterator<Item = Op>) {
        ops.into_iter().for_each(|op| self.submit(op));
    }

    /// Requests a read index from the leader for the reads of `connection`.
    pub(crate) fn want_read(&self, connection: ConnectionNumber, (ask, scope): (ReadId, Scope)) {
        self.reads.push(connection, ask, scope);
    }

    /// Whether this member has a valid lease, so that clients may be answered.
    pub(crate) fn may_answer(&self) -> bool {
        self.lease.state() == LeaseState::Valid
    }

    /// Whether the server is stopping.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Accepts no more commands. Completes when all earlier ones are answered and all connections closed.
    pub(crate) async fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.clients.emptied().await;
    }

    /// Decides whether to accept a put with a body of `body_bytes` that has waited for `waited`.
    pub(crate) fn admit_put(&self, body_bytes: usize, waited: Duration) -> PutVerdict {
        if self.is_draining() {
            self.local.refusals.report(Cause::Draining, Some(CommandName::Put), None);
            return PutVerdict::Refused(Reply::Draining);
        }
        if waited < SPACE_WAIT_MAX && self.facts.storage.awaits_space(&[body_bytes as u64]) {
            return PutVerdict::TooEarly;
        }
        match self.admission.admit_put(body_bytes, waited) {
            PutVerdict::Admitted if !self.has_disk_for(body_bytes) => {
                self.admission.refuse_for_disk(self.uptime(), &self.facts.storage);
                PutVerdict::Refused(Reply::OutOfMemory)
            }
            // Eviction needs disk space too, so waiting would not help.
            PutVerdict::Waits if !self.facts.storage.has_room() => {
                self.admission.refuse_for_disk(self.uptime(), &self.facts.storage);
                PutVerdict::Refused(Reply::OutOfMemory)
            }
            PutVerdict::Refused(reply) => {
                self.admission.refuse_for_memory(self.uptime());
                PutVerdict::Refused(reply)
            }
            verdict => verdict,
        }
    }

    /// Whether agents and balancers should send puts to another member.
    fn refuses_puts(&self) -> bool {
        // Puts seldom use up a disk to the last byte: they stop at a remainder that is too small for them.
        let needed = 2 * u64::from(self.job_size_max()) + PUT_OVERHEAD_BYTES_MAX;
        let lacks_disk = self.facts.storage.left_bytes().is_some_and(|left| left < needed);
        self.is_draining() || lacks_disk || self.admission.has_given_up()
    }

    fn has_disk_for(&self, body_bytes: usize) -> bool {
        self.facts.storage.admits(&[body_bytes as u64]) || planted::is(Bug::FullDiskIgnored)
    }

    /// Wakes the connections that wait whenever memory is freed, and returns what none needs. Never completes.
    pub(crate) async fn admit(self: Arc<Self>) {
        tokio::select! {
            biased;
            () = self.admission.run(&self.facts) => {}
            never = self.memory.transit.follow() => match never {},
            never = return_unused(|| self.memory.used()) => match never {},
        }
    }

    /// How long the process has been running.
    pub(crate) fn uptime(&self) -> Duration {
        self.facts.uptime()
    }

    /// Sets whether new connections are closed.
    pub(crate) fn turn_away(&self, turns_away: bool) {
        self.turns_away.store(turns_away, Ordering::Relaxed);
    }

    /// Refuses all further puts.
    pub(crate) fn drain(&self) {
        tracing::info!("draining: new jobs are refused");
        self.draining.store(true, Ordering::Relaxed);
    }

    /// Whether puts are refused on request, or because of a crash loop.
    pub(crate) fn is_draining(&self) -> bool {
        [&self.draining, &self.recovering, &self.awaits_peers]
            .iter()
            .any(|it| it.load(Ordering::Relaxed))
    }

    /// Whether new jobs could be lost to another restored peer.
    pub(crate) fn awaits_peers(&self) -> bool {
        self.awaits_peers.load(Ordering::Relaxed)
    }

    /// Refuses puts while a restored, declared member `is_alone`.
    pub(crate) fn await_peers(&self, is_alone: bool) {
        self.awaits_peers.store(is_alone, Ordering::Relaxed);
    }

    /// Starts refusing puts if `short_lives` indicates a crash loop and jobs use much memory. If it returns true, the
    /// caller must run [`Self::recover`].
    pub(crate) fn recovers(&self, short_lives: u32) -> bool {
        let is_crash_loop = short_lives >= SHORT_LIVES_MAX;
        if is_crash_loop {
            self.served_after_crashes.get_or_init(|| self.uptime());
        }
        let recovers = is_crash_loop && !self.memory.is_roomy();
        if recovers {
            tracing::warn!(
                target: "beanpole",
                short_lives,
                "crash loop with high memory use (recent runs all lasted under a minute): puts \
                 get DRAINING until half of the job memory is free"
            );
            self.recovering.store(true, Ordering::Relaxed);
            self.memory.set_careful(true);
        }
        recovers
    }

    /// Whether the last runs have all crashed soon, and this one is still young or refuses puts because of that.
    pub(crate) fn is_in_crash_loop(&self) -> bool {
        let is_young = |since: &Duration| self.uptime() < *since + CRASH_LOOP_NOTICE;
        self.served_after_crashes.get().is_some_and(is_young)
            || self.recovering.load(Ordering::Relaxed)
    }

    /// Waits until there is enough free memory, and then accepts puts again.
    pub(crate) async fn recover(self: Arc<Self>) {
        while !self.memory.is_roomy() {
            tokio::time::sleep(RECOVERY_CHECK_INTERVAL).await;
        }
        self.memory.set_careful(false);
        self.recovering.store(false, Ordering::Relaxed);
        tracing::info!(target: "beanpole", "memory is available: accepting jobs again");
    }

    /// Sends the op that ends a session, if it needs one.
    pub(crate) fn end_session(&self, op: Option<Op>) {
        self.submit_all(op.filter(|_| !planted::is(Bug::CloseForgotten)));
    }

    /// The id of a connection's session in the queue.
    pub(crate) fn session(&self, connection: ConnectionNumber) -> SessionId {
        let Signature { member, incarnation } = self.incarnation.signature();
        SessionId { member, incarnation, connection }
    }

    /// The context for answering the reads of a connection.
    pub(crate) fn read_context(
        &self,
        number: ConnectionNumber,
        now: LogicalTime,
    ) -> ReadContext<'_> {
        let session = self.session(number);
        let draining = self.is_draining();
        let Self { local, facts, lists, .. } = self;
        ReadContext { session, tubes: None, now, local, facts, draining, lists }
    }
}

impl SessionHost for ServerContext {
    fn before_op(&self, queue: &Queue, now: LogicalTime, number: ConnectionNumber) {
        if let Some(client) = self.clients.find(number) {
            client.before_op(queue, &self.read_context(number, now));
        }
    }

    fn outcome(&self, number: ConnectionNumber, outcome: Outcome) {
        let Some(client) = self.clients.find(number) else { return };
        if client.outcome(number, outcome) {
            self.clients.touch(client);
        }
    }

    fn sequenced(&self, number: ConnectionNumber) {
        let Some(client) = self.clients.find(number) else { return };
        if client.sequenced(number) {
            self.clients.touch(client);
        }
    }

    fn answer_reads(&self, queue: &Queue, now: LogicalTime, asked: (ConnectionNumber, ReadId)) {
        let (number, ask) = asked;
        let Some(client) = self.clients.find(number) else { return };
        if client.answer_reads(queue, &self.read_context(number, now), ask) {
            self.clients.touch(client);
        }
    }

    fn applying(&self, index: u64, at: LogicalTime, epoch_ms: i64) {
        self.entry_time.store(at.0, Ordering::Relaxed);
        self.recorder.ring.lock().enter(Position::new(index, at.0, epoch_ms));
    }

    fn deleted(&self, job: &Deletion<'_>) {
        self.recorder.add(job);
    }

    fn skipped_to(&self, index: u64, at: LogicalTime, epoch_ms: i64) {
        self.recorder.ring.lock().skip_to(Position::new(index, at.0, epoch_ms));
    }

    fn credentials_logged(&self, book: &Arc<CredentialBook>) {
        self.authenticator.iter().for_each(|authenticator| authenticator.names.follow(book));
    }

    fn send_replies(&self) {
        if self.may_answer() {
            self.clients.flush();
        }
    }

    fn lease_changed(&self) {
        self.send_replies();
        self.clients.wake();
    }

    fn close_all(&self) {
        self.clients.cut();
    }

    fn turns_away(&self) -> bool {
        self.incarnation.is_over() || self.turns_away.load(Ordering::Relaxed)
    }

    fn connections_served(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(self.slices.all_served())
    }
}
