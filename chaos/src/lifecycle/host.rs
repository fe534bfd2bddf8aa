//! The hosts of a run, and the commands that people type there. Each command is noted in `commands.log`.

use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use beanpole_testbed::clock::since_boot;
use beanpole_testbed::{Client, Machine, Process, Site};

/// How long a command may take, or a daemon until it is ready. Debug builds share few cores.
const LIMIT: Duration = Duration::from_secs(120);
/// For a shared machine: small segments, whose filling does not keep the disk busy, and the longer timeouts that the
/// manual gives for slow links. Agents and monitors ignore them.
const SETTINGS: [(&str, &str); 4] = [
    ("BEANPOLE_SEGMENT_SIZE_MAX", "2M"),
    ("BEANPOLE_CLUSTER_ELECTION_MIN_MS", "400"),
    ("BEANPOLE_CLUSTER_ELECTION_MAX_MS", "800"),
    ("BEANPOLE_CLUSTER_LEASE_MS", "5000"),
];
/// The most characters of each output stream of a command in `commands.log`, and the last lines of a log in an error.
const NOTED_CHARS_MAX: usize = 2_000;
const TAIL_LINES: usize = 15;

/// Makes hosts. Their files and their network are removed when this is dropped.
pub(super) struct Provider {
    site: Site,
    homes: TempDir,
    shared: Rc<Shared>,
    count: u32,
}

struct Shared {
    program: PathBuf,
    logs: PathBuf,
    transcript: File,
}

/// A network namespace with a DNS name and a home directory.
pub(super) struct Host {
    pub(super) name: String,
    pub(super) home: PathBuf,
    /// Unlike the name, this is never used again.
    label: String,
    machine: Machine,
    shared: Rc<Shared>,
    commands: Cell<u32>,
}

/// What a command has printed.
pub(super) struct Printed {
    pub(super) is_success: bool,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

/// A command that goes on running. It is killed when dropped.
pub(super) struct Daemon {
    process: Process,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl Provider {
    pub(super) fn new(program: &Path, logs: &Path) -> Result<Self> {
        fs::create_dir_all(logs).with_context(|| format!("cannot make {}", logs.display()))?;
        // The name is short, because the path of a Unix socket has at most 107 bytes.
        let homes = tempfile::Builder::new().prefix("bp-").tempdir()?;
        let site = Site::new(homes.path()).map_err(|why| anyhow!(why))?;
        let transcript = File::create(logs.join("commands.log"))?;
        let shared =
            Rc::new(Shared { program: program.to_owned(), logs: logs.canonicalize()?, transcript });
        Ok(Self { site, homes, shared, count: 0 })
    }

    /// A host with a new name, such as `queue-7` for the role `queue`.
    pub(super) fn host(&mut self, role: &str) -> Result<Host> {
        self.host_named(&format!("{role}-{}", self.count + 1))
    }

    /// A host with a new IP address and an empty disk, which takes over this name if another has it.
    pub(super) fn host_named(&mut self, name: &str) -> Result<Host> {
        self.count += 1;
        let label = format!("{:02}-{name}", self.count);
        let home = self.homes.path().join(&label);
        fs::create_dir(&home)?;
        let machine = self.site.add(&dns_name(name)).map_err(|why| anyhow!(why))?;
        let shared = Rc::clone(&self.shared);
        Ok(Host { name: name.to_owned(), home, label, machine, shared, commands: Cell::new(0) })
    }

    /// Adds a remark to `commands.log`.
    pub(super) fn note(&self, text: &str) -> Result<()> {
        self.shared.note(&format!("# {text}"))
    }
}

impl Shared {
    fn note(&self, text: &str) -> Result<()> {
        Ok(writeln!(&self.transcript, "[{:.3?}] {}", since_boot(), text.trim_end())?)
    }
}

impl Host {
    /// Its DNS name.
    pub(super) fn address(&self) -> String {
        dns_name(&self.name)
    }

    /// The path of a file in its home directory.
    pub(super) fn path(&self, name: &str) -> String {
        self.home.join(name).to_string_lossy().into_owned()
    }

    /// The path of one of its logs.
    pub(super) fn log(&self, name: &str) -> PathBuf {
        self.shared.logs.join(format!("{}.{name}", self.label))
    }

    /// How many `beanpole` commands it has run.
    pub(super) fn commands(&self) -> u32 {
        self.commands.get()
    }

    pub(super) fn connect(&self, port: u16) -> Result<Client> {
        self.machine.connect(port).with_context(|| format!("{}: port {port}", self.name))
    }

    /// A program in its network and home directory. No variable of the caller can lead that to another cluster.
    pub(super) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.machine.command(program);
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.env("HOME", &self.home).env("TMPDIR", &self.home);
        command.current_dir(&self.home).stdin(Stdio::null());
        command
    }

    /// Runs `beanpole` to its end, which may be a failure.
    pub(super) fn attempt(&self, arguments: &[&str]) -> Result<Printed> {
        self.note(arguments)?;
        let mut command = self.command("timeout");
        command.arg(LIMIT.as_secs().to_string()).arg(&self.shared.program).args(arguments);
        let output = command.output().context("cannot run a command")?;
        let [stdout, stderr] =
            [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
        self.shared.note(&format!(
            "{}\n{stderr:.NOTED_CHARS_MAX$}{stdout:.NOTED_CHARS_MAX$}",
            output.status
        ))?;
        Ok(Printed { is_success: output.status.success(), stdout, stderr })
    }

    /// Runs `beanpole` with `--json`, and returns its result.
    pub(super) fn run(&self, arguments: &[&str]) -> Result<Value> {
        let Printed { is_success, stdout, stderr } =
            self.attempt(&[arguments, &["--json"]].concat())?;
        let what = format!("`beanpole {}` on {}", arguments.join(" "), self.name);
        ensure!(is_success, "{what} failed: {}", (stderr + &stdout).trim());
        serde_json::from_str(&stdout).with_context(|| format!("{what} printed {stdout:?}"))
    }

    /// Starts `beanpole`, without waiting for it.
    pub(super) fn start(&self, arguments: &[&str]) -> Result<Daemon> {
        self.note(arguments)?;
        let mut command = self.command(&self.shared.program);
        command.args(arguments).envs(SETTINGS);
        self.spawn(&mut command, &self.commands().to_string())
    }

    /// Starts a [`Self::command`], with logs of this name.
    pub(super) fn spawn(&self, command: &mut Command, name: &str) -> Result<Daemon> {
        let [stdout, stderr] = ["out", "log"].map(|kind| self.log(&format!("{name}.{kind}")));
        command.stdout(File::create(&stdout)?).stderr(File::create(&stderr)?);
        Ok(Daemon { process: Process::start(command)?, stdout, stderr })
    }

    fn note(&self, arguments: &[&str]) -> Result<()> {
        self.commands.set(self.commands() + 1);
        self.shared.note(&format!("{}$ beanpole {}", self.label, arguments.join(" ")))
    }
}

impl Daemon {
    /// Waits until `look` finds something in its stdout or stderr.
    pub(super) fn wait_for<T>(&mut self, look: impl Fn(&str, &str) -> Option<T>) -> Result<T> {
        let found = self.process.wait_for(LIMIT, || look(&read(&self.stdout), &read(&self.stderr)));
        found.map_err(|why| anyhow!("{why}; {}", self.log_tail()))
    }

    /// Waits for the line of JSON with which a set-up command reports its success.
    pub(super) fn result(&mut self) -> Result<Value> {
        self.wait_for(|stdout, _| serde_json::from_str(stdout.lines().next()?).ok())
    }

    /// What it has written to stderr.
    pub(super) fn log(&self) -> String {
        read(&self.stderr)
    }

    /// Fails if it has exited.
    pub(super) fn require_running(&mut self) -> Result<()> {
        let ended = self.process.ended();
        ended.map_or(Ok(()), |status| Err(anyhow!("it has ended ({status}); {}", self.log_tail())))
    }

    /// Stops it as systemd would.
    pub(super) fn stop(&mut self) -> Result<()> {
        self.require_running()?;
        self.process.signal(Signal::TERM)?;
        let ended = self.process.wait_for_end(LIMIT);
        ensure!(
            ended.is_some_and(|it| it.success()),
            "after SIGTERM: {ended:?}; {}",
            self.log_tail()
        );
        Ok(())
    }

    pub(super) fn kill(&mut self) {
        self.process.kill();
    }

    fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<_> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n");
        format!("{} ends with:\n{tail}", self.stderr.display())
    }
}

/// A text field of a command's result.
pub(super) fn text(result: &Value, field: &str) -> Result<String> {
    let found = result[field].as_str().map(str::to_owned);
    found.with_context(|| format!("no {field} in {result}"))
}

/// A list in a command's result.
pub(super) fn list<'a>(result: &'a Value, field: &str) -> Result<&'a [Value]> {
    let found = result[field].as_array().map(Vec::as_slice);
    found.with_context(|| format!("no {field} in {result}"))
}

/// The text of a file, which is empty if there is none.
pub(super) fn read(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// RFC 2606 reserves `.test`.
fn dns_name(name: &str) -> String {
    format!("{name}.beanpole.test")
}
