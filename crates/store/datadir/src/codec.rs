//! The parts of the replicated log that are stored beside the queue, as plain types.
//!
//! They are encoded by postcard, by position, on disks and between members: never reorder the
//! fields.

use std::collections::{BTreeMap, BTreeSet};

use beanpole_wal::wal::EntryId;
use serde::{Deserialize, Serialize};

/// Bytes with a valid checksum that this version cannot read.
#[derive(Debug, thiserror::Error)]
#[error("malformed {what}: {source:?}")]
pub struct DecodeError {
    /// The name of what was being read.
    pub what: &'static str,
    /// The parser's error.
    pub source: postcard::DeserializerError<postcard::UnexpectedEnd, !>,
}

/// The vote of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The term of the vote.
    pub term: u64,
    /// The member that it is for.
    pub member: u64,
    /// A majority has elected that member.
    pub committed: bool,
}

/// The members of the cluster. Each voter has an address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Unchecked")]
pub struct Membership {
    /// The entry with this membership; `None` before the first.
    pub at: Option<EntryId>,
    /// The sets of voters: a decision needs a majority of each. There are two while voters change.
    pub voters: Vec<BTreeSet<u64>>,
    /// The address of each member, with or without a vote.
    pub addresses: BTreeMap<u64, String>,
}

/// A [`Membership`] that was read and not checked.
#[derive(Deserialize)]
struct Unchecked {
    at: Option<EntryId>,
    voters: Vec<BTreeSet<u64>>,
    addresses: BTreeMap<u64, String>,
}

impl TryFrom<Unchecked> for Membership {
    type Error = &'static str;

    fn try_from(read: Unchecked) -> Result<Self, Self::Error> {
        let Unchecked { at, voters, addresses } = read;
        if voters.iter().any(BTreeSet::is_empty) {
            return Err("the set of voters is empty");
        }
        match voters.iter().flatten().all(|voter| addresses.contains_key(voter)) {
            true => Ok(Self { at, voters, addresses }),
            false => Err("a voter has no address"),
        }
    }
}

/// The metadata of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotMeta {
    /// The last entry in it.
    pub applied: EntryId,
    /// The membership at that entry.
    pub membership: Membership,
}

/// Appends `value` in postcard.
pub fn append<T: Serialize>(value: &T, out: &mut Vec<u8>) {
    postcard::to_extend(value, out)
        .expect("writing to memory does not fail, and no type here refuses to be written");
}

/// `value` in postcard.
pub fn bytes<T: Serialize>(value: &T) -> Vec<u8> {
    let mut out = Vec::new();
    append(value, &mut out);
    out
}

/// Reads what [`append`] wrote; `what` names it in the error.
///
/// # Errors
///
/// [`DecodeError`] when the bytes are something else.
pub fn decode<'a, T: Deserialize<'a>>(
    what: &'static str,
    bytes: &'a [u8],
) -> Result<T, DecodeError> {
    postcard::from_bytes(bytes).map_err(|source| DecodeError { what, source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_membership_that_cannot_be_is_refused() {
        let read = |voters: &[&[u64]], members: &[u64]| {
            let voters = voters.iter().map(|set| set.iter().copied().collect()).collect();
            let addresses = members.iter().map(|member| (*member, String::new())).collect();
            let bytes = bytes(&Membership { at: None, voters, addresses });
            decode::<Membership>("membership", &bytes)
        };
        assert!(read(&[], &[]).is_ok());
        assert!(read(&[&[1], &[1, 2]], &[1, 2, 3]).is_ok());
        assert!(read(&[&[1], &[1, 2]], &[1, 3]).is_err());
        assert!(read(&[&[1], &[]], &[1]).is_err());
    }
}
