//! The replica as openraft's state machine: a thin adapter.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};

use super::encoding;
use super::entry_sizes::entry_bytes;
use super::placeholders;
use super::replica::{Replica, refuse};
use super::types::{
    Entry, LogId, SnapshotData, SnapshotMeta, SnapshotOf, StoredMembership, TypeConfig,
};
use beanpole_datadir::codec;
use beanpole_datadir::snapshot::{Received, SnapshotSource};
use beanpole_datadir::{State, WaitBudget};
use beanpole_wal::wal::EntryId;

/// Replies are sent between two entries once their bodies have so many bytes.
const REPLIED_BYTES_MAX: u64 = 1 << 20;

/// Other tasks run after entries of so many bytes. A member that catches up can have thousands to apply at once.
const SLICE_BYTES: usize = 1 << 20;

/// They also run after work that costs as much as so many ops, because an empty entry can move a thousand jobs.
const SLICE_OPS: u64 = 2048;

#[derive(Clone)]
pub(super) struct StateMachine {
    pub(super) replica: Arc<Replica>,
    budget: WaitBudget,
    /// The last entry of a [`Self::replay`], until openraft knows that it is committed.
    replayed: Option<u64>,
}

/// What was applied since other tasks last ran, or since replies were last sent.
#[derive(Default)]
struct Slice {
    bytes: usize,
    ops: u64,
    replied_bytes: u64,
}

impl StateMachine {
    pub(super) fn new(replica: Arc<Replica>) -> Self {
        Self { replica, budget: WaitBudget::default(), replayed: None }
    }

    /// Applies the log up to an entry that another member knows to be committed, if the log has that entry. All entries
    /// before it are then committed too. openraft would learn that only from a leader.
    pub(super) async fn replay(&mut self, committed: EntryId) -> io::Result<()> {
        let (first, last) = (self.first_unapplied(), committed.index);
        let own = pin!(self.replica.log.entries(last..=last)).try_next().await?;
        let has_entry = own.is_some_and(|entry| encoding::entry_id(&entry.log_id) == committed);
        if has_entry && first <= last {
            self.replayed = Some(last);
            let logged = pin!(self.replica.log.entries(first..=last));
            self.apply_up_to(last, logged, &mut Slice::default()).await?;
            self.replica.applied_all();
        }
        Ok(())
    }

    fn first_unapplied(&self) -> u64 {
        self.replica.with_state(|state| state.applied.map_or(0, |it| it.index + 1))
    }

    async fn apply_up_to(
        &mut self,
        last: u64,
        mut logged: Pin<&mut impl Stream<Item = io::Result<Entry>>>,
        slice: &mut Slice,
    ) -> io::Result<()> {
        while let Some(entry) = logged.try_next().await? {
            self.apply_one(&entry, slice).await;
            if entry.log_id.index == last {
                return Ok(());
            }
        }
        Err(io::Error::other(format!("the log lacks the committed entry {last}")))
    }

    async fn apply_one(&mut self, entry: &Entry, slice: &mut Slice) {
        if slice.bytes >= SLICE_BYTES || slice.ops >= SLICE_OPS || self.replica.must_give_way() {
            *slice = Slice::default();
            self.replica.give_way().await;
        }
        slice.bytes += entry_bytes(entry);
        self.replica.wait_for_memory(entry, &mut self.budget).await;
        let cost = self.replica.apply_entry(entry).await;
        slice.replied_bytes += cost.replied_bytes;
        slice.ops += cost.ops;
        if slice.replied_bytes > REPLIED_BYTES_MAX {
            slice.replied_bytes = 0;
            self.replica.host.send_replies();
        }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = ReadySnapshot;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let (applied, membership) =
            self.replica.with_state(|state| (state.applied, state.membership.clone()));
        Ok((applied.map(encoding::log_id), encoding::stored_membership(&membership)))
    }

    async fn apply<S>(&mut self, given: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        let given: Vec<_> = given.try_collect().await?;
        let first = self.first_unapplied();
        let end = given.last().map_or(first, |(entry, _)| entry.log_id.index + 1);
        let mut logged = pin!(self.replica.log.entries(first..end));
        let has_placeholders = given.iter().any(|(entry, _)| placeholders::is_one(entry));
        let mut slice = Slice::default();
        for (entry, responder) in given {
            let (index, was_replayed) = (entry.log_id.index, entry.log_id.index < first);
            match (was_replayed, has_placeholders) {
                (true, _) => {}
                (false, true) => self.apply_up_to(index, logged.as_mut(), &mut slice).await?,
                (false, false) => self.apply_one(&entry, &mut slice).await,
            }
            self.replayed.take_if(|last| *last <= index);
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        self.replica.applied_all();
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<ReadySnapshot> {
        // openraft requires that a snapshot is not ahead of its commit index.
        self.replica.with_state(ReadySnapshot::of).filter(|_| self.replayed.is_none())
    }

    async fn get_snapshot_builder(&mut self) -> ReadySnapshot {
        self.replica.with_state(ReadySnapshot::of).unwrap_or_default()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> Result<(), io::Error> {
        let SnapshotData::Loaded(loaded) = data else {
            return Err(refuse(format!("snapshot {meta} was not received")));
        };
        let described = loaded.source.info().head.applied_index;
        match plain_meta(meta).filter(|plain| plain.applied.index == described) {
            Some(plain) => self.replica.install(plain, loaded),
            None => Err(refuse(format!("snapshot {meta} does not match checkpoint {described}"))),
        }
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf>, io::Error> {
        let ready = self.replica.with_state(ReadySnapshot::of);
        Ok(ready.map(ReadySnapshot::into_snapshot))
    }
}

/// The newest checkpoint, for openraft. `beanpole_datadir` makes checkpoints by itself: if openraft
/// did, an error of a full disk would end the member.
#[derive(Clone, Default)]
pub(super) struct ReadySnapshot {
    meta: SnapshotMeta,
    source: Option<Arc<SnapshotSource>>,
}

impl ReadySnapshot {
    fn of(state: &mut State) -> Option<Self> {
        Some(Self { meta: openraft_meta(state.snapshot.as_ref()?), source: state.source.clone() })
    }

    fn into_snapshot(self) -> SnapshotOf {
        let snapshot = self.source.map_or(SnapshotData::Nothing, SnapshotData::Own);
        Snapshot { meta: self.meta, snapshot }
    }
}

impl RaftSnapshotBuilder<TypeConfig> for ReadySnapshot {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf, io::Error> {
        Ok(self.clone().into_snapshot())
    }
}

/// A received snapshot as openraft's type.
pub(super) fn received_snapshot(received: Received) -> SnapshotOf {
    let snapshot = received.loaded.map_or(SnapshotData::Nothing, SnapshotData::Loaded);
    Snapshot { meta: openraft_meta(&received.meta), snapshot }
}

fn openraft_meta(meta: &codec::SnapshotMeta) -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: Some(encoding::log_id(meta.applied)),
        last_membership: encoding::stored_membership(&meta.membership),
    }
}

/// The metadata as `store` keeps it; `None` for an empty snapshot.
fn plain_meta(meta: &SnapshotMeta) -> Option<codec::SnapshotMeta> {
    let membership = &meta.last_membership;
    Some(codec::SnapshotMeta {
        applied: encoding::entry_id(meta.last_log_id.as_ref()?),
        membership: encoding::plain_membership(
            membership.log_id().as_ref(),
            membership.membership(),
        ),
    })
}
