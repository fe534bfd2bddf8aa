//! Runs `beanpole backup`, `recover` and `cluster recover`.

use std::io::Write;
use std::num::NonZeroUsize;
use std::path::Path;

use serde_json::{Value, json};

use super::error::BackupError;
use super::note::BackupNote;
use super::reading::check;
use super::restored::{Outcome, Restored};
use super::saving::{Saved, save};
use super::{retention, salvage};
use beanpole_admin::AtMember;
use beanpole_admin::table::utc;

/// Backs up a member to the directory or `.tar` file `named`, or for `-` as an archive to `out`. `is_stale` allows a backup without a quorum.
/// With `keep`, it then removes older backups of the same cluster, so that this many remain.
///
/// # Errors
///
/// [`BackupError`]. Nothing is removed unless the new backup is valid.
pub fn back_up(
    member: &AtMember,
    named: &Path,
    keep: Option<NonZeroUsize>,
    is_stale: bool,
    out: &mut dyn Write,
) -> Result<Outcome, BackupError> {
    let to = &if keep.is_some() { retention::destination(named)? } else { named.to_owned() };
    let is_new = to != named || !to.exists();
    let Saved { note, bytes, jobs } = save(member, to, is_stale, out).inspect_err(|_| {
        if is_new {
            // An empty directory would look like a backup.
            let _ = rustix::fs::rmdir(to);
        }
    })?;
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
    if let Some(count @ 1..) = keep.map(|_| retention::count_spared(to, &note)) {
        text += &format!(
            "\nBackups that --keep leaves alone, because their names differ in more than digits: {count}."
        );
    }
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
    salvage::require_outside(from, to)?;
    Ok(recovered(&salvage::recover_member(from, to, confirm, say)?, to))
}

/// Like [`recover_member`], into a subdirectory `draft` that is going to replace the contents of `dir`.
///
/// # Errors
///
/// As [`recover_member`].
pub fn recover_in_place(
    dir: &Path,
    draft: &Path,
    confirm: Option<&str>,
    say: &dyn Fn(&str),
) -> Result<Outcome, BackupError> {
    Ok(recovered(&salvage::recover_member(dir, draft, confirm, say)?, dir))
}

fn recovered(restored: &Restored, dir: &Path) -> Outcome {
    let at = utc(restored.complete_to_ms);
    let rest =
        format!(", including all writes acknowledged before {at} UTC; later ones may be missing.");
    let mut outcome = restored.described(dir, &rest, true);
    outcome.json["complete_to_ms"] = restored.complete_to_ms.into();
    outcome
}

fn note_json(
    BackupNote { cluster, entry, complete_to_ms, is_confirmed, keys, .. }: &BackupNote,
) -> Value {
    let key_id = keys.as_ref().map(|it| &it.key_id);
    json!({"cluster": cluster, "entry": entry, "complete_to_ms": complete_to_ms, "is_confirmed": is_confirmed,
           "recovery_key_id": key_id})
}

fn described(note: &BackupNote) -> String {
    let at = utc(note.complete_to_ms);
    let keys = note.keys.as_ref().map(|it| {
        format!(
            "\nIts keys need the recovery key that begins with beanpole-recovery-{}.",
            it.key_id
        )
    });
    let writes = match note.is_confirmed {
        true => format!("It contains all writes acknowledged before {at} UTC."),
        false => format!(
            "Not confirmed by a quorum. It contains all writes acknowledged before {at} UTC; \
             later changes may be missing. `beanpole cluster recover` may find more in the log of \
             this member."
        ),
    };
    let no_keys = "\nIt contains no keys. That is normal for a single server or a manual setup, and otherwise means that key files are damaged.";
    writes + keys.as_deref().unwrap_or(no_keys)
}
