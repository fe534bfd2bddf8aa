//! What the threads of a bench share. All times count from the start of the load.

use std::thread;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::body::Bodies;
use super::error::BenchError;
use super::ledger::{Ledger, PutOutcome};
use super::meter::Meter;
use super::plan::{DELAY_SECONDS, Plan};
use super::report::Report;
use super::session::Session;
use beanpole_protocol::{Command, Reply};
use beanpole_system::clock::since_boot;

/// How often a waiting thread checks whether the load has ended, or tries to reconnect.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How often the next producer checks whether a full backlog has shrunk.
const BACKLOG_POLL_INTERVAL: Duration = Duration::from_millis(1);

pub(super) struct Run<'a> {
    pub(super) plan: &'a Plan,
    pub(super) bodies: Bodies,
    start: Duration,
    /// The earliest time for the next delayed job. The producer that is next holds this lock while it waits, so that only one
    /// thread wakes for a put. It is taken before `state`.
    next_delayed: Mutex<Duration>,
    state: Mutex<State>,
}

pub(super) struct State {
    pub(super) ledger: Ledger,
    pub(super) meter: Meter,
    /// The most deletes that the tube can have counted, unless another client deletes its jobs.
    pub(super) deletes_max: u64,
    pub(super) are_workers_needed: bool,
    pub(super) reconnected_at: Duration,
    /// The attempts to reconnect, whether or not they have succeeded.
    pub(super) connection_attempts: u64,
    /// The boot time at which a connection last failed.
    failed_at: Duration,
    load_end: Duration,
    reconnects: u64,
    error: Option<BenchError>,
}

/// A put that must be sent now.
pub(super) struct Put {
    pub(super) number: u64,
    pub(super) delay_seconds: u32,
    due: Duration,
}

impl<'a> Run<'a> {
    pub(super) fn begin(plan: &'a Plan, earlier_deletes: u64) -> Self {
        let state = Mutex::new(State {
            ledger: Ledger::default(),
            meter: Meter::new(plan.pace),
            deletes_max: earlier_deletes,
            are_workers_needed: true,
            reconnected_at: Duration::ZERO,
            connection_attempts: 0,
            failed_at: Duration::ZERO,
            load_end: plan.duration,
            reconnects: 0,
            error: None,
        });
        let bodies = Bodies::new(plan.size_bytes);
        Self { plan, bodies, start: since_boot(), next_delayed: Mutex::default(), state }
    }

    pub(super) fn now(&self) -> Duration {
        since_boot().saturating_sub(self.start)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Once this is false, no further put begins.
    pub(super) fn is_loading(&self) -> bool {
        self.state().load_end > self.now()
    }

    pub(super) fn end_load(&self) {
        let mut state = self.state();
        state.load_end = state.load_end.min(self.now());
    }

    /// Stops producers and workers. The first error is reported.
    pub(super) fn fail(&self, error: BenchError) {
        self.end_load();
        let mut state = self.state();
        state.are_workers_needed = false;
        state.error.get_or_insert(error);
    }

    pub(super) fn has_failed(&self) -> bool {
        self.state().error.is_some()
    }

    /// Waits until a put is due and the backlog allows it. `None` when the load has ended.
    pub(super) fn begin_put(&self) -> Option<Put> {
        let mut next_delayed = self.next_delayed.lock();
        loop {
            let mut state = self.state();
            let now = self.now();
            if now >= state.load_end {
                return None;
            }
            let due = self.plan.pace.due(state.ledger.next_number()).unwrap_or(now);
            if due <= now && state.ledger.backlog_len() < self.plan.backlog_max() {
                let number = state.ledger.begin_put();
                let is_delayed = number.is_multiple_of(2) && now >= *next_delayed;
                if is_delayed {
                    *next_delayed = now + self.plan.delay_spacing();
                }
                return Some(Put {
                    number,
                    delay_seconds: if is_delayed { DELAY_SECONDS } else { 0 },
                    due,
                });
            }
            drop(state);
            thread::sleep(if due > now {
                POLL_INTERVAL.min(due - now)
            } else {
                BACKLOG_POLL_INTERVAL
            });
        }
    }

    pub(super) fn end_put(&self, put: &Put, outcome: PutOutcome) {
        let mut state = self.state();
        let now = self.now();
        state.ledger.end_put(put.number, outcome, now);
        state.meter.note_put(outcome, put.due, now);
    }

    /// Deletes a job whose body `session` has just read. On a later connection, the id could name another job.
    pub(super) fn delete(&self, session: &mut Session<'_>, id: u64) -> Result<Reply, BenchError> {
        self.state().deletes_max += 1;
        session.ask(Command::Delete(id))
    }

    /// Calls `step` with the session in `slot`, or with a new one. After an error, the slot is empty.
    pub(super) fn with_session<T>(
        &self,
        slot: &mut Option<Session<'a>>,
        step: impl FnOnce(&mut Session<'a>) -> Result<T, BenchError>,
    ) -> Result<T, BenchError> {
        let mut session = match slot.take() {
            Some(session) => session,
            None => self.reconnect()?,
        };
        let result = step(&mut session).inspect_err(|_| self.state().failed_at = since_boot())?;
        *slot = Some(session);
        Ok(result)
    }

    /// Replaces a session that was idle while another one failed. Otherwise each producer would spend a put on finding
    /// its connection dead, and a short outage would look long.
    pub(super) fn replace_if_suspect(&self, session: &mut Session<'a>) {
        let is_suspect = session.opened_at < self.state().failed_at;
        if is_suspect && let Ok(new) = self.reconnect() {
            *session = new;
        }
    }

    fn reconnect(&self) -> Result<Session<'a>, BenchError> {
        self.state().connection_attempts += 1;
        let session = Session::open(self.plan)?;
        let mut state = self.state();
        state.reconnects += 1;
        state.reconnected_at = self.now();
        Ok(session)
    }

    /// Must be called once, when all threads have ended.
    pub(super) fn report(&self) -> Report {
        let mut state = self.state();
        let end = state.load_end;
        Report {
            seconds: end.as_secs_f64(),
            figures: state.meter.finish(end),
            longest_wait_ms: state.meter.longest_wait.as_millis() as u64,
            counts: state.ledger.counts(),
            unsent: state.meter.unsent(end),
            reconnects: state.reconnects,
            error: state.error.take(),
        }
    }
}
