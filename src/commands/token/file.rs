//! Adds a line to the tokens file. A server that reloads the file meanwhile sees the old or the new
//! contents, both valid.

use std::io;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

use rustix::fs::{FlockOperation, Mode, OFlags};

use beanpole_server::access::{Names, NamesError};
use beanpole_system::disk::{
    Disk, RealDisk, create_private_file, read_small_file, remove_if_there,
};
use beanpole_system::text::decode;

/// Appends `line` to the file, which is created if necessary. `deliver` runs when the new contents are
/// known to be valid; if it fails, the file stays unchanged.
pub(super) fn append(
    path: &Path,
    line: &str,
    deliver: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    // Replace the target of a symbolic link, not the link.
    let path = if path.is_symlink() { path.canonicalize()? } else { std::path::absolute(path)? };
    let dir = path.parent().ok_or(io::ErrorKind::IsADirectory)?;
    // The file itself is replaced, so concurrent commands lock its directory.
    let lock = rustix::fs::open(dir, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
    rustix::fs::flock(&lock, FlockOperation::LockExclusive)?;
    let draft = path.with_added_extension("beanpole-draft");
    remove_if_there(&RealDisk, &draft)?;
    let replaced = write_draft(&path, &draft, line)
        .and_then(|()| deliver())
        .and_then(|()| RealDisk.rename(&draft, &path));
    replaced.and(remove_if_there(&RealDisk, &draft))?;
    RealDisk.sync_dir(dir)
}

fn write_draft(path: &Path, draft: &Path, line: &str) -> io::Result<()> {
    let old = path.try_exists()?.then(|| path.metadata()).transpose()?;
    let mut text = String::new();
    if let Some(old) = &old {
        if !old.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        // This also bounds the size.
        Names::open(path).map_err(io::Error::other)?;
        let bytes = read_small_file(path, old.len())?.bytes;
        text = decode(&bytes).map_err(|_| io::ErrorKind::InvalidData)?;
    }
    let separator = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
    create_private_file(draft, format!("{text}{separator}{line}\n").as_bytes())?;
    Names::open(draft).map_err(|NamesError { why, .. }| io::Error::other(why))?;
    if let Some(old) = old {
        // The server's user must still be able to read a file that root has updated.
        chown(draft, Some(old.uid()), Some(old.gid()))?;
        rustix::fs::chmod(draft, Mode::from_raw_mode(old.mode()))?;
    }
    Ok(())
}
