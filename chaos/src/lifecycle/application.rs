//! An application host: an agent, and a Laravel producer and workers under a supervisor.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::history::{History, Job, Sighting};
use super::host::{Daemon, Host, read};
use crate::operations::{Actor, retry};
use beanpole_testbed::manual::snippet;
use beanpole_testbed::{Process, php};

/// The agent's default port.
pub(super) const AGENT_PORT: u16 = 11300;
/// The options of an application's invitation.
pub(super) const PERMISSIONS: [&str; 3] = ["--allow", "put=mail.*", "work=mail.*"];
/// The tubes of `workload.php`: all, that of the workers, and the one without workers.
pub(super) const TUBES: &str = "mail.*";
pub(super) const WORKED_TUBE: &str = "mail.send";
pub(super) const RESTING_TUBE: &str = "mail.resting";
/// How often a supervisor starts the processes that have exited.
const RESTART_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Application {
    // Fields are dropped in this order, as when a host loses power: no worker leaves before the agent.
    pub(super) agent: Daemon,
    producer: Option<Actor<()>>,
    workers: Option<Actor<()>>,
    worker_count: usize,
    pub(super) host: Host,
}

/// Runs `agent --join`, which is the only `beanpole` command that an application host needs.
pub(super) fn start_agent(host: &Host, token: &str) -> Result<Daemon> {
    let state = host.path("agent");
    let mut agent =
        host.start(&["agent", "--join", token, "--state-dir", &state, "--foreground"])?;
    agent.wait_for(|_, log| log.contains("ready, listening").then_some(()))?;
    Ok(agent)
}

impl Application {
    pub(super) fn start(host: Host, token: &str, worker_count: usize) -> Result<Self> {
        let agent = start_agent(&host, token)?;
        php::install_laravel(&host.home, AGENT_PORT);
        php::write(&host.home, "workload.php", include_str!("workload.php"));
        File::create(host.log("php.log"))?;
        let producer = Some(supervise(vec![command(&host, "php artisan produce")?]));
        let mut application = Self { agent, producer, workers: None, worker_count, host };
        application.start_workers()?;
        Ok(application)
    }

    pub(super) fn start_workers(&mut self) -> Result<()> {
        // Unlike in the manual, the tube rule must give up first, because the run checks its dead letters.
        let line = snippet("# Run a Laravel worker") + " --tries=5";
        let workers = (0..self.worker_count).map(|_| command(&self.host, &line));
        self.workers = Some(supervise(workers.collect::<Result<_>>()?));
        Ok(())
    }

    /// Takes the supervisor of the workers, which kills them when it finishes.
    pub(super) fn take_workers(&mut self) -> Option<Actor<()>> {
        self.workers.take()
    }

    pub(super) fn stop_producer(&mut self) -> Result<()> {
        self.producer.take().map_or(Ok(()), Actor::finish)
    }

    /// Kills the producer and the workers, and adds their jobs to the history.
    pub(super) fn shut_down(&mut self, history: &mut History) -> Result<()> {
        self.stop_producer()?;
        self.take_workers().map_or(Ok(()), Actor::finish)?;
        history.jobs.extend(self.acknowledged());
        history.done.extend(lines(&self.host.home.join("done")).into_iter().map(|(name, _)| name));
        Ok(())
    }

    /// Waits until a process has taken a request of `workload.php`: `poison` or `hold`.
    pub(super) fn request(&self, name: &str) -> Result<()> {
        let file = self.host.home.join(name);
        fs::write(&file, "")?;
        retry(|| {
            ensure!(!file.exists(), "no process on {} takes the request {name}", self.host.name);
            Ok(())
        })
    }

    /// Waits until it has put a job and run one since this time, and its agent knows the members with these addresses.
    pub(super) fn inspect(&mut self, since: Duration, members: &[String]) -> Sighting {
        let at_work =
            self.agent.require_running().and_then(|()| retry(|| self.require_work(since, members)));
        let problem = at_work.err().map(|error| format!("{error:#}"));
        Sighting { host: self.host.name.clone(), commands: self.host.commands() - 1, problem }
    }

    fn require_work(&self, since: Duration, members: &[String]) -> Result<()> {
        ensure!(self.acknowledged().iter().any(|job| job.sent > since), "no put is acknowledged");
        let done = lines(&self.host.home.join("done"));
        ensure!(done.iter().any(|(_, at)| *at > since), "its workers get no job");
        // Otherwise, the next disaster could keep only a name that this agent has never heard of.
        let log = self.agent.log();
        let known = log.lines().rfind(|line| line.contains("members=")).unwrap_or_default();
        ensure!(members.iter().all(|it| known.contains(it)), "its agent lacks a member: {known}");
        Ok(())
    }

    fn acknowledged(&self) -> Vec<Job> {
        let job = |(name, acknowledged): (String, Duration)| {
            let sent = name.rsplit_once('@').and_then(|(_, at)| nanoseconds(at));
            Job { sent: sent.expect("workload.php names a job after its time"), name, acknowledged }
        };
        lines(&self.host.home.join("acknowledged")).into_iter().map(job).collect()
    }
}

fn command(host: &Host, line: &str) -> Result<Command> {
    let mut words = line.split_whitespace();
    let mut command = host.command(words.next().context("a command is empty")?);
    let log = File::options().append(true).open(host.log("php.log"))?;
    command.env("BEANSTALKD_QUEUE", WORKED_TUBE);
    command.args(words).stdout(log.try_clone()?).stderr(log);
    Ok(command)
}

/// Keeps a process of each command running. In the end, kills all of them at once.
fn supervise(mut commands: Vec<Command>) -> Actor<()> {
    Actor::start(move |pacer| {
        let mut processes =
            commands.iter_mut().map(Process::start).collect::<Result<Vec<_>, _>>()?;
        while pacer.pause(RESTART_INTERVAL) {
            for (process, command) in processes.iter_mut().zip(&mut commands) {
                if process.ended().is_some() {
                    *process = Process::start(command)?;
                }
            }
        }
        processes.iter_mut().for_each(Process::end);
        Ok(())
    })
}

/// The names and times in a file of `workload.php`, without a line that is still being written.
fn lines(path: &Path) -> Vec<(String, Duration)> {
    let entry = |line: &str| {
        let (name, at) = line.strip_suffix('\n')?.split_once(' ')?;
        Some((name.to_owned(), nanoseconds(at)?))
    };
    read(path).split_inclusive('\n').filter_map(entry).collect()
}

fn nanoseconds(text: &str) -> Option<Duration> {
    text.parse().ok().map(Duration::from_nanos)
}
