//! Makes a data directory from a backup.

use std::path::Path;
use std::sync::Arc;

use super::error::BackupError;
use super::note::BackupNote;
use super::reading::{Source, is_archive, open};
use crate::progress::Progress;
use beanpole_datadir::{OpenError, codec, found};
use beanpole_member::clock::Anchor;
use beanpole_queue::{LogicalTime, Record};
use beanpole_storage::founding::Founding;
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{Disk, RealDisk};

/// What a new data directory has.
pub(super) struct Restored {
    pub(super) jobs: u64,
    /// Everything that clients were told before this moment is in it, milliseconds since 1970.
    pub(super) complete_to_ms: u64,
}

/// Makes the data directory `dir` from a backup.
pub(super) fn restore(from: &Path, dir: &Path) -> Result<Restored, BackupError> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    if !is_archive(from) {
        // A mistyped path must not leave a new directory behind.
        BackupNote::read(from)?;
    }
    let target = Founding::begin(disk, dir).map_err(OpenError::from)?;
    // No server may start there before an unpacked archive is removed.
    let _lock = target.lock();
    // If this process is killed, the next attempt clears `runs`.
    let Source { note, reader, .. } = &open(from, &dir.join("runs"))?;
    let backup = reader.check()?;
    // Delays go on by the wall clock, as while a server is stopped.
    let anchor = Anchor {
        boot_id: 0,
        boot_nanos: 0,
        wall_nanos: note.now_at_ms.saturating_mul(1_000_000),
        logical: LogicalTime(note.now_nanos),
    };
    write_queue(target, &anchor, reader.records(&backup)?, backup.jobs())?;
    Ok(Restored { jobs: backup.jobs(), complete_to_ms: note.complete_to_ms })
}

/// Completes a new data directory with `records`, and shows how many of its `jobs` are written.
pub(super) fn write_queue(
    target: Founding,
    anchor: &Anchor,
    records: impl Iterator<Item = Result<Record, OpenError>>,
    jobs: u64,
) -> Result<(), OpenError> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new(None));
    let (progress, mut written) = (Progress::new(Arc::clone(&clock)), 0);
    let records = records.inspect(|record| {
        written += u64::from(matches!(record, Ok(Record::Job(..))));
        progress.tell(|| format!("{written} of {jobs} jobs written"));
    });
    let result = found(target, &clock, codec::bytes(anchor).into(), records);
    progress.end();
    result
}
