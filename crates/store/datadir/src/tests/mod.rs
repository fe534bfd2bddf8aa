//! Tests of a store without openraft: they apply entries to it themselves, and send snapshots from
//! one store to another.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use beanpole_queue::{
    Action, Batch, ConnectionNumber, Incarnation, JobId, LogicalTime, MemberId, Observer, Op,
    OpNumber, Outcome, Part, Queue, SessionId, Turn,
};
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::Disk;
use beanpole_system::memory::{BUDGET_FLOOR_BYTES, Memory};
use beanpole_testing::sim::SimDisk;
use beanpole_wal::wal::{EntryId, SyncPolicy};

use crate::checkpoint::snapshot::ReceiverContext;
use crate::checkpoint::writing::Checkpointer;
use crate::{CheckpointLimits, Durability, FIRST_MEMBER, Host, OpenOptions, Store, Upkeep};

mod byte_count;
mod cost;
mod eviction;
mod founding;
mod full_disk;
mod golden;
mod outdated;
mod run_files;
mod sides;
mod snapshot;

/// No checkpoint is ever due.
const NO_CHECKPOINTS: CheckpointLimits =
    CheckpointLimits { log_bytes_min: u64::MAX, replay_ops_max: u64::MAX };

/// A checkpoint is due after each entry.
const ALWAYS: CheckpointLimits = CheckpointLimits { log_bytes_min: 0, replay_ops_max: 0 };

/// The leader's term in these tests.
const TERM: u64 = 7;

fn data() -> &'static Path {
    Path::new("/data")
}

fn options(
    disk: &SimDisk,
    hot_bytes_max: Option<u64>,
    checkpoints: CheckpointLimits,
) -> OpenOptions {
    OpenOptions {
        durability: Durability::Disk {
            disk: Arc::new(disk.clone()),
            dir: data().to_owned(),
            must_exist: false,
            sync: SyncPolicy::Always,
            segment_size_max: 64 << 10,
            free_min: 8 << 20,
        },
        clock: Arc::new(SystemClock::new(None)) as Arc<dyn Clock>,
        newcomer: beanpole_wal::Owner { cluster: 0xBEA9, member: FIRST_MEMBER },
        checkpoints,
        hot_bytes_max,
        memory: Arc::new(Memory::new(BUDGET_FLOOR_BYTES, true)),
    }
}

/// A store to which tests apply ops, each as an entry that is not in the log.
struct Member {
    store: Store,
    upkeep: Upkeep,
    last_op: u64,
}

#[derive(Default)]
struct Outcomes(Vec<Outcome>);

impl Observer for Outcomes {
    fn before_op(&mut self, _: &Queue, _: SessionId) {}

    fn outcome(&mut self, _: SessionId, outcome: Outcome) {
        self.0.push(outcome);
    }
}

impl Member {
    fn open(options: OpenOptions) -> Self {
        let (store, upkeep) = Store::open(options).unwrap();
        let member = Self { store, upkeep, last_op: 0 };
        let (number, incarnation) = (MemberId(1), Incarnation(member.store.incarnation()));
        member.apply(Part::Enrol { member: number });
        member.apply(Part::Open { member: number, incarnation, grace_millis: 0 });
        member
    }

    fn apply(&self, part: Part) -> Vec<Outcome> {
        let mut outcomes = Outcomes::default();
        let mut state = self.store.state.lock();
        let index = state.applied.map_or(1, |applied| applied.index + 1);
        let batch = Batch { now: LogicalTime(index), parts: vec![part] };
        state.apply(index, &batch, &mut outcomes);
        state.applied = Some(EntryId { term: TERM, member: 1, index });
        let hot_bytes = state.evict();
        self.store.state.memory().hot.set(hot_bytes);
        outcomes.0
    }

    /// Applies `action` and returns its outcome.
    fn act(&mut self, action: Action) -> Outcome {
        self.last_op += 1;
        let op = Op::plain(ConnectionNumber(1), Turn(0), action);
        let mut outcomes = self.apply(Part::Ops {
            member: MemberId(1),
            incarnation: Incarnation(self.store.incarnation()),
            first: OpNumber(self.last_op),
            ops: [op].into(),
        });
        assert_eq!(outcomes.len(), 1, "one op, one outcome");
        outcomes.remove(0)
    }

    fn context(&self) -> &ReceiverContext {
        &self.store.files.as_ref().expect("there is a directory").context
    }

    fn checkpointer(&self) -> &Checkpointer {
        &self.upkeep.files.as_ref().expect("there is a directory").checkpointer
    }

    /// Runs the upkeep until there is a checkpoint of the present state.
    async fn checkpoint(self) {
        let Self { store, upkeep, .. } = self;
        let is_there = until("a checkpoint", || {
            let state = store.state.lock();
            state.snapshot.as_ref().map(|meta| meta.applied) == state.applied
        });
        tokio::select! {
            () = upkeep.run(NoLog) => {}
            () = is_there => {}
        }
    }
}

/// Stands for the replicated log: everything is durable at once, and nothing is purged.
struct NoLog;

impl Host for NoLog {
    fn synced_index(&self) -> u64 {
        u64::MAX
    }

    async fn cut_due(&self) {
        std::future::pending().await
    }

    fn recent_bytes(&self) -> u64 {
        0
    }

    async fn write_blank(&self) {}

    async fn checkpoint_made(&self, _: Option<u64>) {}

    async fn purge(&self, _: u64) {}
}

fn put(body: Vec<u8>) -> Action {
    Action::Put { priority: 7, delay: 0, ttr: 60, body: body.into(), key: None }
}

/// Waits until `condition` is true.
async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(30), wait).await;
    waited.unwrap_or_else(|_| panic!("never: {what}"));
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
