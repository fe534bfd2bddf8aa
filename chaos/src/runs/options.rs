//! The options of a run.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ValueEnum;

use super::{Mix, Stock};
use crate::faults::Kind;

/// What clients connect to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Via {
    /// The members, one each at a time.
    Members,
    /// An agent beside them, which speaks to the members.
    Agent,
}

/// What a run has besides members and the workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Setup {
    /// Nothing.
    Plain,
    /// DNS names, tokens, a slow fsync, and an operator.
    Production {
        /// Whether `cluster create` and `join` set the cluster up. Otherwise the setup is manual.
        is_created: bool,
    },
    /// A second version of members and agents, and an operator.
    Upgrade {
        /// The program that members are upgraded to.
        current: PathBuf,
        /// Whether `cluster create` and `join` set the cluster up. Otherwise the setup is manual.
        is_created: bool,
        /// With the DNS names, tokens and slow fsync of `Production`.
        is_production: bool,
    },
}

impl Setup {
    pub(super) fn is_created(&self) -> bool {
        matches!(
            self,
            Self::Production { is_created: true } | Self::Upgrade { is_created: true, .. }
        )
    }

    pub(super) fn is_production(&self) -> bool {
        matches!(self, Self::Production { .. } | Self::Upgrade { is_production: true, .. })
    }

    pub(super) fn has_tokens(&self) -> bool {
        self.is_production() || self.is_created()
    }

    /// Whether the cluster surely checks permissions and bulk selections when it applies an op, as it does from
    /// level 3 on. An upgrade with a manual setup may begin below that.
    pub(super) fn checks_when_applied(&self) -> bool {
        matches!(self, Self::Production { .. }) || self.is_created()
    }
}

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Live {
    /// What there is besides members and the workload.
    pub setup: Setup,
    /// How many members there are. If the cluster is to grow, it begins with one.
    pub members: u8,
    /// How long the part with faults lasts. It lasts longer if each kind could not come once.
    pub time: Duration,
    /// What clients connect to.
    pub via: Via,
    /// Whether members, and the agent, speak TLS only, with the certificates of a manual setup.
    pub has_tls: bool,
    /// The kinds of faults.
    pub kinds: Vec<Kind>,
    /// How faults are combined.
    pub mix: Mix,
    /// Whether the backlog is put again during faults, each time after the first fault is installed.
    pub has_bursts: bool,
    /// The jobs that exist before clients begin.
    pub stock: Stock,
    /// The round-trip time between members, without faults.
    pub distance: Duration,
    /// Lines of the table `[cluster]` in each member's configuration.
    pub settings: Vec<String>,
    /// The seed of all random choices.
    pub seed: u64,
    /// The server.
    pub program: PathBuf,
    /// The planted bug of the server.
    pub planted: Option<String>,
    /// The directory for history, report and logs.
    pub out: PathBuf,
    /// The command that repeats the run.
    pub command: String,
}

impl Live {
    /// The program that members run in the end.
    pub(super) fn newest_program(&self) -> &Path {
        match &self.setup {
            Setup::Upgrade { current, .. } => current,
            Setup::Plain | Setup::Production { .. } => &self.program,
        }
    }
}
