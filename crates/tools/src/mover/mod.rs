//! `beanpole move`: moves the jobs of one server to another while clients work.
//!
//! It uses only the client protocol (`server`), so either end may be a beanstalkd. Each job is reserved at the
//! source, put at the target, and then deleted at the source: an interrupted move loses nothing.
//!
//! Servers answer `NOT_FOUND` when a permission is missing, so that reply never proves that a job is gone.

mod error;
mod hand_over;
mod job;
mod oversized;
pub(crate) mod probe;
mod same_queue;
mod server;

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use self::error::MoveError;
use self::job::Taken;
use self::oversized::SizeCheck;
use self::same_queue::is_same_queue;
use self::server::Server;
use crate::plain::ClientPorts;
use beanpole_protocol::{Command, PutKey, Reply, TubeName};
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::stderr;

/// The most jobs that are under way at once. The target syncs them together.
const JOBS_MAX: usize = 256;

/// No more jobs are taken when those under way have so many bytes.
const JOB_BYTES_MAX: usize = 1 << 20;

/// Jobs are taken for at most this part of the shortest TTR among them.
const TTR_PART: u32 = 4;

/// How often a command must miss a job that exists, to rule out a race with workers.
const ATTEMPTS_MAX: usize = 16;

/// The command that finds the next job of each state, and the key that counts such jobs.
const STATES: [(Command, &str); 3] = [
    (Command::PeekReady, "current-jobs-ready"),
    (Command::PeekBuried, "current-jobs-buried"),
    (Command::PeekDelayed, "current-jobs-delayed"),
];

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
        let Self { tubes, is_dry_run, is_json, .. } = *self;
        let mut from = Server::connect(&self.from)?;
        let mut to = Server::connect(&self.to)?;
        // Fails for a client without `look`, before anything else does.
        let process = from.fields(&Command::Stats)?.text("id").to_owned();
        if self.from.name == self.to.name || is_same_queue(&mut from, &mut to)? {
            return Err(MoveError::Same);
        }
        if !is_json {
            writeln!(out, "Jobs get new ids, and their ages and counters are reset.")?;
        }
        // An older source at its tube limit refuses this, and must still be emptied.
        from.ask_all(&probe::declaration())?;
        let cluster = from.fields(&Command::Stats)?.text("cluster").to_owned();
        let origin = if cluster.is_empty() { process } else { cluster };
        // Only a beanpole knows keys, and has failure records. No put follows at the source.
        let key = Command::Key(PutKey::new(b"move").expect("it has letters"));
        let has_records = from.ask(&key)? == Reply::Keyed;
        let mut mover =
            Mover { from, to, origin, has_records, has_warned: false, busy: None, is_stopped };
        let (verb, (jobs, sizes)) = match is_dry_run {
            true => ("Would be moved", mover.rehearse(tubes)?),
            false => ("Moved", (mover.move_tubes(tubes)? as u64, SizeCheck::default())),
        };
        let reserved = mover.count(tubes, &["current-jobs-reserved"])?;
        let mut json =
            serde_json::json!({"jobs": jobs, "reserved": reserved, "is_dry_run": is_dry_run});
        if let Some(sizes) = sizes.json() {
            json["too_big"] = sizes;
        }
        match is_json {
            true => writeln!(out, "{json}")?,
            false => write!(
                out,
                "{verb}: {jobs}. Not moved, because workers have reserved them: {reserved}.\n{}",
                sizes.text()
            )?,
        }
        if tubes.is_empty() && !is_dry_run && !mover.is_stopped() && mover.may_have_hidden_jobs()? {
            stderr::print(
                "warning: the source still has jobs, and tubes that this client has no permission for. \
                 Repeat the command with look=* and work=* before you stop the source\n",
            );
        }
        Ok(())
    }
}

struct Mover<'a> {
    from: Server,
    to: Server,
    /// The id of the source's cluster, or else of its process: a single server can reuse job ids after a restart.
    origin: String,
    /// The source may have failure records, which the protocol cannot carry.
    has_records: bool,
    /// Their loss has been reported.
    has_warned: bool,
    /// Workers have exhausted the `max_reserved` of a tube in this pass. Other tubes are moved first.
    busy: Option<MoveError>,
    is_stopped: &'a AtomicBool,
}

impl Mover<'_> {
    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// Counts the jobs that the target would accept, and finds those that are too big for it.
    fn rehearse(&mut self, chosen: &[TubeName]) -> Result<(u64, SizeCheck), MoveError> {
        let jobs = self.count(chosen, &STATES.map(|(_, key)| key))?;
        let tubes = self.tubes(chosen)?;
        let sizes = SizeCheck::run((&mut self.from, &mut self.to), &tubes, jobs)?;
        Ok((jobs.saturating_sub(sizes.count), sizes))
    }

    /// Warns once, before the first job that may be a dead letter is moved.
    fn warn_of_origins(&mut self, tube: &TubeName) {
        if self.has_records && !std::mem::replace(&mut self.has_warned, true) {
            stderr::print(&format!(
                "warning: tube {tube} may have dead letters. Moved jobs lose their failure records, \
                 including their origin: at the target, `tube retry` needs --unknown-to for them\n"
            ));
        }
    }

    /// The chosen tubes and the tubes of chosen pools, or all.
    fn tubes(&mut self, chosen: &[TubeName]) -> Result<Vec<TubeName>, MoveError> {
        if chosen.is_empty() {
            return self.from.tubes();
        }
        let (mut tubes, mut has_pool) = (chosen.to_vec(), false);
        for tube in chosen {
            has_pool |= self.from.pool_of(tube)?.as_ref() == Some(tube);
        }
        if has_pool {
            for tube in self.from.tubes()?.into_iter().filter(|it| !chosen.contains(it)) {
                if self.from.pool_of(&tube)?.is_some_and(|pool| chosen.contains(&pool)) {
                    tubes.push(tube);
                }
            }
        }
        Ok(tubes)
    }

    /// Moves jobs until a pass finds none, because clients may put more meanwhile. Returns how many.
    fn move_tubes(&mut self, chosen: &[TubeName]) -> Result<usize, MoveError> {
        self.to.declare_mover()?;
        let mut moved = 0;
        loop {
            let before = moved;
            for tube in self.tubes(chosen)? {
                if self.is_stopped() {
                    return Ok(moved);
                }
                moved += self.move_tube(&tube)?;
            }
            let busy = self.busy.take();
            if moved == before {
                return busy.map_or(Ok(moved), Err);
            }
        }
    }

    /// Moves the jobs of a tube, those of each state in their order. Returns how many.
    fn move_tube(&mut self, tube: &TubeName) -> Result<usize, MoveError> {
        let stats = self.from.fields(&Command::StatsTube(tube.clone()))?;
        let mut moved = 0;
        for (peek, count) in STATES.into_iter().filter(|(_, count)| stats.number(count) > 0) {
            self.prepare(tube, &peek, count)?;
            loop {
                // Before any job is reserved, so that a refusal changes nothing and the probe uses up no TTR.
                if peek == Command::PeekBuried
                    && matches!(self.from.ask(&peek)?, Reply::Found { .. })
                {
                    self.to.require_reservation(tube)?;
                }
                let mut jobs = Vec::new();
                let moving =
                    self.take(tube, &peek, &mut jobs).and_then(|()| self.hand_over(tube, &jobs));
                if let Err(error) = moving {
                    // Else they would all be ready when the connection ends. Those that were moved are gone.
                    let _ =
                        self.from.ask_all(&jobs.iter().map(Taken::put_back).collect::<Vec<_>>());
                    return Err(error);
                }
                if jobs.is_empty() {
                    break;
                }
                moved += jobs.len();
            }
        }
        Ok(moved)
    }

    /// Selects the tube at both ends, and checks the source's permission for jobs of one state.
    fn prepare(&mut self, tube: &TubeName, peek: &Command, count: &str) -> Result<(), MoveError> {
        self.from.use_tube(tube)?;
        self.to.use_tube(tube)?;
        for _ in 0..ATTEMPTS_MAX {
            if matches!(self.from.ask(peek)?, Reply::Found { .. })
                || self.from.fields(&Command::StatsTube(tube.clone()))?.number(count) == 0
            {
                return Ok(());
            }
        }
        Err(self.from.refused_in(tube, peek, &Reply::NotFound))
    }

    /// Reserves the next jobs that a peek finds, and adds them to `jobs`.
    fn take(
        &mut self,
        tube: &TubeName,
        peek: &Command,
        jobs: &mut Vec<Taken>,
    ) -> Result<(), MoveError> {
        let clock = SystemClock::new(None);
        let began = clock.boot_nanos();
        let (mut bytes, mut time_left) = (0, Duration::MAX);
        // The last job that could not be reserved, and how often.
        let mut missed = (0, 0);
        while jobs.len() < JOBS_MAX
            && !self.is_stopped()
            && bytes < JOB_BYTES_MAX
            && Duration::from_nanos(clock.boot_nanos() - began) < time_left
            && let Reply::Found { id, .. } = self.from.ask(peek)?
        {
            let (before, reply, after) = self.from.reserve_with_stats(id)?;
            let job = match reply {
                Reply::Reserved { body, .. } => Taken::new(id, body, &before, &after),
                // A worker was faster. If the job stays at the head, the permission is missing.
                Reply::NotFound if missed != (id, ATTEMPTS_MAX) => {
                    missed = (id, if missed.0 == id { missed.1 + 1 } else { 1 });
                    continue;
                }
                // The rule `max_reserved` limits the size of a batch.
                Reply::OutOfMemory if !jobs.is_empty() => break,
                reply @ Reply::OutOfMemory => {
                    self.busy = Some(self.from.refused_in(tube, &Command::ReserveJob(id), &reply));
                    break;
                }
                reply => return Err(self.from.refused_in(tube, &Command::ReserveJob(id), &reply)),
            };
            // A rule or an operator has moved it since the peek.
            if after.text("tube") != tube.as_str() {
                self.from.ask(&job.put_back())?;
                continue;
            }
            if job.may_be_dead_letter {
                self.warn_of_origins(tube);
            }
            bytes += job.body.len();
            time_left = time_left.min(Duration::from_secs(job.ttr.into()) / TTR_PART);
            jobs.push(job);
        }
        Ok(())
    }

    /// Whether the source has jobs left, and tubes that `list-tubes` hides from this client.
    fn may_have_hidden_jobs(&mut self) -> Result<bool, MoveError> {
        let stats = self.from.fields(&Command::Stats)?;
        let has_jobs = STATES.iter().any(|(_, count)| stats.number(count) > 0);
        Ok(has_jobs && stats.number("current-tubes") > self.from.tubes()?.len() as u64)
    }

    /// The sum of these statistics over the tubes of the source.
    fn count(&mut self, chosen: &[TubeName], keys: &[&str]) -> Result<u64, MoveError> {
        let mut jobs = 0;
        for tube in self.tubes(chosen)? {
            let fields = self.from.fields(&Command::StatsTube(tube))?;
            jobs += keys.iter().map(|key| fields.number(key)).sum::<u64>();
        }
        Ok(jobs)
    }
}
