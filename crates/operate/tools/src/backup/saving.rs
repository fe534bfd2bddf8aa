//! Saves a backup as a directory, a tar file or a stream, and verifies it if it can be read back.

use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::archive::{PARTS, STANDARD_STREAM, Unpacked};
use super::copy::discard;
use super::download::Asker;
use super::error::{BackupError, NOTE, failed};
use super::make::{make, wall_ms};
use super::note::BackupNote;
use super::reading::open;
use beanpole_admin::{AtMember, Route};
use beanpole_protocol::admin::{RefusalKind, Request};
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_system::draft::DraftFile;
use beanpole_system::named_path;
use beanpole_system::task;
use beanpole_wal::background::PIECE_BYTES_MAX;

/// How often a backup is retried while its member repairs itself, and the pause in between: half an hour in all.
const REPAIR_RETRIES_MAX: u32 = 1800;
const REPAIR_PAUSE: Duration = Duration::from_secs(1);

/// A complete backup.
pub(super) struct Saved {
    pub(super) note: BackupNote,
    pub(super) bytes: u64,
    /// `None` for a stream, which cannot be read back.
    pub(super) jobs: Option<u64>,
}

/// What all attempts at one backup share.
struct Saving<'a> {
    to: &'a Path,
    is_stale: bool,
    out: Counted<'a>,
}

/// Backs up a member to `to`: `-` for an archive that is written to `out`, a new `.tar` file, or a new directory.
pub(super) fn save(
    member: &AtMember,
    to: &Path,
    is_stale: bool,
    out: &mut dyn Write,
) -> Result<Saved, BackupError> {
    let mut saving = Saving { to, is_stale, out: Counted { out, bytes: 0 } };
    let mut saved = saving.ask_any(member);
    if !matches!(&saved, Err(BackupError::Refused(why)) if why.kind == RefusalKind::Repairing) {
        return saved;
    }
    beanpole_system::stderr::print(
        "The member has found a damaged file. Waiting for its repair.\n",
    );
    for _ in 0..REPAIR_RETRIES_MAX {
        // The member restarts meanwhile.
        let may_pass = match &saved {
            Err(BackupError::Refused(why)) => why.kind != RefusalKind::RepairBlocked,
            other => matches!(other, Err(BackupError::Ask(_))),
        };
        if !may_pass || saving.out.bytes > 0 {
            break;
        }
        std::thread::sleep(REPAIR_PAUSE);
        saved = saving.ask_any(member);
    }
    saved
}

impl Saving<'_> {
    fn ask_any(&mut self, member: &AtMember) -> Result<Saved, BackupError> {
        let first = self.ask(member);
        // One member may refuse for a reason of its own, such as a full disk.
        if let (Err(BackupError::Refused(_)), Route::Remote(remote)) = (&first, &member.route) {
            for other in remote.addresses().iter().skip(1).filter_map(|it| remote.only(it)) {
                // A stream cannot start over.
                if self.out.bytes > 0 {
                    break;
                }
                let other = AtMember { route: Route::Remote(Box::new(other)), limit: member.limit };
                if let Ok(saved) = self.ask(&other) {
                    return Ok(saved);
                }
            }
        }
        first
    }

    fn ask(&mut self, member: &AtMember) -> Result<Saved, BackupError> {
        let Self { to, is_stale, ref mut out } = *self;
        let runtime = task::runtime().map_err(failed("start a runtime for", to))?;
        let asker = Asker { member, runtime };
        let saved = if to == Path::new(STANDARD_STREAM) {
            stream(&asker, is_stale, out)?
        } else if is_tar_name(to) && !to.is_dir() {
            tar_file(&asker, to, is_stale)?
        } else {
            let note = make(&asker, to, is_stale, out)?;
            let jobs = verified_jobs(to).inspect_err(|_| discard(to))?;
            Saved { note, bytes: directory_bytes(to), jobs: Some(jobs) }
        };
        // For metrics. The backup is good without it.
        drop(asker.ask(&Request::BackedUp { at_ms: wall_ms() }));
        Ok(saved)
    }
}

pub(super) fn is_tar_name(path: &Path) -> bool {
    path.extension().is_some_and(|it| it.eq_ignore_ascii_case("tar"))
}

/// The directory that has `path`.
pub(super) fn parent(path: &Path) -> &Path {
    path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn stream(asker: &Asker<'_>, is_stale: bool, out: &mut dyn Write) -> Result<Saved, BackupError> {
    let mut counted = Counted { out, bytes: 0 };
    let note = make(asker, Path::new(STANDARD_STREAM), is_stale, &mut counted)?;
    Ok(Saved { note, bytes: counted.bytes, jobs: None })
}

/// The file gets its name only once it is verified.
fn tar_file(asker: &Asker<'_>, to: &Path, is_stale: bool) -> Result<Saved, BackupError> {
    let require_new = || match to.exists() {
        true => Err(failed("create", to)(io::ErrorKind::AlreadyExists.into())),
        false => Ok(()),
    };
    require_new()?;
    let (disk, dir): (Arc<dyn Disk>, _) = (Arc::new(RealDisk), parent(to));
    named_path::check(to).map_err(failed("create", to))?;
    // Another command may be writing to the same name.
    let own = Unpacked::empty(dir)?;
    let path = own.dir.join("draft");
    let mut draft = DraftFile::resume(&disk, path.clone()).map_err(failed("create", to))?;
    let mut out = BufWriter::with_capacity(PIECE_BYTES_MAX, Appended(&mut draft));
    let saved = stream(asker, is_stale, &mut out)?;
    drop(out);
    // A mounted object store has the file only once it is closed.
    drop(draft);
    let jobs = Some(verified_jobs(&path)?);
    require_new()?;
    disk.rename(&path, to).and_then(|()| disk.sync_dir(dir)).map_err(failed("write", to))?;
    Ok(Saved { jobs, ..saved })
}

/// An archive is unpacked beside itself, because the temporary directory is often small or in memory.
fn verified_jobs(backup: &Path) -> Result<u64, BackupError> {
    Ok(open(backup, parent(backup))?.reader.check()?.jobs())
}

fn directory_bytes(dir: &Path) -> u64 {
    let parts = PARTS.iter().map(|part| dir.join(part));
    let files = parts.flat_map(|part| {
        RealDisk.list(&part).unwrap_or_default().into_iter().map(move |name| part.join(name))
    });
    files.chain([dir.join(NOTE)]).filter_map(|it| it.metadata().ok()).map(|it| it.len()).sum()
}

struct Counted<'a> {
    out: &'a mut dyn Write,
    bytes: u64,
}

impl Write for Counted<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write(bytes).inspect(|written| self.bytes += *written as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

struct Appended<'a>(&'a mut DraftFile);

impl Write for Appended<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.append(bytes).map(|()| bytes.len())
    }

    /// Each piece is already durable.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
