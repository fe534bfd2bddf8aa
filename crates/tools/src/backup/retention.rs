//! `backup --keep`: names a new backup among others, and removes the oldest of its cluster.

use std::cmp::Reverse;
use std::io::{self, Read};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use super::archive::PARTS;
use super::error::{BackupError, NOTE, failed};
use super::make::wall_ms;
use super::note::{self, BackupNote};
use super::saving::{is_tar_name, parent};
use beanpole_admin::table::utc;
use beanpole_system::disk::{Disk, RealDisk, open_seekable};

/// How many names are tried for backups that begin within one second.
const NAMES_MAX: u32 = 100;

/// The path of the new backup. A directory that exists, or ends in a slash, receives it under the current time in UTC.
pub(super) fn destination(to: &Path) -> Result<PathBuf, BackupError> {
    if to.join(NOTE).exists() {
        let why = "it is itself a backup. Move it away, and end the name with a slash to keep several in it";
        return Err(failed("add a backup to", to)(io::Error::other(why)));
    }
    if !to.is_dir() && !to.as_os_str().as_encoded_bytes().ends_with(b"/") {
        return Ok(to.to_owned());
    }
    let time = utc(wall_ms()).replace(':', "").replace(' ', "-");
    let mut later = (2..NAMES_MAX).map(|number| to.join(format!("{time}-{number}")));
    let first = to.join(&time);
    Ok(if first.exists() { later.find(|it| !it.exists()).unwrap_or(first) } else { first })
}

/// Removes backups of the same cluster beside the `new` one, so that `keep` remain. Returns their paths.
pub(super) fn prune(
    new: &Path,
    note: &BackupNote,
    keep: NonZeroUsize,
) -> Result<Vec<PathBuf>, BackupError> {
    let dir = parent(new);
    let names = RealDisk.list(dir).map_err(failed("list", dir))?;
    let others = names.iter().filter(|name| Some(name.as_ref()) != new.file_name());
    let mut older: Vec<_> = others
        .map(|name| dir.join(name))
        .filter_map(|path| Some((note_of(&path)?, path)))
        // A backup without a quorum may lack jobs that an earlier one has.
        .filter(|(it, _)| it.cluster == note.cluster && it.entry <= note.entry)
        // Nor can one without keys, as from a member of 0.3.0, take the place of one with them.
        .filter(|(it, _)| it.keys.is_none() || note.keys.is_some())
        .collect();
    older.sort_by_key(|(it, _)| Reverse((it.entry, it.now_at_ms)));
    let removed = older.into_iter().skip(keep.get() - 1);
    removed.map(|(_, path)| remove(&path).map_err(failed("remove", &path)).map(|()| path)).collect()
}

/// The backup in `dir` that is complete to the latest time.
///
/// # Errors
///
/// There is none, or the directory cannot be read.
pub fn newest_in(dir: &Path) -> Result<PathBuf, BackupError> {
    let paths =
        RealDisk.list(dir).map_err(failed("list", dir))?.into_iter().map(|name| dir.join(name));
    let dated =
        paths.filter_map(|path| note_of(&path).map(|it| (it.complete_to_ms, it.entry, path)));
    let none = || failed("find a backup in", dir)(io::Error::other("it has no complete one"));
    dated.max().map(|(.., path)| path).ok_or_else(none)
}

/// `None` for anything but a complete backup. A link, such as `latest`, is not one.
fn note_of(path: &Path) -> Option<BackupNote> {
    let kind = path.symlink_metadata().ok()?.file_type();
    if kind.is_dir() {
        return BackupNote::read(path).ok();
    }
    if !kind.is_file() || !is_tar_name(path) {
        return None;
    }
    let mut archive = tar::Archive::new(open_seekable(path).ok()?);
    let mut entries = archive.entries_with_seek().ok()?.map_while(Result::ok);
    // An archive of a directory with several backups has its notes further down.
    let entry = entries.find(|it| it.path().is_ok_and(|it| it == Path::new(NOTE)))?;
    serde_json::from_reader(entry.take(note::BYTES_MAX)).ok()
}

/// Files that an operator has added to a backup stay, with its directory.
fn remove(backup: &Path) -> io::Result<()> {
    if !backup.is_dir() {
        return RealDisk.remove(backup);
    }
    // First, so that an interruption leaves nothing that looks complete.
    RealDisk.remove(&backup.join(NOTE))?;
    for part in PARTS.map(|part| backup.join(part)).iter().filter(|it| it.exists()) {
        RealDisk.remove_dir_all(part)?;
    }
    match rustix::fs::rmdir(backup) {
        Ok(()) | Err(rustix::io::Errno::NOTEMPTY) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
