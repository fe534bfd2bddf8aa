//! Refuses a tube in which the bench would disturb others, or could not count its jobs.

use super::body::Bodies;
use super::error::BenchError;
use super::plan::Plan;
use super::session::Session;
use beanpole_protocol::{Command, Reply};

/// Long enough that no worker receives a probe.
const PROBE_DELAY_SECONDS: u32 = 3600;

/// Returns a session, whose watch keeps other benches out, and the number of deletes that the tube has counted.
pub(super) fn check(plan: &Plan) -> Result<(Session<'_>, u64), BenchError> {
    let mut session = Session::open(plan)?;
    let (stats, tube) = (session.tube_stats()?, plan.tube.clone());
    if stats.watchers > 1 {
        return Err(BenchError::HasWorkers(tube));
    }
    if stats.jobs > 0 {
        return Err(BenchError::HasJobs(tube));
    }
    if stats.is_paused {
        return Err(BenchError::Paused(tube));
    }
    // An agent can answer `watch` itself. Only a reserve proves the permission that is needed to delete the probes.
    match session.ask(Command::ReserveWithTimeout(0))? {
        Reply::TimedOut => {}
        Reply::Reserved { id, .. } => {
            session.give_back(id)?;
            return Err(BenchError::HasJobs(tube));
        }
        reply => return Err(session.refusal("reserve-with-timeout", &reply)),
    }
    probe(plan, &mut session)?;
    let deletes = session.tube_stats()?.deletes;
    Ok((session, deletes))
}

/// Finds a rule that was set during the load, and makes jobs look lost.
pub(super) fn explain_losses(plan: &Plan) -> Option<BenchError> {
    let probed = Session::open(plan).and_then(|mut session| probe(plan, &mut session));
    probed.err().filter(|error| matches!(error, BenchError::Coalesces(_)))
}

/// Puts two jobs, and deletes them. The protocol does not show rules, but with `coalesce` both get the same id.
fn probe(plan: &Plan, session: &mut Session<'_>) -> Result<(), BenchError> {
    let bodies = Bodies::new(plan.size_bytes);
    let first = match session.put(bodies.of(0), PROBE_DELAY_SECONDS)? {
        Reply::Inserted(id) | Reply::PutBuried(id) => id,
        reply => return Err(session.refusal("put", &reply)),
    };
    let second = session.put(bodies.of(1), PROBE_DELAY_SECONDS)?;
    // The first put may itself have been merged into a job that another client has just put.
    match session.ask(Command::Peek(first))? {
        Reply::Found { body, .. } if !bodies.is_own(&body) => {}
        _ => session.require(Command::Delete(first), &Reply::Deleted)?,
    }
    match second {
        Reply::Inserted(id) if id == first => Err(BenchError::Coalesces(plan.tube.clone())),
        Reply::Inserted(id) | Reply::PutBuried(id) => {
            session.require(Command::Delete(id), &Reply::Deleted)
        }
        // The tube may be limited to one job.
        _ => Ok(()),
    }
}
