//! Detects that both addresses lead to one queue, where a move would never end.

use super::error::MoveError;
use super::probe;
use super::server::Server;
use beanpole_protocol::{Command, Reply};

/// Whether both are one server, or members of one cluster. Both must have been sent the [declaration](probe::declaration).
pub(super) fn is_same_queue(from: &mut Server, to: &mut Server) -> Result<bool, MoveError> {
    match (from.queue_id()?, to.queue_id()?) {
        (Some(source), Some(target)) => Ok(source == target),
        _ => shares_tubes(from, to),
    }
}

/// Whether the source sees a tube that is created at the target. False without permission for that tube.
fn shares_tubes(from: &mut Server, to: &mut Server) -> Result<bool, MoveError> {
    let look = Command::StatsTube(probe::tube());
    // beanpole acknowledges `use` before other connections can see the tube. Its statistics wait until they can.
    to.ask_all(&[Command::Use(probe::tube()), look.clone()])?;
    Ok(matches!(from.ask(&look)?, Reply::Ok(_)))
}
