//! Tests of a single member without sockets, on a simulated disk and clock.
//!
//! `suite` runs openraft's own tests of the log, `log_store` adds what those leave out, `applying`
//! applies single entries, `restart` and `damage` open data directories again, and `clock` tests
//! the time that a member was down.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use beanpole_protocol::Reply;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    CheckpointLimits, Durability, FIRST_MEMBER, Node, OpenOptions, Opened, Outbox, ReadId,
};
use super::{Lease, OwnIncarnation, ReadRequests, SessionHost, Signature, StartError};
use beanpole_queue::{
    Action, ConnectionNumber, JobId, JobStats, LogicalTime, Op, Outcome, Queue, Turn,
};
use beanpole_system::clock::Clock;
use beanpole_system::disk::Disk;
use beanpole_system::memory::{BUDGET_FLOOR_BYTES, Memory};
use beanpole_testing::random::Random;
use beanpole_testing::sim::SimDisk;
use beanpole_wal::wal::SyncPolicy;

mod applying;
mod clock;
mod damage;
mod full_disk;
mod golden;
mod log_store;
mod purging;
mod reads;
mod released;
mod restart;
mod suite;
mod syncing;

/// How long something that must happen may take: the machine may be busy.
const PATIENCE: Duration = Duration::from_secs(20);

/// No checkpoint is ever due.
const NO_CHECKPOINTS: CheckpointLimits =
    CheckpointLimits { log_bytes_min: u64::MAX, replay_ops_max: u64::MAX };

/// The owner of the tests' data directories.
const NEWCOMER: beanpole_wal::Owner = beanpole_wal::Owner { cluster: 0xBEA9, member: FIRST_MEMBER };

/// The one connection that tests use.
const CONNECTION: ConnectionNumber = ConnectionNumber(1);

fn data() -> &'static Path {
    Path::new("/data")
}

/// Clocks that tests set. Boot time also passes by itself if it is [`ticking`](Self::ticking).
#[derive(Debug)]
struct TestClock {
    boot: AtomicU64,
    wall: AtomicU64,
    boot_id: u128,
    /// When it began to tick; `None` if it is stopped.
    ticks_since: Option<std::time::Instant>,
}

impl TestClock {
    fn stopped(boot: Duration, wall: Duration, boot_id: u128) -> Arc<Self> {
        Arc::new(Self { boot: nanos(boot), wall: nanos(wall), boot_id, ticks_since: None })
    }

    #[expect(clippy::disallowed_methods, reason = "the clock of these tests")]
    fn ticking() -> Arc<Self> {
        let (boot, wall) =
            (nanos(Duration::from_secs(1000)), nanos(Duration::from_secs(1_000_000)));
        Arc::new(Self { boot, wall, boot_id: 1, ticks_since: Some(std::time::Instant::now()) })
    }

    fn pass(&self, time: Duration) {
        self.boot.fetch_add(time.as_nanos() as u64, Ordering::Relaxed);
        self.wall.fetch_add(time.as_nanos() as u64, Ordering::Relaxed);
    }

    fn set_wall(&self, wall: Duration) {
        self.wall.store(wall.as_nanos() as u64, Ordering::Relaxed);
    }

    fn ticked(&self) -> u64 {
        self.ticks_since.map_or(0, |since| since.elapsed().as_nanos() as u64)
    }
}

impl Clock for TestClock {
    fn boot_nanos(&self) -> u64 {
        self.boot.load(Ordering::Relaxed) + self.ticked()
    }

    fn wall_nanos(&self) -> u64 {
        self.wall.load(Ordering::Relaxed) + self.ticked()
    }

    fn boot_id(&self) -> u128 {
        self.boot_id
    }
}

fn nanos(time: Duration) -> AtomicU64 {
    AtomicU64::new(time.as_nanos() as u64)
}

/// The queue as a read sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct View {
    digest: u64,
    jobs: Vec<JobStats>,
    /// The queue needs another entry at once, for work that was too long for one.
    is_unsettled: bool,
}

/// Keeps the outcomes that a server would send to clients.
#[derive(Default)]
struct RecordingHost {
    outcomes: Mutex<VecDeque<Outcome>>,
    views: Mutex<VecDeque<View>>,
    arrived: Notify,
}

impl SessionHost for RecordingHost {
    fn before_op(&self, _: &Queue, _: LogicalTime, _: ConnectionNumber) {}

    fn outcome(&self, _: ConnectionNumber, outcome: Outcome) {
        self.outcomes.lock().push_back(outcome);
    }

    fn answer_reads(&self, queue: &Queue, now: LogicalTime, _: (ConnectionNumber, ReadId)) {
        queue.check_invariants();
        let jobs = (1..=queue.counters().total_jobs)
            .filter_map(|job| queue.job_stats(JobId(job), now))
            .collect();
        let is_unsettled = queue.work_pending();
        self.views.lock().push_back(View { digest: queue.digest(), jobs, is_unsettled });
    }

    fn send_replies(&self) {
        self.arrived.notify_one();
    }

    fn lease_changed(&self) {}

    fn close_all(&self) {}
}

impl RecordingHost {
    async fn next<T>(&self, line: &Mutex<VecDeque<T>>) -> T {
        let next = async {
            loop {
                if let Some(next) = line.lock().pop_front() {
                    return next;
                }
                self.arrived.notified().await;
            }
        };
        tokio::time::timeout(PATIENCE, next).await.expect("the member answers")
    }
}

/// A running member.
struct Member {
    node: Node,
    host: Arc<RecordingHost>,
    outbox: Arc<Outbox>,
    reads: Arc<ReadRequests>,
    signature: Signature,
    gauges: crate::StorageGauges,
}

fn options(disk: &SimDisk, clock: Arc<dyn Clock>, checkpoints: CheckpointLimits) -> OpenOptions {
    let durability = Durability::Disk {
        disk: Arc::new(disk.clone()),
        dir: data().to_owned(),
        must_exist: false,
        sync: SyncPolicy::Always,
        segment_size_max: 64 << 10,
        free_min: 8 << 20,
    };
    let memory = memory();
    OpenOptions { durability, clock, newcomer: NEWCOMER, checkpoints, hot_bytes_max: None, memory }
}

/// The share of memory for the log, bytes.
const LOG_MEMORY: u64 = 16 << 20;

fn outbox(incarnation: Arc<OwnIncarnation>, memory: Arc<Memory>) -> Arc<Outbox> {
    let lease = Arc::new(Lease::new(TestClock::ticking(), Duration::from_secs(2)));
    Arc::new(Outbox::new(incarnation, lease, memory))
}

fn memory() -> Arc<Memory> {
    Arc::new(Memory::new(BUDGET_FLOOR_BYTES, true))
}

impl Member {
    async fn start(options: OpenOptions) -> Result<Self, StartError> {
        let opened = Opened::open(options, None)?;
        let (outbox, reads, signature) =
            (opened.outbox(), opened.reads(), opened.incarnation().signature());
        let host = Arc::new(RecordingHost::default());
        let gauges = opened.gauges();
        let node = opened.start(Arc::clone(&host) as _).await?;
        node.ready().await;
        Ok(Self { node, host, outbox, reads, signature, gauges })
    }

    async fn start_on(disk: &SimDisk, clock: Arc<dyn Clock>, limits: CheckpointLimits) -> Self {
        Self::start(options(disk, clock, limits)).await.expect("the member starts")
    }

    /// Sends an op; its outcome is the next one.
    fn ask(&self, action: Action) {
        self.outbox.push(Op::plain(CONNECTION, Turn(0), action));
    }

    async fn outcome(&self) -> Outcome {
        self.host.next(&self.host.outcomes).await
    }

    async fn act(&self, action: Action) -> Outcome {
        self.ask(action);
        self.outcome().await
    }

    /// The queue as a client sees it now.
    async fn view(&self) -> View {
        self.reads.push(CONNECTION, ReadId(0), crate::Scope::NOTHING);
        self.host.next(&self.host.views).await
    }

    /// The queue when everything that is due has happened.
    async fn settled_view(&self) -> View {
        loop {
            let view = self.view().await;
            if !view.is_unsettled {
                return view;
            }
        }
    }

    async fn job(&self, job: JobId) -> JobStats {
        let view = self.view().await;
        view.jobs.into_iter().find(|stats| stats.id == job).expect("the job is there")
    }

    async fn stop(self) {
        self.node.stop().await;
    }
}

fn put(delay: u32, body: Vec<u8>) -> Action {
    Action::Put { priority: 7, delay, ttr: 60, body: body.into(), key: None }
}

/// The number of a job that was put.
fn inserted(outcome: &Outcome) -> JobId {
    match outcome {
        Outcome::Reply(Reply::Inserted(id)) => JobId(*id),
        other => panic!("a put came to {other:?}"),
    }
}

/// Waits until `condition` is true.
async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(PATIENCE, wait).await.unwrap_or_else(|_| panic!("never: {what}"));
}

/// The files of all checkpoints, oldest first.
fn checkpoints(disk: &SimDisk) -> Vec<PathBuf> {
    let dir = data().join("checkpoints");
    let index = |name: &String| name.strip_prefix("checkpoint-")?.parse::<u64>().ok();
    let names = disk.list(&dir).unwrap_or_default();
    let found: BTreeMap<u64, PathBuf> =
        names.iter().filter_map(|name| Some((index(name)?, dir.join(name)))).collect();
    found.into_values().collect()
}
