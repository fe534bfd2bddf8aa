//! Detects that both addresses lead to one queue, where a move would never end.

use super::error::MoveError;
use super::probe;
use super::server::Server;
use beanpole_protocol::{Command, Reply};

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
    let look = Command::StatsTube(probe::tube());
    // beanpole acknowledges `use` before other connections can see the tube. Its statistics wait until they can.
    let Reply::Ok(_) = to.ask_all(&[Command::Use(probe::tube()), look.clone()])?[1] else {
        return Ok(None);
    };
    Ok(match from.ask(&look)? {
        Reply::Ok(_) => Some(true),
        Reply::NotFound => Some(false),
        _ => None,
    })
}
