//! How much memory the process may use: limits of the machine, of control groups and of `ulimit`.

use std::ffi::OsStr;
use std::io::{self, BufRead, BufReader};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use rustix::process::{Resource, getrlimit};

use crate::disk::{open_stream, read_small_file};
use crate::named_path::unescaped;

/// The most that is read of a file in `/proc` or of a control group, bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The default budget is this part of the machine's memory, or this percentage of the limit,
/// whichever is less.
const MACHINE_PART: u64 = 4;
const LIMIT_PERCENT: u64 = 60;

/// The address space of the program, its libraries and its stacks. Little of it is resident, but `ulimit -v` counts all.
const MAPPED_BYTES: u64 = 64 << 20;

/// The memory available to the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Machine {
    /// The memory of the machine, bytes.
    pub bytes: u64,
    /// The lowest limit of the process's control groups and of `ulimit`, bytes; `None` if there is
    /// none.
    pub group_bytes: Option<u64>,
}

/// A control group that contains the process.
pub(super) struct Group {
    pub(super) dir: PathBuf,
    pub(super) version: Version,
}

/// A mount of the control groups that limit memory.
struct Mount {
    version: Version,
    /// The group that it shows at the top.
    root: PathBuf,
    point: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    V1,
    V2,
}

impl Group {
    /// The files with its limits. `memory.high` counts too: beyond it the kernel slows a process down until it is
    /// useless. Only `memory.stat` shows the limit of a parent group that a container cannot see.
    pub(super) fn limit_files(&self) -> [PathBuf; 2] {
        let names = match self.version {
            Version::V1 => ["memory.limit_in_bytes", "memory.stat"],
            Version::V2 => ["memory.max", "memory.high"],
        };
        names.map(|name| self.dir.join(name))
    }
}

impl Machine {
    /// Asks the kernel. A limit that cannot be read counts as no limit.
    pub fn read() -> Self {
        let bytes = text("/proc/meminfo").and_then(|text| kilobytes(&text, "MemTotal:"));
        let groups = own_groups();
        let limits =
            groups.iter().flat_map(Group::limit_files).filter_map(|file| limit_in(&text(file)?));
        let limits = limits.chain(resource_limits());
        // The file comes first, because LXC shows a container's limit there. A chroot may have no /proc.
        let bytes = bytes.unwrap_or_else(physical_bytes);
        Self { bytes, group_bytes: limits.min().filter(|limit| *limit < bytes) }
    }

    /// The default budget, bytes: a quarter of the machine's memory or 60 percent of the limit,
    /// whichever is less. Without a data directory, three quarters of the lesser of both.
    pub fn default_budget(&self, has_disk: bool) -> u64 {
        let group = self.group_bytes.unwrap_or(u64::MAX);
        match has_disk {
            true => (self.bytes / MACHINE_PART).min(group.saturating_mul(LIMIT_PERCENT) / 100),
            false => self.bytes.min(group) / 4 * 3,
        }
    }
}

/// The resident memory of the process, bytes; `None` if it cannot be read.
pub fn resident_bytes() -> Option<u64> {
    let status = text("/proc/self/status")?;
    kilobytes(&status, "VmRSS:")
}

fn physical_bytes() -> u64 {
    let system = rustix::system::sysinfo();
    let bytes = u128::from(system.totalram) * u128::from(system.mem_unit);
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

pub(super) fn text(path: impl AsRef<Path>) -> Option<String> {
    let file = read_small_file(path.as_ref(), FILE_BYTES_MAX).ok()?;
    // The name of the process is in its status, and can have any bytes.
    Some(String::from_utf8_lossy(&file.bytes).into_owned())
}

pub(super) fn kilobytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kilobytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    kilobytes.checked_mul(1024)
}

/// The limit in one of the [`Group::limit_files`]. No limit is "max" in version 2, and more than any machine
/// has in version 1.
pub(super) fn limit_in(text: &str) -> Option<u64> {
    let inherited = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

/// The limits of `ulimit`. An allocation beyond them fails and ends the process.
fn resource_limits() -> impl Iterator<Item = u64> {
    let address_space = getrlimit(Resource::As).current;
    let usable = address_space.map(|bytes| bytes.saturating_sub(MAPPED_BYTES));
    usable.into_iter().chain(getrlimit(Resource::Data).current)
}

/// The control groups of the process and those around them, innermost first.
pub(super) fn own_groups() -> Vec<Group> {
    // A host of containers has so many mounts that they must not be read every second.
    static MOUNTS: OnceLock<Vec<Mount>> = OnceLock::new();
    let mounts = MOUNTS.get().or_else(|| {
        let table = BufReader::new(open_stream("/proc/self/mountinfo".as_ref()).ok()?);
        let mounts = memory_mounts(table).ok()?;
        Some(MOUNTS.get_or_init(|| mounts))
    });
    match (read_small_file("/proc/self/cgroup".as_ref(), FILE_BYTES_MAX), mounts) {
        (Ok(groups), Some(mounts)) => enclosing_groups(&groups.bytes, mounts),
        _ => Vec::new(),
    }
}

fn enclosing_groups(groups: &[u8], mounts: &[Mount]) -> Vec<Group> {
    let mut found = Vec::new();
    for line in groups.split(|byte| *byte == b'\n') {
        let mut fields = line.splitn(3, |byte| *byte == b':').skip(1);
        let (Some(controllers), Some(group)) = (fields.next(), fields.next()) else { continue };
        let version = match lists_memory(controllers) {
            true => Version::V1,
            false if controllers.is_empty() => Version::V2,
            false => continue,
        };
        let group = Path::new(OsStr::from_bytes(group));
        let candidates = || mounts.iter().filter(|mount| mount.version == version);
        let showing = candidates().find(|mount| group.starts_with(&mount.root));
        let Some(Mount { root, point, .. }) = showing.or(candidates().next()) else { continue };
        // In a container, the mount may show the process's group as its root.
        let below = group.strip_prefix(root).unwrap_or(Path::new(""));
        found.extend(below.ancestors().map(|group| Group { dir: point.join(group), version }));
    }
    found
}

/// Reads a table in the format of proc_pid_mountinfo(5). It can have any length, and its paths any bytes.
fn memory_mounts(table: impl BufRead) -> io::Result<Vec<Mount>> {
    table.split(b'\n').filter_map(|line| line.map(|it| memory_mount(&it)).transpose()).collect()
}

fn memory_mount(line: &[u8]) -> Option<Mount> {
    let mut fields = line.split(|byte| *byte == b' ').skip(3);
    let (root, point) = (fields.next()?, fields.next()?);
    fields.find(|field| *field == b"-")?;
    let version = match (fields.next()?, fields.nth(1)) {
        (b"cgroup2", _) => Version::V2,
        (b"cgroup", Some(options)) if lists_memory(options) => Version::V1,
        _ => return None,
    };
    Some(Mount { version, root: unescaped(root), point: unescaped(point) })
}

fn lists_memory(names: &[u8]) -> bool {
    names.split(|byte| *byte == b',').any(|name| name == b"memory")
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn limit_files(groups: impl AsRef<[u8]>, mounts: impl AsRef<[u8]>) -> Vec<PathBuf> {
        let mounts = memory_mounts(mounts.as_ref()).expect("memory can be read");
        enclosing_groups(groups.as_ref(), &mounts).iter().flat_map(Group::limit_files).collect()
    }

    #[test]
    fn paths_can_have_any_bytes() {
        let mounts = b"29 1 8:1 / /mnt/caf\xe9 rw - ext4 /dev/sdb rw\n\
                       30 29 0:26 /a\\040\xff /my\\040groups rw - cgroup2 cgroup2 rw\n";
        let files = limit_files(b"0::/a \xff/\xfe\n", mounts);
        assert_eq!(files[0].as_os_str().as_bytes(), b"/my groups/\xfe/memory.max");
    }

    #[test]
    fn the_default_is_a_part_of_what_is_allowed() {
        let machine = Machine { bytes: 16 * GIB, group_bytes: None };
        assert_eq!(machine.default_budget(true), 4 * GIB);
        assert_eq!(machine.default_budget(false), 12 * GIB);
        let group = Machine { group_bytes: Some(GIB), ..machine };
        assert_eq!(group.default_budget(true), GIB * 60 / 100);
        assert_eq!(group.default_budget(false), GIB / 4 * 3);
        let wide = Machine { group_bytes: Some(10 * GIB), ..machine };
        assert_eq!(wide.default_budget(true), 4 * GIB);
    }

    #[test]
    fn groups_of_both_versions_are_found_with_those_around_them() {
        let mounts = "30 29 0:26 / /sys/fs/cgroup/cpu rw,nosuid - cgroup cgroup rw,cpu\n\
                      31 29 0:27 / /sys/fs/cgroup/memory rw shared:9 - cgroup cgroup rw,memory\n\
                      32 29 0:28 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
        let groups = "4:cpu:/a\n3:memory:/a/b\n0::/c\n";
        let files = limit_files(groups, mounts);
        let expected = [
            "/sys/fs/cgroup/memory/a/b/memory.limit_in_bytes",
            "/sys/fs/cgroup/memory/a/b/memory.stat",
            "/sys/fs/cgroup/memory/a/memory.limit_in_bytes",
            "/sys/fs/cgroup/memory/a/memory.stat",
            "/sys/fs/cgroup/memory/memory.limit_in_bytes",
            "/sys/fs/cgroup/memory/memory.stat",
            "/sys/fs/cgroup/unified/c/memory.max",
            "/sys/fs/cgroup/unified/c/memory.high",
            "/sys/fs/cgroup/unified/memory.max",
            "/sys/fs/cgroup/unified/memory.high",
        ];
        assert_eq!(files, expected.map(PathBuf::from));
    }

    #[test]
    fn a_container_sees_its_group_as_the_root() {
        let mounts = "31 29 0:27 /docker/7 /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n";
        let files = limit_files("3:memory:/docker/7\n", mounts);
        let expected =
            ["/sys/fs/cgroup/memory/memory.limit_in_bytes", "/sys/fs/cgroup/memory/memory.stat"];
        assert_eq!(files, expected.map(PathBuf::from));
    }

    #[test]
    fn of_several_mounts_the_one_that_shows_the_group_counts() {
        let mounts = "30 29 0:26 /other /mnt/other rw - cgroup2 cgroup2 rw\n\
                      31 29 0:27 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n";
        let files = limit_files("0::/\n", mounts);
        let expected = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory.high"];
        assert_eq!(files, expected.map(PathBuf::from));
    }

    #[test]
    fn this_process_is_resident_and_no_larger_than_its_machine() {
        let resident = resident_bytes().expect("Linux tells");
        assert!(resident > 0 && resident < Machine::read().bytes);
        assert!((Machine::read().bytes..1 << 50).contains(&physical_bytes()));
    }
}
