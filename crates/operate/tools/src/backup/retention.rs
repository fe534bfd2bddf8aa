//! `backup --keep`: names a new backup among others, and removes the oldest of its cluster.

use std::cmp::Reverse;
use std::ffi::OsStr;
use std::io::{self, ErrorKind, Read};
use std::num::NonZeroUsize;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::Mode;
use rustix::io::Errno;

use super::archive::{PARTS, Unpacked};
use super::error::{BackupError, NOTE, failed};
use super::make::wall_ms;
use super::note::{self, BackupNote};
use super::saving::{is_tar_name, parent};
use beanpole_admin::table::utc;
use beanpole_datadir::DataFile;
use beanpole_system::disk::{Disk, RealDisk, open_seekable, remove_if_there};
use beanpole_system::named_path;
use beanpole_system::progress::say;

/// How many names are tried for backups that begin within one second.
const NAMES_MAX: u32 = 100;

const TIME_SHAPE: &str = "0000-00-00-000000";

/// No backup takes this long.
const ABANDONED_SECONDS: u64 = 24 * 3600;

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
    let later = (2..NAMES_MAX).map(|number| to.join(format!("{time}-{number}")));
    named_path::create_dir(&RealDisk, to).map_err(failed("create", to))?;
    for path in [to.join(&time)].into_iter().chain(later) {
        // This claims the name against other hosts with the same schedule.
        match rustix::fs::mkdir(&path, Mode::RWXU) {
            Ok(()) => return RealDisk.sync_dir(to).map(|()| path).map_err(failed("write", to)),
            Err(Errno::EXIST) => {}
            Err(error) => return Err(failed("create", &path)(error.into())),
        }
    }
    Err(failed("name a backup in", to)(ErrorKind::AlreadyExists.into()))
}

/// Removes backups of the same cluster and series beside the `new` one, so that `keep` remain. Returns their paths.
pub(super) fn prune(
    new: &Path,
    note: &BackupNote,
    keep: NonZeroUsize,
) -> Result<Vec<PathBuf>, BackupError> {
    let dir = parent(new);
    let names = RealDisk.list(dir).map_err(failed("list", dir))?;
    let others = names.iter().filter(|name| Some(name.as_ref()) != new.file_name());
    let own = series(&new.file_name().unwrap_or_default().to_string_lossy());
    let mut older: Vec<_> = others
        .filter(|name| series(name) == own)
        .map(|name| dir.join(name))
        .filter_map(|path| Some((note_of(&path)?, path)))
        // A backup without a quorum may lack jobs that an earlier one has.
        .filter(|(it, path)| it.cluster == note.cluster && rank(it, path) < rank(note, new))
        // Nor can one without keys, as from a member of 0.3.0, take the place of one with them.
        .filter(|(it, _)| it.keys.is_none() || note.keys.is_some())
        .collect();
    older.sort_by_key(|(it, path)| Reverse(rank(it, path)));
    let abandoned = names
        .iter()
        .filter(|name| is_abandoned(&dir.join(name), series(name) == own))
        .map(|name| dir.join(name));
    let removed = older.into_iter().skip(keep.get() - 1).map(|(_, path)| path).chain(abandoned);
    let remove = |path: PathBuf| match remove(&path) {
        // A concurrent command may be removing it too.
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed("remove", &path)(error)),
        _ => Ok(path),
    };
    removed.map(remove).collect()
}

/// How many backups of the same cluster beside the `new` one belong to another series, and so are never pruned.
pub(super) fn count_spared(new: &Path, note: &BackupNote) -> usize {
    let (dir, own) = (parent(new), series(&new.file_name().unwrap_or_default().to_string_lossy()));
    let others =
        RealDisk.list(dir).unwrap_or_default().into_iter().filter(|name| series(name) != own);
    others
        .filter(|name| note_of(&dir.join(name)).is_some_and(|it| it.cluster == note.cluster))
        .count()
}

/// What the names of one series of backups have in common: all except their digits.
fn series(name: &str) -> String {
    let shape = name.replace(|it: char| it.is_ascii_digit(), "0");
    match shape.strip_prefix(TIME_SHAPE) {
        // The command has named it, possibly as one of several within a second.
        Some("" | "-0" | "-00") => TIME_SHAPE.to_owned(),
        _ => shape.replace('0', ""),
    }
}

/// A total order, so that concurrent commands cannot each take the other's backup for the older one.
fn rank(note: &BackupNote, path: &Path) -> impl Ord + use<> {
    (note.entry, note.now_at_ms, path.file_name().map(OsStr::to_owned))
}

/// Whether a command that was killed, or has failed, has left this directory.
fn is_abandoned(path: &Path, is_in_series: bool) -> bool {
    let is_draft = Unpacked::is_named(path)
        || path.join(NOTE).with_extension("new").exists()
            && !path.join(NOTE).exists()
            && PARTS.iter().any(|part| path.join(part).exists());
    // Up to 0.5.0, a backup that failed its verification lost only its note.
    let is_data_file = |name: &String| DataFile::named(name).is_some();
    let is_part = |name: &String| {
        PARTS.contains(&name.as_str())
            && RealDisk.list(&path.join(name)).is_ok_and(|files| files.iter().all(is_data_file))
    };
    let has_only_parts = |names: Vec<String>| !names.is_empty() && names.iter().all(is_part);
    let is_unverified = is_in_series && RealDisk.list(path).is_ok_and(has_only_parts);
    let is_old = modified(path).is_some_and(|it| it + ABANDONED_SECONDS < wall_ms() / 1000);
    (is_draft || is_unverified) && is_old && !path.is_symlink()
}

/// Seconds since 1970.
fn modified(path: &Path) -> Option<u64> {
    path.symlink_metadata().ok()?.mtime().try_into().ok()
}

/// The backup in `dir` that is complete to the latest time.
///
/// # Errors
///
/// There is none, or the directory cannot be read.
pub fn newest_in(dir: &Path) -> Result<PathBuf, BackupError> {
    let names = RealDisk.list(dir).map_err(failed("list", dir))?;
    let paths = names.iter().filter(|name| *name != "lost+found").map(|name| dir.join(name));
    let dated =
        |path: PathBuf| note_of(&path).map(|it| (it.complete_to_ms, it.entry, path, it.cluster));
    let dated = Vec::from_iter(paths.clone().filter_map(dated));
    let none = |why: String| failed("find the newest backup in", dir)(io::Error::other(why));
    let newest = dated.iter().max().ok_or_else(|| none("it has no complete one".to_owned()))?;
    let (.., newest, cluster) = newest.clone();
    if let Some((.., earlier, _)) = dated.iter().filter(|(.., other)| *other != cluster).max() {
        say(&format!(
            "warning: {} is of another queue than {}. Unless it continues a restore of that queue, it lacks those jobs: \
             compare both with `beanpole backup check`\n",
            newest.display(),
            earlier.display()
        ));
    }
    match paths.filter(|it| modified(it) >= modified(&newest)).find(|it| is_unreadable(it)) {
        None => Ok(newest),
        Some(later) => Err(none(format!(
            "{} may be newer, but is damaged or unreadable. Check it, or restore {} by name",
            later.display(),
            newest.display()
        ))),
    }
}

/// Whether this looks like a finished backup, but has no note that can be read.
fn is_unreadable(path: &Path) -> bool {
    let is_finished = match path.is_dir() {
        true => path.join(NOTE).try_exists().unwrap_or(true) && !Unpacked::is_named(path),
        false => is_tar_name(path),
    };
    is_finished && !path.is_symlink() && note_of(path).is_none()
}

/// `None` for anything but a complete backup. A link, such as `latest`, is not one.
fn note_of(path: &Path) -> Option<BackupNote> {
    let kind = path.symlink_metadata().ok()?.file_type();
    if kind.is_dir() {
        return BackupNote::read(path).ok().filter(|_| !Unpacked::is_named(path));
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
    if Unpacked::is_named(backup) {
        return RealDisk.remove_dir_all(backup);
    }
    // First, so that an interruption leaves nothing that looks complete.
    remove_if_there(&RealDisk, &backup.join(NOTE))?;
    remove_if_there(&RealDisk, &backup.join(NOTE).with_extension("new"))?;
    for part in PARTS.map(|part| backup.join(part)).iter().filter(|it| it.exists()) {
        RealDisk.remove_dir_all(part)?;
    }
    match rustix::fs::rmdir(backup) {
        Ok(()) | Err(Errno::NOTEMPTY) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
