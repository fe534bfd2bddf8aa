//! One member of a cluster: its directory, its configuration and its process.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::unix::fs::{OpenOptionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rustix::process::Signal;

use super::sample::Watched;
use super::syncs::Tracer;
use crate::{LoopDisk, MemoryGroup, Process};

/// All members use the same ports, because each has an address of its own.
const CLIENT_PORT: u16 = 11300;
pub(super) const MEMBER_PORT: u16 = 11400;
/// The member port that `cluster create` and `join` choose.
pub(super) const CREATED_MEMBER_PORT: u16 = 11390;
/// The socket for local clients that they choose, in the data directory.
pub(super) const CLIENT_SOCKET: &str = "client.sock";
const METRICS_PORT: u16 = 11380;
const TLS_PORT: u16 = 11301;
/// TCP_LISTEN in /proc/net/tcp.
const LISTENING: &str = "0A";
/// How many lines of a log are shown when a test fails.
const LOG_LINES_SHOWN: usize = 60;

/// The client address of a member with this IP address.
pub(super) fn client_address(address: Ipv4Addr) -> SocketAddr {
    SocketAddr::from((address, CLIENT_PORT))
}

/// The address for clients with TLS of a member with this IP address.
pub(super) fn tls_address(address: Ipv4Addr) -> SocketAddr {
    SocketAddr::from((address, TLS_PORT))
}

/// The address for metrics of a member with this IP address.
pub(super) fn metrics_address(address: Ipv4Addr) -> SocketAddr {
    SocketAddr::from((address, METRICS_PORT))
}

/// A member, running or not.
#[derive(Debug)]
pub(super) struct Member {
    /// The directory for configuration, log and data.
    home: PathBuf,
    address: Ipv4Addr,
    /// The socket that listens while it accepts clients.
    client_listener: SocketAddrV4,
    /// The program for its next start.
    pub(super) program: PathBuf,
    /// Its process, from its start until it is killed.
    process: Option<Process>,
    /// The id of the process, for [`Watched`]; 0 while there is none.
    watched_pid: Arc<AtomicU32>,
    /// It was stopped by SIGSTOP.
    pub(super) is_frozen: bool,
    /// The tracer that disturbs its syncs, if there is one.
    pub(super) tracer: Option<Tracer>,
    /// The control group of its processes, or why there is none.
    group: Result<Arc<MemoryGroup>, String>,
    /// The disk for its data, if it has one of its own.
    pub(super) disk: Option<LoopDisk>,
}

impl Member {
    /// Creates the directory of a member.
    pub(super) fn new(home: PathBuf, address: Ipv4Addr, program: PathBuf) -> Self {
        let group = Err("no limit is asked for".to_owned());
        let member = Self {
            home,
            address,
            client_listener: SocketAddrV4::new(address, CLIENT_PORT),
            program,
            process: None,
            watched_pid: Arc::default(),
            is_frozen: false,
            tracer: None,
            group,
            disk: None,
        };
        fs::create_dir_all(member.data()).expect("the directory of a test is writable");
        member
    }

    /// Writes the files of a manual setup. `settings` are lines of the configuration, including `[cluster]`.
    pub(super) fn configure(&self, secret: &str, settings: &[String]) {
        let mut file = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(self.home.join("secret"))
            .expect("the directory of a test is writable");
        writeln!(file, "{secret}").expect("a file of a test is writable");
        let address = self.address;
        let config = format!(
            "data_dir = {:?}\nlisten = \"{address}\"\nport = {CLIENT_PORT}\n{}\n\
             listen = \"{address}:{MEMBER_PORT}\"\nsecret_file = {:?}\n",
            self.data(),
            settings.join("\n"),
            self.home.join("secret"),
        );
        fs::write(self.config(), config).expect("the directory of a test is writable");
    }

    /// Writes the configuration that `cluster create` or `join` will complete. They keep these `settings`.
    pub(super) fn configure_for_setup(&mut self, settings: &[String]) {
        let config = format!("data_dir = {:?}\n{}\n", self.data(), settings.join("\n"));
        fs::write(self.config(), config).expect("the directory of a test is writable");
        // Such a member has no plain TCP port, and listens on all interfaces unless its address is a loopback one.
        let listened =
            if self.address.is_loopback() { self.address } else { Ipv4Addr::UNSPECIFIED };
        self.client_listener = SocketAddrV4::new(listened, TLS_PORT);
    }

    /// Adds lines to the table `[cluster]`, with which the file from `cluster create` or `join` ends. Skips the
    /// keys that `join` has taken from the cluster.
    pub(super) fn add_cluster_settings(&self, settings: &[String]) {
        let key = |line: &str| line.split('=').next().unwrap_or_default().trim().to_owned();
        let config = fs::read_to_string(self.config()).expect("the set-up has written it");
        let is_new = |setting: &&String| config.lines().all(|line| key(line) != key(setting));
        let settings: Vec<String> = settings.iter().filter(is_new).cloned().collect();
        let file = File::options().append(true).open(self.config());
        let written = file.and_then(|mut file| writeln!(file, "{}", settings.join("\n")));
        written.expect("the directory of a test is writable");
    }

    /// The address for clients.
    pub(super) fn client_address(&self) -> SocketAddr {
        client_address(self.address)
    }

    /// The data directory.
    pub(super) fn data(&self) -> PathBuf {
        self.home.join("data")
    }

    /// The configuration file.
    pub(super) fn config(&self) -> PathBuf {
        self.home.join("config.toml")
    }

    /// Limits its memory from its next start on, if this machine can do that.
    pub(super) fn limit_memory(&mut self, bytes: u64) {
        self.group = MemoryGroup::create(bytes).map(Arc::new);
    }

    /// The control group that limits its memory, or why there is none.
    pub(super) fn memory_group(&self) -> Result<&MemoryGroup, &str> {
        self.group.as_ref().map(Arc::as_ref).map_err(String::as_str)
    }

    /// What is needed to read its state.
    pub(super) fn watched(&self) -> Watched {
        let group = self.group.as_ref().ok().cloned();
        Watched { data: self.data(), pid: Arc::clone(&self.watched_pid), group }
    }

    /// Starts the process. `command` runs the program in the network of the member.
    pub(super) fn start(
        &mut self,
        command: Command,
        flags: &[String],
        environment: &[(String, String)],
    ) {
        assert!(!self.is_running(), "{} runs already", self.home.display());
        let mut command = match &self.group {
            Ok(group) => group.around(&command),
            Err(_) => command,
        };
        let log = File::options().append(true).create(true).open(self.home.join("log"));
        let log = log.expect("the directory of a test is writable");
        command.arg("--config").arg(self.config()).args(flags);
        command.envs(environment.iter().map(|(name, value)| (name, value)));
        let process = Process::logging(&mut command, log).expect("the program can be started");
        self.watched_pid.store(process.pid(), Ordering::Relaxed);
        self.process = Some(process);
        self.is_frozen = false;
    }

    /// Whether its process exists, frozen or not.
    pub(super) fn is_running(&mut self) -> bool {
        self.process.is_some() && self.wait_for_end(Duration::ZERO).is_none()
    }

    /// Whether it listens on its client port. This reads a table of the kernel, because the member would
    /// count a connection.
    pub(super) fn is_listening(&self) -> bool {
        // The kernel prints the address as a number in the byte order of this machine.
        let address = u32::from_ne_bytes(self.client_listener.ip().octets());
        let wanted = format!("{address:08X}:{:04X}", self.client_listener.port());
        // On all interfaces, a server listens with one socket for both families, if the kernel has IPv6.
        let wildcard = format!("{:032X}:{:04X}", 0, self.client_listener.port());
        // The sockets in the network namespace of the process.
        let has = |table: &str, wanted: &str| {
            let sockets = fs::read_to_string(format!("/proc/{}/net/{table}", self.pid()));
            sockets.unwrap_or_default().lines().any(|line| {
                let fields: Vec<&str> = line.split_whitespace().collect();
                fields.get(1) == Some(&wanted) && fields.get(3) == Some(&LISTENING)
            })
        };
        has("tcp", &wanted) || (address == 0 && has("tcp6", &wildcard))
    }

    /// The process of a member that was started.
    pub(super) fn process(&self) -> &Process {
        self.process.as_ref().expect("the member was started")
    }

    /// The id of the process.
    pub(super) fn pid(&self) -> u32 {
        self.process().pid()
    }

    /// Sends a signal to the process.
    pub(super) fn signal(&self, signal: Signal) {
        self.process().signal(signal).expect("a child of ours can be signalled");
    }

    /// Kills the process with SIGKILL, and waits for its end.
    pub(super) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.end();
            // The process cannot end while the tracer holds one of its threads.
            self.tracer = None;
            drop(process);
            self.watched_pid.store(0, Ordering::Relaxed);
        }
    }

    /// Waits until the process ends by itself. Returns `None` if it has not after `limit`.
    pub(super) fn wait_for_end(&mut self, limit: Duration) -> Option<ExitStatus> {
        let process = self.process.as_mut().expect("the member was started");
        let status = process.wait_for_end(limit);
        if status.is_some() {
            // Another process may get this id now.
            self.watched_pid.store(0, Ordering::Relaxed);
        }
        status
    }

    /// Everything that the member has written to stderr since its first start.
    pub(super) fn log(&self) -> String {
        let bytes = fs::read(self.home.join("log")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// The last lines of the log, for a message.
    pub(super) fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let shown = &lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..];
        format!("--- {}\n{}", self.home.display(), shown.join("\n"))
    }

    /// Removes all data of the member, as if it had a new disk.
    pub(super) fn lose_disk(&self) -> io::Result<()> {
        let data = self.data().canonicalize()?;
        fs::remove_dir_all(&data)?;
        fs::create_dir(data)
    }

    /// The file with the offset of its wall clock.
    pub(super) fn clock_file(&self) -> PathBuf {
        self.home.join("clock")
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Puts the data directory of a future member into `elsewhere`. Its log and configuration stay in `home`, so
/// that a test can always write them.
pub(super) fn lay_data_elsewhere(home: &Path, elsewhere: &Path) {
    fs::create_dir_all(home).expect("the directory of a test is writable");
    fs::create_dir_all(elsewhere).expect("the disk of a test is writable");
    symlink(elsewhere, home.join("data")).expect("the directory of a test is writable");
}
