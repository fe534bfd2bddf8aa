//! Reads the processor time and memory of a process.

use std::fs;
use std::time::Duration;

/// The ticks per second in `/proc/PID/stat`. Linux always uses this value.
const TICKS_PER_SECOND: u32 = 100;

/// The processor time that a process has used, in user and in system mode.
pub(super) fn processor_time(pid: u32) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("the process runs");
    // The name of the program, in brackets, may contain any character.
    let (_, fields) = stat.rsplit_once(')').expect("a name in brackets");
    let field = |number: usize| -> u32 {
        let text = fields.split_whitespace().nth(number - 3).expect("proc(5) has so many fields");
        text.parse().expect("a number")
    };
    Duration::from_secs(1) * (field(14) + field(15)) / TICKS_PER_SECOND
}

/// Memory in use, bytes.
pub(super) fn resident_bytes(pid: u32) -> u64 {
    status_bytes(pid, "VmRSS:")
}

/// The most memory that was ever in use, bytes.
pub(super) fn peak_bytes(pid: u32) -> u64 {
    status_bytes(pid, "VmHWM:")
}

/// Memory in use without the program's code, bytes.
pub(super) fn anonymous_bytes(pid: u32) -> u64 {
    status_bytes(pid, "RssAnon:")
}

fn status_bytes(pid: u32, field: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("the process runs");
    let line = status.lines().find_map(|line| line.strip_prefix(field)).expect("proc(5) has it");
    let kib: u64 = line.trim().trim_end_matches(" kB").parse().expect("a number");
    kib << 10
}
