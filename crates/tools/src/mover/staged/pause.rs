//! Keeps the source's workers from a tube while its jobs are in transit.
//!
//! Unlike a reservation, a pause changes no job, and ends by itself if the command dies.

use std::time::Duration;

use crate::mover::error::MoveError;
use crate::mover::server::Server;
use beanpole_protocol::{Command, Reply, TubeName};
use beanpole_system::clock::since_boot;

/// The length of a pause. Workers wait at most this long for a command that has died.
const SECONDS: u32 = 5;

/// A pause is renewed when less than this is left.
const MARGIN: Duration = Duration::from_secs(4);

/// The pause of one tube.
pub(super) struct Pause {
    tube: TubeName,
    /// The boot time until which the tube is certainly paused.
    until: Duration,
    /// The tube's count of `pause-tube` commands, if the last one was ours.
    own_count: Option<u64>,
    /// Somebody else has paused the tube too, so this must not end the pause.
    is_shared: bool,
    is_forbidden: bool,
}

impl Pause {
    pub(super) fn new(tube: &TubeName) -> Self {
        Self {
            tube: tube.clone(),
            until: Duration::ZERO,
            own_count: None,
            is_shared: false,
            is_forbidden: false,
        }
    }

    /// Pauses the tube if that is permitted. Returns whether it has been paused ever since the last call.
    pub(super) fn renew(&mut self, from: &mut Server) -> Result<bool, MoveError> {
        let (now, until) = (since_boot(), self.until);
        if self.is_forbidden || now + MARGIN < until {
            return Ok(!self.is_forbidden);
        }
        let (count, left) = self.read(from)?;
        if left < SECONDS.into() {
            self.is_forbidden = from.ask(&self.command(SECONDS))? != Reply::Paused;
            self.own_count = (!self.is_forbidden).then_some(count + 1);
        }
        self.until = now + Duration::from_secs(SECONDS.into());
        Ok(!self.is_forbidden && since_boot() < until)
    }

    /// Lets the workers go on, unless somebody else has paused the tube.
    pub(super) fn end(&mut self, from: &mut Server) -> Result<(), MoveError> {
        if self.own_count.is_some() && Some(self.read(from)?.0) == self.own_count && !self.is_shared
        {
            from.ask(&self.command(0))?;
        }
        Ok(())
    }

    /// The tube's count of `pause-tube` commands, and the seconds that are left of its pause.
    fn read(&mut self, from: &mut Server) -> Result<(u64, u64), MoveError> {
        let stats = from.fields(&Command::StatsTube(self.tube.clone()))?;
        let count = stats.number("cmd-pause-tube");
        self.is_shared |= stats.number("pause") > 0 && Some(count) != self.own_count;
        Ok((count, stats.number("pause-time-left")))
    }

    fn command(&self, delay: u32) -> Command {
        Command::PauseTube { tube: self.tube.clone(), delay }
    }
}
