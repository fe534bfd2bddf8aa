//! Opens and checks a backup.

use std::path::Path;
use std::sync::Arc;

use super::archive::{STANDARD_STREAM, Unpacked};
use super::error::BackupError;
use super::note::{self, BackupNote};
use beanpole_datadir::{BackupReader, CheckpointFiles};
use beanpole_queue::Backup;
use beanpole_system::damaged_dir::DamagedDir;
use beanpole_system::disk::RealDisk;

/// An open backup.
pub(super) struct Source {
    pub(super) note: BackupNote,
    pub(super) reader: BackupReader,
    _unpacked: Option<Unpacked>,
}

/// Reads a whole backup and verifies it.
///
/// # Errors
///
/// [`BackupError`].
pub(super) fn check(from: &Path) -> Result<(BackupNote, Backup), BackupError> {
    let scratch = std::env::temp_dir();
    let source = open(from, &scratch).map_err(|error| match error {
        BackupError::Io { action: "create" | "write", source, .. } => {
            let action = "unpack the archive; set TMPDIR to a writable directory with enough space, instead of";
            BackupError::Io { action, path: scratch.clone(), source }
        }
        other => other,
    })?;
    Ok((source.note, source.reader.check()?))
}

/// Whether a backup is a tar archive: a file, a pipe or standard input.
pub(super) fn is_archive(from: &Path) -> bool {
    from == Path::new(STANDARD_STREAM) || from.exists() && !from.is_dir()
}

/// Opens a backup. An archive is unpacked below `scratch`, because its files are read in any order.
pub(super) fn open(from: &Path, scratch: &Path) -> Result<Source, BackupError> {
    let unpacked = is_archive(from).then(|| Unpacked::new(from, scratch)).transpose()?;
    let dir = unpacked.as_ref().map_or(from, |unpacked| &unpacked.dir);
    let note = BackupNote::read(dir)?;
    let cluster = note::cluster(&note.cluster)?;
    // It may be on a disk that cannot be written to.
    let disk = Arc::new(DamagedDir::new(Arc::new(RealDisk), dir, None));
    let dir = dir.to_owned();
    let files = CheckpointFiles { disk, dir, cluster, index: note.entry };
    Ok(Source { note, reader: BackupReader::open(files)?, _unpacked: unpacked })
}
