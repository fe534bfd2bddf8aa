//! `beanpole move`: moves the jobs of one server to another while clients work.
//!
//! The `source` is asked through the client protocol (`server`), so it may be a beanstalkd. Jobs are `staged` at a target
//! that takes an operator's requests. Any other target gets them as puts (`reserving`).

mod backoff;
mod ends;
mod error;
mod imported;
mod oversized;
mod probe;
mod reserving;
mod scan;
mod server;
mod source;
mod staged;
mod without_source;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::watch;

use self::backoff::Backoff;
use self::ends::Ends;
pub use self::error::MoveError;
use self::imported::Imports;
use self::oversized::SizeCheck;
use self::reserving::Mover;
use self::server::Server;
use self::source::{Census, PAUSE_SECONDS};
use self::staged::Staged;
pub use self::without_source::finish_without_source;
use crate::transfer::{Control, Patience, Report, Routes, Target, TransferError, warn};
use beanpole_admin::AtMember;
use beanpole_admin::plain::ClientPorts;
use beanpole_protocol::TubeName;
use beanpole_system::clock::since_boot;
use beanpole_system::progress::say;

/// For a move by puts. The target remembers their keys for ten minutes, but a worker at the source knows nothing of them.
const HOW_TO_REPEAT: &str = "If it fails, keep workers away from the source, and repeat it within ten minutes, with the same --to.";

/// The pause after a pass that has moved nothing. It grows with the time that counting the jobs of many tubes takes.
const IDLE_BACKOFF: Backoff = Backoff::new(10, Duration::from_millis(100), Duration::from_secs(3));

/// The most consecutive passes without a moved job while workers hold staged jobs, or take every job first.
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
    /// A member of the target. With it, jobs are moved exactly once if the caller is an administrator.
    pub member: Option<&'a AtMember>,
    /// Keep moving the jobs that arrive, until the command is stopped. It waits for the end of any outage.
    pub follows: bool,
    /// The name of an interrupted transfer from the same source, in case that is not recognized.
    pub resumes: Option<&'a str>,
    /// Move jobs although they seem to be from a binlog that was imported.
    pub allows_duplicates: bool,
    /// Where to reconnect after a failure, if the caller keeps track of changing members and certificates.
    pub routes: Option<&'a watch::Receiver<Routes>>,
}

impl Order<'_> {
    /// Moves the jobs, and prints how many to `out`. Once `is_stopped` is set, it completes the jobs in transit and takes no
    /// more.
    ///
    /// # Errors
    ///
    /// [`MoveError`]. The command can be repeated.
    pub fn run(&self, out: &mut dyn Write, is_stopped: &AtomicBool) -> Result<(), MoveError> {
        let mut control = Control::new(is_stopped);
        (control.follows, control.routes) = (self.follows, self.routes);
        let control = &control;
        let mut ends = Ends::connect(&self.from, &self.to, &control.watchdog)?;
        if self.follows {
            control.watchdog.start()?;
        }
        let target = Target::find(self.member, control)?;
        target.iter().try_for_each(|target| ends.require_other_cluster(target))?;
        if let Some(name) = self.resumes {
            target.as_ref().ok_or(MoveError::NoAdministrator)?.transfer_named(name)?;
        }
        if target.is_none() {
            self.announce_at_least_once(out)?;
        }
        if !self.is_json {
            writeln!(out, "{}", Report::new_ids(target.is_some()))?;
        }
        ends.from.warn_of_unknown_tubes(self.tubes)?;
        if self.is_dry_run {
            return self.rehearse(&mut ends, target.as_ref(), out);
        }
        let open = |target| Staged::open(target, &ends.from, self.tubes, control);
        let staged = target.as_ref().map(open).transpose()?;
        let mut run = Run {
            order: self,
            control,
            ends,
            staged,
            report: Report::new("moved"),
            outage: None,
            has_broken_batch: false,
            paused: BTreeMap::new(),
        };
        let left = run.move_through_outages(out)?;
        run.staged.iter().try_for_each(Staged::finish)?;
        // A script may stop the source next.
        let is_incomplete = left > 0 && !self.follows && !control.is_stopped();
        if is_incomplete { Err(MoveError::Left(left)) } else { Ok(()) }
    }

    /// Says that the target cannot stage jobs, and how to repeat the command. With JSON, `out` is only for the result.
    fn announce_at_least_once(&self, out: &mut dyn Write) -> io::Result<()> {
        let remedy = match self.member {
            Some(_) => "you need the permission admin at the target",
            None => {
                "run it on a member of the target or with an administrator's profile, and leave out the target's address"
            }
        };
        let text = format!(
            "This transfer is at least once: if it is killed or loses a connection, up to 256 jobs may arrive twice or become \
             ready early. For exactly once, {remedy}.\n{HOW_TO_REPEAT}\n"
        );
        if self.is_json {
            say(&text);
            return Ok(());
        }
        out.write_all(text.as_bytes())
    }

    /// Counts the jobs that the target would accept, and finds those that are too big for it.
    fn rehearse(
        &self,
        Ends { from, to, .. }: &mut Ends,
        target: Option<&Target<'_>>,
        out: &mut dyn Write,
    ) -> Result<(), MoveError> {
        let Census { counts, reserved, paused } = from.census(self.tubes)?;
        let tubes = from.tubes(self.tubes)?;
        Report::paused(&paused);
        if let Some(target) = target {
            if !self.allows_duplicates {
                Imports::check(from, target)?;
            }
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
        Ok(self.print(out, &result, &text)?)
    }

    fn print(&self, out: &mut dyn Write, result: &Value, text: &str) -> io::Result<()> {
        if self.is_json { writeln!(out, "{result}") } else { write!(out, "{text}") }
    }
}

/// A move in progress.
struct Run<'a> {
    order: &'a Order<'a>,
    control: &'a Control<'a>,
    ends: Ends,
    staged: Option<Staged<'a>>,
    report: Report,
    /// Set from a failure until the move has advanced again.
    outage: Option<Patience<'a>>,
    /// A move by puts has failed with jobs in transit. Each further attempt could duplicate them, and counts as a reservation, so
    /// even `--follow` does not wait that out.
    has_broken_batch: bool,
    /// The tubes whose pause at the source was passed on to the target, with the boot time at which it ends.
    paused: BTreeMap<TubeName, Duration>,
}

impl Run<'_> {
    /// Returns the number of jobs that are left at the source.
    fn move_through_outages(&mut self, out: &mut dyn Write) -> Result<u64, MoveError> {
        loop {
            let before = self.report.total();
            let connected = if self.outage.is_some() { self.reconnect() } else { Ok(()) };
            let outcome = connected.and_then(|()| self.move_all()).and_then(|()| self.sum_up(out));
            if self.report.total() > before {
                self.outage = None;
            }
            match (outcome, &mut self.staged) {
                (Err(MoveError::Transfer(TransferError::Fenced)), Some(staged)) => {
                    staged.reopen_after_restore(&self.ends.from)?;
                    // The fence may hide a failure that has left replies unread.
                    self.outage = Some(Patience::new(self.control));
                }
                (Err(error), _) => self.wait_out(error)?,
                (Ok(left), _) => return Ok(left),
            }
        }
    }

    /// An address may lead to another server by now, even to the target.
    fn reconnect(&mut self) -> Result<(), MoveError> {
        let from = self.control.route(|it| &it.from).unwrap_or_else(|| self.order.from.clone());
        self.ends = Ends::connect(&from, &self.target_ports(), &self.control.watchdog)?;
        self.staged.iter().try_for_each(|staged| self.ends.require_other_cluster(staged.target))
    }

    fn target_ports(&self) -> ClientPorts {
        self.control.route(|it| &it.to).unwrap_or_else(|| self.order.to.clone())
    }

    /// Pauses before the next attempt, or returns the error if that ends the move.
    fn wait_out(&mut self, error: MoveError) -> Result<(), MoveError> {
        if !self.outlasts(&error) {
            return Err(error);
        }
        let cause = error.without_advice();
        if self.outage.is_none() && self.has_broken_batch {
            warn(&format!(
                "{cause}. Going on at another member. The jobs in transit may arrive twice, or become ready"
            ));
        }
        let outage = self.outage.get_or_insert_with(|| Patience::new(self.control));
        outage.is_endless &= !self.has_broken_batch;
        if outage.waits(&cause) { Ok(()) } else { Err(error) }
    }

    /// Whether the move goes on with new connections.
    fn outlasts(&self, error: &MoveError) -> bool {
        if self.control.follows && !self.has_broken_batch {
            return error.is_temporary();
        }
        let MoveError::Server { address, .. } = error else { return false };
        let has_other_member =
            |ports: &ClientPorts| ports.name == *address && ports.addresses.len() > 1;
        self.staged.is_some()
            || has_other_member(&self.order.from)
            || has_other_member(&self.order.to)
    }

    /// Moves jobs until a pass finds none, because clients may put more meanwhile.
    fn move_all(&mut self) -> Result<(), MoveError> {
        let Self { order, control, ends, staged, report, outage, has_broken_batch, paused: known } =
            self;
        let Ends { from, to, .. } = ends;
        match staged {
            Some(staged) => {
                staged.resume((from, report), order.resumes, order.allows_duplicates)?
            }
            None => to.declare_mover().and_then(|()| to.require_no_interrupted_move())?,
        }
        let (mut idle_passes, mut backoff) = (0, IDLE_BACKOFF);
        loop {
            if let Some(staged) = staged {
                staged.review_transfers((from, report))?;
                staged.settle_leftovers((from, report))?;
            }
            if control.is_stopped() {
                return Ok(());
            }
            let (began, before) = (since_boot(), report.total());
            let Census { counts, paused, .. } = from.census(order.tubes)?;
            let pause = backoff.pause_after(since_boot().saturating_sub(began));
            pass_on_pauses(paused, known, to, staged.as_ref().map(|it| it.target))?;
            report.expect(counts.values().sum());
            let (may_find_more, busy) = match staged {
                Some(staged) => (staged.pass(from, report, &counts)?, None),
                None => {
                    let mut mover = Mover { from, to, control, has_broken_batch, busy: None };
                    mover.pass(report, &counts)?;
                    (false, mover.busy)
                }
            };
            (*outage, *has_broken_batch) = (None, false);
            if report.total() > before {
                idle_passes = 0;
            } else if control.follows || may_find_more && idle_passes < IDLE_PASSES_MAX {
                idle_passes = idle_passes.saturating_add(1);
                std::thread::sleep(pause);
            } else {
                return busy.map_or(Ok(()), Err);
            }
        }
    }

    fn sum_up(&mut self, out: &mut dyn Write) -> Result<u64, MoveError> {
        if self.order.tubes.is_empty() && !self.control.is_stopped() {
            self.ends.from.warn_of_hidden_jobs()?;
        }
        self.staged.iter().try_for_each(|it| it.warn_of_others(&self.ends.from).map(drop))?;
        let Census { counts: left, reserved, .. } = self.ends.from.census(self.order.tubes)?;
        let jobs = self.report.total();
        let mut result = json!({"jobs": jobs, "reserved": reserved, "is_dry_run": false});
        let table = self.report.summary(&left, &self.target_ports(), &mut result);
        let others = match left.values().sum::<u64>() {
            0 => String::new(),
            others => format!(" Other jobs that are still at the source: {others}."),
        };
        let text = format!(
            "{table}Moved: {jobs}. Not moved, because workers have reserved them: {reserved}.{others}\n"
        );
        self.order.print(out, &result, &text)?;
        Ok(reserved + left.values().sum::<u64>())
    }
}

/// Pauses the tubes at the target that the source has paused since the last call. `known` has those of that call.
fn pass_on_pauses(
    mut paused: BTreeMap<TubeName, u64>,
    known: &mut BTreeMap<TubeName, Duration>,
    to: &mut Server,
    target: Option<&Target<'_>>,
) -> Result<(), MoveError> {
    // A census leaves out the last seconds of a pause.
    let soon = since_boot() + 2 * Duration::from_secs(PAUSE_SECONDS.into());
    let ended = known.extract_if(.., |tube, _| !paused.contains_key(tube));
    let early = ended.filter(|(_, end)| *end > soon);
    Report::resumed(&Vec::from_iter(early.map(|(tube, _)| tube.to_string())));
    paused.retain(|tube, _| !known.contains_key(tube));
    Report::paused(&paused);
    for (tube, seconds) in paused {
        let seconds = u32::try_from(seconds + 1).unwrap_or(u32::MAX);
        match target {
            Some(target) => target.pause(&tube, seconds)?,
            None => to.pause(&tube, seconds)?,
        }
        known.insert(tube, since_boot() + Duration::from_secs(seconds.into()));
    }
    Ok(())
}
