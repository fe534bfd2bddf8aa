//! Makes log and vote fit the checkpoint at a start, if a crash came between the receipt of a
//! snapshot and its installation.
//!
//! A received checkpoint is durable before openraft installs it. After a crash in between, the log
//! may end before the checkpoint, which openraft would repair. But it may also have uncommitted
//! entries there, or a vote older than the leader whose entries the checkpoint has, and openraft
//! would refuse or fail then.

use bytes::Bytes;

use crate::codec;
use crate::codec::Vote;
use crate::error::OpenError;
use beanpole_wal::wal::{EntryId, Recovered, Wal};

/// Makes vote, log and `recovered` fit a checkpoint that ends at `applied`. After a crash before
/// that is durable, the next start does it again.
///
/// # Errors
///
/// An error of the log, or a vote that cannot be decoded.
pub(crate) fn align_log(
    wal: &Wal,
    recovered: &mut Recovered,
    applied: EntryId,
) -> Result<(), OpenError> {
    follow_vote(wal, recovered, applied)?;
    if agrees(wal, recovered, applied)? {
        return Ok(());
    }
    tracing::warn!(
        checkpoint = applied.index,
        last = recovered.last.map(|id| id.index),
        "the log is behind the checkpoint or conflicts with it: continuing from the checkpoint"
    );
    // All of the log: entries after the checkpoint's end follow one that was never committed.
    wal.truncate_after(recovered.purged);
    wal.purge(applied);
    (recovered.purged, recovered.last) = (Some(applied), Some(applied));
    Ok(())
}

/// True if the log has the last entry of the checkpoint, or has purged it.
fn agrees(wal: &Wal, recovered: &Recovered, applied: EntryId) -> Result<bool, OpenError> {
    if recovered.purged.is_some_and(|purged| purged.index >= applied.index) {
        return Ok(true);
    }
    let read = wal.read(applied.index, applied.index + 1, 1)?;
    Ok(read.first().is_some_and(|(id, _)| *id == applied))
}

/// Votes for the leader that has written the checkpoint's last entry, unless the vote is newer.
fn follow_vote(wal: &Wal, recovered: &mut Recovered, applied: EntryId) -> Result<(), OpenError> {
    let vote = recovered.vote.as_ref();
    let vote = vote.map(|vote| codec::decode::<Vote>("vote", vote)).transpose()?;
    let EntryId { term, member, .. } = applied;
    if vote.map(|vote| (vote.term, vote.member)) < Some((term, member)) {
        let vote = Bytes::from(codec::bytes(&Vote { term, member, committed: false }));
        recovered.vote = Some(vote.clone());
        wal.save_vote(vote, Box::new(|| {}));
    }
    Ok(())
}
