//! A member that has replayed its log for a borrower, so that its checkpoints are ahead of openraft's commit index.

use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, Config, Raft, SnapshotPolicy};

use super::super::encoding;
use super::super::log_store::LogStore;
use super::super::replica::Replica;
use super::super::replicated_log::ReplicatedLog;
use super::super::state_machine::StateMachine;
use super::super::types::{Entry, LogId, Payload, SnapshotData, SnapshotOf, TypeConfig, Vote};
use super::*;
use beanpole_coordination::clock::LogicalClock;
use beanpole_datadir::Store;
use beanpole_queue::{Incarnation, MemberId};
use beanpole_wal::wal::EntryId;

const LEADER: u64 = 2;

/// The network of a member that only follows.
struct Unused;

impl RaftNetworkFactory<TypeConfig> for Unused {
    type Network = Self;

    async fn new_client(&mut self, _: u64, _: &BasicNode) -> Self {
        Self
    }
}

impl RaftNetworkV2<TypeConfig> for Unused {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        _: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        unreachable!("a follower sends no entries")
    }

    async fn vote(
        &mut self,
        _: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        unreachable!("it is no voter")
    }

    async fn full_snapshot(
        &mut self,
        _: Vote,
        _: SnapshotOf,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        unreachable!("a follower sends no snapshots")
    }
}

fn id(index: u64) -> EntryId {
    EntryId { term: 1, member: LEADER, index }
}

fn append(previous: Option<LogId>, entries: Vec<Entry>) -> AppendEntriesRequest<TypeConfig> {
    let vote = Vote::new_committed(1, LEADER);
    AppendEntriesRequest { vote, prev_log_id: previous, entries, leader_commit: previous }
}

#[tokio::test]
async fn a_purge_during_a_replay_happens_once_a_leader_confirms_the_entries() {
    let options = options(&SimDisk::new(), TestClock::ticking(), NO_CHECKPOINTS);
    let (store, upkeep) = Store::open(options).unwrap();
    let signature = Signature { member: MemberId(1), incarnation: Incarnation(1) };
    let incarnation = Arc::new(OwnIncarnation::new(signature));
    let outbox = outbox(Arc::clone(&incarnation), memory());
    let clock = Arc::new(LogicalClock::resume(TestClock::ticking(), None, LogicalTime(0)));
    let log = LogStore::new(&store.log, Arc::clone(&clock), LOG_MEMORY);
    let (host, state) = (Arc::new(RecordingHost::default()), Arc::clone(&store.state));
    let replica = Arc::new(Replica::new(incarnation, clock, log.clone(), outbox, host, state));
    let config = Config { snapshot_policy: SnapshotPolicy::Never, ..Config::default() };
    let machine = StateMachine::new(replica);
    let raft = Raft::new(1, Arc::new(config), Unused, log.clone(), machine).await.unwrap();
    let upkeep = tokio::spawn(ReplicatedLog::keep(raft.clone(), log, upkeep));

    let blank = |index| Entry { log_id: encoding::log_id(id(index)), payload: Payload::Blank };
    raft.append_entries(append(None, (0..=20).map(blank).collect())).await.unwrap().unwrap();
    // The second checkpoint asks for the purge of the log that the first one covers.
    for index in [10, 20] {
        let replay = raft.with_state_machine(move |it| Box::pin(it.replay(id(index))));
        replay.await.unwrap().unwrap();
        store.state.want_checkpoint(index);
        let newest = || store.state.lock().snapshot.as_ref().map(|it| it.applied.index);
        until("a checkpoint", || newest() == Some(index)).await;
    }
    let purged = || store.log.wal.as_ref().unwrap().state().purged;
    // The state machine answers in order, so it has refused the snapshot by then.
    raft.get_snapshot().await.unwrap();
    assert_eq!(purged(), None);
    raft.append_entries(append(Some(encoding::log_id(id(20))), Vec::new())).await.unwrap().unwrap();
    until("the purge", || purged() >= Some(id(10))).await;
    upkeep.abort();
    raft.shutdown().await.unwrap();
}
