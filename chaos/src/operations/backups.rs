//! Takes backups during a run. They are restored after it, so that the check does not disturb the members.

use std::path::Path;
use std::sync::mpsc::SyncSender;

use anyhow::{Context, Result, anyhow};
use tempfile::TempDir;

use super::cli::{Cli, retry};
use super::inventory::{Job, difference};
use crate::history::{Audit, Backup, Line, Topic};
use crate::workload::read_body;
use beanpole_testbed::clock::{Clock, Moment};
use beanpole_testbed::{Client, PATIENCE, Program, Server, ServerOptions};

/// A backup whose command has succeeded.
pub(crate) struct TakenBackup {
    dir: TempDir,
    began: Moment,
    ended: Moment,
    /// The operator's tube, and its jobs at that time.
    tube: String,
    jobs: Vec<Job>,
}

impl TakenBackup {
    pub(super) fn take(cli: &mut Cli, clock: Clock, tube: &str, jobs: &[Job]) -> Result<Self> {
        retry(|| {
            let (dir, began) = (tempfile::tempdir()?, clock.now());
            cli.once(&["backup", "--to", &dir.path().join("backup").to_string_lossy()])?;
            Ok(Self { dir, began, ended: clock.now(), tube: tube.to_owned(), jobs: jobs.to_vec() })
        })
    }

    /// Restores the backup, and records what a server finds in it.
    pub(crate) fn verify(self, program: &Path, lines: &SyncSender<Line>) -> Result<()> {
        let problem =
            self.restore(program, lines).unwrap_or_else(|error| Some(format!("{error:#}")));
        let what = format!("the backup of {}", self.began);
        Ok(lines.send(Line::Audit(Audit::new(Topic::Backups, what, problem)))?)
    }

    /// Returns how the operator's tube differs from what it was.
    fn restore(&self, program: &Path, lines: &SyncSender<Line>) -> Result<Option<String>> {
        let data = self.dir.path().join("data");
        let mut cli = Cli::new(program, vec![data.clone()]);
        cli.once(&["restore", "--from", &self.dir.path().join("backup").to_string_lossy()])?;
        let options = ServerOptions { data: Some(data), ..ServerOptions::default() };
        let server = Server::try_start(Program::Beanpole(program.to_owned()), options);
        let mut server = server.map_err(|why| anyhow!(why))?;
        let mut client = server.connect();
        let read = |job: Job| Ok((job.id, body_key(&mut client, job.id)?));
        let jobs = cli.jobs("tube-*")?.into_iter().map(read).collect::<Result<_>>()?;
        lines.send(Line::Backup(Backup { began: self.began, ended: self.ended, jobs }))?;
        Ok(difference(&self.jobs, &cli.jobs(&self.tube)?))
    }
}

/// The key in a job's body, or 0 if the body is damaged.
fn body_key(client: &mut Client, id: u64) -> Result<u64> {
    client.send(format!("peek {id}\r\n").as_bytes())?;
    let reply = client.reply(PATIENCE).with_context(|| format!("no reply to peek {id}"))?;
    let rest = reply.splitn(2, |&byte| byte == b'\n').nth(1).unwrap_or_default();
    let body = read_body(rest.strip_suffix(b"\r\n").unwrap_or_default());
    Ok(if body.is_intact { body.key } else { 0 })
}
