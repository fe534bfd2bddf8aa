//! A connection from its acceptance to its first input.

use std::io;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use super::agent::{Agent, Mark, Phase, SHORT_CONNECTION_MAX};
use super::peer::Peer;
use super::probe::Probe;
use beanpole_system::clock::since_boot;
use beanpole_system::net::Socket;

/// A connection that has just been accepted.
pub(super) struct Arrival {
    pub(super) peer: Peer,
    /// Otherwise it may only probe.
    is_admitted: bool,
    pub(super) at: Duration,
    pub(super) unfinished: Mark,
    pub(super) phase: watch::Receiver<Phase>,
}

impl Arrival {
    pub(super) fn new(agent: &Agent, peer: Peer, is_admitted: bool) -> Self {
        let mut unfinished = Mark::default();
        agent.unfinished.set(&mut unfinished, true);
        Self { peer, is_admitted, at: since_boot(), unfinished, phase: agent.phase.subscribe() }
    }

    /// Deals with a first `input` that needs no session, and returns whether it was one.
    pub(super) async fn turn_away(
        &self,
        socket: &Socket,
        input: &[u8],
        agent: &Agent,
    ) -> io::Result<bool> {
        match Probe::of(input) {
            Some(probe) => socket.write_all(probe.answer(agent).as_bytes()).await?,
            None if self.is_admitted => return Ok(false),
            None => agent.note_stranger(self.peer),
        }
        Ok(true)
    }

    /// Completes when a connection that has sent nothing must be closed.
    pub(super) async fn until_stopped(&mut self) {
        drop(self.phase.wait_for(|it| *it != Phase::Serving).await);
        let left = (self.at + SHORT_CONNECTION_MAX).saturating_sub(since_boot());
        drop(timeout(left, self.phase.wait_for(|it| *it == Phase::Stopping)).await);
        self.unfinished = Mark::default();
        drop(self.phase.wait_for(|it| *it == Phase::Stopping).await);
    }
}
