//! Runs openraft's test suite for storage on this log and state machine.
//!
//! The suite expects two things that no member needs: [`CheckpointingMachine`] and
//! [`BeginsAnywhere`] add them.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;

use bytes::Bytes;
use futures_util::Stream;
use openraft::StorageError;
use openraft::storage::{
    EntryResponder, IOFlushed, LogState, RaftLogReader, RaftLogStorage, RaftStateMachine,
};
use openraft::testing::log::{StoreBuilder, Suite};
use tokio::task::JoinHandle;

use super::super::encoding;
use super::super::log_store::LogStore;
use super::super::replica::Replica;
use super::super::state_machine::{ReadySnapshot, StateMachine, received_snapshot};
use super::super::types::{
    Entry, LogId, SnapshotData, SnapshotMeta, SnapshotOf, StoredMembership, TypeConfig, Vote,
};
use super::*;
use beanpole_coordination::clock::LogicalClock;
use beanpole_datadir::snapshot::{Call, CallError, Receiver, Response, installed, send};
use beanpole_datadir::{Host, LogFound, Store, codec};
use beanpole_queue::{Incarnation, MemberId};
use beanpole_system::disk::RealDisk;
use beanpole_wal::background::{Background, BackgroundOptions};
use beanpole_wal::wal::{EntryId, Wal, WalOptions};

/// A state machine that makes a checkpoint of each state, because the suite wants a snapshot of the
/// present state. The suite also installs snapshots of another store directly; in a member they
/// come over a link.
#[derive(Clone)]
struct CheckpointingMachine {
    machine: StateMachine,
    store: Arc<Store>,
    _upkeep: Arc<Upkeep>,
}

/// The upkeep task, aborted when the store is dropped.
struct Upkeep(JoinHandle<()>);

impl Drop for Upkeep {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Stands for the log, which `log_store` tests.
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

/// Passes the sender's requests directly to the receiver.
struct DirectCall<'a> {
    receiver: Receiver,
    received: &'a mut Option<SnapshotData>,
    answers: VecDeque<Vec<u8>>,
}

impl Call for DirectCall<'_> {
    async fn send(&mut self, request: Vec<u8>) -> Result<(), CallError> {
        self.answers.push_back(match self.receiver.handle(request.into()).await {
            Response::Answer(answer) => answer,
            Response::Install(received) => {
                let vote = received.vote;
                *self.received = Some(received_snapshot(*received).snapshot);
                installed(&vote)
            }
        });
        Ok(())
    }

    async fn answer(&mut self, _: Duration) -> Result<Bytes, CallError> {
        Ok(self.answers.pop_front().expect("something was asked").into())
    }
}

impl RaftStateMachine<TypeConfig> for CheckpointingMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = ReadySnapshot;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        self.machine.applied_state().await
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        self.machine.apply(entries).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<ReadySnapshot> {
        let state = &self.store.state;
        let is_there = || {
            let state = state.lock();
            state.snapshot.as_ref().map(|meta| meta.applied) == state.applied
        };
        if force {
            until("a checkpoint", is_there).await;
        }
        let ready = self.machine.try_create_snapshot_builder(force).await;
        ready.or_else(|| force.then(ReadySnapshot::default))
    }

    async fn get_snapshot_builder(&mut self) -> ReadySnapshot {
        self.machine.get_snapshot_builder().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> Result<(), io::Error> {
        let SnapshotData::Own(source) = data else { panic!("nothing was sent") };
        let mut received = None;
        let receiver = self.store.receiver().unwrap();
        let vote = codec::Vote { term: 100, member: 1, committed: true };
        let mut wire = DirectCall { receiver, received: &mut received, answers: VecDeque::new() };
        send(&source, vote, &mut wire, std::future::pending::<()>()).await.unwrap();
        self.machine.install_snapshot(meta, received.expect("all was sent")).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf>, io::Error> {
        self.machine.get_current_snapshot().await
    }
}

/// A log that may begin at any index, as the suite expects. Raft's logs begin at 0 or after a
/// purge, so this one purges the entries before the first one.
#[derive(Clone)]
struct BeginsAnywhere {
    log: LogStore,
    hidden: Arc<Mutex<Option<LogId>>>,
}

impl BeginsAnywhere {
    async fn begin(&mut self, first: LogId) {
        let LogState { last_log_id, .. } = self.log.get_log_state().await.unwrap();
        if last_log_id.is_none() && first.index > 0 {
            let id = EntryId { index: first.index - 1, ..encoding::entry_id(&first) };
            *self.hidden.lock() = Some(encoding::log_id(id));
            self.log.purge(encoding::log_id(id)).await.unwrap();
        }
    }
}

impl RaftLogReader<TypeConfig> for BeginsAnywhere {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry>, io::Error> {
        self.log.try_get_log_entries(range).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        self.log.limited_get_log_entries(start, end).await
    }

    async fn entries_stream<R>(
        &mut self,
        range: R,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + Send
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        self.log.entries(range)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.log.read_vote().await
    }
}

impl RaftLogStorage<TypeConfig> for BeginsAnywhere {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.log.get_log_state().await?;
        let hidden = *self.hidden.lock();
        let shown = |id: Option<LogId>| id.filter(|id| Some(*id) != hidden);
        let (purged, last) = (shown(state.last_purged_log_id), shown(state.last_log_id));
        Ok(LogState { last_purged_log_id: purged, last_log_id: last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.log.save_vote(vote).await
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        if let Some(first) = entries.first() {
            self.begin(first.log_id).await;
        }
        self.log.append(entries, callback).await
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        self.log.truncate_after(last_log_id).await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        *self.hidden.lock() = None;
        self.log.purge(log_id).await
    }
}

fn clock() -> Arc<LogicalClock> {
    Arc::new(LogicalClock::resume(TestClock::ticking(), None, LogicalTime(0)))
}

fn machine(log: &LogStore) -> CheckpointingMachine {
    let always = CheckpointLimits { log_bytes_min: 0, replay_ops_max: 0 };
    let (store, upkeep) =
        Store::open(options(&SimDisk::new(), TestClock::ticking(), always)).unwrap();
    let upkeep = Upkeep(tokio::spawn(upkeep.run(NoLog)));
    let signature = Signature { member: MemberId(1), incarnation: Incarnation(1) };
    let incarnation = Arc::new(OwnIncarnation::new(signature));
    let outbox = outbox(Arc::clone(&incarnation), memory());
    let (host, state) = (Arc::new(RecordingHost::default()), Arc::clone(&store.state));
    let replica = Replica::new(incarnation, clock(), log.clone(), outbox, host, state);
    CheckpointingMachine {
        machine: StateMachine::new(Arc::new(replica)),
        store: Arc::new(store),
        _upkeep: Arc::new(upkeep),
    }
}

struct InMemory;

impl StoreBuilder<TypeConfig, BeginsAnywhere, CheckpointingMachine> for InMemory {
    async fn build(
        &self,
    ) -> Result<((), BeginsAnywhere, CheckpointingMachine), StorageError<TypeConfig>> {
        let log = LogStore::new(&LogFound::default(), clock(), LOG_MEMORY);
        let machine = machine(&log);
        Ok(((), BeginsAnywhere { log, hidden: Arc::default() }, machine))
    }
}

#[derive(Default)]
struct OnDisk {
    failed: Arc<Mutex<Option<String>>>,
}

/// Keeps alive what a log on disk uses. The fields are dropped in this order.
struct Guard {
    _background: Background,
    _directory: tempfile::TempDir,
}

impl StoreBuilder<TypeConfig, BeginsAnywhere, CheckpointingMachine, Guard> for OnDisk {
    async fn build(
        &self,
    ) -> Result<(Guard, BeginsAnywhere, CheckpointingMachine), StorageError<TypeConfig>> {
        let directory = tempfile::tempdir().unwrap();
        let now = beanpole_testing::test_now();
        let background = Background::start(BackgroundOptions::new(Arc::clone(&now))).unwrap();
        let owner = beanpole_wal::Owner { cluster: 7, member: 1 };
        let options = WalOptions {
            segment_bytes_first: 4096,
            segment_bytes_max: 4096,
            may_create: true,
            ..WalOptions::new(owner, now)
        };
        let failed = Arc::clone(&self.failed);
        let (wal, recovered) = Wal::open(
            Arc::new(RealDisk),
            &directory.path().join("wal"),
            options,
            background.handle(),
            Arc::new(move |error| *failed.lock() = Some(error.to_string())),
        )
        .unwrap();
        let log = LogStore::new(&LogFound::new(wal, recovered).unwrap(), clock(), LOG_MEMORY);
        let machine = machine(&log);
        let guard = Guard { _background: background, _directory: directory };
        Ok((guard, BeginsAnywhere { log, hidden: Arc::default() }, machine))
    }
}

#[tokio::test]
async fn log_in_memory_passes_the_suite_of_openraft() {
    Suite::test_all(InMemory).await.unwrap();
}

#[tokio::test]
async fn log_on_disk_passes_the_suite_of_openraft() {
    let builder = OnDisk::default();
    let failed = Arc::clone(&builder.failed);
    Suite::test_all(builder).await.unwrap();
    assert_eq!(*failed.lock(), None);
}
