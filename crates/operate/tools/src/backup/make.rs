//! Makes a backup of a running member.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use super::copy::Target;
use super::download::{Asker, Download, unexpected};
use super::error::BackupError;
use super::note::{self, BackupNote};
use super::salvage::DEPOSED_MAX_MS;
use beanpole_admin::{Refused, Route};
use beanpole_datadir::{CheckpointFiles, OpenFile};
use beanpole_protocol::admin::{CheckpointRequest, NewestCheckpoint, Reply, Request};
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::damaged_dir::DamagedDir;
use beanpole_system::disk::RealDisk;

/// How often a member is asked for the same checkpoint. It answers after 10 s at the latest.
const ASKED_MAX: u32 = 1000;

/// How often another checkpoint is tried because the server has removed files of the last one before they were
/// open.
const ATTEMPTS_MAX: u32 = 10;

/// The open files of a checkpoint.
enum Files<'a> {
    Local(Vec<OpenFile>),
    Remote(Download<'a>),
}

/// Makes a backup of a running member: in a new directory `to`, or as a tar
/// archive written to `out` if that is `-`. Without a majority, `is_stale_enough` accepts what this member has.
///
/// # Errors
///
/// [`BackupError`]. An unfinished directory is removed.
pub(super) fn make(
    asker: &Asker<'_>,
    to: &Path,
    is_stale_enough: bool,
    out: &mut dyn Write,
) -> Result<BackupNote, BackupError> {
    let began_at_ms = wall_ms();
    let mut target = Target::new(to, out, began_at_ms)?;
    let (checkpoint, files) = open_checkpoint(asker, is_stale_enough)?;
    let now_at_ms = wall_ms();
    let complete_to_ms = match checkpoint.is_confirmed {
        true => began_at_ms,
        false => {
            let age_ms = checkpoint.now_nanos.saturating_sub(checkpoint.applied_nanos) / 1_000_000;
            now_at_ms.saturating_sub(age_ms + DEPOSED_MAX_MS)
        }
    };
    let note = BackupNote {
        version: note::VERSION,
        cluster: checkpoint.cluster,
        entry: checkpoint.newest.unwrap_or_default(),
        complete_to_ms,
        is_confirmed: checkpoint.is_confirmed,
        now_nanos: checkpoint.now_nanos,
        now_at_ms,
        keys: checkpoint.keys,
        has_old_rules: checkpoint.has_old_rules,
    };
    match files {
        Files::Local(files) => files.into_iter().try_for_each(|file| target.add_file(&file))?,
        Files::Remote(download) => download.copy_to(&mut target)?,
    }
    target.finish(&note)?;
    Ok(note)
}

/// Milliseconds since 1970.
pub(super) fn wall_ms() -> u64 {
    SystemClock::new(None).wall_nanos() / 1_000_000
}

/// Has the member make a checkpoint, and opens its files.
fn open_checkpoint<'a>(
    asker: &'a Asker<'a>,
    is_stale_enough: bool,
) -> Result<(NewestCheckpoint, Files<'a>), BackupError> {
    let mut request = CheckpointRequest { needed: None, is_stale_enough };
    let mut is_confirmed = None;
    let mut attempts = 0;
    for _ in 0..ASKED_MAX {
        let Reply::Checkpoint(mut checkpoint) = asker.ask(&Request::Checkpoint(request))? else {
            return Err(unexpected());
        };
        checkpoint.is_confirmed = *is_confirmed.get_or_insert(checkpoint.is_confirmed);
        request.needed = Some(checkpoint.needed);
        let Some(index) = checkpoint.newest.filter(|newest| *newest >= checkpoint.needed) else {
            continue;
        };
        let Route::Socket(dir) = &asker.member.route else {
            match Download::open(asker, &checkpoint.cluster, index)? {
                Some(download) => return Ok((checkpoint, Files::Remote(download))),
                None if attempts < ATTEMPTS_MAX => attempts += 1,
                None => break,
            }
            continue;
        };
        let cluster = note::cluster(&checkpoint.cluster)?;
        // A container that makes backups often mounts the directory read-only.
        let disk = Arc::new(DamagedDir::read_only(Arc::new(RealDisk), dir));
        let files = CheckpointFiles { disk, dir: dir.to_owned(), cluster, index };
        match files.open() {
            Ok(files) => return Ok((checkpoint, Files::Local(files))),
            Err(error) if error.is_missing() && attempts < ATTEMPTS_MAX => attempts += 1,
            Err(error) => return Err(error.into()),
        }
    }
    Err(BackupError::Refused(Refused::because("no checkpoint was created")))
}
