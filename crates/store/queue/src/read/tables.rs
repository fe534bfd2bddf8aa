//! Estimates the memory of everything but jobs: tubes, sessions, watches and waits.
//!
//! The estimate uses counts that are always up to date, so it takes constant time. The sizes, all
//! in bytes, assume a 64-bit machine, B-tree nodes that are just over half full (as after insertion
//! in key order), and an allocator that rounds up to 16 and adds 8. A test compares them with
//! measurements.

use beanpole_protocol::TUBE_NAME_LENGTH_MAX;

use crate::apply::keys::KEY_BYTES;
use crate::ids::TubeId;
use crate::log::{LIMIT_MAX, Limits};
use crate::state::{JOB_BYTES, KEPT_OUTCOMES_MAX, PIECE_BYTES, Queue};

/// A tube and its entries in the indexes by id, by name and by listing order, without its name.
const TUBE_BYTES: u64 = 832;

/// The extra for a shaped tube, with its timer, its account, and its entries in a pool's line and views.
const SHAPED_BYTES: u64 = 472;

/// The scope of a waiter without its patterns, and its entry among a pool's waiters.
/// It includes part of the B-tree node that the first waiter with each scope allocates.
const WAIT_SCOPE_BYTES: u64 = 300;

/// The extra for a tube with cold ready jobs.
const COLD_HEAD_BYTES: u64 = 32;

/// A session that watches one tube.
const SESSION_BYTES: u64 = 290;

/// The identity of a worker, with a name of typical length.
const PEER_BYTES: u64 = 170;

/// The counter of a group of failed jobs, with the longest possible origin.
const FAILURE_GROUP_BYTES: u64 = 290;

/// A lease, with its index entries by token and by connection, and capacity for a few outcomes.
const LEASE_BYTES: u64 = 480;

/// One stored outcome, allowing for a capacity that grows by doubling.
const KEPT_BYTES: u64 = 64;

/// Each additional tube that a session watches.
const WATCH_BYTES: u64 = 12;

/// The wait of a session, with its timer.
const WAIT_BYTES: u64 = 110;

/// A waiter's entry in the wait queue of one tube.
const WAITER_BYTES: u64 = 62;

/// The extra for a tube's first waiter, which allocates a B-tree node for eleven.
const FIRST_WAITER_BYTES: u64 = 310;

/// The extra, for the same reason, for the first job in each index of a tube or session.
const FIRST_JOB_BYTES: u64 = 170;

/// The extra for an overdue job, if it is the only one of its tube.
const OVERDUE_BYTES: u64 = 256;

/// Estimates the memory at `limits`, in bytes. It assumes the worst case: names have the maximum
/// length, every session waits on all its tubes, and every tube has a waiter. Reserved jobs count
/// without their bodies, which can be evicted.
pub fn table_bytes_max(limits: &Limits) -> u64 {
    let name = 2 * (TUBE_NAME_LENGTH_MAX as u64 + PIECE_BYTES);
    let tube = TUBE_BYTES + name + FIRST_WAITER_BYTES;
    let watch = WATCH_BYTES + WAITER_BYTES;
    // Half of the sessions may be leased.
    let lease = LEASE_BYTES + KEPT_OUTCOMES_MAX as u64 * KEPT_BYTES;
    let session = SESSION_BYTES + PEER_BYTES + WAIT_BYTES + FIRST_JOB_BYTES + lease / 2;
    let each = [tube, watch, JOB_BYTES, session];
    limits.all().into_iter().zip(each).map(|(count, each)| count.min(LIMIT_MAX) * each).sum()
}

impl Queue {
    /// Estimates the current memory of tubes, sessions, watches and waits, in bytes.
    pub fn table_bytes(&self) -> u64 {
        let watches = self.watches + self.tube(TubeId::DEFAULT).watching;
        let sessions = self.sessions.len() as u64;
        let counts = &self.tables;
        self.tubes.len() as u64 * TUBE_BYTES
            + counts.names_bytes
            + counts.shaped_tubes * SHAPED_BYTES
            + self.wait_scopes.len() as u64 * WAIT_SCOPE_BYTES
            + counts.scope_bytes as u64
            + sessions * SESSION_BYTES
            + watches.saturating_sub(sessions) * WATCH_BYTES
            + self.peers.len() as u64 * PEER_BYTES
            + self.failure_counts.0.len() as u64 * FAILURE_GROUP_BYTES
            + self.leased_sessions() * LEASE_BYTES
            + counts.kept_outcomes * KEPT_BYTES
            + self.keys.len() as u64 * KEY_BYTES
            + self.transfers.bytes()
            + counts.waits * WAIT_BYTES
            + counts.waiters * WAITER_BYTES
            + counts.tubes_waited_for * FIRST_WAITER_BYTES
            + self.cold_heads.len() as u64 * COLD_HEAD_BYTES
            + self.job_counts.overdue * OVERDUE_BYTES
            + self.job_counts.orders * FIRST_JOB_BYTES
    }
}
