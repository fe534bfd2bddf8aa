//! Detects that both addresses lead to one queue, where a move would never end.

use super::error::MoveError;
use super::probe;
use super::server::Server;
use beanpole_protocol::{Command, Reply, TubeName};

/// Whether both are one server, or members of one cluster.
pub(super) fn is_same_queue(from: &mut Server, to: &mut Server) -> Result<bool, MoveError> {
    // This works with every server, and also tells copies of one data directory apart, which share their id.
    if let Some(is_same) = shares_tubes(from, to)? {
        return Ok(is_same);
    }
    let source = from.queue_id()?;
    Ok(source.is_some() && source == to.queue_id()?)
}

/// Whether the source sees a tube that is created at the target. `None` without the permission or the room for it.
fn shares_tubes(from: &mut Server, to: &mut Server) -> Result<Option<bool>, MoveError> {
    let tube = probe::tube();
    let look = Command::StatsTube(tube.clone());
    // beanpole acknowledges `use` before other connections can see the tube. Its statistics wait until they can.
    let is_created = matches!(to.ask_all(&[Command::Use(tube), look.clone()])?[1], Reply::Ok(_));
    let reply = from.ask(&look)?;
    // The tube counts toward the target's limit while it is in use.
    to.ask(&Command::Use(TubeName::default_tube()))?;
    Ok(match reply {
        Reply::Ok(_) if is_created => Some(true),
        Reply::NotFound if is_created => Some(false),
        _ => None,
    })
}
