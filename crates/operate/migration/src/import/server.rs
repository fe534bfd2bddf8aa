//! Puts the jobs of beanstalkd into a running queue that cannot stage them.
//!
//! They are put in the order of the log, in batches. A journal remembers how many are there, and each put has a
//! key by which the cluster knows it again. So an import that was cut short can be repeated.

use std::sync::Arc;
use std::time::Duration;

use crate::binlog::{Job, Log, State, Survey};
use beanpole_client::{
    Client, Command, Options, Pending, PutKey, Request, Security, Session, TubeName,
};
use beanpole_protocol::trunk::TRUNK_VERSION;
use beanpole_protocol::{MOVER_TUBE, Reply};
use beanpole_system::clock::Clock;
use beanpole_system::task;

use super::ImportError;
use super::jobs::delay_of;
use super::journal::Journal;
use super::summary::Summary;
use crate::mover::probe;
use crate::transfer::unconfirmed::{LOOK_PAUSE, LOOKS_MAX, StagedMove};
use crate::transfer::warn;
use beanpole_admin::plain::{ClientPorts, Connection, Fields};

/// The most jobs in a batch, and the length of their bodies at which it ends, bytes.
pub(super) const BATCH_JOBS_MAX: usize = 256;
const BATCH_BYTES_MAX: u64 = 4 << 20;

/// Keeps a job from workers until it is buried, seconds.
const LONG_DELAY: u32 = u32::MAX;

/// How long the check for sessions waits for the server.
const CHECK_LIMIT: Duration = Duration::from_secs(2);

/// Fails if the server refuses the sessions that [`put`] needs. The client would take that for an outage, and wait. Any other
/// failure may be one, so it only gets a warning with its cause.
pub(super) fn require_sessions(ports: &ClientPorts) -> Result<(), ImportError> {
    let trunk = [Command::Trunk { version: TRUNK_VERSION }];
    match Connection::open(ports, CHECK_LIMIT).and_then(|mut server| server.ask_all(&trunk)) {
        Ok(replies) if replies == [Reply::UnknownCommand] => {
            Err(ImportError::NoImportTarget(ports.name.clone()))
        }
        Ok(_) => Ok(()),
        Err(error) => {
            warn(&format!("{}: {error}. The import keeps trying for a minute", ports.name));
            Ok(())
        }
    }
}

/// Puts all jobs that are not there yet. Returns their number.
pub(super) fn put(
    ports: &ClientPorts,
    log: &Log,
    survey: &Survey,
    summary: &Summary,
    allows_duplicates: bool,
    clock: &Arc<dyn Clock>,
) -> Result<u64, ImportError> {
    let runtime = task::runtime();
    let runtime = runtime.map_err(ImportError::Runtime)?;
    task::block_on(&runtime, async {
        let client = Client::connect_with(&ports.addresses, Options::default(), security(ports))?;
        let jobs = log.jobs(survey, true);
        let mut target =
            Target { session: client.session().await?, used: None, clock: clock.as_ref() };
        target.declare_mover().await?;
        if !allows_duplicates {
            target.require_no_interrupted_move().await?;
        }
        let ids = [summary.transfer_name(), target.marker().await?.text("queue").to_owned()];
        let mut journal = Journal::open((&ports.name, ids), log, survey, Arc::clone(clock))?;
        for (tube, tally) in &summary.tubes {
            target.use_tube(tube).await?;
            if tally.buried > 0 {
                target.require_work(tube).await?;
            }
        }
        let (mut batch, mut bytes, mut count) = (Vec::new(), 0, 0);
        for job in jobs.skip(usize::try_from(journal.done()).expect("jobs can be counted")) {
            let job = job?;
            bytes += job.body_bytes;
            batch.push(job);
            if batch.len() >= BATCH_JOBS_MAX || bytes >= BATCH_BYTES_MAX {
                count += target.put(&mut batch, &mut journal).await?;
                bytes = 0;
            }
        }
        count += target.put(&mut batch, &mut journal).await?;
        target.session.close().await;
        Ok(count)
    })
}

struct Target<'a> {
    session: Session,
    /// The tube that the session uses.
    used: Option<TubeName>,
    clock: &'a dyn Clock,
}

impl Target<'_> {
    /// Puts the jobs of a batch, and notes that in the journal. Returns their number.
    async fn put(
        &mut self,
        batch: &mut Vec<Job>,
        journal: &mut Journal,
    ) -> Result<u64, ImportError> {
        let count = batch.len() as u64;
        let mut replies = Vec::with_capacity(batch.len());
        for job in batch.drain(..) {
            let buried = (job.facts.state == State::Buried).then_some(job.facts.priority);
            let tube = job.tube.clone();
            self.use_tube(&tube).await?;
            self.request(Command::Key(key(&job))).await?;
            let put = self.put_command(job);
            replies.push((tube, buried, self.request(put).await?));
        }
        // Jobs behind a refused one may have been accepted, and must still be buried.
        let mut outcome = Ok(());
        for (tube, buried, reply) in replies {
            outcome = outcome.and(match (inserted(&reply.await?), buried) {
                (Ok(id), Some(priority)) => self.bury(&tube, id, priority).await,
                (id, _) => id.map(drop),
            });
        }
        outcome?;
        journal.add(count)?;
        Ok(count)
    }

    async fn bury(&mut self, tube: &TubeName, id: u64, priority: u32) -> Result<(), ImportError> {
        // Sent together, so that an interruption does not leave the job ready.
        let reserved = self.request(Command::ReserveJob(id)).await?;
        let buried = self.request(Command::Bury { id, priority }).await?;
        let (reserved, buried) = (reserved.await?, buried.await?);
        if buried.starts_with(b"BURIED") {
            return Ok(());
        }
        // Unless the permission was revoked, an earlier attempt buried it and a client has taken it.
        if reserved.starts_with(b"NOT_FOUND") {
            return self.require_work(tube).await;
        }
        let reply = line(if reserved.starts_with(b"RESERVED") { &buried } else { &reserved });
        Err(ImportError::Refused(format!("{reply} (job {id} in tube {tube} is not buried yet)")))
    }

    /// What the target tells a mover about itself.
    async fn marker(&self) -> Result<Fields, ImportError> {
        let reply = self.request(Command::StatsTube(probe::marker())).await?.await?;
        Ok(Fields::read(&String::from_utf8_lossy(&reply)))
    }

    async fn require_no_interrupted_move(&self) -> Result<(), ImportError> {
        for _ in 0..LOOKS_MAX {
            match StagedMove::read(&self.marker().await?) {
                None => break,
                Some(StagedMove::Running) => tokio::time::sleep(LOOK_PAUSE).await,
                Some(StagedMove::Interrupted) => return Err(ImportError::InterruptedMove),
            }
        }
        Ok(())
    }

    async fn declare_mover(&self) -> Result<(), ImportError> {
        let [watch, ignore] = probe::declaration();
        let reply = self.request(watch).await?.await?;
        self.request(ignore).await?.await?;
        match reply.starts_with(b"WATCHING") || reply.starts_with(b"UNKNOWN_COMMAND") {
            true => Ok(()),
            false => Err(ImportError::Refused(line(&reply))),
        }
    }

    /// Waits for the reply: if the tube is refused, nothing may be put into the previous one.
    async fn use_tube(&mut self, tube: &TubeName) -> Result<(), ImportError> {
        if self.used.as_ref() != Some(tube) {
            let reply = self.request(Command::Use(tube.clone())).await?.await?;
            if !reply.starts_with(b"USING") {
                return Err(ImportError::Refused(format!("{} (tube {tube})", line(&reply))));
            }
            self.used = Some(tube.clone());
        }
        Ok(())
    }

    /// Fails without the permission `work`. `reserve-job` would only answer `NOT_FOUND`.
    async fn require_work(&mut self, tube: &TubeName) -> Result<(), ImportError> {
        if !self.may_watch(tube).await? {
            return Err(ImportError::Refused(format!("UNKNOWN_COMMAND (tube {tube})")));
        }
        if !probe::is_always_watchable(tube) {
            return Ok(());
        }
        self.use_tube(tube).await?;
        let id = inserted(&self.request(probe::job()).await?.await?)?;
        match line(&self.request(Command::Delete(id)).await?.await?).as_str() {
            "DELETED" => Ok(()),
            reply => Err(ImportError::Refused(format!("{reply} ({})", probe::leftover(tube, id)))),
        }
    }

    async fn may_watch(&self, tube: &TubeName) -> Result<bool, ImportError> {
        let reply = self.request(Command::Watch(tube.clone())).await?.await?;
        self.request(Command::Ignore(tube.clone())).await?.await?;
        Ok(!reply.starts_with(b"UNKNOWN_COMMAND"))
    }

    async fn request(&self, command: Command) -> Result<Pending, ImportError> {
        Ok(self.session.request(Request::Command(command)).await?)
    }

    /// Time goes on for delayed jobs while others are put.
    fn put_command(&self, job: Job) -> Command {
        let delay =
            if job.facts.state == State::Buried { LONG_DELAY } else { delay_of(&job, self.clock) };
        let (priority, ttr) = (job.facts.priority, job.facts.ttr);
        Command::Put { priority, delay, ttr, body: job.body }
    }
}

/// The settings of `ports`, for [`beanpole_client`].
fn security(ports: &ClientPorts) -> Security {
    match ports.tls.clone() {
        None => Security::default(),
        Some((tls, None)) => Security::default().tls(tls),
        Some((tls, Some(credentials))) => Security::default().tls(tls).credentials(credentials),
    }
}

/// No two jobs have the same id and the same time, even if they are of two servers.
fn key(job: &Job) -> PutKey {
    let key = format!("{MOVER_TUBE}-import-{}-{}", job.facts.id, job.facts.created);
    PutKey::new(key.as_bytes()).expect("it has letters, digits and dashes")
}

/// The id in the reply to a put.
fn inserted(reply: &[u8]) -> Result<u64, ImportError> {
    let id = str::from_utf8(reply).ok().and_then(|reply| reply.strip_prefix("INSERTED "));
    id.and_then(|id| id.trim_end().parse().ok()).ok_or_else(|| refused(reply))
}

fn refused(reply: &[u8]) -> ImportError {
    if reply.starts_with(b"JOB_TOO_BIG") {
        return ImportError::TooBig;
    }
    ImportError::Refused(line(reply))
}

fn line(reply: &[u8]) -> String {
    let line = reply.split(|byte| *byte == b'\r').next().unwrap_or_default();
    String::from_utf8_lossy(line).into_owned()
}
