//! `beanpole move`: moves the jobs of one server to another while clients work.
//!
//! The `source` is asked through the client protocol (`server`), so it may be a beanstalkd. Jobs are `staged` at a target
//! that takes an operator's requests. Any other target gets them as puts (`reserving`).

mod error;
mod oversized;
pub(crate) mod probe;
mod reserving;
mod same_queue;
mod server;
mod source;
mod staged;

use std::io::{ErrorKind, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::json;

pub use self::error::MoveError;
use self::error::Outcome;
use self::oversized::SizeCheck;
use self::same_queue::is_same_queue;
use self::server::Server;
use self::source::Source;
use self::staged::recognition::{Relation, relation};
use self::staged::{Staged, leftovers};
use crate::plain::ClientPorts;
use crate::transfer::{
    Failure, Patience, Report, Target, TransferError, announce_at_least_once, warn,
};
use beanpole_admin::AtMember;
use beanpole_protocol::admin::{StagingJob, TransferStatus};
use beanpole_protocol::{Command, CommandName, TubeName};
use beanpole_system::clock::since_boot;

/// How long a source that is said to be gone gets to answer.
const SOURCE_CHECK_LIMIT: Duration = Duration::from_secs(2);

/// The pause after a pass that has moved nothing. With many tubes, it is so many times as long as counting their jobs.
const IDLE_PAUSE: Duration = Duration::from_millis(100);
const IDLE_PAUSE_FACTOR: u32 = 10;

/// The most consecutive passes of that kind while workers hold staged jobs, or take every job first.
const IDLE_PASSES_MAX: u32 = 100;

/// A move with all its options.
pub struct Order<'a> {
    /// The source.
    pub from: ClientPorts,
    /// The target.
    pub to: ClientPorts,
    /// All if it is empty.
    pub tubes: &'a [TubeName],
    /// Only count the jobs.
    pub is_dry_run: bool,
    /// Print JSON instead of text.
    pub is_json: bool,
}

/// The options that [`Order`] cannot gain, because programs construct it.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Options<'a> {
    /// A member of the target. With it, jobs are moved exactly once if its level and the caller's permissions allow that.
    pub member: Option<&'a AtMember>,
    /// Keep moving the jobs that arrive, until the command is stopped.
    pub follows: bool,
    /// The name of an interrupted transfer from the same source, in case that is not recognized.
    pub resumes: Option<&'a str>,
}

impl Order<'_> {
    /// Moves the jobs, and prints how many to `out`.
    ///
    /// # Errors
    ///
    /// [`MoveError`]. The command can be repeated.
    pub fn run(&self, out: &mut dyn Write) -> Result<(), MoveError> {
        self.run_until(out, &AtomicBool::new(false))
    }

    /// Like [`Self::run`]. Once `is_stopped` is set, it completes the jobs in transit and takes no more.
    ///
    /// # Errors
    ///
    /// [`MoveError`]. The command can be repeated.
    pub fn run_until(&self, out: &mut dyn Write, is_stopped: &AtomicBool) -> Result<(), MoveError> {
        self.run_with(&Options::default(), out, is_stopped).map_err(Failure::without_transfer)
    }

    /// Like [`Self::run_until`], with more options.
    ///
    /// # Errors
    ///
    /// [`Failure`]. The command can be repeated.
    pub fn run_with(
        &self,
        options: &Options<'_>,
        out: &mut dyn Write,
        is_stopped: &AtomicBool,
    ) -> Result<(), Failure<MoveError>> {
        let (mut from, mut to) = self.connect()?;
        let target = Target::find(options.member, is_stopped)?;
        if let Some(name) = options.resumes {
            target.as_ref().ok_or(TransferError::Unsupported)?.transfer_named(name)?;
        }
        if target.is_none() {
            announce_at_least_once(options.member.is_some(), self.is_json, out)
                .map_err(MoveError::Print)?;
        }
        if !self.is_json {
            writeln!(out, "Jobs get new ids, and their ages and counters are reset.")
                .map_err(MoveError::Print)?;
        }
        from.warn_of_unknown_tubes(self.tubes)?;
        if self.is_dry_run {
            return self.rehearse((&mut from, &mut to), target.as_ref(), out);
        }
        let staged = target
            .as_ref()
            .map(|target| Staged::open(target, &from, self.tubes, is_stopped))
            .transpose()?;
        let mut run = Run {
            order: self,
            options,
            from,
            to,
            staged,
            report: Report::new("moved"),
            is_stopped,
        };
        run.move_through_outages(out)?;
        Ok(run.staged.iter().try_for_each(Staged::finish)?)
    }

    fn connect(&self) -> Result<(Source, Server), MoveError> {
        let (mut from, mut to) = (Server::connect(&self.from)?, Server::connect(&self.to)?);
        // Fails for a client without `look`, before anything else does.
        from.fields(&Command::Stats)?;
        if self.from.name == self.to.name || is_same_queue(&mut from, &mut to)? {
            return Err(MoveError::Same);
        }
        Ok((Source::new(from)?, to))
    }

    /// Counts the jobs that the target would accept, and finds those that are too big for it.
    fn rehearse(
        &self,
        (from, to): (&mut Source, &mut Server),
        target: Option<&Target<'_>>,
        out: &mut dyn Write,
    ) -> Outcome<()> {
        let ((counts, reserved), tubes) = (from.counts(self.tubes)?, from.tubes(self.tubes)?);
        if let Some(target) = target {
            let mut used = Vec::from_iter(counts.keys().map(|(tube, _)| tube));
            used.dedup();
            target.transfers()?.iter().for_each(|transfer| warn(&transfer.to_string()));
            Report::uncovered(&target.uncovered(&used)?);
        }
        let jobs: u64 = counts.values().sum();
        let sizes = SizeCheck::run((&mut from.server, to), &tubes, jobs)?;
        let jobs = jobs.saturating_sub(sizes.count);
        let mut result = json!({"jobs": jobs, "reserved": reserved, "is_dry_run": true});
        if let Some(sizes) = sizes.json() {
            result["too_big"] = sizes;
        }
        let text = format!(
            "Would be moved: {jobs}. Not moved, because workers have reserved them: {reserved}.\n{}",
            sizes.text()
        );
        self.print(out, &result, &text)
    }

    fn print(&self, out: &mut dyn Write, result: &serde_json::Value, text: &str) -> Outcome<()> {
        Ok(if self.is_json { writeln!(out, "{result}") } else { write!(out, "{text}") }
            .map_err(MoveError::Print)?)
    }
}

/// Ends an interrupted transfer whose source no longer exists, and returns how many jobs that has published.
///
/// # Errors
///
/// [`TransferError`].
pub fn finish_without_source(member: &AtMember, name: &str) -> Result<u64, TransferError> {
    let is_stopped = AtomicBool::new(false);
    let target = Target::find(Some(member), &is_stopped)?.ok_or(TransferError::Unsupported)?;
    let status = target.transfer_named(name)?;
    require_gone(&status, &target.staged_jobs(name)?)?;
    let (mut transfer, mut report) =
        (target.open(name, &status.source, &status.host, &[])?, Report::new("moved"));
    let jobs = transfer.staged_jobs()?;
    if status.is_import() {
        // The binlog may turn up again.
        let numbers = Vec::from_iter(jobs.iter().map(|job| job.id));
        return transfer.publish_and_record(&numbers).map(|()| numbers.len() as u64);
    }
    leftovers::publish_missing(&mut transfer, jobs, &[], &mut report)?;
    Ok(report.total())
}

/// Fails if the server at the address of a transfer may be its source.
fn require_gone(transfer: &TransferStatus, jobs: &[StagingJob]) -> Result<(), TransferError> {
    let address = &transfer.source;
    let with_tls = address.strip_prefix("tls:").filter(|rest| rest.contains(':'));
    let ports = ClientPorts::plain(with_tls.unwrap_or(address));
    let Ok(server) = Server::connect_within(&ports, SOURCE_CHECK_LIMIT) else { return Ok(()) };
    if with_tls.is_some() {
        return Err(TransferError::SourceExists(address.clone()));
    }
    match Source::new(server).and_then(|mut it| relation(&mut it, transfer, jobs)) {
        Ok(Relation::Unrelated) => Ok(()),
        // A proxy without its server closes the connection. A frozen server keeps it open.
        Err(MoveError::Server { source, .. }) if source.kind() != ErrorKind::TimedOut => Ok(()),
        // The source needed no token, so this is another server, such as an agent that has taken over its port.
        Err(MoveError::Refused { command: CommandName::Stats, .. }) => Ok(()),
        _ => Err(TransferError::SourceExists(address.clone())),
    }
}

/// A move in progress.
struct Run<'a> {
    order: &'a Order<'a>,
    options: &'a Options<'a>,
    from: Source,
    to: Server,
    staged: Option<Staged<'a>>,
    report: Report,
    is_stopped: &'a AtomicBool,
}

impl Run<'_> {
    fn move_through_outages(&mut self, out: &mut dyn Write) -> Outcome<()> {
        let mut outage = None;
        loop {
            let mut has_advanced = false;
            // The address may lead to another server by now, even to the target.
            let connected = if outage.is_some() {
                self.order.connect().map(|ends| (self.from, self.to) = ends)
            } else {
                Ok(())
            };
            let before = self.report.total();
            let error = match connected
                .map_err(Failure::from)
                .and_then(|()| self.move_all(&mut has_advanced, out))
            {
                Err(Failure::Command(error)) if self.outlasts(&error) => error,
                outcome => return outcome,
            };
            if has_advanced || self.report.total() > before {
                outage = None;
            }
            if outage.is_none() && self.staged.is_none() {
                warn(&format!(
                    "{error}. Going on at another member. The jobs in transit may arrive twice, or become ready"
                ));
            }
            if !outage
                .get_or_insert_with(|| Patience::new(self.is_stopped))
                .waits(&error.to_string())
            {
                return Err(error.into());
            }
        }
    }

    /// Whether the move goes on with new connections.
    fn outlasts(&self, error: &MoveError) -> bool {
        let MoveError::Server { address, .. } = error else { return false };
        let has_other_member =
            |ports: &ClientPorts| ports.name == *address && ports.addresses.len() > 1;
        self.staged.is_some()
            || has_other_member(&self.order.from)
            || has_other_member(&self.order.to)
    }

    /// Moves jobs until a pass finds none, because clients may put more meanwhile. Sets `has_advanced` after a whole pass.
    fn move_all(&mut self, has_advanced: &mut bool, out: &mut dyn Write) -> Outcome<()> {
        let Self { order, options, from, to, staged, report, is_stopped } = self;
        match staged {
            Some(staged) => staged.resume((from, report), order.tubes, options.resumes)?,
            None => to.declare_mover()?,
        }
        let mut idle_passes = 0;
        while !is_stopped.load(Ordering::Relaxed) {
            let (began, counts, before) =
                (since_boot(), from.counts(order.tubes)?.0, report.total());
            let pause = IDLE_PAUSE.max(since_boot().saturating_sub(began) * IDLE_PAUSE_FACTOR);
            report.expect(counts.values().sum());
            let (may_find_more, busy) = match staged {
                Some(staged) => (staged.pass(from, report, &counts)?, None),
                None => (false, reserving::pass((from, to), report, &counts, is_stopped)?),
            };
            *has_advanced = true;
            if report.total() > before {
                idle_passes = 0;
            } else if options.follows || may_find_more && idle_passes < IDLE_PASSES_MAX {
                idle_passes = idle_passes.saturating_add(1);
                std::thread::sleep(pause);
            } else {
                busy.map_or(Ok(()), Err)?;
                break;
            }
        }
        self.sum_up(out)
    }

    fn sum_up(&mut self, out: &mut dyn Write) -> Outcome<()> {
        if self.order.tubes.is_empty() && !self.is_stopped.load(Ordering::Relaxed) {
            self.from.warn_of_hidden_jobs()?;
        }
        self.staged.iter().try_for_each(Staged::warn_of_others)?;
        let ((left, reserved), jobs) = (self.from.counts(self.order.tubes)?, self.report.total());
        let mut result = json!({"jobs": jobs, "reserved": reserved, "is_dry_run": false});
        let table = self.report.summary(&left, &self.order.to, &mut result);
        let others = match left.values().sum::<u64>() {
            0 => String::new(),
            others => format!(" Other jobs that are still at the source: {others}."),
        };
        let text = format!(
            "{table}Moved: {jobs}. Not moved, because workers have reserved them: {reserved}.{others}\n"
        );
        self.order.print(out, &result, &text)
    }
}
