//! Runs `beanpole backup`, `restore`, `recover` and `cluster recover`.

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use serde_json::{Value, json};

use super::error::BackupError;
use super::make::make;
use super::note::BackupNote;
use super::reading::check;
use super::restore::{self, Restored};
use super::salvage;
use crate::cli::cluster::{ClusterArguments, RecoverArguments, utc};
use crate::cli::{BackupArguments, BackupCommand, RestoreArguments, SalvageArguments};
use crate::config::data_dir_of_server;
use beanpole_admin::{AtMember, Route};

/// The result of a command, for people and for `--json`.
pub(crate) struct Outcome {
    pub(crate) text: String,
    pub(crate) json: Value,
}

/// Makes or checks a backup. An archive is written to `out`. `data_dir` is the value of `BEANPOLE_DATA_DIR`.
///
/// # Errors
///
/// [`BackupError`].
pub fn back_up(
    arguments: BackupArguments,
    data_dir: Option<OsString>,
    out: &mut dyn Write,
) -> Result<String, BackupError> {
    if let Some(BackupCommand::Check { dir }) = &arguments.command {
        return Ok(verify(dir)?.text);
    }
    let dir = data_dir_of_server(arguments.data_dir.clone(), data_dir, arguments.config.clone())?;
    let route = Route::Socket(dir.ok_or(BackupError::NoDirectory)?);
    Ok(back_up_member(&arguments, &AtMember { route, limit: None }, out)?.text)
}

/// Makes a backup of any member.
pub(crate) fn back_up_member(
    arguments: &BackupArguments,
    member: &AtMember,
    out: &mut dyn Write,
) -> Result<Outcome, BackupError> {
    let to = arguments.to.as_ref().expect("clap requires it without a command");
    let note = make(member, to, arguments.stale, out)?;
    Ok(Outcome { text: described(&note), json: note_json(&note) })
}

/// Checks a backup.
pub(crate) fn verify(from: &Path) -> Result<Outcome, BackupError> {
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
pub fn restore(arguments: &RestoreArguments) -> Result<String, BackupError> {
    Ok(restore_from(arguments)?.text)
}

/// As [`restore()`].
pub(crate) fn restore_from(arguments: &RestoreArguments) -> Result<Outcome, BackupError> {
    let Restored { jobs, complete_to_ms } = restore::restore(&arguments.from, &arguments.data_dir)?;
    let (dir, at) = (arguments.data_dir.display(), utc(complete_to_ms));
    let text = format!("{dir} has {jobs} jobs, as they were at {at} UTC. Start a server with it.");
    Ok(Outcome { text, json: json!({"jobs": jobs, "complete_to_ms": complete_to_ms}) })
}

/// Makes a data directory from a damaged one. First tells `say` what is missing.
///
/// # Errors
///
/// [`BackupError`]. The new directory is as before.
pub fn recover_damaged(
    arguments: &SalvageArguments,
    say: &dyn Fn(&str),
) -> Result<String, BackupError> {
    Ok(recover_until(arguments, None, say)?.text)
}

/// Like [`recover_damaged`], but does not apply the log entries from `until` on: only their puts are kept.
///
/// # Errors
///
/// [`BackupError`]. The new directory is as before.
pub(crate) fn recover_until(
    arguments: &SalvageArguments,
    until: Option<u64>,
    say: &dyn Fn(&str),
) -> Result<Outcome, BackupError> {
    let SalvageArguments { from, to } = arguments;
    let jobs = salvage::recover_damaged(from, to, until, say)?;
    let (from, to) = (from.display(), to.display());
    let text = format!(
        "{to} has {jobs} jobs. Start a server with it, and keep {from} until you have verified \
         the result."
    );
    Ok(Outcome { text, json: json!({"jobs": jobs}) })
}

/// Makes a new cluster from a member whose cluster is lost. Tells `say` of damage. `data_dir` is the value
/// of `BEANPOLE_DATA_DIR`.
///
/// # Errors
///
/// [`BackupError`]. The new directory is as before.
pub fn recover(
    member: ClusterArguments,
    arguments: &RecoverArguments,
    data_dir: Option<OsString>,
    say: &dyn Fn(&str),
) -> Result<String, BackupError> {
    Ok(recover_member(member, arguments, data_dir, say)?.text)
}

/// As [`recover`].
pub(crate) fn recover_member(
    member: ClusterArguments,
    arguments: &RecoverArguments,
    data_dir: Option<OsString>,
    say: &dyn Fn(&str),
) -> Result<Outcome, BackupError> {
    let dir = data_dir_of_server(member.data_dir, data_dir, member.config)?;
    let dir = dir.ok_or(BackupError::NoDirectory)?;
    let RecoverArguments { to, confirm } = arguments;
    let Restored { jobs, complete_to_ms } =
        salvage::recover_member(&dir, to, confirm.as_deref(), say)?;
    let at = utc(complete_to_ms);
    let dir = arguments.to.display();
    let text = format!(
        "{dir} has {jobs} jobs, including all writes acknowledged before {at} UTC; later ones may \
         be missing. Start the first member of the new cluster with it, and `add` the others with \
         empty directories."
    );
    Ok(Outcome { text, json: json!({"jobs": jobs, "complete_to_ms": complete_to_ms}) })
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
