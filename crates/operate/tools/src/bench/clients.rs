//! Producers and workers. They reconnect after any error, and never repeat a command.

use std::thread;
use std::time::Duration;

use super::error::BenchError;
use super::ledger::{DeleteOutcome, PutOutcome};
use super::plan::Pace;
use super::run::{POLL_INTERVAL, Run};
use super::session::{Session, TTR_SECONDS};
use beanpole_protocol::{Command, Reply};

/// An idle worker notices the end of the bench within this time.
const RESERVE_TIMEOUT_SECONDS: u32 = 1;
/// Without a fixed rate, a producer waits this long after a refusal, so that it does not flood a server that is full.
const REFUSAL_PAUSE: Duration = Duration::from_millis(10);

pub(super) fn produce<'a>(run: &Run<'a>, session: Session<'a>) {
    let mut slot = Some(session);
    while run.is_loading() {
        if run.with_session(&mut slot, |session| put_job(run, session)).is_err() {
            thread::sleep(POLL_INTERVAL);
        }
    }
}

pub(super) fn work<'a>(run: &Run<'a>, session: Session<'a>) {
    let mut slot = Some(session);
    while run.state().are_workers_needed {
        if run.with_session(&mut slot, |session| take_job(run, session)).is_err() {
            thread::sleep(POLL_INTERVAL);
        }
    }
}

fn put_job<'a>(run: &Run<'a>, session: &mut Session<'a>) -> Result<(), BenchError> {
    let Some(put) = run.begin_put() else { return Ok(()) };
    run.replace_if_suspect(session);
    let reply = session.put(run.bodies.of(put.number), put.delay_seconds);
    let outcome = match reply {
        Ok(Reply::Inserted(id) | Reply::PutBuried(id)) => PutOutcome::Acknowledged(id),
        // An agent gives this reply if the cluster has not answered.
        Ok(Reply::InternalError) | Err(_) => PutOutcome::Unanswered,
        Ok(_) => PutOutcome::Refused,
    };
    run.end_put(&put, outcome);
    if outcome == PutOutcome::Refused && run.plan.pace == Pace::Max {
        thread::sleep(REFUSAL_PAUSE);
    }
    reply.map(drop)
}

fn take_job(run: &Run<'_>, session: &mut Session<'_>) -> Result<(), BenchError> {
    let earliest_expiry = run.now() + Duration::from_secs(TTR_SECONDS.into());
    let (id, body) = match session.ask(Command::ReserveWithTimeout(RESERVE_TIMEOUT_SECONDS))? {
        Reply::Reserved { id, body } => (id, body),
        Reply::TimedOut => return Ok(()),
        reply => return Err(session.refusal("reserve-with-timeout", &reply)),
    };
    if !run.bodies.is_own(&body) {
        run.fail(BenchError::ForeignJob(run.plan.tube.clone(), id));
        // Otherwise each worker that still waits would reserve it too, and frameworks count that as an attempt.
        thread::sleep(Duration::from_secs(RESERVE_TIMEOUT_SECONDS.into()) * 2);
        return session.give_back(id);
    }
    let reply = run.delete(session, id);
    let outcome = match reply {
        Ok(Reply::Deleted) => DeleteOutcome::Deleted,
        Ok(Reply::NotFound) if run.now() < earliest_expiry => DeleteOutcome::Denied,
        _ => DeleteOutcome::Unanswered,
    };
    // A damaged body is no delivery, so the audit will count its job as lost.
    if let Some(number) = run.bodies.number(&body) {
        let mut state = run.state();
        let job = state.ledger.job(number);
        let waited =
            job.map_or(Duration::ZERO, |job| run.now().saturating_sub(job.acknowledged_at));
        state.ledger.note_delivery(number, outcome);
        if outcome == DeleteOutcome::Deleted {
            state.meter.note_delete(waited);
        }
    }
    reply.map(drop)
}
