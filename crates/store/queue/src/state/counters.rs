//! Counters of the whole state.

use beanpole_protocol::CommandName;
use serde::{Deserialize, Serialize};

use super::job::Job;
use super::tube::{Tube, Waiter};
use crate::log::{Action, JobCommand, Wait};

/// The next number of each kind. No number is used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NextNumbers {
    pub(crate) job: u64,
    pub(crate) tube: u64,
    pub(crate) wait: u64,
    pub(crate) bury: u64,
    pub(crate) continuation: u64,
    pub(crate) session: u64,
    pub(crate) key: u64,
}

impl NextNumbers {
    pub(crate) fn all(&self) -> [u64; 7] {
        let Self { job, tube, wait, bury, continuation, session, key } = *self;
        [job, tube, wait, bury, continuation, session, key]
    }
}

/// Counts that only rise, and survive restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) puts: u64,
    pub(crate) uses: u64,
    pub(crate) reserves: u64,
    pub(crate) reserves_with_timeout: u64,
    pub(crate) deletes: u64,
    pub(crate) releases: u64,
    pub(crate) watches: u64,
    pub(crate) ignores: u64,
    pub(crate) buries: u64,
    pub(crate) kicks: u64,
    pub(crate) touches: u64,
    pub(crate) pauses: u64,
    pub(crate) job_timeouts: u64,
    pub(crate) jobs: u64,
    pub(crate) connections: u64,
}

impl Totals {
    pub(crate) fn all(&self) -> [u64; 15] {
        [
            self.puts,
            self.uses,
            self.reserves,
            self.reserves_with_timeout,
            self.deletes,
            self.releases,
            self.watches,
            self.ignores,
            self.buries,
            self.kicks,
            self.touches,
            self.pauses,
            self.job_timeouts,
            self.jobs,
            self.connections,
        ]
    }

    /// How often each command was carried out, by [`CommandName`]; 0 for those that are not counted.
    pub(crate) fn by_command(&self) -> [u64; CommandName::ALL.len()] {
        let mut counts = [0; CommandName::ALL.len()];
        for (name, count) in [
            (CommandName::Put, self.puts),
            (CommandName::Use, self.uses),
            (CommandName::Reserve, self.reserves),
            (CommandName::ReserveWithTimeout, self.reserves_with_timeout),
            (CommandName::Delete, self.deletes),
            (CommandName::Release, self.releases),
            (CommandName::Watch, self.watches),
            (CommandName::Ignore, self.ignores),
            (CommandName::Bury, self.buries),
            (CommandName::Kick, self.kicks),
            (CommandName::Touch, self.touches),
            (CommandName::PauseTube, self.pauses),
        ] {
            counts[name as usize] = count;
        }
        counts
    }

    /// Counts a command. reserve-job and kick-job have no counter (protocol.txt names none).
    pub(crate) fn count(&mut self, action: &Action) {
        let total = match action {
            Action::Put { .. } => &mut self.puts,
            Action::Use { .. } => &mut self.uses,
            Action::Watch { .. } => &mut self.watches,
            Action::Ignore { .. } => &mut self.ignores,
            Action::Reserve { wait, .. }
            | Action::ReserveIgnoringDefault { wait, .. }
            | Action::ReserveWithin { wait, .. } => match wait {
                Wait::Forever => &mut self.reserves,
                Wait::Seconds(_) => &mut self.reserves_with_timeout,
            },
            Action::Delete { .. } | Action::Scoped { command: JobCommand::Delete, .. } => {
                &mut self.deletes
            }
            Action::Release { .. } => &mut self.releases,
            Action::Bury { .. } => &mut self.buries,
            Action::Touch { .. } => &mut self.touches,
            Action::Kick { .. } => &mut self.kicks,
            Action::PauseTube { .. } => &mut self.pauses,
            Action::ReserveJob { .. }
            | Action::KickJob { .. }
            | Action::Scoped { .. }
            | Action::StopWaiting
            | Action::Close
            | Action::Leave
            | Action::End { .. }
            | Action::Attach { .. }
            | Action::Early(_)
            | Action::CancelledOpen
            | Action::Identify(_)
            | Action::Rescope { .. }
            | Action::Disconnect
            | Action::GiveBack { .. }
            | Action::Detach => return,
        };
        *total += 1;
    }
}

/// How many jobs are in which state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct JobCounts {
    /// Ready jobs that count as urgent.
    pub(crate) urgent: u64,
    pub(crate) ready: u64,
    pub(crate) reserved: u64,
    /// The reserved jobs that are overdue.
    pub(crate) overdue: u64,
    pub(crate) delayed: u64,
    pub(crate) buried: u64,
    /// The memory that hot jobs take up.
    pub(crate) hot_bytes: u64,
    /// The part of it for jobs that are not reserved, all of which may be evicted.
    pub(crate) loose_bytes: u64,
    /// The part of it for bodies of reserved jobs that may be evicted.
    pub(crate) spare_bytes: u64,
    /// How many orders of tubes have hot jobs, and how many sessions have jobs.
    pub(crate) orders: u64,
}

impl JobCounts {
    /// All jobs, hot and cold.
    pub(crate) fn jobs(&self) -> u64 {
        self.ready + self.reserved + self.delayed + self.buried
    }

    /// Counts the memory of a hot job in.
    pub(crate) fn add_bytes(&mut self, job: &Job) {
        self.hot_bytes += job.hot_bytes();
        self.loose_bytes += job.loose_bytes();
        self.spare_bytes += job.spare_bytes();
    }

    /// Counts the memory of a hot job out.
    pub(crate) fn remove_bytes(&mut self, job: &Job) {
        self.hot_bytes -= job.hot_bytes();
        self.loose_bytes -= job.loose_bytes();
        self.spare_bytes -= job.spare_bytes();
    }
}

/// Counts for the estimate of memory in `read::tables`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TableCounts {
    /// The memory that names of tubes take up, bytes.
    pub(crate) names_bytes: u64,
    /// Sessions that wait for a job.
    pub(crate) waits: u64,
    /// Pairs of a tube and a session that waits for its jobs.
    pub(crate) waiters: u64,
    /// Tubes for which a session waits.
    pub(crate) tubes_waited_for: u64,
    /// Outcomes that leased sessions keep.
    pub(crate) kept_outcomes: u64,
    /// Tubes in a pool or with a rate limit.
    pub(crate) shaped_tubes: u64,
    /// The memory of the waiters' scopes, bytes.
    pub(crate) scope_bytes: usize,
}

impl TableCounts {
    pub(crate) fn add_name(&mut self, tube: &Tube) {
        self.names_bytes += name_bytes(tube);
    }

    pub(crate) fn remove_name(&mut self, tube: &Tube) {
        self.names_bytes -= name_bytes(tube);
    }

    pub(crate) fn add_waiter(&mut self, tube: &mut Tube, waiter: Waiter) {
        self.tubes_waited_for += u64::from(tube.waiters.is_empty());
        self.waiters += u64::from(tube.waiters.insert(waiter));
    }

    pub(crate) fn remove_waiter(&mut self, tube: &mut Tube, waiter: Waiter) {
        if tube.waiters.remove(&waiter) {
            self.waiters -= 1;
            self.tubes_waited_for -= u64::from(tube.waiters.is_empty());
        }
    }
}

/// The memory for a tube's name, of which there are two copies.
fn name_bytes(tube: &Tube) -> u64 {
    let length = tube.persisted.name.as_str().len() as u64;
    2 * (length + PIECE_BYTES).next_multiple_of(PIECE_BYTES_STEP).max(PIECE_BYTES_MIN)
}

/// What the allocator adds to each allocation, bytes. It rounds up to `PIECE_BYTES_STEP`, and to
/// `PIECE_BYTES_MIN` at least.
pub(crate) const PIECE_BYTES: u64 = 8;

const PIECE_BYTES_STEP: u64 = 16;

const PIECE_BYTES_MIN: u64 = 32;
