//! The settings that a running server reads. They are private, so they can grow.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use super::access::Names;
use super::keyring::Keyring;
use super::limits::{
    DISK_FREE_MIN_FLOOR, JOB_SIZE_MAX_DEFAULT, PORT_DEFAULT, SEGMENT_SIZE_MAX_DEFAULT,
};
use super::options::{Address, ClusterConfig, Enrolment, Options, TlsConfig};
use beanpole_datadir::Restart;
use beanpole_declared::Peers;
use beanpole_protocol::admin::Setup;
use beanpole_raft::{CheckpointLimits, SyncPolicy};
use beanpole_system::memory;

/// The methods of [`ServerBuilder`](crate::ServerBuilder) document these fields.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) must_exist: bool,
    pub(crate) sync: SyncPolicy,
    pub(crate) listen: Address,
    pub(crate) tls: Option<TlsConfig>,
    pub(crate) names: Option<Arc<Names>>,
    pub(crate) enrolment: Option<Arc<Enrolment>>,
    pub(crate) keyring: Option<Arc<dyn Keyring>>,
    pub(crate) job_size_max: u32,
    pub(crate) segment_size_max: u64,
    /// `None`: `segment_size_max`.
    pub(crate) segment_size_reported: Option<u64>,
    /// `None`: it depends on the machine. Read it with [`Self::memory_budget`].
    pub(crate) memory: Option<u64>,
    /// `None`: it depends on the budget.
    pub(crate) finished_memory: Option<u64>,
    /// Only [`Options`] can set this, to force evictions in tests.
    pub(crate) hot_bytes_max: Option<u64>,
    pub(crate) disk_free_min: u64,
    pub(crate) checkpoints: CheckpointLimits,
    pub(crate) quotes_names: bool,
    pub(crate) posts_metrics: bool,
    pub(crate) other_files: u64,
    pub(crate) cluster: Option<ClusterConfig>,
    pub(crate) peers: Option<Arc<Peers>>,
    pub(crate) restart: Option<Arc<dyn Restart>>,
}

impl Settings {
    pub(crate) fn memory_shares(&self) -> memory::Memory {
        memory::Memory::with_finished(
            self.memory_budget(),
            self.data_dir.is_some(),
            self.finished_memory,
        )
        .within(memory::available_bytes)
    }

    pub(crate) fn setup(&self) -> Setup {
        match (&self.peers, &self.enrolment) {
            (Some(_), _) => Setup::Declared,
            (None, Some(_)) => Setup::Created,
            (None, None) => Setup::Manual,
        }
    }

    /// The memory budget, bytes.
    pub(crate) fn memory_budget(&self) -> u64 {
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
            listen: Address::Tcp { host: Ipv4Addr::LOCALHOST.to_string(), port: PORT_DEFAULT },
            tls: None,
            names: None,
            enrolment: None,
            keyring: None,
            job_size_max: JOB_SIZE_MAX_DEFAULT,
            segment_size_max: SEGMENT_SIZE_MAX_DEFAULT,
            segment_size_reported: None,
            memory: None,
            finished_memory: None,
            hot_bytes_max: None,
            disk_free_min: DISK_FREE_MIN_FLOOR,
            checkpoints: CheckpointLimits::default(),
            quotes_names: true,
            posts_metrics: false,
            other_files: 0,
            cluster: None,
            peers: None,
            restart: None,
        }
    }
}

impl From<Options> for Settings {
    /// A setting that [`Options`] lacks must get its default here, with `..Self::default()`.
    fn from(options: Options) -> Self {
        Self {
            data_dir: options.data_dir,
            must_exist: options.must_exist,
            sync: options.sync,
            listen: options.listen,
            tls: options.tls,
            names: options.names,
            enrolment: options.enrolment,
            job_size_max: options.job_size_max,
            segment_size_max: options.segment_size_max,
            segment_size_reported: Some(options.segment_size_typed),
            memory: Some(options.memory),
            hot_bytes_max: options.hot_bytes_max,
            disk_free_min: options.disk_free_min,
            checkpoints: options.checkpoints,
            quotes_names: options.quotes_names,
            posts_metrics: options.posts_metrics,
            other_files: options.other_files,
            cluster: options.cluster,
            ..Self::default()
        }
    }
}
