//! An operator who buries, moves, clears, copies, backs up and kicks jobs, and checks the result each time.
//!
//! A command that failed may still be carried out later. So each round has new tubes, and no command matches
//! any job once it has succeeded.

use std::collections::BTreeSet;
use std::sync::mpsc::SyncSender;
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};

use super::actor::{Actor, Pacer};
use super::backups::TakenBackup;
use super::cli::{Cli, retry};
use super::inventory::{Job, difference, surplus};
use crate::history::{Audit, Line, Topic};
use crate::workload::script;
use beanpole_testbed::Client;
use beanpole_testbed::clock::Clock;

/// The jobs of a round: more than one step of a bulk command changes, also after a quarter is cleared.
const JOBS: u32 = 1_400;
/// How many commands are sent ahead of their replies.
const PUTS_PIPELINED: usize = 200;
const KICKS_PIPELINED: usize = 8;
/// The pause before each command.
const PAUSE: Duration = Duration::from_millis(800);
/// A backup is taken in one of this many rounds, up to [`BACKUPS_MAX`].
const BACKUP_ROUNDS: u32 = 2;
const BACKUPS_MAX: usize = 3;
/// The body of the jobs that are cleared.
const OBSOLETE: &str = "obsolete";

/// The operator's tools.
pub(crate) struct Operator {
    pub(crate) cli: Cli,
    /// A connection to an agent, so that each command has a known outcome.
    pub(crate) client: Client,
    /// Whether a client kicks jobs while they are cleared. Before level 3, such jobs can be deleted.
    pub(crate) races_with_clear: bool,
    pub(crate) clock: Clock,
    pub(crate) lines: SyncSender<Line>,
}

impl Operator {
    /// Starts the rounds. At least one is completed.
    pub(crate) fn start(mut self) -> Actor<Vec<TakenBackup>> {
        Actor::start(move |pacer| {
            let mut backups = Vec::new();
            for round in 0.. {
                let has_backup = round % BACKUP_ROUNDS == 0 && backups.len() < BACKUPS_MAX;
                backups.extend(self.round(round, has_backup, pacer)?);
                if !pacer.pause(Duration::ZERO) {
                    break;
                }
            }
            Ok(backups)
        })
    }

    fn round(
        &mut self,
        round: u32,
        has_backup: bool,
        pacer: &Pacer,
    ) -> Result<Option<TakenBackup>> {
        let [inbox, tube, both] = ["in", "work", "*"].map(|name| format!("ops.{round}.{name}"));
        let change = |this: &mut Self, command: String, expected: &[Job]| {
            pacer.pause(PAUSE);
            this.cli.tube(&format!("{command} --yes"))?;
            this.compare(&command, &both, expected)
        };
        let mut jobs = self.fill(&inbox)?;
        jobs.iter_mut().for_each(|job| job.state = "buried".to_owned());
        change(self, format!("bury {inbox}"), &jobs)?;
        jobs.iter_mut().for_each(|job| job.tube.clone_from(&tube));
        change(self, format!("move {inbox} --to {tube}"), &jobs)?;
        pacer.pause(PAUSE);
        self.clear_obsolete(&tube, &mut jobs)?;
        pacer.pause(PAUSE);
        self.copy(round, &tube, &jobs)?;
        let backup = has_backup.then(|| {
            pacer.pause(PAUSE);
            TakenBackup::take(&mut self.cli, self.clock, &tube, &jobs)
        });
        jobs.iter_mut().for_each(|job| job.state = "ready".to_owned());
        change(self, format!("kick {tube}"), &jobs)?;
        change(self, format!("clear {tube}"), &[])?;
        backup.transpose()
    }

    /// Puts the jobs of a round. Each has its own priority, which also identifies its copy.
    fn fill(&mut self, tube: &str) -> Result<Vec<Job>> {
        script::expect(&mut self.client, &format!("use {tube}"), "USING")?;
        let puts: Vec<String> = (0..JOBS)
            .map(|it| format!("put {it} 0 60 {}\r\n{}", body(it).len(), body(it)))
            .collect();
        let replies = pipeline(&mut self.client, &puts, PUTS_PIPELINED)?;
        let job = |(priority, reply): (u32, String)| {
            Ok(Job::ready(script::inserted_id(&reply)?, tube, priority))
        };
        (0..).zip(replies).map(job).collect()
    }

    /// Clears buried jobs while a client kicks them. Exactly those that it has kicked must survive.
    fn clear_obsolete(&mut self, tube: &str, jobs: &mut Vec<Job>) -> Result<()> {
        let is_obsolete = |job: &Job| body(job.priority) == OBSOLETE;
        let contested = jobs.iter().filter(|job| self.races_with_clear && is_obsolete(job));
        let (ids, kicks): (Vec<u64>, Vec<String>) =
            contested.map(|job| (job.id, format!("kick-job {}", job.id))).unzip();
        let command = format!("clear {tube} --state buried --contains {OBSOLETE} --yes");
        let replies = thread::scope(|scope| {
            let kicker = scope.spawn(|| pipeline(&mut self.client, &kicks, KICKS_PIPELINED));
            self.cli.tube(&command)?;
            kicker.join().map_err(|_| anyhow!("the client that kicks has panicked"))?
        })?;
        let mut kicked = BTreeSet::new();
        for (id, reply) in ids.into_iter().zip(replies) {
            match reply.as_str() {
                "KICKED" => drop(kicked.insert(id)),
                "NOT_FOUND" => {}
                _ => bail!("kick-job {id} got {reply:?}"),
            }
        }
        jobs.retain(|job| !is_obsolete(job) || kicked.contains(&job.id));
        jobs.iter_mut()
            .filter(|job| is_obsolete(job))
            .for_each(|job| job.state = "ready".to_owned());
        self.compare(&command, tube, jobs)
    }

    /// `copy` cannot be resumed, so each attempt has its own target. One that fails may miss jobs, but must
    /// not copy any twice.
    fn copy(&mut self, round: u32, tube: &str, jobs: &[Job]) -> Result<()> {
        let mut attempt = 0;
        retry(|| {
            attempt += 1;
            let target = format!("ops.copy.{round}.{attempt}");
            let result = self.cli.once(&["tube", "copy", tube, "--to", &target, "--yes"]);
            let as_copy = |job: &Job| Job { id: 0, tube: target.clone(), ..job.clone() };
            let expected: Vec<Job> = jobs.iter().map(as_copy).collect();
            let found: Vec<Job> = self.cli.jobs(&target)?.iter().map(as_copy).collect();
            let is_partial = result.is_err() && surplus(&found, &expected).is_empty();
            let problem = difference(&expected, &found).filter(|_| !is_partial);
            self.record(&format!("copy {tube} --to {target}"), problem)?;
            self.cli.tube(&format!("clear {target} --yes"))?;
            result.map(drop)
        })
    }

    fn compare(&mut self, command: &str, pattern: &str, expected: &[Job]) -> Result<()> {
        let found = self.cli.jobs(pattern)?;
        self.record(command, difference(expected, &found))
    }

    fn record(&self, command: &str, problem: Option<String>) -> Result<()> {
        let what = format!("jobs after `tube {command}` at {}", self.clock.now());
        Ok(self.lines.send(Line::Audit(Audit::new(Topic::Tubes, what, problem)))?)
    }
}

fn body(priority: u32) -> &'static str {
    if priority.is_multiple_of(4) { OBSOLETE } else { "needed" }
}

/// Sends independent commands, `depth` at a time, and returns their replies.
fn pipeline(client: &mut Client, commands: &[String], depth: usize) -> Result<Vec<String>> {
    let mut replies = Vec::new();
    for chunk in commands.chunks(depth) {
        client.send((chunk.join("\r\n") + "\r\n").as_bytes())?;
        let first: Vec<String> =
            chunk.iter().map(|_| client.reply_line()).collect::<Result<_, _>>()?;
        for (command, reply) in chunk.iter().zip(first) {
            let is_refused = script::is_temporary(&reply);
            replies.push(if is_refused { script::ask(client, command)? } else { reply });
        }
    }
    Ok(replies)
}
