//! A process that uses up all memory of a control group.

use std::process::Stdio;

use super::{MemoryGroup, Process};

/// Such a process. Ended when dropped, if the kernel has not done so.
#[derive(Debug)]
pub struct Glutton(#[expect(dead_code, reason = "it is only held")] Process);

impl Glutton {
    /// Starts the process in a group, whose limit protects the rest of the machine.
    ///
    /// # Errors
    ///
    /// It cannot be started.
    pub(super) fn start(group: &MemoryGroup) -> Result<Self, String> {
        // `tail` keeps the last line in memory, and /dev/zero never ends it.
        let mut command = group.command("tail");
        command.args(["-n", "1", "/dev/zero"]);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        Process::start(&mut command).map(Self).map_err(|error| format!("tail: {error}"))
    }
}
