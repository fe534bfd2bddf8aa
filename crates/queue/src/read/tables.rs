//! What the tables take up in memory besides jobs: tubes, sessions, watches and waits.
//!
//! An estimate from counts that are kept up to date, so that it costs nothing to ask. The bytes are
//! those of a 64-bit machine whose B-trees are little more than half full, as they are when keys come
//! in order, and of an allocator that rounds up to 16 and adds 8. A test measures it.

use beanpole_protocol::TUBE_NAME_LENGTH_MAX;

use crate::apply::keys::KEY_BYTES;
use crate::ids::TubeId;
use crate::log::{LIMIT_MAX, Limits};
use crate::state::{JOB_BYTES, KEPT_OUTCOMES_MAX, PIECE_BYTES, Queue};

/// A tube, with its places in the tables by id, by name and in the order of listing; without its
/// name.
const TUBE_BYTES: u64 = 800;

/// What a tube with cold ready jobs takes more.
const COLD_HEAD_BYTES: u64 = 32;

/// A session that watches one tube.
const SESSION_BYTES: u64 = 290;

/// The identity of a worker, with a name of ordinary length.
const PEER_BYTES: u64 = 170;

/// The count of a group of failed jobs, with the longest name of its origin.
const FAILURE_GROUP_BYTES: u64 = 290;

/// The lease of a session, with its places by token and by connection, and room for a few outcomes.
const LEASE_BYTES: u64 = 480;

/// One outcome that is kept: the room for them doubles.
const KEPT_BYTES: u64 = 64;

/// One tube more that a session watches.
const WATCH_BYTES: u64 = 12;

/// The wait of a session, with its timer.
const WAIT_BYTES: u64 = 110;

/// The place of a waiter in one tube.
const WAITER_BYTES: u64 = 62;

/// What the first waiter of a tube takes more: a node of a tree has room for eleven.
const FIRST_WAITER_BYTES: u64 = 310;

/// What the first job of a tube's order, or of those that a session holds, takes more than what is
/// counted for each job, for the same reason.
const FIRST_JOB_BYTES: u64 = 170;

/// About what everything that `limits` allow takes up in memory, bytes: names are as long as they may be, each session
/// waits and each watch waits for a job, of a tube that none else waits for, and each reserved job is cold but for
/// that.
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
    /// About what tubes, sessions, watches and waits take up in memory, bytes.
    pub fn table_bytes(&self) -> u64 {
        let watches = self.watches + self.tube(TubeId::DEFAULT).watching;
        let sessions = self.sessions.len() as u64;
        let counts = &self.tables;
        self.tubes.len() as u64 * TUBE_BYTES
            + counts.names_bytes
            + sessions * SESSION_BYTES
            + watches.saturating_sub(sessions) * WATCH_BYTES
            + self.peers.len() as u64 * PEER_BYTES
            + self.failure_counts.0.len() as u64 * FAILURE_GROUP_BYTES
            + self.leased_sessions() * LEASE_BYTES
            + counts.kept_outcomes * KEPT_BYTES
            + self.keys.len() as u64 * KEY_BYTES
            + counts.waits * WAIT_BYTES
            + counts.waiters * WAITER_BYTES
            + counts.tubes_waited_for * FIRST_WAITER_BYTES
            + self.cold_heads.len() as u64 * COLD_HEAD_BYTES
            + self.job_counts.orders * FIRST_JOB_BYTES
    }
}
