//! The options of a lifecycle run.

use std::fmt;
use std::path::PathBuf;

use clap::ValueEnum;

/// What happens to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Step {
    /// A new host replaces a member.
    Replace,
    /// Autoscaled hosts come and go.
    Fleet,
    /// An agent and an administrator with an open invitation are revoked.
    Revoke,
    /// The CA and the secrets are replaced.
    Rotate,
    /// All workers are killed and started again, while one has a job.
    Pools,
    /// Two members are lost, and return after the survivor was recovered.
    Recover,
    /// All members are lost, and the last backup is restored on new hosts.
    Restore,
    /// An operator runs commands on the wrong host, twice, and against the healthy cluster.
    Mistakes,
}

/// The options of a run.
#[derive(Debug)]
pub(crate) struct Lifecycle {
    /// In any order.
    pub(crate) steps: Vec<Step>,
    pub(crate) has_monitor: bool,
    pub(crate) seed: u64,
    /// The server.
    pub(crate) program: PathBuf,
    /// The directory for the commands, the verdict and the logs.
    pub(crate) out: PathBuf,
    /// The command that repeats the run.
    pub(crate) command: String,
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.to_possible_value().expect("no step is hidden").get_name())
    }
}
