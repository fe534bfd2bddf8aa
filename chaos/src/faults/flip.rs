//! One or two bits of a file change on the disk. The member must not serve damaged data. It repairs a checkpoint or a run file
//! by itself. With a damaged log, it refuses to start and is replaced, or does not need that part of the file.
//!
//! Only one member is damaged at a time. In a log, damage to what the last sync wrote looks like a torn end,
//! and the member would rightly drop it, although it was acknowledged. So only older parts of a log are
//! damaged: later syncs prove that they were complete. A cluster with one member has no other copy: there the
//! bit is restored after the member has refused to start.

use std::fmt;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::scene::Scene;
use super::{FaultError, Installed, UP_WITHIN, membership};
use beanpole_testbed::{Cluster, Random};

/// The exit status of a server that refuses its data directory.
const EXIT_DATA_DIR: i32 = 10;
/// A byte of a log is damaged this long after it was written: under load, many syncs have followed.
const WITNESSED_AFTER: Duration = Duration::from_secs(1);
/// The number of bytes around the damaged one that show whether the file still has the same contents there.
const AROUND: usize = 64;
/// The most attempts to choose a bit: the server may reuse a segment of the log meanwhile.
const CHOICES_MAX: u32 = 5;
/// The offset of a log segment's number in its header.
const SEGMENT_NUMBER_AT: u64 = 40;

/// A kind of files to damage.
#[derive(Clone, Copy)]
struct Files {
    /// The folder in the data directory.
    folder: &'static str,
    /// The beginning of their names. A number follows.
    prefix: &'static str,
    /// Whether a member reads the whole file when it starts. If it serves after that, it did not need the
    /// damaged part.
    is_read_by_a_start: bool,
    /// Whether it is written to all the time.
    is_a_log: bool,
}

/// A bit in a file.
struct Spot {
    path: PathBuf,
    at: usize,
    bit: u8,
    /// The bytes around it, and itself.
    around: Vec<u8>,
}

/// A bit of a segment of the log changes.
pub(super) fn install_in_log(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    let files = Files { folder: "wal", prefix: "log-", is_read_by_a_start: true, is_a_log: true };
    install(scene, cluster, random, files)
}

/// A bit of a run file changes.
pub(super) fn install_in_run(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    let files =
        Files { folder: "runs", prefix: "run-", is_read_by_a_start: false, is_a_log: false };
    install(scene, cluster, random, files)
}

/// A bit of a checkpoint changes.
pub(super) fn install_in_checkpoint(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    let files = Files {
        folder: "checkpoints",
        prefix: "checkpoint-",
        is_read_by_a_start: true,
        is_a_log: false,
    };
    install(scene, cluster, random, files)
}

/// Damages a file of a member. In two of three cases the member is stopped before, and stays down until this is
/// healed. In the third case it runs on until it notices the damage.
fn install(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
    files: Files,
) -> Result<Installed, FaultError> {
    let member = scene.members[0];
    if cluster.member_count() < 2 && !files.is_read_by_a_start {
        return Err(FaultError::missing("there is one member only"));
    }
    let id = membership::id_of(cluster, member)?;
    let folder = cluster.data(member).join(files.folder);
    let mut spot = choose(&folder, files, random)?;
    let goes_on = random.once_in(3);
    if !goes_on {
        cluster.kill(member);
        if !files.is_a_log {
            // The file that was chosen before may have been removed until the member ended.
            spot = choose(&folder, files, random)
                .map_err(|why| FaultError::not_taken(why.to_string()))?;
        }
    }
    spot.flip().map_err(FaultError::not_taken)?;
    let when = if goes_on { "while it ran" } else { "while it was down" };
    let fault = scene.installed(format!("{spot}, {when}"), move |cluster| {
        cluster.kill(member);
        Ok(())
    });
    Ok(fault.mended_by(move |cluster| match files.is_a_log || cluster.member_count() < 2 {
        true => await_or_mend(cluster, id, member, &spot),
        false => await_repair(cluster, id, member),
    }))
}

/// Waits until a member that was started has repaired itself. It is replaced if its status then asks for another disk.
fn await_repair(cluster: &mut Cluster, id: u64, member: usize) -> Result<(), FaultError> {
    let reports = |cluster: &Cluster, kind: &str| {
        cluster.problems(member).map(|all| all.iter().any(|it| it.kind == kind))
    };
    let repaired = cluster.wait_until("a member to repair itself", UP_WITHIN, |cluster| {
        cluster.serves(member)
            && cluster.has_intact_files(member)
            && reports(cluster, "damaged") == Ok(false)
    });
    repaired.map_err(|why| FaultError::not_healed(format!("{why}\n{}", cluster.logs())))?;
    match reports(cluster, "disk-failing") {
        Ok(true) => membership::replace(cluster, id, member),
        _ => Ok(()),
    }
}

/// Chooses a bit of a file in the folder.
fn choose(folder: &Path, files: Files, random: &mut Random) -> Result<Spot, FaultError> {
    for _ in 0..CHOICES_MAX {
        let spot = Spot::choose(&choose_file(folder, files.prefix, random)?, random);
        let spot = spot.map_err(FaultError::not_taken)?;
        if !files.is_a_log {
            return Ok(spot);
        }
        thread::sleep(WITNESSED_AFTER);
        if spot.is_unchanged() {
            return Ok(spot);
        }
    }
    Err(FaultError::not_taken("all that was chosen was written over meanwhile"))
}

/// Chooses a file in the folder: the newest one as often as all others together, because older ones are needed
/// less.
fn choose_file(folder: &Path, prefix: &str, random: &mut Random) -> Result<PathBuf, FaultError> {
    let missing = || FaultError::hindered(format!("there is no {prefix}* at present"));
    let entries = fs::read_dir(folder).map_err(|_| missing())?;
    let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut names: Vec<String> =
        names.filter(|name| name.starts_with(prefix) && !name.contains('.')).collect();
    names.retain(|name| !is_future_segment(folder, name));
    // Sorted by number: longer names have larger ones.
    names.sort_unstable_by_key(|name| (name.len(), name.clone()));
    let newest = names.len().checked_sub(1).ok_or_else(missing)?;
    let place = if random.once_in(2) { newest } else { random.index(names.len()) };
    Ok(folder.join(&names[place]))
}

/// Whether this is a log file that has its name, but not yet its number in its header. A start ignores it.
fn is_future_segment(folder: &Path, name: &str) -> bool {
    let Some(Ok(number)) = name.strip_prefix("log-").map(str::parse::<u64>) else { return false };
    let mut stored = [0; 8];
    let file = File::open(folder.join(name));
    let read = file.and_then(|file| file.read_exact_at(&mut stored, SEGMENT_NUMBER_AT));
    read.is_ok() && u64::from_le_bytes(stored) != number
}

impl Spot {
    /// Chooses a bit of a byte that is not zero, because files are preallocated with zeros.
    fn choose(path: &Path, random: &mut Random) -> Result<Self, String> {
        let bytes = fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
        let written = bytes.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1);
        if written == 0 {
            return Err(format!("{}: nothing is written there", path.display()));
        }
        let start = random.index(written);
        let at = (start..written).find(|&at| bytes[at] != 0).expect("the last one is not zero");
        // Mostly two bits, because one is usually corrected.
        let bit = (1 << random.within(0..8)) | 1;
        let end = bytes.len().min(at + AROUND);
        Ok(Self { path: path.to_owned(), at, bit, around: bytes[at..end].to_vec() })
    }

    fn is_unchanged(&self) -> bool {
        let mut around = vec![0; self.around.len()];
        let read =
            File::open(&self.path).and_then(|file| file.read_exact_at(&mut around, self.at as u64));
        read.is_ok() && around == self.around
    }

    fn flip(&self) -> Result<(), String> {
        self.write(self.around[0] ^ self.bit)
    }

    fn put_back(&self) -> Result<(), String> {
        self.write(self.around[0])
    }

    fn write(&self, byte: u8) -> Result<(), String> {
        let file = File::options().write(true).open(&self.path);
        let written = file.and_then(|file| {
            file.write_all_at(&[byte], self.at as u64)?;
            file.sync_all()
        });
        written.map_err(|error| format!("{}: {error}", self.path.display()))
    }
}

impl fmt::Display for Spot {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        write!(out, "{name}, byte {}", self.at)
    }
}

/// Waits for a member that was started. If it refuses its data directory, it is replaced. In a cluster with one
/// member, the bit is restored instead.
fn await_or_mend(
    cluster: &mut Cluster,
    id: u64,
    member: usize,
    spot: &Spot,
) -> Result<(), FaultError> {
    let decided = cluster.wait_until("a member to serve or to refuse", UP_WITHIN, |cluster| {
        !cluster.is_running(member) || cluster.serves(member)
    });
    let told = |why: String, cluster: &Cluster| {
        FaultError::not_healed(format!("{why}\n{}", cluster.logs()))
    };
    decided.map_err(|why| told(why, cluster))?;
    if cluster.is_running(member) {
        return Ok(());
    }
    let status = cluster.wait_for_end(member, UP_WITHIN).and_then(|status| status.code());
    if status != Some(EXIT_DATA_DIR) {
        let why = format!("member {member} does not refuse, but ends with {status:?}");
        return Err(told(why, cluster));
    }
    if cluster.member_count() > 1 {
        return membership::replace(cluster, id, member);
    }
    spot.put_back().map_err(FaultError::not_healed)?;
    // The process has ended already. `kill` waits for its exit status.
    cluster.kill(member);
    cluster.spawn(member);
    Ok(())
}
