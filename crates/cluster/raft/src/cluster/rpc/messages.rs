//! The messages between members and their encoding, which is independent of openraft's types.
//!
//! `beanpole_link` frames each message with its length, checksum and kind. A change to a message
//! requires a new kind.

use std::net::SocketAddr;

use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize, Serializer};

use crate::encoding::{self, DecodeError, entry_id, log_id, plain_vote, raft_vote};
use crate::types::TypeConfig;
use beanpole_coordination::roster::Members;
use beanpole_datadir::DataFile;
use beanpole_datadir::codec::{self, Vote};
use beanpole_datadir::repair::Offer;
use beanpole_queue::{Incarnation, Level, LogicalTime, OpNumber};
use beanpole_wal::wal::EntryId;

pub(in crate::cluster) use codec::bytes;

/// The frame kinds. A response normally has the kind of its request.
pub(in crate::cluster) mod kind {
    pub(crate) const APPEND: u8 = 1;
    pub(crate) const VOTE: u8 = 2;
    pub(crate) const PRE_VOTE: u8 = 3;
    pub(crate) const TRANSFER: u8 = 4;
    pub(crate) const PING: u8 = 5;
    pub(crate) const READ_INDEX: u8 = 6;
    /// Retired. Its number must not be used again.
    #[cfg(test)]
    pub(crate) const CLOCK: u8 = 7;
    pub(crate) const GOODBYE: u8 = 8;
    pub(crate) const ADMIN: u8 = 9;
    pub(crate) const START: u8 = 10;
    pub(crate) const PART: u8 = 11;
    pub(crate) const SNAPSHOT: u8 = 12;
    pub(crate) const WELCOME: u8 = 13;
    pub(crate) const HELLO: u8 = 14;
    pub(crate) const REMOVED: u8 = 15;
    /// Sent only to members whose reported version supports the level.
    pub(crate) const LEVEL: u8 = 16;
    pub(crate) const PROBE: u8 = 17;
    pub(crate) const LINK_CHECK: u8 = 18;
    /// The response to a probe whose sender must exit. The body is the reason.
    pub(crate) const EXPELLED: u8 = 19;
    /// Sent only to members that have sent an early op.
    pub(crate) const SEQUENCED: u8 = 20;
    /// The response has the logical time and its term.
    pub(crate) const TERM_CLOCK: u8 = 21;
    pub(crate) const REPAIR: u8 = 22;
    pub(crate) const SPACE: u8 = 23;
    /// From level 7, in place of an `APPEND` without entries.
    pub(crate) const HEARTBEAT: u8 = 24;
    /// From level 8. The body says whether the sender lacks room for the jobs of timers.
    pub(crate) const TIMER_ROOM: u8 = 25;
    /// From a member that has no space for the next entries. Members of 0.7.0 refuse it.
    pub(crate) const LEAN_CHECKPOINT: u8 = 26;
    /// The response to a `HEARTBEAT` from a follower that its leader neglects. The body is the usual one, and a leader of
    /// 0.7.0 takes it as that.
    pub(crate) const NEGLECTED: u8 = 27;
    /// The same from a follower that another member asks for votes.
    pub(crate) const NEGLECTED_AND_ASKED: u8 = 28;
    /// The response to a request that is unknown or has failed. The body is the reason.
    pub(crate) const REFUSED: u8 = 255;
}

/// The leader has sequenced the receiver's ops up to `last`.
#[derive(Serialize, Deserialize)]
pub(super) struct SequencedMessage {
    pub(super) incarnation: Incarnation,
    pub(super) last: OpNumber,
}

/// An AppendEntries request, with the leader's logical time.
#[derive(Serialize, Deserialize)]
struct AppendMessage<'a> {
    now: LogicalTime,
    vote: Vote,
    prev: Option<EntryId>,
    commit: Option<EntryId>,
    #[serde(borrow)]
    entries: Vec<(EntryId, Piece<'a>)>,
}

/// The bytes of an entry, borrowed from the message.
#[derive(Serialize, Deserialize)]
struct Piece<'a>(#[serde(borrow, serialize_with = "as_bytes")] &'a [u8]);

/// Serde would write a slice element by element.
fn as_bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// A heartbeat, with the answer to the ping that the last [`HeartbeatAnswer`] has carried.
#[derive(Serialize, Deserialize)]
pub(super) struct Heartbeat<'a> {
    pub(super) renewal: Option<Renewal>,
    /// The body of an `APPEND`.
    #[serde(borrow, serialize_with = "as_bytes")]
    pub(super) append: &'a [u8],
}

#[derive(Serialize, Deserialize)]
pub(super) struct HeartbeatAnswer<'a> {
    pub(super) ping: Option<Ping>,
    /// The body of the response to an `APPEND`.
    #[serde(borrow, serialize_with = "as_bytes")]
    pub(super) appended: &'a [u8],
}

/// A [`Pong`] that renews the lease, and has no other news. For any other, the follower has to ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::cluster) struct Renewal {
    pub(in crate::cluster) sent: u64,
    pub(in crate::cluster) slows: bool,
}

#[derive(Serialize, Deserialize)]
enum AppendedMessage {
    Success(Option<EntryId>),
    Conflict(EntryId),
    HigherVote(Vote),
}

#[derive(Serialize, Deserialize)]
struct AskVoteMessage {
    vote: Vote,
    last: Option<EntryId>,
    transfer: bool,
}

/// A received vote request.
pub(in crate::cluster) struct AskedVote {
    pub(in crate::cluster) request: VoteRequest<TypeConfig>,
    /// The leader of the preceding term has transferred its leadership to the candidate.
    is_transfer: bool,
}

impl AskedVote {
    /// Whether the candidate may replace a live leader of `term`. A delayed request of a transfer must not depose one that
    /// was elected meanwhile.
    pub(in crate::cluster) fn succeeds(&self, term: u64) -> bool {
        self.is_transfer && term < self.request.vote.leader_id.term
    }
}

#[derive(Serialize, Deserialize)]
struct VotedMessage {
    vote: Vote,
    granted: bool,
    last: Option<EntryId>,
}

#[derive(Serialize, Deserialize)]
struct TransferMessage {
    from: Vote,
    to: u64,
    last: Option<EntryId>,
}

#[derive(Serialize, Deserialize)]
enum TransferredMessage {
    Accepted,
    VoteChanged { expected: Vote, actual: Vote },
    NotSynced { expected: Option<EntryId>, actual: Option<EntryId> },
}

/// From a member to the leader, which answers with a [`Pong`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::cluster) struct Ping {
    /// The sender's tick when it sent the ping.
    pub(in crate::cluster) sent: u64,
    pub(in crate::cluster) incarnation: Incarnation,
    /// The index of an entry that the sender has applied.
    pub(in crate::cluster) applied: u64,
    /// The sender's running digest after that entry.
    pub(in crate::cluster) chain: u64,
    /// The sender's disk has been full for a while. It declines the lease, so that its clients fail
    /// over.
    pub(in crate::cluster) declines_lease: bool,
    /// The sender is out of memory for jobs, because it cannot evict them to disk fast enough.
    pub(in crate::cluster) is_overfull: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::cluster) struct Pong {
    /// The tick from which the lease runs: [`Ping::sent`], or an earlier one.
    pub(in crate::cluster) sent: u64,
    pub(in crate::cluster) now: LogicalTime,
    /// The sender is a leader with a quorum, and renews the member's lease.
    pub(in crate::cluster) leads: bool,
    /// Backpressure: some member cannot evict jobs to disk fast enough, so puts should slow down.
    pub(in crate::cluster) slows: bool,
    /// The member's state has diverged: its digest differs from the one that a majority agrees on.
    pub(in crate::cluster) differs: bool,
    /// The member is removed or being removed, and must close its client connections.
    pub(in crate::cluster) removed: bool,
}

/// The response to ReadIndex: the index that a member must apply before it serves the read.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct ReadIndexMessage {
    pub(super) index: u64,
    pub(super) now: LogicalTime,
}

/// A member's view of the logical time.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct ClockMessage {
    pub(super) now: LogicalTime,
    /// False if `now` is only an estimate: the member knows no leader's time, or does not follow the requester.
    pub(super) is_running: bool,
}

/// The same, with the term of the leader whose time it is.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct TermClockMessage {
    pub(super) term: u64,
    pub(super) clock: ClockMessage,
}

/// Tells the requesting member whether it was removed.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::cluster) struct RemovedMessage {
    pub(in crate::cluster) is_removed: bool,
}

/// The leader is about to raise the level, and the member must first mark its data directory.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::cluster) struct LevelMessage {
    pub(in crate::cluster) level: Level,
}

/// Assigns a new member its id.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::cluster) struct WelcomeMessage {
    pub(in crate::cluster) member: u64,
}

/// Sent by each member to every other, up to twice per second. The response is a `Probe` too.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::cluster) struct Probe {
    /// The sender's configured member address.
    pub(in crate::cluster) address: String,
    /// The local address of its member port.
    pub(in crate::cluster) bound: Option<SocketAddr>,
    /// The last index that the sender has both committed and synced.
    pub(in crate::cluster) durable: u64,
    /// The highest `durable` that the receiver has ever reported to the sender.
    pub(in crate::cluster) witnessed: u64,
    /// The sender has lost entries, and is about to exit.
    pub(in crate::cluster) is_rolled_back: bool,
    /// The socket address at which the sender last reached each member that has a DNS name.
    pub(in crate::cluster) peers: Vec<(u64, SocketAddr)>,
}

/// Asks a member to open a new link to each of these members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::cluster) struct LinkCheck {
    pub(in crate::cluster) members: Members,
}

/// The answer to a [`LinkCheck`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::cluster) struct LinkCheckResult {
    /// The first link that failed and its cause, for the operator.
    pub(in crate::cluster) failure: Option<String>,
}

/// From a member whose disk is nearly full.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::cluster) struct SpaceReport {
    /// The space that it has left for puts.
    pub(in crate::cluster) left_bytes: u64,
}

/// The answer to a [`SpaceReport`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::cluster) struct SpaceAnswer {
    /// The sender has just refused a put, because no quorum had space for it.
    pub(in crate::cluster) has_refused: bool,
}

/// From a member that has damaged files.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::cluster) enum RepairRequest {
    /// Asks for [`RepairAnswer::Health`].
    Health,
    /// Asks the leader for an empty entry.
    Entry,
    /// Asks for a checkpoint that reaches this index. Its files are kept until `Return`.
    Borrow { index_min: u64, log_end: Option<u64> },
    /// Asks for a piece of one of those files.
    Read { file: DataFile, offset: u64, file_bytes: u64 },
    /// The copy of this file is damaged. The answer is `Done` if the original is intact.
    Verify { file: DataFile },
    /// The download has ended.
    Return,
    /// This entry is committed. Asks a member that has no leader to apply its log up to there, so that it can lend a checkpoint.
    Replay(EntryId),
    /// Asks for a piece of a job's body, as of this entry or later.
    Body { job: u64, offset: u64, index_min: u64 },
}

/// The answer to a [`RepairRequest`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::cluster) enum RepairAnswer {
    Done,
    /// The sender may be able to help later.
    NotYet,
    /// The sender cannot help, for this reason.
    Unable(String),
    Health {
        is_damaged: bool,
        claims_restart: bool,
    },
    Offer(Offer),
    Piece(Bytes),
    /// The receiver has lost entries that it had acknowledged, which a copy must not hide.
    RolledBack,
    /// The sender cannot read that body either, or its job is finished.
    Lacks,
}

pub(in crate::cluster) fn read<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, DecodeError> {
    Ok(codec::decode("message", body)?)
}

pub(super) fn append(
    request: &AppendEntriesRequest<TypeConfig>,
    now: LogicalTime,
    out: &mut Vec<u8>,
) {
    let pieces: Vec<(EntryId, Bytes)> = request
        .entries
        .iter()
        .map(|entry| (entry_id(&entry.log_id), encoding::entry_bytes(entry)))
        .collect();
    let message = AppendMessage {
        now,
        vote: plain_vote(&request.vote),
        prev: request.prev_log_id.as_ref().map(entry_id),
        commit: request.leader_commit.as_ref().map(entry_id),
        entries: pieces.iter().map(|(id, bytes)| (*id, Piece(bytes))).collect(),
    };
    codec::append(&message, out);
}

pub(super) fn read_append(
    body: &Bytes,
) -> Result<(AppendEntriesRequest<TypeConfig>, LogicalTime), DecodeError> {
    let message: AppendMessage = read(body)?;
    let entry =
        |(at, bytes): &(EntryId, Piece<'_>)| encoding::decode_entry(*at, &body.slice_ref(bytes.0));
    let request = AppendEntriesRequest {
        vote: raft_vote(message.vote),
        prev_log_id: message.prev.map(log_id),
        entries: message.entries.iter().map(entry).collect::<Result<_, _>>()?,
        leader_commit: message.commit.map(log_id),
    };
    Ok((request, message.now))
}

pub(super) fn appended(result: &AppendResult<TypeConfig>) -> Vec<u8> {
    bytes(&match result {
        Ok(last) => AppendedMessage::Success(last.as_ref().map(entry_id)),
        Err(AppendError::Conflict { log_id, hint: _ }) => {
            AppendedMessage::Conflict(entry_id(log_id))
        }
        Err(AppendError::HigherVote(higher)) => AppendedMessage::HigherVote(plain_vote(higher)),
    })
}

pub(super) fn read_appended(body: &[u8]) -> Result<AppendResult<TypeConfig>, DecodeError> {
    Ok(match read(body)? {
        AppendedMessage::Success(last) => Ok(last.map(log_id)),
        AppendedMessage::Conflict(at) => {
            Err(AppendError::Conflict { log_id: log_id(at), hint: None })
        }
        AppendedMessage::HigherVote(vote) => Err(AppendError::HigherVote(raft_vote(vote))),
    })
}

pub(in crate::cluster) fn ask_vote(request: &VoteRequest<TypeConfig>) -> Vec<u8> {
    bytes(&AskVoteMessage {
        vote: plain_vote(&request.vote),
        last: request.last_log_id.as_ref().map(entry_id),
        transfer: request.leadership_transfer_from.is_some(),
    })
}

pub(super) fn read_ask_vote(body: &[u8]) -> Result<AskedVote, DecodeError> {
    let message: AskVoteMessage = read(body)?;
    let request = VoteRequest::new(raft_vote(message.vote), message.last.map(log_id));
    Ok(AskedVote { request, is_transfer: message.transfer })
}

pub(super) fn voted(response: &VoteResponse<TypeConfig>) -> Vec<u8> {
    bytes(&VotedMessage {
        vote: plain_vote(&response.vote),
        granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(entry_id),
    })
}

pub(in crate::cluster) fn read_voted(body: &[u8]) -> Result<VoteResponse<TypeConfig>, DecodeError> {
    let message: VotedMessage = read(body)?;
    Ok(VoteResponse::new(raft_vote(message.vote), message.last.map(log_id), message.granted))
}

pub(super) fn transfer(request: &TransferLeaderRequest<TypeConfig>) -> Vec<u8> {
    bytes(&TransferMessage {
        from: plain_vote(request.from_leader()),
        to: *request.to_node_id(),
        last: request.last_log_id().map(entry_id),
    })
}

pub(super) fn read_transfer(body: &[u8]) -> Result<TransferLeaderRequest<TypeConfig>, DecodeError> {
    let message: TransferMessage = read(body)?;
    Ok(TransferLeaderRequest::new(raft_vote(message.from), message.to, message.last.map(log_id)))
}

pub(super) fn transferred(response: &TransferLeaderResponse<TypeConfig>) -> Vec<u8> {
    bytes(&match response {
        Ok(()) => TransferredMessage::Accepted,
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            TransferredMessage::VoteChanged {
                expected: plain_vote(expected),
                actual: plain_vote(actual),
            }
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            let (expected, actual) =
                (expected.as_ref().map(entry_id), actual.as_ref().map(entry_id));
            TransferredMessage::NotSynced { expected, actual }
        }
    })
}

pub(super) fn read_transferred(
    body: &[u8],
) -> Result<TransferLeaderResponse<TypeConfig>, DecodeError> {
    Ok(match read(body)? {
        TransferredMessage::Accepted => Ok(()),
        TransferredMessage::VoteChanged { expected, actual } => {
            let (expected, actual) = (raft_vote(expected), raft_vote(actual));
            Err(TransferLeaderError::VoteChanged { expected, actual })
        }
        TransferredMessage::NotSynced { expected, actual } => {
            let (expected, actual) = (expected.map(log_id), actual.map(log_id));
            Err(TransferLeaderError::LogNotFlushed { expected, actual })
        }
    })
}

#[cfg(test)]
mod golden;
