//! Detects that both addresses lead to one queue, where a move would never end.

use super::error::MoveError;
use super::probe;
use super::server::Server;
use beanpole_protocol::{Command, Reply, TubeName};

/// Commands per round of [`shares_counters`]. Later rounds outnumber those of other clients.
const BURSTS: [usize; 3] = [16, 256, 2048];

/// Whether both are one server, or members of one cluster.
pub(super) fn is_same_queue(from: &mut Server, to: &mut Server) -> Result<bool, MoveError> {
    let probe = probe::tube();
    let create = Command::Use(probe.clone());
    if let Reply::Using(_) = to.ask(&create)? {
        // beanpole acknowledges `use` before other connections can see the tube. A listing waits until they can.
        to.ask(&Command::ListTubes)?;
        if from.tubes()?.contains(&probe) {
            return Ok(true);
        }
        // The list omits tubes without permission, so it only counts if this one is permitted.
        if let Reply::Using(_) = from.ask(&create)? {
            return Ok(false);
        }
    }
    shares_counters(from, to, &probe)
}

/// Whether the source counts commands that are sent to the target. Any client may send `ignore`.
fn shares_counters(from: &mut Server, to: &mut Server, tube: &TubeName) -> Result<bool, MoveError> {
    let mut counted = || from.fields(&Command::Stats).map(|stats| stats.number("cmd-ignore"));
    for burst in BURSTS {
        let before = counted()?;
        to.ask_all(&vec![Command::Ignore(tube.clone()); burst])?;
        // An agent answers `ignore` itself, but not this. A listing could take long enough for others to match the burst.
        to.ask(&Command::Peek(0))?;
        if counted()?.saturating_sub(before) < burst as u64 {
            return Ok(false);
        }
    }
    Ok(true)
}
