//! The bytes of log entries, and conversions between openraft's types and the plain ones of
//! `store`.
//!
//! openraft's types are never encoded themselves, so an upgrade of openraft does not change the
//! disk. The write-ahead log frames each entry (length, checksum, position). The first byte of an
//! entry is its kind; a changed format gets a new kind.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use openraft::vote::RaftLeaderId;

use super::planted::without_deletes;
use super::types::{Command, Entry, LogId, Payload, StoredMembership, Vote};
use beanpole_datadir::codec::{self, Membership};
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::Batch;
use beanpole_wal::wal::{self, EntryId};

const BLANK: u8 = 0;
const BATCH_V1: u8 = 1;
const MEMBERSHIP_V1: u8 = 2;

/// Bytes with a valid checksum that this version cannot read.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// The first byte is a kind that this version does not know.
    #[error("log entry of unknown kind {0}: written by a newer version?")]
    UnknownKind(u8),
    /// The entry has no bytes.
    #[error("log entry without a kind")]
    Empty,
    /// The rest does not parse.
    #[error(transparent)]
    Malformed(#[from] codec::DecodeError),
}

/// An entry for the write-ahead log, whose thread encodes it.
pub(crate) struct EntryPayload {
    /// The entry.
    pub(crate) entry: Entry,
    /// See [`wal::Payload::is_lasting`].
    pub(crate) is_lasting: bool,
}

impl wal::Payload for EntryPayload {
    fn encode(&self, out: &mut Vec<u8>) {
        match &self.entry.payload {
            Payload::Blank => out.push(BLANK),
            Payload::Normal(command) if planted::is(Bug::DeleteNotLogged) => {
                encode_batch(&without_deletes(command.batch()), out);
            }
            Payload::Normal(command) => match command.known_bytes() {
                Some(bytes) => out.extend_from_slice(bytes),
                None => encode_batch(command.batch(), out),
            },
            Payload::Membership(membership) => {
                out.push(MEMBERSHIP_V1);
                codec::append(&plain_membership(None, membership), out);
            }
        }
    }

    fn is_lasting(&self) -> bool {
        self.is_lasting
    }
}

/// The bytes of an entry, as [`EntryPayload`] writes them. Those of a batch are made once for all
/// members, and reused by the log if it writes the entry later.
pub(crate) fn entry_bytes(entry: &Entry) -> Bytes {
    let made = |encode: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = Vec::new();
        encode(&mut bytes);
        bytes.shrink_to_fit();
        Bytes::from(bytes)
    };
    match &entry.payload {
        Payload::Normal(command) => {
            command.bytes(|batch| made(&|out| encode_batch(batch, out))).clone()
        }
        Payload::Blank | Payload::Membership(_) => {
            let payload = EntryPayload { entry: entry.clone(), is_lasting: true };
            made(&|out| wal::Payload::encode(&payload, out))
        }
    }
}

fn encode_batch(batch: &Batch, out: &mut Vec<u8>) {
    out.push(BATCH_V1);
    codec::append(batch, out);
}

/// The place of an entry in plain numbers.
pub(crate) fn entry_id(log_id: &LogId) -> EntryId {
    let leader = &log_id.leader_id;
    EntryId { term: leader.term, member: leader.node_id, index: log_id.index }
}

/// The same for openraft.
pub(crate) fn log_id(id: EntryId) -> LogId {
    LogId {
        leader_id: openraft::impls::leader_id_adv::LeaderId::new(id.term, id.member),
        index: id.index,
    }
}

/// Decodes what [`EntryPayload`] wrote. The entry keeps `bytes`, and with them the whole buffer of
/// which they are a part.
///
/// # Errors
///
/// [`DecodeError`] when the bytes are of another version or malformed.
pub(crate) fn decode_entry(id: EntryId, bytes: &Bytes) -> Result<Entry, DecodeError> {
    let (&kind, rest) = bytes.split_first().ok_or(DecodeError::Empty)?;
    let payload = match kind {
        BLANK => Payload::Blank,
        BATCH_V1 => {
            Payload::Normal(Command::received(codec::decode("batch", rest)?, bytes.clone()))
        }
        MEMBERSHIP_V1 => {
            let plain: Membership = codec::decode("membership", rest)?;
            Payload::Membership(stored_membership(&plain).membership().clone())
        }
        other => return Err(DecodeError::UnknownKind(other)),
    };
    Ok(Entry { log_id: log_id(id), payload })
}

/// The batch in an entry, if it has one, for a log that is read without openraft.
///
/// # Errors
///
/// If this version cannot read the entry.
pub fn batch(id: EntryId, bytes: &Bytes) -> io::Result<Option<Batch>> {
    let entry = decode_entry(id, bytes).map_err(io::Error::other)?;
    let Payload::Normal(command) = &entry.payload else { return Ok(None) };
    Ok(Some(command.batch().clone()))
}

/// The member addresses in an entry that changes the membership.
pub fn member_addresses(id: EntryId, bytes: &Bytes) -> Option<Vec<String>> {
    let Payload::Membership(membership) = &decode_entry(id, bytes).ok()?.payload else {
        return None;
    };
    Some(membership.nodes().map(|(_, node)| node.addr.clone()).collect())
}

/// Decodes an entry and encodes it again, which gives the same bytes if this version wrote them.
/// For tests of the format outside this crate.
///
/// # Errors
///
/// [`DecodeError`] when the bytes are of another version or malformed.
pub fn recode_entry(bytes: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut entry = decode_entry(EntryId::default(), &Bytes::copy_from_slice(bytes))?;
    if let Payload::Normal(command) = &mut entry.payload {
        *command = Command::new(command.batch().clone());
    }
    Ok(entry_bytes(&entry).into())
}

/// A vote as it is stored.
pub(crate) fn plain_vote(vote: &Vote) -> codec::Vote {
    let leader = &vote.leader_id;
    codec::Vote { term: leader.term, member: leader.node_id, committed: vote.committed }
}

/// The same for openraft.
pub(crate) fn raft_vote(vote: codec::Vote) -> Vote {
    match vote.committed {
        true => Vote::new_committed(vote.term, vote.member),
        false => Vote::new(vote.term, vote.member),
    }
}

/// openraft's membership as it is stored, with the entry that has it.
pub(crate) fn plain_membership(
    at: Option<&LogId>,
    membership: &openraft::Membership<u64, openraft::BasicNode>,
) -> Membership {
    Membership {
        at: at.map(entry_id),
        voters: membership.get_joint_config().clone(),
        addresses: membership.nodes().map(|(id, node)| (*id, node.addr.clone())).collect(),
    }
}

/// The same for openraft.
///
/// # Panics
///
/// A voter has no address.
pub(crate) fn stored_membership(plain: &Membership) -> StoredMembership {
    let Membership { at, voters, addresses } = plain;
    let nodes: BTreeMap<u64, openraft::BasicNode> =
        addresses.iter().map(|(id, address)| (*id, openraft::BasicNode::new(address))).collect();
    let membership = openraft::Membership::new(voters.clone(), nodes);
    StoredMembership::new(at.map(log_id), membership.expect("each voter has an address"))
}
