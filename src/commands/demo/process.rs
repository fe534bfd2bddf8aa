//! Starts and stops the members and the agent, each a process of its own.

use std::ffi::OsStr;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, getppid, kill_process, set_parent_process_death_signal};

use super::error::{DemoError, io_error};
use super::layout::Place;
use super::screen::tell;
use beanpole_config::setting_variables;
use beanpole_system::disk::{Disk, RealDisk, create_output_file, read_small_file};

/// How often to check whether the members have ended, and the pause between: 15 s in all. A member gives its
/// clients 5 s to read their replies.
const END_CHECKS_MAX: u32 = 300;
const END_PAUSE: Duration = Duration::from_millis(50);

/// The part of its log that is shown when a member ended too early.
const TAIL_LINES: usize = 5;
const LOG_BYTES_MAX: u64 = 16 << 20;

/// A member or the agent. Killed when dropped, and by the kernel when the thread that started it ends.
pub(super) struct Process {
    /// For messages.
    name: String,
    child: Child,
}

impl Process {
    /// Starts a member, which also serves the console if it gets an address for that.
    pub(super) fn member(place: &Place, console: Option<&str>) -> Result<Self, DemoError> {
        let mut arguments = vec!["--config".as_ref(), place.config.as_os_str()];
        arguments.extend(
            console.into_iter().flat_map(|it| ["--console", "--metrics", it]).map(OsStr::new),
        );
        Self::start(format!("member {}", place.number), &arguments, &place.log)
    }

    pub(super) fn agent(places: &[Place], listen: &str, log: &Path) -> Result<Self, DemoError> {
        let members = places.iter().map(Place::client_address).collect::<Vec<_>>().join(",");
        let arguments = ["agent", "--members", &members, "--listen", listen].map(OsStr::new);
        Self::start("the agent".to_owned(), &arguments, log)
    }

    /// The log of the last run is kept with the extension `old`.
    fn start(name: String, arguments: &[&OsStr], log: &Path) -> Result<Self, DemoError> {
        if let Err(error) = RealDisk.rename(log, &log.with_extension("old"))
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(io_error("rename", log)(error));
        }
        let output = create_output_file(log).map_err(io_error("create", log))?;
        let program = std::env::current_exe().map_err(io_error("find the executable of", log))?;
        let mut command = Command::new(program);
        command.args(arguments).arg("--end-with-parent").arg(std::process::id().to_string());
        // Variables would override the configuration files of all three.
        setting_variables().for_each(|name| {
            command.env_remove(name);
        });
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(output);
        // In a process group of its own, it gets no Ctrl-C: the demo stops it.
        command.process_group(0);
        let child = command.spawn().map_err(io_error("start the process of", log))?;
        Ok(Self { name, child })
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Its exit status, if it has ended.
    pub(super) fn ended(&mut self) -> Option<ExitStatus> {
        // If this fails, the process counts as running.
        self.child.try_wait().ok().flatten()
    }

    /// Fails with the end of its log if the member at `place` has ended.
    pub(super) fn check(&mut self, place: &Place) -> Result<(), DemoError> {
        let Some(status) = self.ended() else { return Ok(()) };
        let Place { number, log, .. } = place.clone();
        let text = read_small_file(&log, LOG_BYTES_MAX).map(|file| file.bytes).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<_> = text.lines().collect();
        let tail = lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n");
        Err(DemoError::Ended { number, status: status.to_string(), log, tail })
    }

    /// The process must not have [ended](Self::ended), because its id may then belong to another.
    fn signal(&self, signal: Signal) {
        if let Some(pid) = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw) {
            // This fails only if the process has just ended. The next `ended` shows that.
            let _ = kill_process(pid, signal);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.ended().is_none() {
            // This fails only if the process has just ended.
            drop(self.child.kill());
            drop(self.child.wait());
        }
    }
}

/// Stops all members, also frozen ones.
pub(super) async fn stop(processes: &mut Vec<Process>) {
    for process in &mut *processes {
        if process.ended().is_none() {
            process.signal(Signal::TERM);
            process.signal(Signal::CONT);
        }
    }
    for _ in 0..END_CHECKS_MAX {
        processes.retain_mut(|process| process.ended().is_none());
        if processes.is_empty() {
            return;
        }
        tokio::time::sleep(END_PAUSE).await;
    }
    for process in processes.drain(..) {
        tell(&format!("{} did not stop in time: killed", process.name));
    }
}

/// Makes the kernel kill this process when its parent, process `parent`, ends.
///
/// # Errors
///
/// The error of the kernel; `NotFound` if the parent has ended already.
pub(crate) fn end_with_parent(parent: i32) -> io::Result<()> {
    // A frozen process would not handle SIGTERM.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    if getppid().map(Pid::as_raw_pid) != Some(parent) {
        let text = format!("the parent process {parent} has exited");
        return Err(io::Error::new(io::ErrorKind::NotFound, text));
    }
    Ok(())
}
