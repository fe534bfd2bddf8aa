//! A child process that is killed with its handle.

use std::fs::File;
use std::io;
use std::process::{Child, ChildStderr, Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::clock::now;

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Not even root can create it.
const NO_DIRECTORY: &str = "/proc/none";

/// A child process. Killed with SIGKILL when dropped.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a program without input. `command` says where its output goes.
    ///
    /// Unless `command` has a home of its own, it finds no queue and no login of the user who runs the tests, and a
    /// server without a directory keeps its jobs in memory.
    ///
    /// # Errors
    ///
    /// The error of the system.
    pub fn start(command: &mut Command) -> io::Result<Self> {
        if !command.get_envs().any(|(name, _)| name == "HOME" || name == "XDG_STATE_HOME") {
            command.env("XDG_STATE_HOME", NO_DIRECTORY).env("BEANPOLE_DEFAULT_IN_MEMORY", "true");
        }
        command.stdin(Stdio::null()).spawn().map(Self)
    }

    /// Like [`Self::start`], with all output in `log`.
    ///
    /// # Errors
    ///
    /// The error of the system.
    pub fn logging(command: &mut Command, log: File) -> io::Result<Self> {
        Self::start(command.stdout(log.try_clone()?).stderr(log))
    }

    /// Its id.
    pub fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Its stderr, if that is a pipe and was not taken before.
    pub fn take_stderr(&mut self) -> Option<ChildStderr> {
        self.0.stderr.take()
    }

    /// Sends a signal to it.
    ///
    /// # Errors
    ///
    /// It has ended, and was waited for.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.0), signal)?)
    }

    /// Runs `action` while no thread of the process runs. A server writes and repairs its files at any time, so that an
    /// `rm -r` or a `cp` beside it can fail.
    ///
    /// # Panics
    ///
    /// The process has ended.
    pub fn while_frozen<T>(&self, action: impl FnOnce() -> T) -> T {
        self.signal(Signal::STOP).expect("the process runs");
        // Each thread first completes its system call. `NOWAIT` leaves an exit status to `Child`.
        let events = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let event = waitid(WaitId::Pid(Pid::from_child(&self.0)), events);
        assert!(matches!(event, Ok(Some(it)) if it.stopped()), "the process has ended: {event:?}");
        let result = action();
        self.signal(Signal::CONT).expect("the process is frozen");
        result
    }

    /// Its exit status. `None` while it runs.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().expect("a child can be waited for")
    }

    /// Waits until it ends by itself. Returns `None` if it has not after `limit`.
    pub fn wait_for_end(&mut self, limit: Duration) -> Option<ExitStatus> {
        let deadline = now() + limit;
        loop {
            let status = self.ended();
            if status.is_some() || now() >= deadline {
                return status;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until `look` returns a value.
    ///
    /// # Errors
    ///
    /// The process has ended, or `limit` is over.
    pub fn wait_for<T>(
        &mut self,
        limit: Duration,
        look: impl Fn() -> Option<T>,
    ) -> Result<T, String> {
        let deadline = now() + limit;
        loop {
            if let Some(found) = look() {
                return Ok(found);
            }
            if let Some(status) = self.ended() {
                return Err(format!("it has ended: {status}"));
            }
            if now() >= deadline {
                return Err(format!("not ready within {limit:?}"));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Sends SIGKILL, and does not wait for the end. The process may still have its ports and locks, and change its files.
    pub fn end(&mut self) {
        // This fails if the process has ended already.
        drop(self.0.kill());
    }

    /// Sends SIGKILL, and waits for the end.
    pub fn kill(&mut self) {
        self.end();
        self.0.wait().expect("a child can be waited for");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
