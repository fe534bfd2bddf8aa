//! Three members, an agent, and the processes of an application under a supervisor.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, thread};

use beanpole_testbed::manual::snippet;
use rustix::process::Signal;
use tempfile::TempDir;

use super::application::Framework;
use crate::support::{
    Cluster, ClusterOptions, Process, Target, cluster_options, free_port, now, wait_for_log,
};

pub(super) const WORKERS: usize = 3;

/// A wait fails if no job is completed for this long.
const STALL_MAX: Duration = Duration::from_secs(45);

pub(super) struct Deployment {
    workers: Vec<Process>,
    producer: Option<Process>,
    agent: Option<Process>,
    pub(super) cluster: Cluster,
    /// How often a worker has exited.
    pub(super) worker_exits: usize,
    framework: Framework,
    port: u16,
    dir: TempDir,
}

impl Deployment {
    pub(super) fn start(framework: Framework) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let cluster = cluster_with_rules(dir.path(), &framework.rules());
        let port = free_port();
        framework.install(dir.path(), port);
        // In `default`, a client that forgets its tube would go unnoticed.
        framework.set_tube(dir.path(), "mail.send");
        let mut deployment = Self {
            workers: Vec::new(),
            producer: None,
            agent: None,
            cluster,
            worker_exits: 0,
            framework,
            port,
            dir,
        };
        deployment.start_agent();
        // Builds the framework's caches, which the workers would otherwise race to write.
        deployment.console("produce");
        deployment.workers = (0..WORKERS).map(|worker| deployment.worker(worker)).collect();
        deployment
    }

    pub(super) fn start_agent(&mut self) {
        let mut command = agent_command(&self.cluster, self.dir.path(), self.port);
        let earlier = self.read("agent.log").len();
        self.agent = Some(self.spawn(&mut command, "agent.log"));
        wait_for_log(|| self.read("agent.log").split_off(earlier), "listening on");
    }

    pub(super) fn stop_agent(&mut self, signal: Signal) {
        let mut agent = self.agent.take().expect("it was started");
        agent.signal(signal).expect("it runs");
        agent.wait_for_end(STALL_MAX).expect("it exits");
    }

    /// Runs a command of the framework, which must succeed. Returns its output.
    pub(super) fn console(&self, arguments: &str) -> String {
        succeed(&mut self.console_command(arguments))
    }

    /// Starts to dispatch these jobs.
    pub(super) fn dispatch(&mut self, jobs: impl IntoIterator<Item = String>) {
        self.wait_until("the producer has finished", |it| it.producer.is_none());
        jobs.into_iter().for_each(|job| self.record("requested", &job));
        self.start_producer();
    }

    /// Waits, and restarts processes that exit, as a supervisor does.
    pub(super) fn wait_until(&mut self, what: &str, is_true: impl Fn(&Self) -> bool) {
        let (mut done, mut deadline) = (0, now() + STALL_MAX);
        while !is_true(self) {
            let progress = self.names("done").len();
            if progress > done {
                (done, deadline) = (progress, now() + STALL_MAX);
            }
            assert!(now() < deadline, "timed out waiting until {what}\n{}", self.logs());
            self.supervise();
            thread::sleep(Duration::from_millis(100));
        }
    }

    pub(super) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.dir.path().join(file)).unwrap_or_default()
    }

    /// The distinct lines of a file.
    pub(super) fn names(&self, file: &str) -> BTreeSet<String> {
        self.read(file).lines().map(str::to_owned).collect()
    }

    pub(super) fn record(&self, file: &str, line: &str) {
        self.append_to(file).write_all(format!("{line}\n").as_bytes()).expect("it is writable");
    }

    fn supervise(&mut self) {
        for worker in 0..WORKERS {
            if self.workers[worker].ended().is_some() {
                self.worker_exits += 1;
                self.workers[worker] = self.worker(worker);
            }
        }
        match self.producer.as_mut().and_then(Process::ended) {
            Some(status) if status.success() => self.producer = None,
            Some(_) => self.start_producer(),
            None => {}
        }
    }

    fn start_producer(&mut self) {
        self.producer = Some(self.spawn(&mut self.console_command("produce"), "producer.log"));
    }

    fn worker(&self, worker: usize) -> Process {
        let mut command = shell(self.dir.path(), &self.framework.worker());
        self.spawn(command.env("WORKER", worker.to_string()), "workers.log")
    }

    fn console_command(&self, arguments: &str) -> Command {
        shell(self.dir.path(), &format!("php {} {arguments}", self.framework.console()))
    }

    fn spawn(&self, command: &mut Command, log: &str) -> Process {
        Process::logging(command, self.append_to(log)).expect("it starts")
    }

    fn append_to(&self, file: &str) -> File {
        File::options()
            .create(true)
            .append(true)
            .open(self.dir.path().join(file))
            .expect("it is writable")
    }

    /// The end of each log, without stack traces.
    fn logs(&self) -> String {
        let tail = |log: String| {
            let lines: Vec<_> = log.lines().filter(|line| !line.starts_with('#')).collect();
            lines[lines.len().saturating_sub(15)..].join("\n")
        };
        let own = ["workers.log", "producer.log", "agent.log"].map(|log| self.read(log));
        let members = (0..3).map(|at| self.cluster.log(at));
        own.into_iter().chain(members).map(tail).collect::<Vec<_>>().join("\n---\n")
    }
}

/// Three members with the tube rules of the command `rules`. `dir` gets a token with the manual's permissions.
pub(crate) fn cluster_with_rules(dir: &Path, rules: &str) -> Cluster {
    let tokens = dir.join("tokens");
    // For the checks of the test itself.
    fs::write(&tokens, "anonymous: look=*\n").expect("it is writable");
    let invitation = snippet("# Invite the application's host");
    let (_, permissions) = invitation.trim().split_once("--allow").expect("it has some");
    let line = format!("beanpole token new app-1 --allow{permissions} --tokens tokens");
    succeed(&mut shell(dir, &format!("{line} > app-1.token")));
    let flags = vec![format!("--tokens={}", tokens.display())];
    let options = ClusterOptions { has_tls: true, flags, ..cluster_options() };
    let cluster = Cluster::start_with(options).expect("it needs no privileges");
    cluster.certificates().add(&["app-1"]).expect("the name is new");
    succeed(shell(dir, rules).env("BEANPOLE_DATA_DIR", cluster.data(0)));
    cluster
}

/// The command of an agent at `port`, with the token that [`cluster_with_rules`] has left in `dir`.
pub(crate) fn agent_command(cluster: &Cluster, dir: &Path, port: u16) -> Command {
    let members: Vec<_> = (0..3).map(|at| cluster.tls_address(at).to_string()).collect();
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    command.args(["agent", "--token-file=app-1.token", "--members", &members.join(",")]);
    command.arg(format!("--listen=127.0.0.1:{port}"));
    command.args(cluster.certificates().flags("app-1")).current_dir(dir);
    command
}

/// One shell command. It replaces the shell, so that signals reach it.
pub(crate) fn shell(dir: &Path, line: &str) -> Command {
    let line = line
        .strip_prefix("beanpole ")
        .map_or_else(|| line.to_owned(), |rest| format!("\"$0\" {rest}"));
    let mut command = Command::new("sh");
    command
        .args(["-c", &format!("exec {line}")])
        .arg(Target::Beanpole.program().expect("it was built"));
    command.current_dir(dir).env_clear().envs(env::var_os("PATH").map(|path| ("PATH", path)));
    command
}

pub(crate) fn succeed(command: &mut Command) -> String {
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
