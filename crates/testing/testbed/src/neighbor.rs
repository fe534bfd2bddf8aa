//! Other processes on a member's host, which take a fixed amount of memory and keep it.

use std::process::Stdio;

use super::{MemoryGroup, PATIENCE, Process};

/// The memory of each process, MiB.
const STEP_MIB: u64 = 32;

/// Such processes. They are killed when this is dropped.
#[derive(Debug, Default)]
pub struct Neighbor(Vec<Process>);

impl Neighbor {
    /// Grows or shrinks to `mib`, rounded down to whole processes. Those that the kernel has killed are replaced, so
    /// that a kill does not lift the pressure.
    pub fn hold(&mut self, group: &MemoryGroup, mib: u64) -> Result<(), String> {
        let count = (mib / STEP_MIB) as usize;
        self.0.retain_mut(|process| process.ended().is_none());
        self.0.truncate(count);
        for _ in self.0.len()..count {
            // `dd` fills its buffer, and then blocks on a pipe that nobody reads.
            let mut command = group.command("dd");
            command.args(["if=/dev/zero", "iflag=fullblock", &format!("bs={STEP_MIB}M")]);
            let mut process = Process::start(command.stdout(Stdio::piped()))
                .map_err(|error| format!("dd: {error}"))?;
            let pid = process.pid();
            let filled =
                process.wait_for(PATIENCE, || anonymous_mib(pid).filter(|it| *it >= STEP_MIB));
            if process.ended().is_none() {
                filled?;
                self.0.push(process);
            }
        }
        Ok(())
    }
}

/// The resident memory of a process without its code, MiB.
pub fn anonymous_mib(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? >> 10)
}
