//! Runs `beanpole backup`, `restore`, `recover` and `cluster recover`.

use std::io::Write;
use std::num::NonZeroUsize;
use std::path::Path;

use serde_json::{Value, json};

use super::error::BackupError;
use super::note::BackupNote;
use super::reading::check;
use super::restore::{self, Restored};
use super::saving::{Saved, save};
use super::{retention, salvage};
use beanpole_admin::AtMember;
use beanpole_admin::table::utc;

/// The result of a command.
pub struct Outcome {
    /// For people.
    pub text: String,
    /// For `--json`.
    pub json: Value,
}

/// Backs up a member to the directory or `.tar` file `to`, or for `-` as an archive to `out`. `is_stale` allows a backup without a quorum.
///
/// # Errors
///
/// [`BackupError`].
pub fn back_up(
    member: &AtMember,
    to: &Path,
    is_stale: bool,
    out: &mut dyn Write,
) -> Result<Outcome, BackupError> {
    back_up_and_prune(member, (to, None), is_stale, out)
}

/// Like [`back_up`]. With `keep`, it then removes older backups of the same cluster, so that this many remain.
///
/// # Errors
///
/// [`BackupError`]. Nothing is removed unless the new backup is valid.
pub fn back_up_and_prune(
    member: &AtMember,
    (to, keep): (&Path, Option<NonZeroUsize>),
    is_stale: bool,
    out: &mut dyn Write,
) -> Result<Outcome, BackupError> {
    let to = &if keep.is_some() { retention::destination(to) } else { to.to_owned() };
    let Saved { note, bytes, jobs } = save(member, to, is_stale, out)?;
    let removed = keep.map(|keep| retention::prune(to, &note, keep)).transpose()?;
    let removed: Vec<_> = removed.iter().flatten().map(|it| it.display().to_string()).collect();
    let mut text = match jobs {
        Some(jobs) => {
            format!(
                "Backup written to {}, and verified. Jobs: {jobs}, bytes: {bytes}.",
                to.display()
            )
        }
        None => format!(
            "Backup written to standard output. Bytes: {bytes}. `beanpole backup check` verifies \
             it and counts its jobs."
        ),
    };
    text += &format!("\n{}", described(&note));
    text.extend(removed.iter().map(|path| format!("\nRemoved {path}.")));
    let mut json = note_json(&note);
    (json["path"], json["removed"]) = (to.display().to_string().into(), removed.into());
    (json["jobs"], json["bytes"]) = (jobs.into(), bytes.into());
    Ok(Outcome { text, json })
}

/// Checks a backup.
///
/// # Errors
///
/// [`BackupError`].
pub fn verify(from: &Path) -> Result<Outcome, BackupError> {
    let (note, backup) = check(from)?;
    let (jobs, tubes, mut json) = (backup.jobs(), backup.tubes(), note_json(&note));
    (json["jobs"], json["tubes"]) = (jobs.into(), tubes.into());
    let text = format!("The backup is valid. Jobs: {jobs}, tubes: {tubes}.\n{}", described(&note));
    Ok(Outcome { text, json })
}

/// Makes a data directory from a backup.
///
/// # Errors
///
/// [`BackupError`]. The directory is as before.
pub fn restore(from: &Path, to: &Path) -> Result<Outcome, BackupError> {
    let Restored { jobs, complete_to_ms } = restore::restore(from, to)?;
    let (has, at) = (has_jobs(to, jobs), utc(complete_to_ms));
    let text = format!("{has}, as of {at} UTC. Start a server with it.");
    Ok(Outcome { text, json: json!({"jobs": jobs, "complete_to_ms": complete_to_ms}) })
}

/// Makes a data directory from a damaged one. First tells `say` what is missing. Of the log entries from `until` on,
/// only the puts are kept.
///
/// # Errors
///
/// [`BackupError`]. The new directory is as before.
pub fn recover_damaged(
    from: &Path,
    to: &Path,
    until: Option<u64>,
    say: &dyn Fn(&str),
) -> Result<Outcome, BackupError> {
    let jobs = salvage::recover_damaged(from, to, until, say)?;
    let (from, has) = (from.display(), has_jobs(to, jobs));
    let text = format!(
        "{has}. Start a server with it, and keep {from} until you have verified \
         the result."
    );
    Ok(Outcome { text, json: json!({"jobs": jobs}) })
}

/// Makes a new cluster from a member whose cluster is lost. Tells `say` of damage.
///
/// # Errors
///
/// [`BackupError`]. The new directory is as before.
pub fn recover_member(
    from: &Path,
    to: &Path,
    confirm: Option<&str>,
    say: &dyn Fn(&str),
) -> Result<Outcome, BackupError> {
    let Restored { jobs, complete_to_ms } = salvage::recover_member(from, to, confirm, say)?;
    let (has, at) = (has_jobs(to, jobs), utc(complete_to_ms));
    let text = format!(
        "{has}, including all writes acknowledged before {at} UTC; later ones may \
         be missing. Start the first member of the new cluster with it, and `add` the others with \
         empty directories."
    );
    Ok(Outcome { text, json: json!({"jobs": jobs, "complete_to_ms": complete_to_ms}) })
}

fn has_jobs(dir: &Path, jobs: u64) -> String {
    format!("{} has {jobs} {}", dir.display(), if jobs == 1 { "job" } else { "jobs" })
}

fn note_json(
    BackupNote { cluster, entry, complete_to_ms, is_confirmed, .. }: &BackupNote,
) -> Value {
    json!({"cluster": cluster, "entry": entry, "complete_to_ms": complete_to_ms, "is_confirmed": is_confirmed})
}

fn described(note: &BackupNote) -> String {
    let at = utc(note.complete_to_ms);
    match note.is_confirmed {
        true => format!("It contains all writes acknowledged before {at} UTC."),
        false => format!(
            "Not confirmed by a quorum. It contains all writes acknowledged before {at} UTC; \
             later changes may be missing. `beanpole cluster recover` may find more in the log of \
             this member."
        ),
    }
}
