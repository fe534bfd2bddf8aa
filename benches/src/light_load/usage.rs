//! The CPU time and the context switches of a process.
//!
//! These are read for each thread, because the CPU time of a whole process advances in ticks of 10 ms, and its status
//! has only the switches of the main thread.

use std::{collections::BTreeMap, fmt, fs, path::Path, time::Instant};

use crate::common::{Fallible, clock::now};

/// The counters of a process at one moment.
pub(super) struct Counters {
    pid: u32,
    read_at: Instant,
    threads: BTreeMap<u32, Thread>,
}

#[derive(Default)]
struct Thread {
    name: String,
    cpu_nanoseconds: u64,
    switches: u64,
}

/// What a process has used during a measurement.
#[derive(Default)]
pub(super) struct Usage {
    /// Of one core.
    pub(super) cpu_percent: f64,
    /// Voluntary and involuntary switches per second, for each name of a thread.
    switches: BTreeMap<String, f64>,
}

impl Counters {
    pub(super) fn of(pid: u32) -> Fallible<Self> {
        let mut threads = BTreeMap::new();
        for entry in fs::read_dir(format!("/proc/{pid}/task"))? {
            let entry = entry?;
            let id: u32 = entry.file_name().to_string_lossy().parse()?;
            threads.extend(Thread::read(&entry.path()).map(|thread| (id, thread)));
        }
        if threads.is_empty() {
            return Err(format!("process {pid} has no scheduler statistics").into());
        }
        Ok(Self { pid, read_at: now(), threads })
    }

    /// The usage since these counters were read. It lacks the threads that have ended meanwhile.
    pub(super) fn usage_until_now(&self) -> Fallible<Usage> {
        let later = Self::of(self.pid)?;
        let seconds = (later.read_at - self.read_at).as_secs_f64();
        let (mut usage, not_started) = (Usage::default(), Thread::default());
        for (id, thread) in later.threads {
            let before = self.threads.get(&id).unwrap_or(&not_started);
            let cpu_seconds = (thread.cpu_nanoseconds - before.cpu_nanoseconds) as f64 / 1e9;
            usage.cpu_percent += 100.0 * cpu_seconds / seconds;
            let switches = thread.switches - before.switches;
            if switches > 0 {
                *usage.switches.entry(thread.name).or_default() += switches as f64 / seconds;
            }
        }
        Ok(usage)
    }
}

impl Thread {
    /// `None` if the thread has just ended.
    fn read(dir: &Path) -> Option<Self> {
        let status = fs::read_to_string(dir.join("status")).ok()?;
        let field = |name: &str| status.lines().find_map(|it| it.strip_prefix(name)).map(str::trim);
        let count = |name: &str| field(name)?.parse::<u64>().ok();
        let scheduling = fs::read_to_string(dir.join("schedstat")).ok()?;
        Some(Self {
            name: field("Name:")?.to_owned(),
            cpu_nanoseconds: scheduling.split(' ').next()?.parse().ok()?,
            switches: count("voluntary_ctxt_switches:")? + count("nonvoluntary_ctxt_switches:")?,
        })
    }
}

impl Usage {
    pub(super) fn switches_per_second(&self) -> f64 {
        // The `sum` of nothing would print as -0.
        self.switches.values().fold(0.0, |sum, switches| sum + switches)
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{:.2} % of a core, switches per second {:.0?}",
            self.cpu_percent, self.switches
        )
    }
}
