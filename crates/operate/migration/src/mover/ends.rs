//! Connects to the source and the target, and detects that both are one queue, where a move would never end.

use super::error::MoveError;
use super::probe;
use super::server::Server;
use super::source::Source;
use crate::transfer::{Target, Watchdog};
use beanpole_admin::plain::ClientPorts;
use beanpole_protocol::{Command, Reply, TubeName};

/// The connections to both client ports.
pub(super) struct Ends {
    pub(super) from: Source,
    pub(super) to: Server,
    /// The client ports have shown that they belong to different queues.
    are_distinct: bool,
}

impl Ends {
    pub(super) fn connect(
        source: &ClientPorts,
        target: &ClientPorts,
        watchdog: &Watchdog,
    ) -> Result<Self, MoveError> {
        let mut from = Server::connect(source, watchdog)?;
        let mut to = Server::connect(target, watchdog)?;
        // Fails for a client without `look`, before anything else does.
        from.fields(&Command::Stats)?;
        if source.name == target.name {
            return Err(MoveError::Same);
        }
        match is_same_queue(&mut from, &mut to)? {
            Some(true) => Err(MoveError::Same),
            verdict => Ok(Self { from: Source::new(from)?, to, are_distinct: verdict.is_some() }),
        }
    }

    /// An administrator can stage jobs without any permission at the client port, which then reveals nothing.
    pub(super) fn require_other_cluster(&self, target: &Target<'_>) -> Result<(), MoveError> {
        let source = self.from.stats.text("cluster");
        let may_be_same = !self.are_distinct && !source.is_empty();
        if may_be_same && source == target.cluster_id()? {
            return Err(MoveError::Same);
        }
        Ok(())
    }
}

/// Whether both are one server, or members of one cluster. `None` if they do not tell.
fn is_same_queue(from: &mut Server, to: &mut Server) -> Result<Option<bool>, MoveError> {
    // This works with every server, and also tells copies of one data directory apart, which share their id.
    if let Some(is_same) = shares_tubes(from, to)? {
        return Ok(Some(is_same));
    }
    Ok(from.queue_id()?.zip(to.queue_id()?).map(|(source, target)| source == target))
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
