//! Makes a data directory from a backup.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::error::BackupError;
use super::later_access::{FIRST_BOOK, LaterAccess, Origin, save_first_book};
use super::note::{self, BackupNote};
use super::reading::{Source, is_archive, open};
use super::restored::{Access, Restored};
use beanpole_coordination::clock::Anchor;
use beanpole_datadir::{OpenError, codec, found};
use beanpole_protocol::admin::SealedKeys;
use beanpole_queue::{CredentialBook, JobId, LogicalTime, Record};
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_system::progress::Progress;
use beanpole_wal::error::{Fault, Part};
use beanpole_wal::founding::Founding;

/// The ids of a new queue follow the time. Its source knows nothing of the ids that an earlier restore or recovery has
/// given out, and applications may have saved those. This is more than a queue uses, and keeps ids below 2^53.
const IDS_PER_MILLISECOND: u64 = 256;

/// More hosts than join a fleet between a backup and its restore.
const HOST_NUMBER_GAP: u32 = 100_000;

/// An open backup, and the new data directory for it. Dropping this removes what it has written there.
pub struct Restoration {
    // In this order: no server may start in the directory before an unpacked archive is removed.
    source: Source,
    target: Founding,
}

/// Which credentials a new queue keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    /// The directory has no keys. If it gets some, `cluster create` revokes the hosts.
    All,
    /// A member invitation, even a used one, would obtain keys that have been rotated since.
    Clients,
    /// An invited token is enough to get a certificate from a new CA.
    Uninvited,
    /// A trial needs no token, and cannot know which ones were revoked.
    Nothing,
}

impl Restoration {
    /// Opens the backup `from`, and locks the directory `dir`.
    ///
    /// # Errors
    ///
    /// [`BackupError`]. The directory is as before.
    pub fn begin(from: &Path, dir: &Path) -> Result<Self, BackupError> {
        if !is_archive(from) {
            // A mistyped path must not leave a new directory behind.
            BackupNote::read(from)?;
        }
        let target = Founding::begin(Arc::new(RealDisk), dir).map_err(OpenError::from)?;
        // If this process is killed, the next attempt clears `runs`.
        Ok(Self { source: open(from, &dir.join("runs"))?, target })
    }

    /// The id of the cluster that was backed up.
    pub fn cluster(&self) -> &str {
        &self.source.note.cluster
    }

    /// The last log entry in the backup.
    pub fn entry(&self) -> u64 {
        self.source.note.entry
    }

    /// The cluster's keys, if the backup has them.
    pub fn keys(&self) -> Option<&SealedKeys> {
        self.source.note.keys.as_ref()
    }

    /// Verifies the backup, and writes its queue. If that will replace the contents of the data directory `replaced`,
    /// the later changes to tokens that are known there stay in force.
    ///
    /// # Errors
    ///
    /// [`BackupError`]. The directory is as before.
    pub fn finish(self, kept: Kept, replaced: Option<&Path>) -> Result<Restored, BackupError> {
        let _lock = self.target.lock();
        let Self { source, mut target } = self;
        let Source { note, reader, .. } = &source;
        if note.has_old_rules {
            target.mark_old_rules();
        }
        let mut backup = reader.check()?;
        reader.leave_out_lost(&mut backup)?;
        // Delays go on by the wall clock, as while a server is stopped.
        let anchor = Anchor {
            boot_id: 0,
            boot_nanos: 0,
            wall_nanos: note.now_at_ms.saturating_mul(1_000_000),
            logical: LogicalTime(note.now_nanos),
        };
        let origin = Origin {
            cluster: note::cluster(&note.cluster)?,
            time: anchor.logical,
            ca: note.keys.as_ref().map(|it| it.ca.clone()),
        };
        let later = replaced.map(|dir| LaterAccess::read(dir, &origin)).unwrap_or_default();
        let access =
            write_queue(target, &anchor, reader.records(&backup)?, backup.jobs(), (kept, &later))?;
        let left_out = backup.left_out().iter().map(|id| id.0).collect();
        Ok(Restored { jobs: backup.jobs(), left_out, complete_to_ms: note.complete_to_ms, access })
    }
}

/// Completes a new data directory with `records`, and shows how many of its `jobs` are written. Returns what
/// has become of the credentials.
pub(super) fn write_queue(
    target: Founding,
    anchor: &Anchor,
    records: impl Iterator<Item = Result<Record, OpenError>>,
    jobs: u64,
    (kept, later): (Kept, &LaterAccess),
) -> Result<Access, OpenError> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new(None));
    let (progress, mut written) = (Progress::new(Arc::clone(&clock)), 0);
    let (mut access, dir) = (Access::default(), target.path().to_owned());
    let first_id =
        JobId(Duration::from_nanos(clock.wall_nanos()).as_millis() as u64 * IDS_PER_MILLISECOND);
    let records = records.map(|mut record| {
        if let Ok(Record::Header(header)) = &mut record {
            header.raise_ids(first_id);
        }
        if let Ok(Record::Credentials(book)) = &mut record {
            let mut updated = CredentialBook::clone(book);
            let first = valid(carry_over(later.update(&mut updated), kept), kept);
            save_first_book(&dir, &first).map_err(|source| {
                Part::Directory.fault(&dir, Fault::Io { action: "write", source })
            })?;
            let tokens = book.entries.iter().filter(|(_, it)| !it.is_invitation());
            let revoked =
                tokens.map(|(name, _)| name).filter(|it| !updated.entries.contains_key(*it));
            access = Access {
                is_updated: updated != **book,
                still_revoked: revoked.cloned().collect(),
                credentials: carry_over(updated, kept),
            };
            *book = valid(access.credentials.clone(), kept).into();
        }
        written += u64::from(matches!(record, Ok(Record::Job(..))));
        progress.tell(|| format!("{written} of {jobs} jobs written"));
        record
    });
    let result = found(target, &clock, codec::bytes(anchor).into(), records);
    progress.end();
    if result.is_err() {
        // The first error is the one to report.
        drop(RealDisk.remove(&dir.join(FIRST_BOOK)));
    }
    result.map(|()| access)
}

/// Removes the credentials that end with the old CA.
fn valid(mut credentials: CredentialBook, kept: Kept) -> CredentialBook {
    if kept == Kept::Uninvited {
        credentials.entries.retain(|_, it| !it.is_invited() && !it.is_invitation());
    }
    credentials
}

fn carry_over(mut credentials: CredentialBook, kept: Kept) -> CredentialBook {
    // The new cluster would renew and print the old one's first join token, even if that was revoked later.
    credentials.entries.retain(|_, it| {
        !it.invitation()
            .is_some_and(|it| it.client.is_none() && (it.is_renewable || kept != Kept::All))
    });
    if kept == Kept::Nothing {
        credentials.entries.clear();
    }
    // Otherwise, repeating the revocation of a fleet's host could hit another one that has got its name.
    credentials.entries.values_mut().for_each(|it| it.skip_hosts(HOST_NUMBER_GAP));
    credentials
}
