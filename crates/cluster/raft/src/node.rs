//! Starts and stops a member.
//!
//! There are two steps, because the server needs the outbox before entries are applied, and
//! applying entries needs the server as the [`SessionHost`]. [`Opened`] has read the data
//! directory; [`Node`] runs.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver as _;
use openraft::{BasicNode, Config, Raft, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::{JoinError, JoinHandle};

use super::cluster::{Administration, Cluster, Network, Starting};
use super::log_store::LogStore;
use super::proposer::Stopped;
use super::reads::ReadRequests;
use super::replica::Replica;
use super::replicated_log::ReplicatedLog;
use super::session_host::SessionHost;
use super::state_machine::StateMachine;
use super::types::TypeConfig;
use beanpole_coordination::applied_indexes::AppliedIndexes;
use beanpole_coordination::clock::LogicalClock;
use beanpole_coordination::crowding::Crowding;
use beanpole_coordination::elections::Elections;
use beanpole_coordination::failure_detector::FailureDetector;
use beanpole_coordination::incarnation::{OwnIncarnation, Signature};
use beanpole_coordination::leadership::Leadership;
use beanpole_coordination::outbox::Outbox;
use beanpole_coordination::reachability::Reachability;
use beanpole_coordination::versions::{MemberInfo, VERSION};
use beanpole_coordination::{Lease, Timing};
use beanpole_datadir::{
    FIRST_MEMBER, OpenError, OpenOptions, Restart, StorageGauges, Store, Upkeep, codec,
};
use beanpole_link::{LinkPool, LocalIdentity, MemberPort, PoolLimits, Secret};
use beanpole_protocol::admin::{Problem, Setup};
use beanpole_queue::{Counters, Incarnation, MemberId};
use beanpole_system::clock::{Clock, since_boot};
use beanpole_system::memory::Memory;
use beanpole_system::task;
use beanpole_system::throttle::Throttle;
use beanpole_tls::Encryption;

/// How long a leader that shuts down waits for another to take over.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);

/// A process that crashes before this time may be in a crash loop.
const SHORT_LIFE: Duration = Duration::from_secs(60);

/// The member could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory could not be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// openraft refused to start.
    #[error("cannot start the Raft log: {0}")]
    Raft(String),
    /// The directory belongs to a member of a cluster, and there is no `[cluster]` table.
    #[error(
        "this directory belongs to member {member} of a cluster of {members}: start it with a \
         [cluster] table (--config). If `beanpole join` or `cluster create` wrote that file and it is lost, run \
         \"beanpole cluster invite\" on another member, and the printed command here"
    )]
    NeedsCluster {
        /// The number of that member.
        member: u64,
        /// The number of voters.
        members: usize,
    },
}

/// The options of the `[cluster]` table.
pub struct ClusterOptions {
    /// The port for other members.
    pub port: MemberPort,
    /// The address at which other members reach that port: HOST:PORT.
    pub address: String,
    /// Where this member's clients connect, shown to operators.
    pub client_address: String,
    /// The secret of the cluster.
    pub secret: Secret,
    /// The times of the cluster.
    pub timing: Timing,
}

impl StartError {
    /// True if the data directory is at fault: missing, locked, damaged or another member's.
    pub fn is_about_the_directory(&self) -> bool {
        matches!(self, Self::Open(error) if error.is_about_the_directory())
    }
}

/// A member that has read its data directory and does not run yet.
pub struct Opened {
    store: Store,
    upkeep: Upkeep,
    clock: Arc<LogicalClock>,
    incarnation: Arc<OwnIncarnation>,
    memory: Arc<Memory>,
    outbox: Arc<Outbox>,
    reads: Arc<ReadRequests>,
    lease: Arc<Lease>,
    crowding: Arc<Crowding>,
    meeting: Option<ClusterOptions>,
}

impl Opened {
    /// Opens the data directory, or an empty queue in memory. `meeting` is `None` without a
    /// `[cluster]` table.
    ///
    /// # Errors
    ///
    /// [`StartError`] says what is wrong with the directory; nothing was changed then.
    pub fn open(options: OpenOptions, meeting: Option<ClusterOptions>) -> Result<Self, StartError> {
        Self::of(Store::open(options.clone())?, options, meeting)
    }

    /// Like [`Self::open`], for a member that repairs damaged files with another member's, now and while it runs. It may
    /// wait for one for hours. Meanwhile it has locked the directory, and keeps `problems` up to date. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`Self::open`], if no member can help.
    pub fn open_and_repair(
        options: OpenOptions,
        meeting: ClusterOptions,
        restart: Arc<dyn Restart>,
        setup: Setup,
        problems: watch::Sender<Vec<Problem>>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let (port, secret) = (&meeting.port, &meeting.secret);
            let starting = Starting { port, secret, setup, problems: &problems };
            let opened = starting.open(&options, restart).await?;
            Self::of(opened, options, Some(meeting))
        })
    }

    fn of(
        (store, upkeep): (Store, Upkeep),
        options: OpenOptions,
        meeting: Option<ClusterOptions>,
    ) -> Result<Self, StartError> {
        let timing =
            meeting.as_ref().map_or_else(Timing::default, |meeting| meeting.timing.clone());
        let OpenOptions { clock, memory, .. } = options;
        let logical_clock = Arc::new(resume(&store, Arc::clone(&clock))?);
        let signature = Signature {
            member: MemberId(store.owner.member),
            incarnation: Incarnation(store.incarnation()),
        };
        let incarnation = Arc::new(OwnIncarnation::new(signature));
        let lease = Arc::new(Lease::new(clock, timing.lease));
        let outbox = Arc::new(Outbox::new(
            Arc::clone(&incarnation),
            Arc::clone(&lease),
            Arc::clone(&memory),
        ));
        let (clock, reads, crowding) = (logical_clock, Arc::default(), Arc::default());
        Ok(Self {
            store,
            upkeep,
            clock,
            incarnation,
            memory,
            outbox,
            reads,
            lease,
            crowding,
            meeting,
        })
    }

    /// The incarnation that signs this member's ops.
    pub fn incarnation(&self) -> Arc<OwnIncarnation> {
        Arc::clone(&self.incarnation)
    }

    /// The id of its cluster.
    pub fn cluster(&self) -> u128 {
        self.store.owner.cluster
    }

    /// Takes the ops of connections.
    pub fn outbox(&self) -> Arc<Outbox> {
        Arc::clone(&self.outbox)
    }

    /// Takes the read requests of connections.
    pub fn reads(&self) -> Arc<ReadRequests> {
        Arc::clone(&self.reads)
    }

    /// The applied state. It can lag behind the leader's, so it must not answer reads.
    pub fn state(&self) -> std::sync::Weak<beanpole_datadir::SharedState> {
        Arc::downgrade(&self.store.state)
    }

    /// Says whether clients may be answered.
    pub fn lease(&self) -> Arc<Lease> {
        Arc::clone(&self.lease)
    }

    /// Says how fast clients may be admitted.
    pub fn crowding(&self) -> Arc<Crowding> {
        Arc::clone(&self.crowding)
    }

    /// How many times in a row the process has crashed soon after its start.
    pub fn short_lives(&self) -> u32 {
        self.store.short_lives()
    }

    /// The cluster's time.
    pub fn clock(&self) -> Arc<LogicalClock> {
        Arc::clone(&self.clock)
    }

    /// The index of the last entry in its log, or 0.
    pub fn last_index(&self) -> u64 {
        self.store.log.last.map_or(0, |last| last.index)
    }

    /// The state of the disk.
    pub fn gauges(&self) -> StorageGauges {
        self.store.gauges.clone()
    }

    /// Starts the member. When this returns, it votes and applies entries; clients can be served
    /// after [`Node::ready`].
    ///
    /// # Errors
    ///
    /// [`StartError::Raft`] if openraft does not start, [`StartError::NeedsCluster`] if there are
    /// other members and no `[cluster]` table.
    pub fn start(self, host: Arc<dyn SessionHost>) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(self.launch(host))
    }

    fn replica(&self, log: &LogStore, host: &Arc<dyn SessionHost>) -> Replica {
        Replica::new(
            Arc::clone(&self.incarnation),
            Arc::clone(&self.clock),
            log.clone(),
            Arc::clone(&self.outbox),
            Arc::clone(host),
            Arc::clone(&self.store.state),
        )
    }

    async fn launch(self, host: Arc<dyn SessionHost>) -> Result<Node, StartError> {
        let log_bytes = self.memory.scarcity.scale(self.memory.log.limit);
        let log = LogStore::new(&self.store.log, Arc::clone(&self.clock), log_bytes);
        let replica = Arc::new(self.replica(&log, &host));
        let Self { store, clock, incarnation, outbox, lease, meeting, .. } = self;
        let member = incarnation.member().0;
        let (port, identity, address, timing, info) =
            identify(meeting, member, store.owner.cluster);
        let (identity, reachability) = (Arc::new(identity), Arc::new(Reachability::default()));
        let links = link_pool(&identity, &timing, Arc::clone(&reachability));
        let network = Network::new(&links, &clock, &log, &replica.awaited);
        let machine = StateMachine::new(Arc::clone(&replica));
        let raft = Raft::new(member, config(&timing)?, network.clone(), log.clone(), machine);
        let raft = raft.await.map_err(failed)?;
        begin(&raft, member, address.as_deref()).await.inspect_err(|_| store.undo_start())?;
        let elections =
            Elections::new(&timing, log.term(), log.follows_another(member), since_boot());
        let cluster = Arc::new(Cluster {
            inbox: Arc::default(),
            leadership: Leadership::default(),
            elections,
            want_campaign: Notify::new(),
            failure_detector: FailureDetector::new(&timing),
            applied_indexes: AppliedIndexes::default(),
            metrics: Mutex::new(raft.metrics()),
            bound: OnceLock::new(),
            processes: Mutex::default(),
            clone_warnings: Throttle::default(),
            others_window: Default::default(),
            rolled_back: Notify::new(),
            standing: Mutex::default(),
            want_catch_up: Notify::new(),
            want_beat: Notify::new(),
            pinging: Mutex::default(),
            ping_carried: Notify::new(),
            heartbeat_due: Default::default(),
            failure: Mutex::new(None),
            failed: Notify::new(),
            changing: tokio::sync::Mutex::default(),
            delegate: OnceLock::new(),
            repair: Default::default(),
            shortages: Default::default(),
            intake: Mutex::default(),
            complaints: Mutex::default(),
            snapshots_under_way: Arc::default(),
            known: Default::default(),
            identity,
            raft,
            replica,
            host,
            log,
            outbox,
            clock,
            incarnation,
            lease,
            crowding: self.crowding,
            reachability,
            rollbacks: Arc::clone(&network.rollbacks),
            links,
            timing,
            info,
            address,
            receiver: tokio::sync::Mutex::new(store.receiver()),
            store: Arc::new(store),
        });
        network.serve(&cluster);
        Ok(Node::run(cluster, port, self.reads, self.upkeep))
    }
}

fn link_pool(us: &Arc<LocalIdentity>, timing: &Timing, dialled: Arc<Reachability>) -> LinkPool {
    let limits = PoolLimits { dial: timing.dial_limit(), silence: timing.link_silence_max() };
    LinkPool::new(us, limits, move |member, is_refused| dialled.dialled(member, is_refused))
}

/// What a member needs to meet others. Without a `[cluster]` table, its secret is random, so that
/// nobody can connect.
fn identify(
    meeting: Option<ClusterOptions>,
    member: u64,
    cluster: u128,
) -> (Option<MemberPort>, LocalIdentity, Option<String>, Timing, MemberInfo) {
    let version = VERSION.to_owned();
    let Some(meeting) = meeting else {
        let encryption = Encryption::default();
        let identity = LocalIdentity { cluster, member, secret: Secret::random(), encryption };
        let info = MemberInfo { client_address: String::new(), version };
        return (None, identity, None, Timing::default(), info);
    };
    let encryption = meeting.port.encryption().clone();
    let identity = LocalIdentity { cluster, member, secret: meeting.secret, encryption };
    let info = MemberInfo { client_address: meeting.client_address, version };
    (Some(meeting.port), identity, Some(meeting.address), meeting.timing, info)
}

/// A member that runs.
pub struct Node {
    cluster: Arc<Cluster>,
    proposer: JoinHandle<Result<(), Stopped>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Node {
    fn run(
        cluster: Arc<Cluster>,
        port: Option<MemberPort>,
        reads: Arc<ReadRequests>,
        upkeep: Upkeep,
    ) -> Self {
        let upkeep = ReplicatedLog::keep(cluster.raft.clone(), cluster.log.clone(), upkeep);
        let mut tasks = cluster.run(port);
        tasks.push(task::spawn(serve_reads(Arc::clone(&cluster), reads)));
        tasks.push(task::spawn(note_long_life(Arc::clone(&cluster))));
        tasks.push(task::spawn(upkeep));
        let proposer = task::spawn(Arc::clone(&cluster).keep_proposing());
        Self { cluster, proposer, tasks }
    }

    /// Completes when clients can be served: everything acknowledged before is applied, the log has
    /// opened this member's incarnation, the level is at the floor or above, and the lease is valid. On a new server, the newest level
    /// is in force by then.
    pub fn ready(&self) -> impl Future<Output = ()> + use<> {
        let cluster = Arc::clone(&self.cluster);
        async move {
            cluster.replica.opened().await;
            cluster.floor_is_reached().await;
            let mut lease = cluster.lease.watch();
            let valid = lease.wait_for(|state| *state == super::LeaseState::Valid);
            valid.await.expect("`cluster` keeps the lease");
            cluster.level_is_settled().await;
        }
    }

    /// Carries out the requests of operators.
    pub fn administration(&self) -> Administration {
        Administration { cluster: Arc::clone(&self.cluster) }
    }

    /// Logs a warning if the limits of tubes, watches, reserved jobs and sessions do not fit into
    /// memory.
    pub fn warn_of_limits(&self) {
        self.cluster.warn_of_limits();
    }

    /// The counters of the queue.
    pub fn counters(&self) -> Counters {
        self.cluster.replica.with_state(|state| state.queue.counters())
    }

    /// Completes when the process has to end, and says why.
    pub async fn failed(&mut self) -> Ended {
        let tasks = futures_util::future::select_all(self.tasks.iter_mut());
        tokio::select! {
            reason = self.cluster.failed() => Ended::Expelled(reason),
            reason = log_failed(&mut self.proposer, tasks, &self.cluster.raft) => Ended::Log(reason),
        }
    }

    /// Completes when a repair needs a restart, and the others can do without this member.
    pub fn restart_due(&self) -> impl Future<Output = ()> + use<> {
        let cluster = Arc::clone(&self.cluster);
        async move { cluster.repair.restart_due.notified().await }
    }

    /// Hands over the lead to another voter.
    pub async fn hand_over(&self) {
        let handed = tokio::time::timeout(HAND_OVER_TIMEOUT, self.cluster.hand_over_any());
        if !handed.await.unwrap_or(false) {
            tracing::warn!(
                "leadership was not transferred before shutdown: the other members will elect a leader"
            );
        }
    }

    /// True if this member leads and there are other voters.
    pub fn leads_others(&self) -> bool {
        self.cluster.leads() && self.cluster.raft.voter_ids().count() > 1
    }

    /// Stops the member. Everything acknowledged is on disk; ops without an answer may be lost.
    pub async fn stop(self) {
        self.cluster.finish_repair_of_log().await;
        self.cluster.say_goodbye().await;
        self.abort_tasks();
        if let Err(error) = self.cluster.raft.shutdown().await {
            tracing::warn!(%error, "the log did not stop cleanly");
        }
        let store = Arc::clone(&self.cluster.store);
        let close = move || {
            // The process may exit before the aborted tasks have dropped their references to the log.
            store.log.wal.iter().for_each(|wal| wal.close());
            store.stopped();
        };
        drop(task::blocking(close).await);
    }

    fn abort_tasks(&self) {
        self.proposer.abort();
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.abort_tasks();
    }
}

async fn serve_reads(cluster: Arc<Cluster>, reads: Arc<ReadRequests>) {
    reads.run(&|scope| cluster.read_index(scope), &cluster.outbox, &cluster.replica).await;
}

/// Notes that this start was no crash loop once it has served for [`SHORT_LIFE`] without a halved hot share. Never
/// completes.
async fn note_long_life(cluster: Arc<Cluster>) {
    cluster.replica.opened().await;
    tokio::time::sleep(SHORT_LIFE).await;
    while cluster.replica.memory().scarcity.undo_halving() {
        tokio::time::sleep(SHORT_LIFE).await;
    }
    let store = Arc::clone(&cluster.store);
    drop(task::blocking(move || store.has_lasted()).await);
    std::future::pending().await
}

/// Logical time continued from the last anchor in the log, and never before the time in the state.
fn resume(store: &Store, clock: Arc<dyn Clock>) -> Result<LogicalClock, OpenError> {
    let note = store.log.note.as_ref();
    let anchor = note.map(|note| codec::decode("clock", note)).transpose();
    let anchor = anchor.inspect_err(|_| store.undo_start())?;
    Ok(LogicalClock::resume(clock, anchor, store.state.lock().queue.now()))
}

/// Why a member has stopped by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// Its log has stopped: a restart may help.
    Log(String),
    /// It may no longer be a member: a restart does not help.
    Expelled(String),
}

/// Completes when a task or openraft has stopped by itself, and says why.
async fn log_failed(
    proposer: &mut JoinHandle<Result<(), Stopped>>,
    tasks: impl Future<Output = (Result<(), JoinError>, usize, Vec<&mut JoinHandle<()>>)>,
    raft: &Raft<TypeConfig, StateMachine>,
) -> String {
    // Several tasks end when openraft does.
    let reason = tokio::select! {
        ended = proposer => match ended {
            Ok(Ok(())) => "the Raft proposer task has stopped".to_owned(),
            Ok(Err(stopped)) => stopped.to_string(),
            Err(panicked) => panicked.to_string(),
        },
        (ended, _, _) = tasks => match ended {
            Ok(()) => "a Raft task has stopped".to_owned(),
            Err(panicked) => panicked.to_string(),
        },
    };
    let metrics = raft.metrics();
    metrics.borrow_watched().running_state.as_ref().err().map_or(reason, ToString::to_string)
}

fn failed(error: impl std::fmt::Display) -> StartError {
    StartError::Raft(error.to_string())
}

fn config(timing: &Timing) -> Result<Arc<Config>, StartError> {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: "beanpole".to_owned(),
        // Only a timeout, because `cluster/liveness/ticker` sends the heartbeats.
        heartbeat_interval: millis(timing.link_silence_max()),
        enable_heartbeat: false,
        // openraft's timers cannot follow the pace of the cluster, so they are long enough never to matter.
        // `cluster/liveness/campaign` decides when to ask for votes, and when to refuse them.
        election_timeout_min: millis(timing.vote_limit()),
        election_timeout_max: millis(timing.vote_limit()) + 1,
        enable_elect: false,
        // By default, a restarted leader would raise the term at once, without a pre-vote.
        enable_leader_restore: Some(false),
        max_payload_entries: 1024,
        max_append_entries: Some(4096),
        api_channel_size: Some(4096),
        api_batch_capacity: Some(1024),
        api_batch_linger_ms: Some(0),
        state_machine_channel_size: Some(16384),
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 1,
        install_snapshot_timeout: 30_000,
        // Only for snapshots, which a member with a full disk may reject for days. It doubles up to one second.
        backoff: Some("50ms".to_owned()),
        ..Config::default()
    };
    config.validate().map(Arc::new).map_err(failed)
}

/// Initializes a new cluster if this is its first member, and asks for an election at once if it is
/// the only voter. A member without an address must be the only voter, by its log too, which may be
/// newer than its checkpoint.
async fn begin(
    raft: &Raft<TypeConfig, StateMachine>,
    member: u64,
    address: Option<&str>,
) -> Result<(), StartError> {
    if !raft.is_initialized().await.map_err(failed)? {
        if member == FIRST_MEMBER {
            let members = BTreeMap::from([(member, BasicNode::new(address.unwrap_or_default()))]);
            raft.initialize(members).await.map_err(failed)?;
        }
        return Ok(());
    }
    let voters: Vec<u64> = raft.voter_ids().collect();
    match voters.len() {
        1 if voters == [member] => raft.trigger().elect(false).await.map_err(failed),
        members if members > 1 && address.is_none() => {
            Err(StartError::NeedsCluster { member, members })
        }
        _ => Ok(()),
    }
}
