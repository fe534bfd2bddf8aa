//! A client with permissions for `mail.*` only, whose jobs time out into a dead-letter tube.
//!
//! It keeps sending commands for that tube and for the jobs there, which it has held itself. All must be
//! refused, and in the end the tube must have each of these jobs once.

use std::sync::mpsc::SyncSender;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::actor::{Actor, Pacer};
use super::cli::Cli;
use super::inventory::{Job, difference};
use crate::history::{Audit, Line, Topic};
use crate::workload::script::{ask, expect, put};
use beanpole_testbed::Client;
use beanpole_testbed::clock::{Clock, now};

const PAUSE: Duration = Duration::from_millis(20);
/// How long a job with a TTR of one second may take to reach the dead-letter tube, faults included.
const MOVED_WITHIN: Duration = Duration::from_secs(90);

/// Commands that must be refused, with their replies. `ID` is a job in the dead-letter tube.
const FORBIDDEN: [(&str, &str); 10] = [
    ("delete ID", "NOT_FOUND"),
    ("reserve-job ID", "NOT_FOUND"),
    ("peek ID", "NOT_FOUND"),
    ("stats-job ID", "NOT_FOUND"),
    ("use failed", "UNKNOWN_COMMAND"),
    ("watch failed", "UNKNOWN_COMMAND"),
    ("stats-tube failed", "UNKNOWN_COMMAND"),
    ("pause-tube failed 1", "UNKNOWN_COMMAND"),
    ("pause-tube mail.out 1", "UNKNOWN_COMMAND"),
    ("kick 1", "UNKNOWN_COMMAND"),
];

/// The client, and the tools that check it.
pub(crate) struct Tenant {
    pub(crate) cli: Cli,
    /// A connection to an agent with the token `mailer`.
    pub(crate) client: Client,
    pub(crate) clock: Clock,
    pub(crate) lines: SyncSender<Line>,
}

impl Tenant {
    pub(crate) fn start(mut self) -> Actor<()> {
        Actor::start(move |pacer| {
            self.cli.tube("set mail.* max_failures=1 failed_to=failed")?;
            expect(&mut self.client, "use mail.out", "USING")?;
            let mut failed: Vec<Job> = Vec::new();
            // Commands for the first job are tried while the second one is held.
            while pacer.pause(PAUSE) || failed.len() < 2 {
                let id = self.fail_a_job(failed.last().map(|job| job.id), pacer)?;
                failed.push(Job::ready(id, "failed", 0));
            }
            let problem = difference(&failed, &self.cli.jobs("failed")?);
            let audit = Audit::new(Topic::Tubes, "jobs in the dead-letter tube", problem);
            Ok(self.lines.send(Line::Audit(audit))?)
        })
    }

    /// Holds a new job until the rule moves it, and returns its id. Tries forbidden commands meanwhile.
    fn fail_a_job(&mut self, previous: Option<u64>, pacer: &Pacer) -> Result<u64> {
        let id = put(&mut self.client, "0 0 1", "mail")?;
        let deadline = now() + MOVED_WITHIN;
        for (command, refusal) in FORBIDDEN.into_iter().cycle() {
            let stats = ask(&mut self.client, &format!("stats-job {id}"))?;
            if stats == "NOT_FOUND" {
                break;
            }
            ensure!(now() < deadline, "job {id} is still visible to its worker: {stats}");
            // A TTR that ends without a quorum is no failure, so the job can be ready again.
            if !stats.contains("state: reserved") {
                ask(&mut self.client, &format!("reserve-job {id}"))?;
            }
            if let Some(previous) = previous {
                self.attempt(&command.replace("ID", &previous.to_string()), refusal)?;
            }
            pacer.pause(PAUSE);
        }
        Ok(id)
    }

    fn attempt(&mut self, command: &str, refusal: &str) -> Result<()> {
        let reply = ask(&mut self.client, command)?;
        let problem = (reply != refusal).then(|| format!("got {reply:?}, expected {refusal}"));
        let what = format!("`{command}` without permission at {}", self.clock.now());
        Ok(self.lines.send(Line::Audit(Audit::new(Topic::Permissions, what, problem)))?)
    }
}
