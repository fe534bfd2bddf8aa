//! Starts an agent as a process.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use rustix::process::Signal;
use tempfile::TempDir;

use super::server::port_behind;
use super::tokens::permissions;
use super::{Client, Cluster, PATIENCE, Process, run};

/// The name of the certificate that the agents of a run share.
pub const AGENT_CERTIFICATE: &str = "agent";

/// The flags of a manual setup, and the files of a joined agent that serve as their values.
const PROFILE_FILES: [(&str, &str); 4] = [
    ("tls-ca", "ca.pem"),
    ("tls-certificate", "client.pem"),
    ("tls-key", "client.key"),
    ("token-file", "token"),
];

/// An agent. Killed when dropped.
pub struct Agent {
    process: Process,
    address: SocketAddr,
    /// The flags of each start after the first.
    flags: Vec<String>,
    log: PathBuf,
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

    /// An agent that has the token of `client`, and dials only `members`, with TLS. In a created cluster, it borrows
    /// the files of the agent that has joined under the name `client`.
    ///
    /// # Errors
    ///
    /// As [`Agent::before`], or the cluster has no tokens.
    pub fn with_token(
        program: &Path,
        cluster: &Cluster,
        client: &str,
        members: Range<usize>,
        log: &Path,
    ) -> Result<Self, String> {
        let flag = |name: &str, path: &Path| format!("--{name}={}", path.display());
        let flags = if cluster.is_created() {
            let dir = cluster.profile_dir(client);
            PROFILE_FILES.map(|(name, file)| flag(name, &dir.join(file))).to_vec()
        } else {
            let token = flag("token-file", &cluster.tokens()?.client_file(client));
            [cluster.certificates().flags(AGENT_CERTIFICATE), vec![token]].concat()
        };
        let address =
            |member| format!("{}:{}", cluster.host(member), cluster.tls_address(member).port());
        Self::listing(program, &members.map(address).collect::<Vec<_>>(), &flags, log)
    }

    /// Invites an agent to a created cluster, with the name and the permissions of `client`, and starts it with
    /// `agent --join`. Its files are in the [`Cluster::profile_dir`] of that name.
    ///
    /// # Errors
    ///
    /// As [`Agent::before`], or the invitation is refused.
    pub fn join(
        program: &Path,
        cluster: &Cluster,
        client: &str,
        log: &Path,
    ) -> Result<Self, String> {
        let options = [vec!["--agent", client, "--allow"], permissions(client)?].concat();
        let token = cluster.invite(0, &options)?;
        Self::start(program, state_flags(&cluster.profile_dir(client)), &["--join", &token], log)
    }

    /// An agent with a copy, called `name`, of the files of the agent that has joined as `client`. Both have the same
    /// token, and so the same idempotency keys.
    ///
    /// # Errors
    ///
    /// As [`Agent::before`], or the files cannot be copied.
    pub fn with_copied_files(
        program: &Path,
        cluster: &Cluster,
        (name, client): (&str, &str),
        log: &Path,
    ) -> Result<Self, String> {
        let dir = cluster.profile_dir(name);
        run(Command::new("cp").arg("-a").arg(cluster.profile_dir(client)).arg(&dir))?;
        Self::start(program, state_flags(&dir), &[], log)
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
        Self::listing(program, &members, flags, log)
    }

    fn listing(
        program: &Path,
        members: &[String],
        flags: &[String],
        log: &Path,
    ) -> Result<Self, String> {
        let members = ["--members".to_owned(), members.join(",")];
        Self::start(program, [&members, flags].concat(), &[], log)
    }

    /// `first_flags` are not repeated by [`Self::restart_as`].
    fn start(
        program: &Path,
        flags: Vec<String>,
        first_flags: &[&str],
        log: &Path,
    ) -> Result<Self, String> {
        File::create(log).map_err(|error| format!("{}: {error}", log.display()))?;
        let (process, address) = launch(command(program, &flags).args(first_flags), log)?;
        Ok(Self { process, address, flags, log: log.to_owned(), _scratch: None })
    }

    /// Stops it with SIGINT, which skips the drain.
    ///
    /// # Panics
    ///
    /// It does not end.
    pub fn interrupt(&mut self) -> ExitStatus {
        self.process.signal(Signal::INT).expect("the agent is running");
        self.process.wait_for_end(PATIENCE).expect("the agent ends")
    }

    /// Stops it with SIGTERM, and starts `program` with the same files. It gets a new address.
    ///
    /// # Errors
    ///
    /// It does not end with success, or as [`Agent::before`].
    pub fn restart_as(&mut self, program: &Path) -> Result<(), String> {
        self.process.signal(Signal::TERM).map_err(|error| format!("the agent: {error}"))?;
        let ended = self.process.wait_for_end(PATIENCE);
        if !ended.is_some_and(|status| status.success()) {
            return Err(format!("the agent after SIGTERM: {ended:?}; it wrote:\n{}", self.log()));
        }
        (self.process, self.address) = launch(&mut command(program, &self.flags), &self.log)?;
        Ok(())
    }

    /// Restarts it with `--fail-after off`, so that each command of its clients has a known outcome.
    ///
    /// # Errors
    ///
    /// As [`Agent::restart_as`].
    pub fn without_failing_fast(mut self, program: &Path) -> Result<Self, String> {
        self.flags.push("--fail-after=off".to_owned());
        self.restart_as(program).map(|()| self)
    }

    /// Everything that it has written since its first start.
    pub fn log(&self) -> String {
        read_log(&self.log)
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

fn state_flags(dir: &Path) -> Vec<String> {
    vec![format!("--state-dir={}", dir.display())]
}

fn command(program: &Path, flags: &[String]) -> Command {
    let mut command = Command::new(program);
    command.args(["agent", "--listen", "127.0.0.1:0"]).args(flags);
    command
}

/// Starts an agent that appends to `log`, and waits until it listens.
fn launch(command: &mut Command, log: &Path) -> Result<(Process, SocketAddr), String> {
    let earlier_bytes = read_log(log).len();
    let file = File::options().append(true).open(log);
    let process = file.and_then(|file| Process::logging(command, file));
    let mut process = process.map_err(|error| format!("the agent: {error}"))?;
    let port = || port_behind(read_log(log).get(earlier_bytes..)?, "listening on 127.0.0.1:");
    let port = process
        .wait_for(PATIENCE, port)
        .map_err(|why| format!("the agent: {why}; it wrote:\n{}", read_log(log)))?;
    Ok((process, ([127, 0, 0, 1], port).into()))
}

fn read_log(log: &Path) -> String {
    fs::read_to_string(log).unwrap_or_default()
}
