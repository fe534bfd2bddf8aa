//! The jobs that exist before clients begin.

use crate::workload::{BACKLOG_MAX, Backlog, tube_names};

const TUBES: usize = 4;

/// The number and size of these jobs. If they are more than members can keep in memory, there are run files.
#[derive(Clone, Copy, Debug)]
pub struct Stock {
    /// Jobs in a tube of the clients, who take some of them within minutes.
    worked_jobs: u32,
    /// Jobs in a tube that clients do not use.
    resting_jobs: u32,
    body_bytes: u32,
    /// The most jobs that clients put into a tube, roughly.
    pub(super) tube_jobs_max: u32,
}

impl Stock {
    /// Four times as much as members keep in memory.
    pub const MANY: Self = Self::of(4_000, 7_000, 6_000);
    /// Twice as much as members keep in memory, in few jobs, which are taken out quickly.
    pub const LARGE: Self = Self::of(200, 400, 60_000);
    /// More than the whole memory budget of a member.
    pub const BEYOND_BUDGET: Self = Self::of(100, 1_700, 60_000);
    /// Less than members keep in memory, in very few jobs, for members that answer slowly.
    pub const SMALL: Self = Self { tube_jobs_max: 30, ..Self::of(50, 50, 60_000) };

    const fn of(worked_jobs: u32, resting_jobs: u32, body_bytes: u32) -> Self {
        Self { worked_jobs, resting_jobs, body_bytes, tube_jobs_max: BACKLOG_MAX }
    }

    /// The jobs that clients take, and the resting ones.
    pub(super) fn backlogs(self, seed: u64) -> [Backlog; 2] {
        let backlog = |tubes: Vec<String>, jobs| {
            let tube = tubes.into_iter().enumerate().next_back().expect("a run has tubes");
            Backlog { tube, jobs, bytes: self.body_bytes, seed }
        };
        [backlog(tubes(), self.worked_jobs), backlog(all_tubes(), self.resting_jobs)]
    }
}

/// The tubes that clients use.
pub(super) fn tubes() -> Vec<String> {
    tube_names(TUBES)
}

/// All tubes of a run. The last one is not used by clients, and has resting jobs.
pub(super) fn all_tubes() -> Vec<String> {
    tube_names(TUBES + 1)
}
