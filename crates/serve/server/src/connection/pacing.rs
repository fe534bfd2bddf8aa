//! Counts the memory of a plain connection, and makes it wait while too little is available.
//!
//! The share for connections is fixed, and what exceeds it is refused. The available memory only ever makes a client
//! wait, by the rule of [`Transit`](beanpole_system::memory::Transit), except for
//! [`Connection::accept_job`] and [`Connection::end_if_stalled`].

use std::sync::Arc;
use std::time::Duration;

use beanpole_metrics::Cause;
use beanpole_protocol::{Command, Request};

use super::charge::Charge;
use super::{Connection, ConnectionState, SHORT_READ_BYTES_MAX};
use crate::context::{CONNECTION_BYTES, Client as _};
use beanpole_system::memory::STALL_MAX;
use beanpole_system::net::READ_BYTES_MAX;

/// Replaces [`STALL_MAX`] for a worker, which may be busy with an earlier job that it would lose.
const WORKER_STALL_MAX: Duration = Duration::from_secs(60);

impl Connection {
    /// Updates its charge, and ends a turn that it no longer needs.
    pub(super) fn count(&self, state: &mut ConnectionState) {
        let ConnectionState { pipeline, parked, charge, .. } = state;
        let parked_bytes = parked.as_ref().map_or(0, |parked| body_bytes(&parked.request));
        let own = charge.input + parked_bytes + self.stream.memory_bytes();
        let bytes = CONNECTION_BYTES + pipeline.held_bytes(self.job_bytes()) + own as u64;
        self.server.clients.count(&mut charge.counted, bytes);
        let unsent = pipeline.output().len();
        charge.output = if unsent == 0 { 0 } else { charge.output.max(unsent) };
        charge.claim.set_unsent(charge.output as u64);
        charge.claim.set_optional(pipeline.bodies().saturating_sub(1) as u64 * self.job_bytes());
        // A blocked reserve keeps no turn, because it may block forever.
        let is_next = charge.is_in_line || parked_bytes > 0 && pipeline.bodies() == 0;
        if pipeline.bodies_awaited() == 0 && charge.missing == 0 && !is_next {
            charge.claim.end_turn();
        }
    }

    /// Whether there is memory for the reply to a request. If not, the task is woken when there may be.
    pub(super) fn has_room_for(&self, state: &mut ConnectionState, request: &Request) -> bool {
        let Charge { claim, is_in_line, .. } = &mut state.charge;
        match (brings_job(request), state.pipeline.bodies()) {
            (false, _) => true,
            (true, 0) => {
                *is_in_line = !claim.take_turn(self.job_bytes(), || Arc::clone(&self.wake).into());
                !*is_in_line
            }
            (true, _) => claim.transit().can_spare(self.job_bytes()),
        }
    }

    /// How much input may be buffered now, bytes. While memory is short, the body of a put is read only in its turn.
    pub(super) fn input_bytes_max(&self, state: &mut ConnectionState) -> usize {
        let clients = &self.server.clients;
        let needs_turn = state.charge.missing > 0 && !clients.can_spare() && !clients.is_full();
        if !needs_turn || self.is_full(state) {
            return self.read_bytes_max();
        }
        let charge = &mut state.charge;
        // Its buffer grows by doubling.
        let bytes = 2 * charge.missing as u64;
        match charge.claim.take_turn(bytes, || Arc::clone(&self.wake).into()) {
            true => (charge.missing + SHORT_READ_BYTES_MAX).min(READ_BYTES_MAX),
            false => 0,
        }
    }

    /// The most to read at once, bytes.
    pub(super) fn read_bytes_max(&self) -> usize {
        if self.server.clients.can_spare() { READ_BYTES_MAX } else { SHORT_READ_BYTES_MAX }
    }

    /// Takes on a job of `bytes` for the client, or closes the connection, which withdraws the reservation.
    ///
    /// Blocked reserves have no turn, so many of them can get more large jobs than fit. That is certain after an OOM kill:
    /// the workers are back before their jobs are released. A worker that has had no job loses nothing by connecting
    /// again, and then waits for its turn.
    pub(super) fn accept_job(&self, state: &mut ConnectionState, bytes: u64) {
        let ConnectionState { pipeline, charge, .. } = state;
        let is_first = !std::mem::replace(&mut charge.has_had_job, true);
        if !pipeline.is_waiting() || bytes <= CONNECTION_BYTES {
            return;
        }
        if is_first && charge.claim.transit().is_overrun(self.job_bytes()) {
            self.server.local.refusals.count(Cause::Connections, None);
            return self.cut();
        }
        // Charged at once, because the same batch may have jobs for many others.
        charge.claim.set_unsent(charge.output as u64 + bytes);
    }

    /// Closes the connection once its client has kept others from their turns for too long. Until then the caller waits
    /// for that client to read a reply or, if it `reads`, to send a body.
    pub(super) async fn end_if_stalled(&self, reads: bool) {
        let patience = self.with_state(|ConnectionState { charge, .. }| {
            let has_memory = charge.output > 0 || reads && charge.missing > 0 && charge.has_turn();
            has_memory.then_some(if charge.has_had_job { WORKER_STALL_MAX } else { STALL_MAX })
        });
        let Some(patience) = patience else { return std::future::pending().await };
        tokio::time::sleep(patience).await;
        while !self.server.clients.transit().has_line() {
            tokio::time::sleep(STALL_MAX).await;
        }
        self.server.local.refusals.count(Cause::Connections, None);
        self.cut();
    }

    fn job_bytes(&self) -> u64 {
        self.server.job_size_max().into()
    }
}

/// Whether the reply can be a job. Statistics never wait, so that monitors see a server that is short of memory.
pub(super) fn brings_job(request: &Request) -> bool {
    use Command::{Peek, PeekBuried, PeekDelayed, PeekReady};
    use Command::{Reserve, ReserveJob, ReserveWithTimeout};
    let Request::Command(command) = request else { return false };
    matches!(command, Reserve | ReserveWithTimeout(_) | ReserveJob(_))
        || matches!(command, Peek(_) | PeekReady | PeekDelayed | PeekBuried)
}

fn body_bytes(put: &Request) -> usize {
    match put {
        Request::Command(Command::Put { body, .. }) => body.len(),
        _ => 0,
    }
}
