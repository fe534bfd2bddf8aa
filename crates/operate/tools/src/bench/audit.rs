//! Looks up the jobs that no worker has received, and empties the tube at the end.
//!
//! An empty `reserve` proves nothing: a rule, a pause or a draining agent can hold jobs back, and a rule can bury or move them.
//! So a job is lost only if the server denies having it.

use std::thread;
use std::time::Duration;

use super::error::BenchError;
use super::ledger::Job;
use super::plan::DELAY_SECONDS;
use super::run::{POLL_INTERVAL, Run};
use super::session::Session;
use beanpole_protocol::{Command, Reply};
use beanpole_system::stderr;

/// The time between two audits during the load. Without them, lost jobs would fill the backlog and stop the producers.
const AUDIT_INTERVAL: Duration = Duration::from_millis(500);
/// How long workers get for a job before it is looked up, and for the last jobs before those are deleted by their ids.
const DELIVERY_TIME: Duration = Duration::from_secs(DELAY_SECONDS as u64 + 2);
/// After the load, the bench gives up on a server that has not answered for this long.
const OUTAGE_MAX: Duration = Duration::from_secs(30);
/// The longest cleanup. A job that was reserved through an agent that crashed stays reserved for that agent's lease.
const CLEANUP_MAX: Duration = Duration::from_secs(120);
/// A cleanup that takes this long says what it is waiting for.
const NOTICE_AFTER: Duration = Duration::from_secs(5);

/// Where a job is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Location {
    Absent,
    Ready,
    Delayed,
    Reserved,
    /// Buried or in a dead-letter tube, so no worker of the bench will get it.
    SetAside,
}

/// Runs until the tube is empty or the bench gives up, and then stops the workers.
pub(super) fn audit<'a>(run: &Run<'a>, session: Session<'a>) {
    let mut slot = Some(session);
    let mut next_audit = AUDIT_INTERVAL;
    while run.is_loading() {
        thread::sleep(POLL_INTERVAL);
        if run.now() >= next_audit {
            // Outages are expected, so a failed audit is only repeated.
            let audited = run.with_session(&mut slot, |session| check_late_jobs(run, session));
            next_audit = run.now() + audited.map_or(Duration::ZERO, |()| AUDIT_INTERVAL);
        }
    }
    if let Err(error) = clean_up(run, slot) {
        run.fail(error);
    }
    run.state().are_workers_needed = false;
}

fn check_late_jobs(run: &Run<'_>, session: &mut Session<'_>) -> Result<(), BenchError> {
    check_tube(run, session)?;
    // Jobs from before a crash are looked up at once, or the wait for them would lengthen the measured pause.
    let late_before = run.now().saturating_sub(DELIVERY_TIME).max(run.state().reconnected_at);
    let is_late = |job: &Job| job.acknowledged_at < late_before;
    let late: Vec<_> = run.state().ledger.backlog().filter(is_late).collect();
    for job in late {
        match locate(run, session, job)? {
            Location::Absent => run.state().ledger.note_absence(job.number),
            Location::SetAside => _ = remove(run, session, job.number, job.id)?,
            // The workers are behind, so the later jobs are waiting too.
            Location::Ready => break,
            Location::Delayed | Location::Reserved => {}
        }
    }
    Ok(())
}

fn clean_up<'a>(run: &Run<'a>, mut slot: Option<Session<'a>>) -> Result<(), BenchError> {
    let start = run.now();
    let (mut last_answer, mut last_error, mut has_told) = (start, start, false);
    while run.now() < start + CLEANUP_MAX {
        let must_sweep = run.has_failed() || run.now() >= last_error + DELIVERY_TIME;
        let step = |session: &mut Session<'a>| {
            if must_sweep {
                sweep(run, session)?;
            }
            is_clean(run, session)
        };
        match run.with_session(&mut slot, step) {
            Ok(true) => return Ok(()),
            Ok(false) => last_answer = run.now(),
            Err(error) if run.now() >= last_answer + OUTAGE_MAX => return Err(error),
            Err(_) => last_error = run.now(),
        }
        if !has_told && run.now() >= start + NOTICE_AFTER {
            has_told = true;
            stderr::print("waiting for the server, to check and delete the last jobs\n");
        }
        thread::sleep(if must_sweep { AUDIT_INTERVAL } else { POLL_INTERVAL });
    }
    Err(BenchError::JobsLeft(run.plan.tube.clone()))
}

fn is_clean(run: &Run<'_>, session: &mut Session<'_>) -> Result<bool, BenchError> {
    // In this order, the count includes every put that has ended.
    let is_backlog_empty = run.state().ledger.backlog_len() == 0;
    let jobs = check_tube(run, session)?;
    // After a failure, the remaining jobs can be another client's.
    Ok(is_backlog_empty && (jobs == 0 || run.has_failed()))
}

/// Fails the run if another client watches the tube or deletes its jobs, as the workers of a pool do. Returns the number of jobs in the tube.
fn check_tube(run: &Run<'_>, session: &mut Session<'_>) -> Result<u64, BenchError> {
    let stats = session.tube_stats()?;
    let deletes_max = run.state().deletes_max;
    if stats.deletes > deletes_max {
        run.fail(BenchError::ForeignDeletes(run.plan.tube.clone()));
    }
    // A connection that was replaced may still be counted.
    let own_watchers = 2 * run.plan.connections as u64 + 1 + run.state().connection_attempts;
    if stats.watchers > own_watchers {
        run.fail(BenchError::HasWorkers(run.plan.tube.clone()));
    }
    Ok(stats.jobs)
}

/// Deletes the jobs that the workers have left.
fn sweep(run: &Run<'_>, session: &mut Session<'_>) -> Result<(), BenchError> {
    let backlog: Vec<_> = run.state().ledger.backlog().collect();
    if backlog.is_empty() {
        return sweep_unknown(run, session);
    }
    for job in backlog {
        match locate(run, session, job)? {
            Location::Absent => run.state().ledger.note_absence(job.number),
            Location::Reserved => {}
            _ => _ = remove(run, session, job.number, job.id)?,
        }
    }
    Ok(())
}

/// Deletes jobs of unanswered puts, whose ids are unknown. Without the permission `look`, only the workers can find them.
fn sweep_unknown(run: &Run<'_>, session: &mut Session<'_>) -> Result<(), BenchError> {
    for peek in [Command::PeekReady, Command::PeekDelayed, Command::PeekBuried] {
        let Reply::Found { id, body } = session.ask(peek)? else { continue };
        match run.bodies.number(&body) {
            Some(number) => {
                let is_removed = remove(run, session, number, id)?;
                if is_removed {
                    run.state().ledger.note_stray(number);
                }
            }
            None if run.bodies.is_own(&body) => drop(run.delete(session, id)?),
            None => run.fail(BenchError::ForeignJob(run.plan.tube.clone(), id)),
        }
    }
    Ok(())
}

fn locate(run: &Run<'_>, session: &mut Session<'_>, job: Job) -> Result<Location, BenchError> {
    match session.ask(Command::Peek(job.id))? {
        Reply::Found { body, .. } if run.bodies.number(&body) == Some(job.number) => {}
        Reply::Found { .. } | Reply::NotFound => return Ok(Location::Absent),
        reply => return Err(session.refusal("peek", &reply)),
    }
    let Some(stats) = session.job_stats(job.id)? else { return Ok(Location::Absent) };
    let is_in_tube = stats.text("tube") == run.plan.tube.as_str();
    Ok(match stats.text("state") {
        "reserved" => Location::Reserved,
        "ready" if is_in_tube => Location::Ready,
        "delayed" if is_in_tube => Location::Delayed,
        _ => Location::SetAside,
    })
}

/// Returns false if a worker has just taken the job.
fn remove(
    run: &Run<'_>,
    session: &mut Session<'_>,
    number: u64,
    id: u64,
) -> Result<bool, BenchError> {
    run.state().ledger.note_removal(number);
    let is_deleted = run.delete(session, id)? == Reply::Deleted;
    if is_deleted {
        run.state().ledger.note_absence(number);
    }
    Ok(is_deleted)
}
