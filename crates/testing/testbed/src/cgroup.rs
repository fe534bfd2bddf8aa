//! Control groups that limit the memory or the CPU time of processes under test. Uses version 1 or 2, as the machine has it.
//!
//! A group is created below that of this process, so that outer limits still apply. With version 2, it may
//! have to be beside it, because only groups without subgroups can have processes. No other group is changed.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use super::owner;

const NAME_PREFIX: &str = "beanpole-";
/// The kernel may count a process in its group for a moment after its end, and refuse to remove the group.
const REMOVE_ATTEMPTS_MAX: u32 = 100;
const REMOVE_PAUSE: Duration = Duration::from_millis(10);
/// The default period of a CPU quota, in the kernel and in container runtimes.
const CPU_PERIOD: Duration = Duration::from_millis(100);
/// Enters the group before the program begins, so that all its memory is counted there.
const ENTER_AND_RUN: &str = r#"echo $$ > "$0" && exec "$@""#;

/// A group with a memory limit. Removed when dropped; its processes must have ended by then.
#[derive(Debug)]
pub struct MemoryGroup(Group);

/// A group with a CPU quota, as a container has. Removed when dropped; its process must have ended by then.
#[derive(Debug)]
pub struct CpuGroup(Group);

#[derive(Debug)]
struct Group {
    dir: PathBuf,
    version: Version,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    V1,
    V2,
}

/// The group of this process.
struct Own {
    version: Version,
    mount_point: PathBuf,
    dir: PathBuf,
}

impl MemoryGroup {
    /// Creates a group whose processes together get `limit_bytes`, including the page cache, and no swap.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub fn create(limit_bytes: u64) -> Result<Self, String> {
        // Version 1 also has a limit that includes swap. If both are equal, the kernel counts no hits, so only
        // this one is set.
        let group = Group::create("memory", |version| match version {
            Version::V1 => ("memory.limit_in_bytes", limit_bytes.to_string()),
            Version::V2 => ("memory.max", limit_bytes.to_string()),
        })?;
        let swap = match group.version {
            Version::V1 => "memory.swappiness",
            Version::V2 => "memory.swap.max",
        };
        // Kernels that do not count swap do not have this file. The test machines have no swap.
        drop(fs::write(group.dir.join(swap), "0"));
        Ok(Self(group))
    }

    /// Removes groups whose owners were killed before they could remove them.
    pub fn sweep() {
        for parent in own_group("memory").iter().flat_map(Own::parents) {
            remove_orphans(parent);
        }
    }

    /// Its path, for reports.
    pub fn path(&self) -> &Path {
        &self.0.dir
    }

    /// A command that runs `program` in the group. Arguments can be added.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("sh");
        command.arg("-c").arg(ENTER_AND_RUN).arg(self.0.dir.join("cgroup.procs")).arg(program);
        command
    }

    /// A command that runs the program of `other` with its arguments in the group. Its other settings are lost.
    pub fn around(&self, other: &Command) -> Command {
        let mut command = self.command(other.get_program());
        command.args(other.get_args());
        command
    }

    /// The most memory that the group has used, bytes. The page cache counts, so a process that writes files
    /// reaches the limit without harm. `None` if the kernel does not report it.
    pub fn peak_bytes(&self) -> Option<u64> {
        self.0.number(match self.0.version {
            Version::V1 => "memory.max_usage_in_bytes",
            Version::V2 => "memory.peak",
        })
    }

    /// How often the group has reached its limit. The kernel then first frees page cache.
    pub fn limit_hits(&self) -> u64 {
        match self.0.version {
            Version::V1 => self.0.number("memory.failcnt").unwrap_or_default(),
            Version::V2 => self.0.field("memory.events", "max"),
        }
    }

    /// How many processes the kernel has killed because of the limit.
    pub fn oom_kills(&self) -> u64 {
        match self.0.version {
            Version::V1 => self.0.field("memory.oom_control", "oom_kill"),
            Version::V2 => self.0.field("memory.events", "oom_kill"),
        }
    }
}

impl CpuGroup {
    /// Moves the process `pid` into a new group, which gets `percent` of one core.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub fn confine(pid: u32, percent: f64) -> Result<Self, String> {
        let quota = CPU_PERIOD.mul_f64(percent / 100.0).as_micros();
        let group = Group::create("cpu", |version| match version {
            Version::V1 => ("cpu.cfs_quota_us", quota.to_string()),
            Version::V2 => ("cpu.max", format!("{quota} {}", CPU_PERIOD.as_micros())),
        })?;
        write(&group.dir.join("cgroup.procs"), &pid.to_string())?;
        Ok(Self(group))
    }

    /// In how many periods the process has used up its quota.
    pub fn throttled_periods(&self) -> u64 {
        self.0.field("cpu.stat", "nr_throttled")
    }
}

impl Group {
    /// Creates a group of `controller`. `limit` gives the name of the file with its limit, and the content.
    fn create(
        controller: &str,
        limit: impl Fn(Version) -> (&'static str, String),
    ) -> Result<Self, String> {
        static CREATED: AtomicU32 = AtomicU32::new(0);
        let own = own_group(controller)?;
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let name = format!("{NAME_PREFIX}{}-{number}", owner::id());
        let mut refusals = Vec::new();
        for parent in own.parents() {
            remove_orphans(parent);
            match Self::create_at(parent.join(&name), own.version, limit(own.version)) {
                Ok(group) => return Ok(group),
                Err(refusal) => refusals.push(refusal),
            }
        }
        Err(refusals.join("; "))
    }

    fn create_at(
        dir: PathBuf,
        version: Version,
        (file, limit): (&str, String),
    ) -> Result<Self, String> {
        fs::create_dir(&dir).map_err(|error| format!("cannot make {}: {error}", dir.display()))?;
        // If the limit is refused, dropping `group` removes the directory.
        let group = Self { dir, version };
        let path = group.dir.join(file);
        // Writing would fail, too, but with a less helpful error.
        if !path.exists() {
            return Err(format!("no controller for {file} in {}", group.dir.display()));
        }
        write(&path, &limit)?;
        Ok(group)
    }

    fn number(&self, file: &str) -> Option<u64> {
        fs::read_to_string(self.dir.join(file)).ok()?.trim().parse().ok()
    }

    fn field(&self, file: &str, name: &str) -> u64 {
        let text = fs::read_to_string(self.dir.join(file)).unwrap_or_default();
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.and_then(|value| value.trim().parse().ok()).unwrap_or_default()
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        for _ in 0..REMOVE_ATTEMPTS_MAX {
            if fs::remove_dir(&self.dir).is_ok() {
                return;
            }
            thread::sleep(REMOVE_PAUSE);
        }
    }
}

impl Own {
    /// The groups below which a new one may be possible, the best first.
    fn parents(&self) -> Vec<&Path> {
        let mut parents = vec![self.dir.as_path()];
        let beside = self.dir.parent().filter(|parent| parent.starts_with(&self.mount_point));
        if self.version == Version::V2 {
            parents.extend(beside);
        }
        parents
    }
}

/// Finds the group of this process in `controller`.
fn own_group(controller: &str) -> Result<Own, String> {
    let read = |path: &str| fs::read_to_string(path).map_err(|error| format!("{path}: {error}"));
    let groups = read("/proc/self/cgroup")?;
    let mounts = read("/proc/self/mountinfo")?;
    [Version::V1, Version::V2]
        .into_iter()
        .find_map(|version| own_group_of(controller, version, &groups, &mounts))
        .ok_or_else(|| format!("no {controller} control groups are mounted"))
}

fn own_group_of(controller: &str, version: Version, groups: &str, mounts: &str) -> Option<Own> {
    let path = groups.lines().find_map(|line| {
        let mut fields = line.splitn(3, ':').skip(1);
        let (controllers, path) = (fields.next()?, fields.next()?);
        let is_it = match version {
            Version::V1 => controllers.split(',').any(|name| name == controller),
            Version::V2 => controllers.is_empty(),
        };
        is_it.then_some(path)
    })?;
    mounts.lines().find_map(|line| {
        let (place, file_system) = line.split_once(" - ")?;
        let mut place = place.split(' ').skip(3);
        let (root, mount_point) = (place.next()?, PathBuf::from(place.next()?));
        let mut file_system = file_system.split(' ');
        let (kind, options) = (file_system.next()?, file_system.nth(1)?);
        let is_it = match version {
            Version::V1 => kind == "cgroup" && options.split(',').any(|name| name == controller),
            Version::V2 => kind == "cgroup2",
        };
        let below = Path::new(path).strip_prefix(root).ok()?;
        let dir = mount_point.join(below);
        is_it.then_some(Own { version, mount_point, dir })
    })
}

fn write(file: &Path, text: &str) -> Result<(), String> {
    fs::write(file, text).map_err(|error| format!("cannot write {}: {error}", file.display()))
}

/// Removes groups whose owners have ended. Groups in use stay.
fn remove_orphans(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let pid = name.strip_prefix(NAME_PREFIX).and_then(|rest| rest.split('-').next());
        if pid.is_some_and(owner::has_gone) {
            // The kernel refuses this while the group has processes.
            drop(fs::remove_dir(entry.path()));
        }
    }
}
