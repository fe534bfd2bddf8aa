//! Makes a backup of a running member.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use super::copy::Target;
use super::error::BackupError;
use super::note::{self, BackupNote};
use super::salvage::DEPOSED_MAX_MS;
use beanpole_admin::ask_within;
use beanpole_datadir::{CheckpointFiles, OpenFile};
use beanpole_protocol::admin::{
    CheckpointRequest, NewestCheckpoint, REQUEST_LIMIT, Reply, Request,
};
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{Disk, RealDisk};

/// How often a member is asked for the same checkpoint. It answers after 10 s at the latest.
const ASKED_MAX: u32 = 1000;

/// How often another checkpoint is tried because the server has removed files of the last one before they were
/// open.
const ATTEMPTS_MAX: u32 = 10;

/// Makes a backup of the running member with the data directory `dir`: in a new directory `to`, or as a tar
/// archive written to `out` if that is `-`. Without a majority, `is_stale_enough` accepts what this member has.
///
/// # Errors
///
/// [`BackupError`]. An unfinished directory is removed.
pub(super) async fn make(
    dir: &Path,
    to: &Path,
    is_stale_enough: bool,
    out: &mut dyn Write,
) -> Result<BackupNote, BackupError> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let wall_ms = || SystemClock::new(None).wall_nanos() / 1_000_000;
    let began_at_ms = wall_ms();
    let mut target = Target::new(&disk, to, out, began_at_ms)?;
    let (checkpoint, files) = open_checkpoint(&disk, dir, is_stale_enough).await?;
    let now_at_ms = wall_ms();
    let complete_to_ms = match checkpoint.is_confirmed {
        true => began_at_ms,
        false => {
            let age_ms = checkpoint.now_nanos.saturating_sub(checkpoint.applied_nanos) / 1_000_000;
            now_at_ms.saturating_sub(age_ms + DEPOSED_MAX_MS)
        }
    };
    let note = BackupNote::new(&checkpoint, complete_to_ms, now_at_ms);
    for file in files {
        target.add(&file)?;
    }
    target.finish(&note)?;
    // For metrics. The backup is good without it, and an older release does not know the request.
    drop(ask_within(dir, &Request::BackedUp { at_ms: wall_ms() }, REQUEST_LIMIT).await);
    Ok(note)
}

/// Has the member make a checkpoint, and opens its files.
async fn open_checkpoint(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    is_stale_enough: bool,
) -> Result<(NewestCheckpoint, Vec<OpenFile>), BackupError> {
    let mut request = CheckpointRequest { needed: None, is_stale_enough };
    let mut is_confirmed = None;
    let mut attempts = 0;
    for _ in 0..ASKED_MAX {
        let reply = ask_within(dir, &Request::Checkpoint(request), REQUEST_LIMIT).await?;
        let mut checkpoint = match reply {
            Reply::Checkpoint(checkpoint) => checkpoint,
            Reply::Refused { reason, .. } => return Err(BackupError::Refused(reason)),
            _ => {
                return Err(BackupError::Refused("unexpected response from the member".to_owned()));
            }
        };
        checkpoint.is_confirmed = *is_confirmed.get_or_insert(checkpoint.is_confirmed);
        request.needed = Some(checkpoint.needed);
        let Some(index) = checkpoint.newest.filter(|newest| *newest >= checkpoint.needed) else {
            continue;
        };
        let cluster = note::cluster(&checkpoint.cluster)?;
        let files = CheckpointFiles { disk: Arc::clone(disk), dir: dir.to_owned(), cluster, index };
        match files.open() {
            Ok(files) => return Ok((checkpoint, files)),
            Err(error) if error.is_missing() && attempts < ATTEMPTS_MAX => attempts += 1,
            Err(error) => return Err(error.into()),
        }
    }
    Err(BackupError::Refused("no checkpoint was created".to_owned()))
}
