//! A connection that uses and watches only the tube of the bench.

use std::io;
use std::time::Duration;

use bytes::Bytes;

use super::error::BenchError;
use super::plan::Plan;
use beanpole_admin::plain::{ClientPorts, Connection, Fields, reply_line};
use beanpole_protocol::{Command, Reply, TubeName};
use beanpole_system::clock::since_boot;

/// A connection is given up after this long without a reply. That is far longer than a failover.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const TTR_SECONDS: u32 = 10;

pub(super) struct Session<'a> {
    plan: &'a Plan,
    connection: Connection,
    /// The boot time.
    pub(super) opened_at: Duration,
}

/// The statistics of the tube.
pub(super) struct TubeStats {
    pub(super) jobs: u64,
    pub(super) watchers: u64,
    pub(super) deletes: u64,
    pub(super) is_paused: bool,
}

impl<'a> Session<'a> {
    /// Checks each reply, because a connection that stayed on `default` would touch the application's jobs.
    pub(super) fn open(plan: &'a Plan) -> Result<Self, BenchError> {
        let connection = Connection::open(&ClientPorts::plain(&plan.address), REPLY_TIMEOUT);
        let mut session = Self {
            plan,
            connection: connection.map_err(|it| unreachable(plan, it))?,
            opened_at: since_boot(),
        };
        session.require(Command::Use(plan.tube.clone()), &Reply::Using(plan.tube.clone()))?;
        session.require(Command::Watch(plan.tube.clone()), &Reply::Watching(2))?;
        session.require(Command::Ignore(TubeName::default_tube()), &Reply::Watching(1))?;
        Ok(session)
    }

    /// After an error, the session must be dropped.
    pub(super) fn ask(&mut self, command: Command) -> Result<Reply, BenchError> {
        let replies = self.connection.ask_all(&[command]);
        Ok(replies.map_err(|error| unreachable(self.plan, error))?.remove(0))
    }

    pub(super) fn require(&mut self, command: Command, wanted: &Reply) -> Result<(), BenchError> {
        let name = command.name().as_str();
        let reply = self.ask(command)?;
        if reply == *wanted { Ok(()) } else { Err(self.refusal(name, &reply)) }
    }

    /// The job gets the lowest priority, so that it never counts as urgent.
    pub(super) fn put(&mut self, body: Bytes, delay: u32) -> Result<Reply, BenchError> {
        self.ask(Command::Put { priority: u32::MAX, delay, ttr: TTR_SECONDS, body })
    }

    /// Releases a job with its priority. A disconnect would count as a failure of that job.
    pub(super) fn give_back(&mut self, id: u64) -> Result<(), BenchError> {
        let Some(stats) = self.job_stats(id)? else { return Ok(()) };
        let priority = u32::try_from(stats.number("pri")).unwrap_or(u32::MAX);
        self.require(Command::Release { id, priority, delay: 0 }, &Reply::Released)
    }

    /// `None` if there is no such job.
    pub(super) fn job_stats(&mut self, id: u64) -> Result<Option<Fields>, BenchError> {
        match self.ask(Command::StatsJob(id))? {
            Reply::Ok(yaml) => Ok(Some(Fields::read(&String::from_utf8_lossy(&yaml)))),
            Reply::NotFound => Ok(None),
            reply => Err(self.refusal("stats-job", &reply)),
        }
    }

    pub(super) fn tube_stats(&mut self) -> Result<TubeStats, BenchError> {
        let fields = match self.ask(Command::StatsTube(self.plan.tube.clone()))? {
            Reply::Ok(yaml) => Fields::read(&String::from_utf8_lossy(&yaml)),
            reply => return Err(self.refusal("stats-tube", &reply)),
        };
        let jobs = |state| fields.number(&format!("current-jobs-{state}"));
        Ok(TubeStats {
            jobs: ["ready", "reserved", "delayed", "buried"].into_iter().map(jobs).sum(),
            watchers: fields.number("current-watching"),
            deletes: fields.number("cmd-delete"),
            is_paused: fields.number("pause-time-left") > 0,
        })
    }

    /// The error for an unwanted reply.
    pub(super) fn refusal(&self, command: &'static str, reply: &Reply) -> BenchError {
        match reply {
            Reply::UnknownCommand => BenchError::Forbidden(self.plan.tube.clone()),
            Reply::JobTooBig => BenchError::TooBig(self.plan.size_bytes),
            _ => BenchError::Refused(command, reply_line(reply)),
        }
    }
}

fn unreachable(plan: &Plan, error: io::Error) -> BenchError {
    BenchError::Unreachable(plan.address.clone(), error)
}
