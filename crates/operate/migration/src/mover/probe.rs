//! Probes for the permission `work`, which `move` needs to bury a job at the target.
//!
//! `watch` reveals it, except for `default`. For that tube, a client puts a [`job`] and tries to delete it.

use bytes::Bytes;

use beanpole_protocol::{Command, MOVER_TUBE, TubeName};
use beanpole_system::random;

/// The probe's TTR in seconds. It outlasts a slow reply, so that no worker receives the probe. It is finite, because
/// a connection that hangs would otherwise keep a slot of `max_reserved`.
const TTR: u32 = 60;

/// Tells a beanpole that the connection is not a worker, and that its puts, including a probe, must not be coalesced.
/// Any permission allows it.
pub(super) fn declaration() -> [Command; 2] {
    [Command::Watch(marker()), Command::Ignore(TubeName::default_tube())]
}

/// The tube that a mover watches.
pub(super) fn marker() -> TubeName {
    TubeName::new(MOVER_TUBE.as_bytes()).expect("it has letters and a dash")
}

/// Whether every worker may watch this tube, even without permission for its jobs.
pub(super) fn is_always_watchable(tube: &TubeName) -> bool {
    tube.as_str() == "default"
}

/// A new tube that no other client uses. The name is random, because processes in containers share their ids.
pub(super) fn tube() -> TubeName {
    let name = format!("beanpole-move-{}", random::number());
    TubeName::new(name.as_bytes()).expect("it has letters, digits and dashes")
}

/// An empty job whose delay never ends.
pub(super) fn job() -> Command {
    Command::Put { priority: u32::MAX, delay: u32::MAX, ttr: TTR, body: Bytes::new() }
}

/// Tells the operator of a [`job`] that could not be deleted.
pub(super) fn leftover(tube: &TubeName, id: u64) -> String {
    format!("tube {tube}; delete the empty probe job {id}")
}
