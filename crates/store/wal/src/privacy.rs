//! Closes a data directory to other users. Its files may be those of 0.6.0, which followed the umask, or a copy.
//!
//! A user may name a directory that has other uses, such as the home directory, or that of the socket for clients. So
//! only our own entries change, and the directory itself only if it has no others.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::unistd::geteuid;

use beanpole_system::disk::{Disk, RealDisk, set_mode};

/// Our entries, without `.new` and without a number. Setup commands make their own ones private.
const NAMES: [&str; 23] = [
    "admin.sock",
    "advice",
    "catalog",
    "checkpoints",
    "damaged",
    "history",
    "identity",
    "imported",
    "integrity",
    "last-backup",
    "lives",
    "lock",
    "port",
    "previous-",
    "repair",
    "reserve",
    "rolled-back",
    "runs",
    "scrub",
    "skipped",
    "unreadable",
    "upgrade",
    "wal",
];

/// The permissions of the group and of others.
const OF_OTHERS: u32 = 0o077;

/// The sticky bit, which marks a directory for all users, such as `/tmp`.
const SHARED: u32 = 0o1000;

/// How many levels of subdirectories are changed. Ours are not as deep.
const DEPTH_MAX: u32 = 4;

/// Ignores errors: some file systems have no modes, and a queue there must still open.
pub(crate) fn tighten(dir: &Path) {
    let (Ok(found), Ok(names)) = (dir.metadata(), RealDisk.list(dir)) else { return };
    // Another owner could replace an entry by a link at any moment.
    if ![0, geteuid().as_raw()].contains(&found.uid()) {
        return;
    }
    let (ours, others): (Vec<_>, Vec<_>) = names.iter().partition(|name| is_ours(name));
    if found.mode() & SHARED == 0 && others.iter().all(|name| *name == "lost+found") {
        close(dir, found.mode());
    }
    ours.iter().for_each(|name| tighten_part(&dir.join(name)));
}

/// Closes one entry of a data directory, with its contents. Follows no link, and ignores errors.
pub fn tighten_part(path: &Path) {
    tighten_entry(path, DEPTH_MAX);
}

fn is_ours(name: &str) -> bool {
    let stem = name.trim_end_matches(".new").trim_end_matches(|it: char| it.is_ascii_digit());
    NAMES.contains(&stem)
}

fn tighten_entry(path: &Path, depth: u32) {
    let Ok(found) = path.symlink_metadata() else { return };
    if found.is_symlink() || found.uid() != geteuid().as_raw() {
        return;
    }
    close(path, found.mode());
    if found.is_dir() && depth > 0 {
        for name in RealDisk.list(path).unwrap_or_default() {
            tighten_entry(&path.join(name), depth - 1);
        }
    }
}

fn close(path: &Path, mode: u32) {
    if mode & OF_OTHERS != 0 {
        drop(set_mode(path, mode & !OF_OTHERS));
    }
}
