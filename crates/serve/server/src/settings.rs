//! The settings of a server, with their defaults and minimums.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use super::access::Names;
use super::keyring::Keyring;
use super::limits;
use super::options::{Address, ClusterConfig, Enrolment, SettingsCheck, TlsConfig};
use beanpole_datadir::Restart;
use beanpole_declared::Peers;
use beanpole_protocol::admin::Setup;
use beanpole_raft::{CheckpointLimits, SyncPolicy};
use beanpole_system::memory;

/// What a server is started with. A [`ServerBuilder`](crate::ServerBuilder) is made from these, and checks them.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The directory for jobs. `None`: they are in memory only.
    pub data_dir: Option<PathBuf>,
    /// Whether an empty data directory is refused.
    pub must_exist: bool,
    /// When the log is synced.
    pub sync: SyncPolicy,
    /// The address for clients.
    pub listen: Address,
    /// `None`: nothing is encrypted.
    pub tls: Option<TlsConfig>,
    /// Who may do what. `None`: everybody may do everything.
    pub names: Option<Arc<Names>>,
    /// `None`: this member can neither invite hosts nor renew their certificates.
    pub enrolment: Option<Arc<Enrolment>>,
    /// `None`: the keys of this member cannot be rotated.
    pub keyring: Option<Arc<dyn Keyring>>,
    /// The largest body of a job, bytes.
    pub job_size_max: u32,
    /// The largest file of the log, bytes.
    pub segment_size_max: u64,
    /// The size that `stats` reports for it, bytes. `None`: `segment_size_max`.
    pub segment_size_reported: Option<u64>,
    /// The memory budget, bytes. `None`: it depends on the machine. Read it with [`Self::memory_budget`].
    pub memory: Option<u64>,
    /// Its part for the records of finished jobs, bytes. 0 turns them off. `None`: it depends on the budget.
    pub finished_memory: Option<u64>,
    /// The memory for jobs that are not in run files, bytes. `None`: their share of the budget. The simulation sets it
    /// to force evictions.
    pub hot_bytes_max: Option<u64>,
    /// Puts leave this much free space on the disk, beside that for checkpoints, bytes.
    pub disk_free_min: u64,
    /// When checkpoints are written.
    pub checkpoints: CheckpointLimits,
    /// Whether statistics quote names, as beanstalkd 1.13 does.
    pub quotes_names: bool,
    /// Whether the server posts its metrics on its board.
    pub posts_metrics: bool,
    /// File descriptors that the rest of the process needs, and that clients must leave free.
    pub other_files: u64,
    /// `None` for a single server. A member needs a data directory, and [`SyncPolicy::Always`].
    pub cluster: Option<ClusterConfig>,
    /// The declaration that a member follows. `None`: only operators change the membership.
    pub peers: Option<Arc<Peers>>,
    /// Restarts the process for a repair. `None`: a member only reports damaged files.
    pub restart: Option<Arc<dyn Restart>>,
    /// `None`: the settings come from no file that could change.
    pub settings_check: Option<Arc<dyn SettingsCheck>>,
}

impl Settings {
    /// The key, the value and the minimum of each number that has only a minimum. The builder and the program's
    /// configuration both refuse a smaller value.
    pub fn floors(&self) -> impl Iterator<Item = (&'static str, u64, u64)> + use<> {
        let CheckpointLimits { log_bytes_min, replay_ops_max } = self.checkpoints;
        let floors = [
            ("memory", self.memory_budget(), memory::BUDGET_FLOOR_BYTES),
            ("segment_size_max", self.segment_size_max, limits::SEGMENT_SIZE_MAX_FLOOR),
            ("disk_free_min", self.disk_free_min, limits::DISK_FREE_MIN_FLOOR),
            ("checkpoint_log_min", log_bytes_min, limits::CHECKPOINT_LOG_MIN_FLOOR),
            ("checkpoint_ops_max", replay_ops_max, limits::CHECKPOINT_OPS_MAX_FLOOR),
            ("other_files", self.other_files, 0),
        ];
        floors.into_iter()
    }

    pub(crate) fn memory_shares(&self) -> memory::Memory {
        // A job is copied on its way from the log to a run file or a client, and several can be under way.
        const LARGEST_JOB_COPIES: u64 = 8;
        let copies_bytes = LARGEST_JOB_COPIES * u64::from(self.job_size_max);
        memory::Memory::with_finished(
            self.memory_budget(),
            self.data_dir.is_some(),
            self.finished_memory,
        )
        .within(move || Some(memory::available_bytes()?.saturating_sub(copies_bytes)))
    }

    /// What `stats` reports as `binlog-max-size`, bytes.
    pub(crate) fn binlog_size_max(&self) -> u64 {
        self.segment_size_reported.unwrap_or(self.segment_size_max)
    }

    pub(crate) fn setup(&self) -> Setup {
        match (&self.peers, &self.enrolment) {
            (Some(_), _) => Setup::Declared,
            (None, Some(_)) => Setup::Created,
            (None, None) => Setup::Manual,
        }
    }

    /// The memory budget, bytes.
    pub fn memory_budget(&self) -> u64 {
        let default = || memory::Machine::read().default_budget(self.data_dir.is_some());
        self.memory.unwrap_or_else(default)
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            data_dir: None,
            must_exist: false,
            sync: SyncPolicy::Always,
            // The program follows beanstalkd and listens on all interfaces. A library must not expose an
            // unauthenticated queue unless it is asked to.
            listen: Address::Tcp {
                host: Ipv4Addr::LOCALHOST.to_string(),
                port: limits::PORT_DEFAULT,
            },
            tls: None,
            names: None,
            enrolment: None,
            keyring: None,
            job_size_max: limits::JOB_SIZE_MAX_DEFAULT,
            segment_size_max: limits::SEGMENT_SIZE_MAX_DEFAULT,
            segment_size_reported: None,
            memory: None,
            finished_memory: None,
            hot_bytes_max: None,
            disk_free_min: limits::DISK_FREE_MIN_FLOOR,
            checkpoints: CheckpointLimits::default(),
            quotes_names: true,
            posts_metrics: false,
            other_files: 0,
            cluster: None,
            peers: None,
            restart: None,
            settings_check: None,
        }
    }
}
