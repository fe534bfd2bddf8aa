//! The reservations of an ending session that never reached its worker.

use serde::{Deserialize, Serialize};

use super::ids::JobId;

/// The most reservations that the end of a session withdraws. A connection has fewer reserves in flight.
pub const UNRECEIVED_MAX: usize = 128;

/// Selects reservations of one session. Jobs that it does not hold are ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unreceived {
    /// These jobs.
    pub jobs: Vec<JobId>,
    /// Those from this [number](crate::Queue::next_reservation) on, which were made after the member had given up
    /// on the connection.
    pub from_reservation: Option<u64>,
    /// Those that a leased session made with commands after this one.
    pub after_command: Option<u64>,
    /// The client has half-closed its connection. It cannot finish the jobs, but it may read them, as in
    /// `echo reserve | nc`. Tubes without failure rules then count the reservations, as beanstalkd does.
    pub may_be_read: bool,
}
