//! Makes the syncs of a member's log hang, slow or fail, with strace.

use std::collections::BTreeMap;
use std::fs;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use tempfile::NamedTempFile;

use crate::clock::now;
use crate::{PATIENCE, Process};

const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Much longer than any run.
const FOR_EVER: Duration = Duration::from_secs(3600);
/// The mark of strace after a call that it has changed.
const INJECTED: &str = "(INJECTED)";
/// The thread that the log prefers for an overlapping write.
const FIRST_LANE: &str = "log-1";
/// With syncs this slow, the log lets its writes overlap.
const SLOW_SYNC: Duration = Duration::from_millis(20);

/// The effect on each sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncFault {
    /// It never completes.
    Hangs,
    /// It is delayed.
    Late(Duration),
    /// It fails with EIO, and nothing is synced.
    Fails,
    /// It is delayed so that writes overlap. One of these never begins, and later ones overtake it.
    HoldsWrite,
}

/// A fault of the log's threads. It ends when this is dropped.
#[derive(Debug)]
pub(super) struct Tracer {
    syncs: Strace,
    /// For [`SyncFault::HoldsWrite`].
    held: Option<Strace>,
}

/// strace, attached to some threads.
#[derive(Debug)]
struct Strace {
    process: Process,
    /// Its output: the name of each call when it begins, and the rest after it has returned.
    calls: NamedTempFile,
}

impl Tracer {
    /// Attaches strace to the log thread of a process, and to those that make its overlapping writes.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub(super) fn begin(pid: u32, fault: SyncFault) -> Result<Self, String> {
        let deadline = now() + PATIENCE;
        // A process that was started a moment ago has no such thread yet.
        let mut threads = loop {
            match log_threads(pid) {
                Ok(threads) => break threads,
                Err(why) if now() > deadline => return Err(why),
                Err(_) => thread::sleep(POLL_INTERVAL),
            }
        };
        let mut held = None;
        if fault == SyncFault::HoldsWrite {
            let first = threads.remove(FIRST_LANE).ok_or("its log makes no overlapping writes")?;
            held = Some(Strace::attach(pid, &[first], "pwrite64", &SyncFault::Hangs.effect())?);
        }
        let threads: Vec<_> = threads.into_values().collect();
        Ok(Self { syncs: Strace::attach(pid, &threads, "fdatasync,fsync", &fault.effect())?, held })
    }

    /// Whether a sync with the fault has returned, or a write is being held.
    pub(super) fn has_struck(&self) -> bool {
        match &self.held {
            Some(held) => held.has_printed("pwrite64("),
            None => self.syncs.has_printed(INJECTED),
        }
    }
}

impl Strace {
    fn attach(pid: u32, threads: &[String], names: &str, effect: &str) -> Result<Self, String> {
        let deadline = now() + PATIENCE;
        let calls = NamedTempFile::new().map_err(|error| error.to_string())?;
        let (trace, inject) = (format!("trace={names}"), format!("inject={names}:{effect}"));
        let mut command = Command::new("strace");
        command
            .args(["-p", &threads.join(","), "-e", &trace, "-e", &inject, "-o"])
            .arg(calls.path())
            .stderr(Stdio::null());
        let process = Process::start(&mut command).map_err(|error| format!("strace: {error}"))?;
        let mut strace = Self { process, calls };
        let tracer = Some(strace.process.pid());
        while threads.iter().any(|thread| tracer_of(pid, thread) != tracer) {
            let ended = strace.process.ended();
            if strace.has_printed(INJECTED) {
                // The fault has struck already, and the process may have ended because of it.
                break;
            }
            if ended.is_some() || now() > deadline {
                return Err("strace cannot attach to a process of ours".to_owned());
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(strace)
    }

    fn has_printed(&self, text: &str) -> bool {
        fs::read_to_string(self.calls.path()).is_ok_and(|calls| calls.contains(text))
    }
}

impl SyncFault {
    /// What strace does to each sync.
    fn effect(self) -> String {
        match self {
            Self::Hangs => format!("delay_enter={}", FOR_EVER.as_micros()),
            Self::Late(delay) => format!("delay_enter={}", delay.as_micros()),
            Self::Fails => "error=EIO".to_owned(),
            Self::HoldsWrite => Self::Late(SLOW_SYNC).effect(),
        }
    }
}

/// The ids of the threads `log` and `log-N`, by their names.
fn log_threads(pid: u32) -> Result<BTreeMap<String, String>, String> {
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).map_err(|error| error.to_string())?;
    let named = tasks.filter_map(Result::ok).filter_map(|task| {
        let name = fs::read_to_string(task.path().join("comm")).ok()?.trim().to_owned();
        let id = task.file_name().to_string_lossy().into_owned();
        (name == "log" || name.starts_with("log-")).then_some((name, id))
    });
    let threads: BTreeMap<_, _> = named.collect();
    match threads.contains_key("log") {
        true => Ok(threads),
        false => Err(format!("process {pid} has no thread called log")),
    }
}

/// The process that traces a thread; 0 if none does.
fn tracer_of(pid: u32, thread: &str) -> Option<u32> {
    let status = fs::read_to_string(format!("/proc/{pid}/task/{thread}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("TracerPid:"))?;
    line.trim().parse().ok()
}
