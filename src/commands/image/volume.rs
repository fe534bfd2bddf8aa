//! A directory that a container's command names with `-b`, and that beanstalkd may have used.
//!
//! The layout is that of the Debian package's wrapper: the binlog stays unchanged, and the queue is in a subdirectory, so
//! that it is on the same volume.

use std::io::{self, ErrorKind, stdout};
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use nix::unistd::{Gid, Uid, getegid, geteuid};
use rustix::fs::{Access, access};

use crate::commands::exit::{EXIT_DATA_DIR, Step, data_dir_status, end};
use crate::commands::import::import_failed;
use beanpole_config::JOB_SIZE_MAX_LIMIT;
use beanpole_migration::import::{ImportError, Order};
use beanpole_system::disk::{Disk, RealDisk, replace_file, set_mode};
use beanpole_system::named_path;
use beanpole_system::shell::word;

/// The image's own volume.
const DEFAULT_DIR: &str = "/var/lib/beanpole";

const SUBDIRECTORY: &str = "beanpole";

/// A file in the data directory. Its time is compared with that of the binlog.
const IMPORT_MARK: &str = "imported";

/// What is mounted below these belongs to the kernel or to the container engine.
const SYSTEM_DIRS: [&str; 4] = ["/dev", "/proc", "/run", "/sys"];

/// How many entries of a mounted directory are searched for a binlog.
const ENTRIES_MAX: usize = 1000;

pub(super) struct Volume(PathBuf);

impl Volume {
    pub(super) fn at(dir: PathBuf) -> Self {
        Self(dir)
    }

    /// The mount point, or else a directory in it, that has a binlog or cannot be read.
    pub(super) fn with_possible_binlog(mount_point: PathBuf) -> Option<Self> {
        let names = RealDisk.list(&mount_point).unwrap_or_default();
        let below = names
            .iter()
            .filter(|it| *it != "lost+found")
            .take(ENTRIES_MAX)
            .map(|it| mount_point.join(it));
        let is_unreadable = |dir: &Path| {
            dir.is_dir()
                && RealDisk.list(dir).is_err_and(|it| it.kind() == ErrorKind::PermissionDenied)
        };
        let mut dirs = [mount_point.clone()].into_iter().chain(below).map(Self);
        dirs.find(|it| it.has_binlog() || is_unreadable(&it.0))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// Where the queue is, or will be.
    pub(super) fn data_dir(&self) -> PathBuf {
        let inner = self.0.join(SUBDIRECTORY);
        let is_shared = !self.has_data_at_top() && (inner.is_dir() || self.has_binlog());
        if is_shared { inner } else { self.0.clone() }
    }

    pub(super) fn has_queue(&self) -> bool {
        has_identity(&self.data_dir())
    }

    pub(super) fn has_binlog(&self) -> bool {
        self.binlog_files().next().is_some()
    }

    /// Whether beanstalkd has run here since the queue was created, as it does after a rollback.
    pub(super) fn has_later_binlog(&self) -> bool {
        let written = |path: PathBuf| path.metadata().and_then(|it| it.modified()).ok();
        let imported = written(self.data_dir().join(IMPORT_MARK));
        self.binlog_files().any(|it| written(it) > imported)
    }

    /// Whether this user may see the directory, write the queue, and read a binlog that awaits its import.
    pub(super) fn is_usable(&self) -> bool {
        let is_denied = |path: &Path, mode| access(path, mode) == Err(rustix::io::Errno::ACCESS);
        let data_dir = self.data_dir();
        let nearest = data_dir.ancestors().find(|it| it.exists()).unwrap_or(Path::new("."));
        let mut unread = self.binlog_files().filter(|_| !self.has_queue());
        !is_denied(&self.0, Access::READ_OK | Access::EXEC_OK)
            && !is_denied(nearest, Access::WRITE_OK)
            && !is_denied(&data_dir.join("identity"), Access::READ_OK)
            && !unread.any(|it| is_denied(&it, Access::READ_OK))
    }

    /// Imports the binlog, unless there is none or the queue exists. An interrupted import begins again.
    pub(super) fn import(&self, skips_damaged: bool) -> Step {
        if self.has_queue() || !self.has_binlog() {
            return Ok(());
        }
        let data_dir = self.data_dir();
        // The mark comes first, because the process may be killed as soon as the import has finished.
        self.mark_binlog()?;
        let order = Order {
            from: &self.0,
            data_dir: Some(&data_dir),
            to: None,
            is_dry_run: false,
            skips_damaged,
            is_json: false,
            allows_duplicates: false,
            job_size_max: JOB_SIZE_MAX_LIMIT,
        };
        order.run(&mut stdout().lock()).map_err(|error| match error {
            ImportError::Damaged(_) => {
                let advice = adoption_advice(&self.0, " --skip-damaged");
                end(EXIT_DATA_DIR, format!("{error}. {advice}"))
            }
            error => import_failed(&error),
        })
    }

    /// Records that the binlog, as it is now, need not be imported again.
    pub(super) fn mark_binlog(&self) -> Step {
        let data_dir = self.data_dir();
        RealDisk
            .create_dir(&data_dir)
            .and_then(|()| replace_file(&RealDisk, &data_dir, IMPORT_MARK, b""))
            .map_err(|error| cannot("write to", &data_dir, &error))
    }

    /// Imports the binlog as root, and gives the queue to a user. The other files of the volume keep their owners.
    pub(super) fn adopt(&self, uid: Uid, gid: Gid, skips_damaged: bool) -> Step {
        // Commands look for the server in the default directory, so a queue stays at its top if it can.
        if !self.has_data_at_top() && self.0 != Path::new(DEFAULT_DIR) {
            named_path::check(&self.0).map_err(|error| cannot("create", &self.0, &error))?;
            let inner = self.0.join(SUBDIRECTORY);
            RealDisk.create_dir(&inner).map_err(|error| cannot("create", &inner, &error))?;
        }
        self.import(skips_damaged)?;
        let data_dir = self.data_dir();
        // The server must reach its queue, and notice a later binlog. The binlog stays unreadable: its mode is 0400.
        for dir in data_dir.ancestors().skip(1).filter(|it| it.is_dir()) {
            let bits = if dir == self.0 { 0o055 } else { 0o011 };
            add_mode(dir, bits, uid).map_err(|error| cannot("change the mode of", dir, &error))?;
        }
        give(&data_dir, uid, gid).map_err(|error| cannot("change the owner of", &data_dir, &error))
    }

    /// A queue that has lost its identity counts too, so that the server reports it instead of beginning another.
    fn has_data_at_top(&self) -> bool {
        has_identity(&self.0) || self.0.join("wal").exists()
    }

    /// MySQL has such names too, but with leading zeros.
    fn binlog_files(&self) -> impl Iterator<Item = PathBuf> {
        let is_number = |it: &str| !it.starts_with('0') && it.parse::<u32>().is_ok();
        let names = RealDisk.list(&self.0).unwrap_or_default().into_iter();
        names
            .filter(move |it| it.strip_prefix("binlog.").is_some_and(is_number))
            .map(|it| self.0.join(it))
    }
}

/// Tells the user to run `adopt` on `dir`, for the user of this process.
pub(in crate::commands) fn adoption_advice(dir: &Path, flags: &str) -> String {
    let words = format!("adopt {} {} {}{flags}", word(dir.display()), geteuid(), getegid());
    format!(
        "Run `docker compose run --rm --user 0 --entrypoint beanpole SERVICE {words}` once, and start again. Without \
         Compose, run `docker run --rm --user 0 --volumes-from CONTAINER IMAGE {words}`"
    )
}

/// The container's volumes and bind mounts.
pub(super) fn mount_points() -> Vec<PathBuf> {
    let points = named_path::mounted().unwrap_or_default().into_iter();
    let is_system = |path: &Path| SYSTEM_DIRS.iter().any(|it| path.starts_with(it));
    points.filter(|it| it.parent().is_some() && !is_system(it) && it.is_dir()).collect()
}

fn has_identity(dir: &Path) -> bool {
    dir.join("identity").exists()
}

/// Adds these bits to the mode of `dir`, unless it belongs to `user`.
fn add_mode(dir: &Path, bits: u32, user: Uid) -> io::Result<()> {
    let metadata = dir.metadata()?;
    if metadata.uid() == user.as_raw() || metadata.mode() & bits == bits {
        return Ok(());
    }
    set_mode(dir, metadata.mode() & 0o7777 | bits)
}

/// Follows no links. A directory comes after its entries, so that a server refuses it until all of them are done.
fn give(path: &Path, uid: Uid, gid: Gid) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        RealDisk.list(path)?.iter().try_for_each(|name| give(&path.join(name), uid, gid))?;
    }
    lchown(path, Some(uid.as_raw()), Some(gid.as_raw()))
}

fn cannot(action: &str, path: &Path, error: &io::Error) -> std::process::ExitCode {
    end(data_dir_status(error), format!("cannot {action} {}: {error}", path.display()))
}
