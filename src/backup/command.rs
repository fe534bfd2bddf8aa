//! Runs `beanpole backup`, `restore`, `recover` and `cluster recover`. Each returns a text for people.

use std::ffi::OsString;
use std::io::Write;

use super::error::BackupError;
use super::make::make;
use super::note::BackupNote;
use super::reading::check;
use super::restore::{self, Restored};
use super::salvage;
use crate::cli::cluster::{ClusterArguments, RecoverArguments, utc};
use crate::cli::{BackupArguments, BackupCommand, RestoreArguments, SalvageArguments};
use crate::config::data_dir_of_server;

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
    let BackupArguments { to, config, data_dir: flag, stale, command } = arguments;
    if let Some(BackupCommand::Check { dir }) = command {
        let (note, backup) = check(&dir)?;
        let (jobs, tubes) = (backup.jobs(), backup.tubes());
        return Ok(format!(
            "The backup is valid. Jobs: {jobs}, tubes: {tubes}.\n{}",
            described(&note)
        ));
    }
    let dir = data_dir_of_server(flag, data_dir, config)?.ok_or(BackupError::NoDirectory)?;
    let to = to.expect("clap requires it without a command");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let failed =
        |source| BackupError::Io { action: "start a runtime for", path: dir.clone(), source };
    let note = runtime.map_err(failed)?.block_on(make(&dir, &to, stale, out))?;
    Ok(described(&note))
}

/// Makes a data directory from a backup.
///
/// # Errors
///
/// [`BackupError`]. The directory is as before.
pub fn restore(arguments: &RestoreArguments) -> Result<String, BackupError> {
    let Restored { jobs, complete_to_ms } = restore::restore(&arguments.from, &arguments.data_dir)?;
    let (dir, at) = (arguments.data_dir.display(), utc(complete_to_ms));
    Ok(format!("{dir} has {jobs} jobs, as they were at {at} UTC. Start a server with it."))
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
    recover_until(arguments, None, say)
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
) -> Result<String, BackupError> {
    let SalvageArguments { from, to } = arguments;
    let jobs = salvage::recover_damaged(from, to, until, say)?;
    let (from, to) = (from.display(), to.display());
    Ok(format!(
        "{to} has {jobs} jobs. Start a server with it, and keep {from} until you have verified \
         the result."
    ))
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
    let dir = data_dir_of_server(member.data_dir, data_dir, member.config)?;
    let dir = dir.ok_or(BackupError::NoDirectory)?;
    let RecoverArguments { to, confirm } = arguments;
    let Restored { jobs, complete_to_ms } =
        salvage::recover_member(&dir, to, confirm.as_deref(), say)?;
    let at = utc(complete_to_ms);
    let dir = arguments.to.display();
    Ok(format!(
        "{dir} has {jobs} jobs, including all writes acknowledged before {at} UTC; later ones may \
         be missing. Start the first member of the new cluster with it, and `add` the others with \
         empty directories."
    ))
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
