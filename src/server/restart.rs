//! Restarts the server by executing its program again. The process id stays, so it needs no supervisor and disturbs none.

use std::env;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use signal_hook::consts::TERM_SIGNALS;
use socket2::Socket;

use beanpole_server::Restart;
use beanpole_system::stderr;

/// The restart of this process.
#[derive(Debug, Default)]
pub(crate) struct Reexec {
    arguments: Vec<OsString>,
    /// The flag with which the program only checks that it could start.
    check: &'static str,
    /// A signal has asked the process to stop. The main thread may be too busy with the restart to notice.
    must_stop: Arc<AtomicBool>,
    /// The service manager's socket, at its original descriptor.
    inherited: OnceLock<Socket>,
    /// What a new process would lack.
    veto: OnceLock<&'static str>,
}

impl Reexec {
    /// `arguments` start the server and nothing else, and accept the flag `check` after them.
    pub(crate) fn new(arguments: Vec<OsString>, check: &'static str) -> Arc<Self> {
        // A restart through /proc/self/exe has renamed the process, and monitors look for it by name.
        if rustix::thread::name().is_ok_and(|name| name.as_c_str() == c"exe") {
            rustix::thread::set_name(c"beanpole").ok();
        }
        Arc::new(Self { arguments, check, ..Self::default() })
    }

    /// Lets a stop signal turn a restart into an exit. The server must handle those signals already.
    pub(super) fn watch_signals(&self) -> io::Result<()> {
        TERM_SIGNALS.iter().try_for_each(|signal| {
            signal_hook::flag::register(*signal, Arc::clone(&self.must_stop)).map(drop)
        })
    }

    /// Keeps an inherited socket for the next process, and returns a duplicate for this one.
    pub(super) fn keep(&self, socket: Socket) -> io::Result<Socket> {
        self.inherited.get_or_init(|| socket).try_clone()
    }

    /// Rules out a restart from now on.
    pub(crate) fn forbid(&self, why: &'static str) {
        self.veto.get_or_init(|| why);
    }

    fn command(&self) -> Command {
        // The path gives the process its name. If an upgrade has replaced the file, a repair must not switch versions.
        let program = env::current_exe().ok().filter(|path| path.exists());
        let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
        command.arg0(env::args_os().next().unwrap_or_default()).args(&self.arguments);
        command
    }
}

impl Restart for Reexec {
    /// The files may have been edited since the start, or be readable only for the user that `-u` has given up.
    fn obstacle(&self) -> Option<String> {
        if let Some(why) = self.veto.get() {
            return Some((*why).to_owned());
        }
        match self.command().arg(self.check).stdout(Stdio::null()).output() {
            Ok(output) if output.status.success() => None,
            Ok(output) => {
                let text = String::from_utf8_lossy(&output.stderr);
                Some(format!("--check-config fails: {}", text.lines().last().unwrap_or_default()))
            }
            Err(error) => Some(format!("cannot execute its program: {error}")),
        }
    }

    fn restart(&self) -> ! {
        let mut command = self.command();
        if self.inherited.get().is_some_and(|socket| socket.set_cloexec(false).is_ok()) {
            command.env("LISTEN_FDS", "1").env("LISTEN_PID", std::process::id().to_string());
        }
        stderr::finish();
        if self.must_stop.load(Ordering::SeqCst) {
            signal_hook::low_level::exit(0);
        }
        let error = command.exec();
        tracing::error!(target: "beanpole", %error, "cannot restart, aborting");
        stderr::abort()
    }
}
