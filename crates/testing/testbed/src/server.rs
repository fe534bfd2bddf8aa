//! Starts a single server, beanpole or beanstalkd, on a free address.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;

use super::{Client, PATIENCE, Process};
use crate::clock::now;

/// The pause between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The path of a server program.
#[derive(Clone, Debug)]
pub enum Program {
    /// It cannot choose a free port, and does not report when it is ready.
    Beanstalkd(PathBuf),
    /// It logs its port when it is ready.
    Beanpole(PathBuf),
}

/// The options of a server.
#[derive(Clone, Debug, Default)]
pub struct ServerOptions {
    /// Flags, in addition to the address and the data directory.
    pub flags: Vec<String>,
    /// The data directory, if there is one.
    pub data: Option<PathBuf>,
    /// The kind of its address.
    pub transport: Transport,
}

/// The kind of a server's address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Transport {
    /// The simplest: TCP for beanpole, which can choose a free port, and a Unix socket for beanstalkd, which
    /// cannot.
    #[default]
    Any,
    /// TCP on a free port of 127.0.0.1, which may change with each start.
    Tcp,
    /// TCP on this port of 127.0.0.1.
    Port(u16),
    /// A Unix socket.
    Unix,
}

/// A running server. Killed with SIGKILL when dropped.
#[derive(Debug)]
pub struct Server {
    setup: Setup,
    process: Process,
    address: Address,
    scratch: TempDir,
}

/// What each start of a server needs.
#[derive(Debug)]
struct Setup {
    program: Program,
    options: ServerOptions,
    /// A library for `LD_PRELOAD`.
    preload: Option<PathBuf>,
}

#[derive(Debug)]
enum Address {
    Port(u16),
    Socket(PathBuf),
}

impl Program {
    /// Its path.
    pub fn path(&self) -> &Path {
        let (Self::Beanstalkd(path) | Self::Beanpole(path)) = self;
        path
    }
}

impl Server {
    /// Starts a server, and waits until it listens.
    ///
    /// # Panics
    ///
    /// It does not start. The message has its output.
    pub fn start(program: impl Into<Program>, options: ServerOptions) -> Self {
        Self::try_start(program, options).unwrap_or_else(|why| panic!("{why}"))
    }

    /// Like [`Self::start`], but returns the error.
    ///
    /// # Errors
    ///
    /// It does not start. The error has its output.
    pub fn try_start(program: impl Into<Program>, options: ServerOptions) -> Result<Self, String> {
        Self::preloading(program, options, None)
    }

    /// Like [`Self::try_start`], with a library such as [`slow_fsync`](super::slow_fsync) in `LD_PRELOAD`.
    ///
    /// # Errors
    ///
    /// As [`Self::try_start`].
    pub fn preloading(
        program: impl Into<Program>,
        options: ServerOptions,
        preload: Option<PathBuf>,
    ) -> Result<Self, String> {
        let setup = Setup { program: program.into(), options, preload };
        let scratch = tempfile::tempdir().map_err(|error| error.to_string())?;
        let (process, address) = launch(&setup, scratch.path())?;
        Ok(Self { setup, process, address, scratch })
    }

    /// Starts a server without a data directory.
    ///
    /// # Panics
    ///
    /// As [`Self::start`].
    pub fn with_flags(program: impl Into<Program>, flags: &[&str]) -> Self {
        let flags = flags.iter().map(|&flag| flag.to_owned()).collect();
        Self::start(program, ServerOptions { flags, ..Default::default() })
    }

    /// Kills the server if it still runs, and starts it again with the same options.
    ///
    /// # Panics
    ///
    /// As [`Self::start`].
    pub fn restart(&mut self) {
        self.try_restart().unwrap_or_else(|why| panic!("{why}"));
    }

    /// Like [`Self::restart`], but returns the error.
    ///
    /// # Errors
    ///
    /// As [`Self::try_start`].
    pub fn try_restart(&mut self) -> Result<(), String> {
        self.kill();
        let started = launch(&self.setup, self.scratch.path())?;
        (self.process, self.address) = started;
        Ok(())
    }

    /// Opens a connection. Waits for a server that is still starting.
    ///
    /// # Panics
    ///
    /// The server does not accept it.
    pub fn connect(&mut self) -> Client {
        let deadline = now() + PATIENCE;
        loop {
            let attempt = match &self.address {
                Address::Port(port) => Client::tcp(*port),
                Address::Socket(path) => Client::unix(path),
            };
            match attempt {
                Ok(client) => return client,
                Err(error) => {
                    let ended = self.process.ended();
                    assert!(ended.is_none(), "the server has ended; it wrote:\n{}", self.log());
                    assert!(now() < deadline, "no connection: {error}\n{}", self.log());
                    thread::sleep(POLL_INTERVAL);
                }
            }
        }
    }

    /// The port. `None` for a Unix socket.
    pub fn port(&self) -> Option<u16> {
        match self.address {
            Address::Port(port) => Some(port),
            Address::Socket(_) => None,
        }
    }

    /// HOST:PORT, or unix:PATH.
    pub fn address(&self) -> String {
        match &self.address {
            Address::Port(port) => format!("127.0.0.1:{port}"),
            Address::Socket(path) => format!("unix:{}", path.display()),
        }
    }

    /// The id of the process.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Sends a signal to the process.
    ///
    /// # Errors
    ///
    /// The process has ended.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        self.process.signal(signal)
    }

    /// Kills the process with SIGKILL, and waits for its end.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Waits until the process ends by itself. Returns `None` if it has not after `limit`.
    pub fn wait_for_end(&mut self, limit: Duration) -> Option<ExitStatus> {
        self.process.wait_for_end(limit)
    }

    /// What the server has written since its last start.
    pub fn log(&self) -> String {
        read_log(self.scratch.path())
    }
}

/// The port in the line of beanpole's log that says that it is ready, in text or JSON.
pub fn ready_port(log: &str) -> Option<u16> {
    port_behind(log, "ready, listening on 127.0.0.1:")
}

/// The number after these words.
pub(super) fn port_behind(log: &str, words: &str) -> Option<u16> {
    let (_, rest) = log.split_once(words)?;
    let end = rest.find(|c: char| !c.is_ascii_digit())?;
    rest[..end].parse().ok()
}

/// A port of 127.0.0.1 that nobody listens on. For a minute, only a bind that names it with `SO_REUSEADDR` gets it.
///
/// # Panics
///
/// All ports are in use.
pub fn free_port() -> u16 {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("there is a free port");
    let address = listener.local_addr().expect("a bound socket has an address");
    // The side that closes first stays in TIME_WAIT, so the kernel does not choose the port for another socket.
    let _client = TcpStream::connect(address).expect("it listens");
    drop(listener.accept().expect("the client has connected"));
    stop_listening(listener);
    address.port()
}

/// Whether a server can listen on this port of 127.0.0.1.
pub fn is_port_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map(stop_listening).is_ok()
}

/// Closing is not enough: a child that another thread is starting has a copy of the socket until its `exec`.
fn stop_listening(listener: TcpListener) {
    // Only Linux can shut down a listener.
    drop(TcpStream::from(OwnedFd::from(listener)).shutdown(Shutdown::Both));
}

/// Starts the process.
fn launch(setup: &Setup, scratch: &Path) -> Result<(Process, Address), String> {
    match (&setup.program, setup.options.transport) {
        (Program::Beanpole(_), Transport::Any | Transport::Tcp) => {
            let mut process = spawn(setup, scratch, &["-l", "127.0.0.1", "-p", "0"])?;
            let port = wait_for(&mut process, scratch, || ready_port(&read_log(scratch)))?;
            Ok((process, Address::Port(port)))
        }
        (_, Transport::Port(port)) => launch_on(port, setup, scratch),
        (Program::Beanstalkd(_), Transport::Tcp) => launch_on(free_port(), setup, scratch),
        (Program::Beanstalkd(_), Transport::Any) | (_, Transport::Unix) => {
            let socket = scratch.join("socket");
            let address = format!("unix:{}", socket.display());
            let process = spawn(setup, scratch, &["-l", &address])?;
            Ok((process, Address::Socket(socket)))
        }
    }
}

/// Starts the process on this port, and waits until it answers there, and not another server.
fn launch_on(port: u16, setup: &Setup, scratch: &Path) -> Result<(Process, Address), String> {
    let flags = ["-l", "127.0.0.1", "-p", &port.to_string()];
    let mut process = spawn(setup, scratch, &flags)?;
    let pid = format!("\npid: {}\n", process.pid());
    wait_for(&mut process, scratch, || {
        let stats = Client::tcp(port).and_then(|mut client| client.ask("stats"));
        stats.ok().filter(|stats| stats.contains(&pid))
    })?;
    Ok((process, Address::Port(port)))
}

fn spawn(setup: &Setup, scratch: &Path, address: &[&str]) -> Result<Process, String> {
    let Setup { program, options, preload } = setup;
    let mut command = Command::new(program.path());
    command.args(address).envs(preload.iter().map(|library| ("LD_PRELOAD", library)));
    if let Some(data) = &options.data {
        command.arg("-b").arg(data);
    }
    let log = File::create(log_path(scratch)).map_err(|error| format!("the log: {error}"))?;
    Process::logging(command.args(&options.flags), log)
        .map_err(|error| format!("{}: {error}", program.path().display()))
}

/// Waits until `look` returns a value.
fn wait_for<T>(
    process: &mut Process,
    scratch: &Path,
    look: impl Fn() -> Option<T>,
) -> Result<T, String> {
    let found = process.wait_for(PATIENCE, look);
    found.map_err(|why| {
        format!("the server does not serve: {why}; it wrote:\n{}", read_log(scratch))
    })
}

fn log_path(scratch: &Path) -> PathBuf {
    scratch.join("log")
}

fn read_log(scratch: &Path) -> String {
    let bytes = fs::read(log_path(scratch)).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_free_port_is_not_chosen_twice_and_can_be_bound() {
        let ports: std::collections::BTreeSet<u16> = (0..400).map(|_| free_port()).collect();
        assert_eq!(ports.len(), 400);
        assert!(ports.into_iter().all(is_port_free));
    }

    #[test]
    fn a_copy_of_a_stopped_listener_does_not_hold_its_port() {
        let port = free_port();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        let _inherited = listener.try_clone().unwrap();
        assert!(!is_port_free(port));
        stop_listening(listener);
        assert!(is_port_free(port));
    }
}
