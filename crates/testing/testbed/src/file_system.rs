//! The kinds of file system that a [`LoopDisk`](super::LoopDisk) can have.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use super::{PATIENCE, Process, run};

/// The socket, the lock and the cache of zfs-fuse have fixed paths, so each daemon gets its own in a mount namespace. Their
/// mounts are made private first, or the host would see the change. Each pool has its own name, because `zpool` finds the others
/// among the mounts.
const ZFS_DAEMON: &str = r#"set -e
for dir in /run /var/lib/zfs; do
    mount --make-private "$(findmnt -n -f -o TARGET -T $dir)"
    mount -n -t tmpfs none $dir
done
mkdir /run/lock
command -v zfs-fuse
for attempt in $(seq 50); do
    zpool create -o cachefile=none -O compression=on -m "$1" pool$$ "$0" && break
    sleep 0.2
done &
exec zfs-fuse --no-daemon --no-kstat-mount"#;

/// A kind of file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FileSystem {
    /// The only one that can lose power.
    #[default]
    Ext4,
    /// It needs at least 300 MiB.
    Xfs,
    /// It is in memory.
    Tmpfs,
    /// It needs free space even to overwrite a file.
    Btrfs,
    /// Like btrfs, and zeros take no space, because it compresses. `zfs-fuse` serves it.
    Zfs,
}

impl FileSystem {
    /// All kinds.
    pub const ALL: [Self; 5] = [Self::Ext4, Self::Xfs, Self::Tmpfs, Self::Btrfs, Self::Zfs];

    /// Makes one of `bytes` in `image`, and mounts it. Returns the process that serves it, if it needs one.
    pub(super) fn make(
        self,
        image: &Path,
        bytes: u64,
        mount_point: &Path,
    ) -> Result<Option<Process>, String> {
        let mkfs: &[&str] = match self {
            // No blocks are reserved for root, because the server may run as root.
            Self::Ext4 => &["mkfs.ext4", "-q", "-F", "-m", "0"],
            Self::Xfs => &["mkfs.xfs", "-q"],
            Self::Btrfs => &["mkfs.btrfs", "-q"],
            Self::Zfs => return serve_zfs(image, mount_point).map(Some),
            Self::Tmpfs => {
                let options = ["-t", "tmpfs", "-o", &format!("size={bytes}"), "none"];
                return run(Command::new("mount").args(options).arg(mount_point)).map(|()| None);
            }
        };
        run(Command::new(mkfs[0]).args(&mkfs[1..]).arg(image))?;
        mount_image(image, mount_point).map(|()| None)
    }
}

pub(super) fn mount_image(image: &Path, mount_point: &Path) -> Result<(), String> {
    run(Command::new("mount").args(["-o", "loop"]).arg(image).arg(mount_point))
}

/// The daemon's mount appears here, because the mount point is a shared mount of its own.
fn serve_zfs(image: &Path, mount_point: &Path) -> Result<Process, String> {
    run(Command::new("mount").arg("--bind").args([mount_point, mount_point]))?;
    run(Command::new("mount").args(["--make-private", "--make-shared"]).arg(mount_point))?;
    let log = image.with_extension("log");
    let mut command = Command::new("unshare");
    command.args(["--mount", "--propagation", "unchanged", "sh", "-c", ZFS_DAEMON]);
    let started = File::create(&log)
        .and_then(|log| Process::logging(command.args([image, mount_point]), log));
    let mut daemon = started.map_err(|error| format!("unshare: {error}"))?;
    let device = |path: &Path| path.metadata().ok().map(|it| it.dev());
    let mounted =
        daemon.wait_for(PATIENCE, || device(mount_point).filter(|it| Some(*it) != device(image)));
    let output = || fs::read_to_string(&log).unwrap_or_default();
    mounted.map(|_| daemon).map_err(|why| format!("zfs-fuse: {why}: {}", output().trim()))
}
