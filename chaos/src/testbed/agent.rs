//! Starts an agent as a process.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::process::{Command, ExitStatus};

use rustix::process::Signal;
use tempfile::TempDir;

use super::server::port_behind;
use super::{Client, Cluster, PATIENCE, Process, host_name};

/// The name of the certificate that the agents of a run share.
pub const AGENT_CERTIFICATE: &str = "agent";

/// An agent. Killed when dropped.
pub struct Agent {
    process: Process,
    address: SocketAddr,
    /// The directory of its log, unless the caller chose one.
    _scratch: Option<TempDir>,
}

impl Agent {
    /// Starts the agent of this program for these members, on a port that the kernel chooses, and waits until
    /// it listens.
    ///
    /// # Errors
    ///
    /// It cannot be started, or ends before it listens. The error has its output.
    pub fn before(program: &Path, members: &[SocketAddr]) -> Result<Self, String> {
        let scratch = tempfile::tempdir().map_err(|error| error.to_string())?;
        let agent = Self::with_flags(program, members, &[], &scratch.path().join("log"))?;
        Ok(Self { _scratch: Some(scratch), ..agent })
    }

    /// An agent that knows all members of a cluster with TLS, with a certificate of its own.
    ///
    /// # Errors
    ///
    /// As [`Agent::before`].
    pub fn with_tls(program: &Path, cluster: &Cluster, name: &str) -> Result<Self, String> {
        let certificates = cluster.certificates();
        certificates.add(&[name])?;
        let members: Vec<_> =
            (0..cluster.member_count()).map(|at| cluster.tls_address(at)).collect();
        let log = certificates.dir.join(format!("{name}.log"));
        Self::with_flags(program, &members, &certificates.flags(name), &log)
    }

    /// An agent of the production setup: it has the token of `client`, and dials `members` by name.
    ///
    /// # Errors
    ///
    /// As [`Agent::before`], or the cluster has no tokens.
    pub fn with_token(
        cluster: &Cluster,
        client: &str,
        members: Range<usize>,
        log: &Path,
    ) -> Result<Self, String> {
        let token = cluster.production()?.tokens.client_file(client);
        let mut flags = cluster.certificates().flags(AGENT_CERTIFICATE);
        flags.push(format!("--token-file={}", token.display()));
        let address =
            |member| format!("{}:{}", host_name(member), cluster.tls_address(member).port());
        Self::start(cluster.program(), &members.map(address).collect::<Vec<_>>(), &flags, log)
    }

    /// Like [`Agent::before`], with more flags, and with the log in this file.
    ///
    /// # Errors
    ///
    /// As [`Agent::before`].
    pub fn with_flags(
        program: &Path,
        members: &[SocketAddr],
        flags: &[String],
        log: &Path,
    ) -> Result<Self, String> {
        let members: Vec<String> = members.iter().map(SocketAddr::to_string).collect();
        Self::start(program, &members, flags, log)
    }

    fn start(
        program: &Path,
        members: &[String],
        flags: &[String],
        log: &Path,
    ) -> Result<Self, String> {
        let mut command = Command::new(program);
        command.args(["agent", "--listen", "127.0.0.1:0", "--members", &members.join(",")]);
        command.args(flags);
        let process = File::create(log).and_then(|log| Process::logging(&mut command, log));
        let mut process = process.map_err(|error| format!("the agent: {error}"))?;
        let read = || fs::read_to_string(log).unwrap_or_default();
        let port = process
            .wait_for(PATIENCE, || port_behind(&read(), "listening on 127.0.0.1:"))
            .map_err(|why| format!("the agent: {why}; it wrote:\n{}", read()))?;
        Ok(Self { process, address: ([127, 0, 0, 1], port).into(), _scratch: None })
    }

    /// Its address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Opens a connection.
    ///
    /// # Panics
    ///
    /// The agent does not accept it.
    pub fn client(&self) -> Client {
        Client::to(self.address).expect("it listens")
    }

    /// The id of its process.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Sends a signal.
    ///
    /// # Panics
    ///
    /// It has ended.
    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal).expect("it is there");
    }

    /// Stops it with SIGTERM, and waits for its end.
    ///
    /// # Panics
    ///
    /// It does not end within [`PATIENCE`].
    pub fn terminate(&mut self) -> ExitStatus {
        self.process.signal(Signal::TERM).expect("it is there");
        self.process.wait_for_end(PATIENCE).expect("it ends")
    }
}
