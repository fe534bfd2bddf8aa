//! The types with which beanpole uses openraft, and short names for openraft's own.

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver as _;

use beanpole_datadir::snapshot::{LoadedSnapshot, SnapshotSource};
use beanpole_queue::Batch;

openraft::declare_raft_types!(
    /// beanpole's choice of types for openraft.
    pub(crate) TypeConfig:
        D = Command,
        R = (),
        Node = openraft::BasicNode,
        AsyncRuntime = super::runtime::Runtime,
);

/// The leader id under which this member leads; `None` if it does not. openraft's `as_leader` alone
/// looks only at the last vote, which after a restart may be from a term in which this member led.
pub(crate) fn leading<SM>(raft: &openraft::Raft<TypeConfig, SM>) -> Option<LeaderId>
where
    SM: openraft::storage::RaftStateMachine<TypeConfig>,
{
    let is_leader = raft.server_metrics().borrow_watched().state.is_leader();
    is_leader.then(|| raft.as_leader().ok().map(|leader| leader.to_committed_leader_id()))?
}

/// The batch of a log entry, shared by the log, the state machine and the links.
#[derive(Clone)]
pub(crate) struct Command(Arc<Shared>);

struct Shared {
    batch: Batch,
    /// False if a power failure may take back what it changes.
    is_lasting: bool,
    /// The encoded entry, once it was needed in one piece.
    bytes: OnceLock<Bytes>,
}

impl Command {
    /// A batch that lasts.
    pub(crate) fn new(batch: Batch) -> Self {
        Self(Arc::new(Shared { batch, is_lasting: true, bytes: OnceLock::new() }))
    }

    /// A batch that a single server may acknowledge before fsync.
    pub(crate) fn with_deferred_sync(batch: Batch) -> Self {
        Self(Arc::new(Shared { batch, is_lasting: false, bytes: OnceLock::new() }))
    }

    /// Whether a power failure may not take it back.
    pub(crate) fn is_lasting(&self) -> bool {
        self.0.is_lasting
    }

    /// A batch that was decoded from `bytes`, which are written and sent again as they are.
    pub(crate) fn received(batch: Batch, bytes: Bytes) -> Self {
        Self(Arc::new(Shared { batch, is_lasting: true, bytes: bytes.into() }))
    }

    /// The batch.
    pub(crate) fn batch(&self) -> &Batch {
        &self.0.batch
    }

    /// The encoded entry, if it is known.
    pub(crate) fn known_bytes(&self) -> Option<&Bytes> {
        self.0.bytes.get()
    }

    /// The encoded entry, made by `encode` the first time.
    pub(crate) fn bytes(&self, encode: impl FnOnce(&Batch) -> Bytes) -> &Bytes {
        self.0.bytes.get_or_init(|| encode(&self.0.batch))
    }
}

impl PartialEq for Command {
    fn eq(&self, other: &Self) -> bool {
        self.batch() == other.batch()
    }
}

impl Eq for Command {}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.batch(), f)
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Batch { parts, now } = self.batch();
        write!(f, "batch of {} parts at {}", parts.len(), now.0)
    }
}

/// A snapshot as openraft passes it between its traits.
pub(crate) enum SnapshotData {
    /// No file: this member has no data directory, and its log was cut all the same.
    Nothing,
    /// The newest checkpoint of this member, to be sent.
    Own(Arc<SnapshotSource>),
    /// A checkpoint of another member, durable here and ready to be installed.
    Loaded(Box<LoadedSnapshot>),
}

/// An entry of the log.
pub(crate) type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
/// The place of an entry.
pub(crate) type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
/// The term and the member of a leader.
pub(crate) type LeaderId = openraft::type_config::alias::CommittedLeaderIdOf<TypeConfig>;
/// Who is a member, and who votes.
pub(crate) type Membership = openraft::Membership<u64, openraft::BasicNode>;
/// What is in an entry.
pub(crate) type Payload = openraft::EntryPayload<Command, Membership>;
/// What a snapshot stands for.
pub(crate) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;
/// A snapshot with its place.
pub(crate) type SnapshotOf = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>;
/// A membership with the entry that has it.
pub(crate) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
/// A vote.
pub(crate) type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
/// What openraft tells of itself.
pub(crate) type Metrics =
    openraft::type_config::alias::WatchReceiverOf<TypeConfig, openraft::RaftMetrics<TypeConfig>>;
/// Who leads and who is a member. On a leader, they do not change with each entry.
pub(crate) type ServerMetrics = openraft::type_config::alias::WatchReceiverOf<
    TypeConfig,
    openraft::metrics::RaftServerMetrics<TypeConfig>,
>;
