//! What a server is started with.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::access::Names;
use beanpole_link::Secret;
use beanpole_protocol::admin::SecretText;
use beanpole_raft::{CheckpointLimits, SyncPolicy, Timing};
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{Disk, RealDisk, read_small_file};
use beanpole_tls::{Clients, Encryption, Issuer, Stream, Tls};

/// Changes with each boot of the machine.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The kernel's boot id is 36 characters and the end of a line.
const BOOT_ID_BYTES_MAX: u64 = 64;

/// The settings for [`Server::start`](crate::Server::start). The caller has validated them.
///
/// Programs construct this struct, so it cannot get new fields. [`Server::builder`](crate::Server::builder) has
/// defaults, validation and all newer settings.
#[derive(Clone, Debug)]
pub struct Options {
    /// The directory for jobs. `None`: they are in memory only.
    pub data_dir: Option<PathBuf>,
    /// Refuse to start on an empty data directory.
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
    /// The largest body of a job, bytes.
    pub job_size_max: u32,
    /// The largest file of the log, bytes.
    pub segment_size_max: u64,
    /// The size that `stats` reports for it, bytes.
    pub segment_size_typed: u64,
    /// The memory budget, bytes.
    pub memory: u64,
    /// The memory for jobs that are not in run files, bytes. `None`: their share of the budget.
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
}

/// What a member gives to the hosts that it has invited.
#[derive(Debug)]
pub struct Enrolment {
    /// The cluster's CA.
    pub issuer: Issuer,
    /// The contents of the file with the cluster's secret.
    pub secret: SecretText,
}

/// The parts of the machine that a test can replace.
#[derive(Clone)]
pub struct Machine {
    /// Has the data directory.
    pub disk: Arc<dyn Disk>,
    /// Tells the time.
    pub clock: Arc<dyn Clock>,
}

impl Default for Machine {
    /// The real disk and clock.
    fn default() -> Self {
        let file = read_small_file(BOOT_ID.as_ref(), BOOT_ID_BYTES_MAX).ok();
        let boot_id = file.and_then(|file| String::from_utf8(file.bytes).ok());
        Self { disk: Arc::new(RealDisk), clock: Arc::new(SystemClock::new(boot_id.as_deref())) }
    }
}

/// The address for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// TCP: a name or an IP address, and a port.
    Tcp {
        /// The host.
        host: String,
        /// The port.
        port: u16,
    },
    /// A Unix socket.
    Unix(PathBuf),
}

/// How a member meets the others: the table `[cluster]`.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// Where other members connect, HOST:PORT. Port 0 lets the system choose.
    pub listen: String,
    /// The address that other members connect to, HOST:PORT. `None`: `listen`, with the real port.
    pub address: Option<String>,
    /// The client address that `beanpole cluster status` shows. `None`: the address that is bound.
    pub client_address: Option<String>,
    /// The secret that all members share.
    pub secret: Secret,
    /// Election and failure detection times.
    pub timing: Timing,
    /// Whether a member without a majority closes its clients and refuses new ones.
    pub close_without_majority: bool,
}

/// How the ports of this process use TLS.
#[derive(Clone, Debug)]
pub struct TlsConfig {
    /// Its certificate, and those whom it trusts.
    pub tls: Arc<Tls>,
    /// The port for clients with TLS, HOST:PORT. Port 0 lets the system choose.
    pub listen: Option<String>,
    /// Which clients and readers of metrics may connect.
    pub clients: Clients,
    /// Members and readers of metrics without TLS are refused.
    pub is_required: bool,
}

impl TlsConfig {
    /// How links between members use TLS.
    pub fn of_members(&self) -> Encryption {
        Encryption { tls: Some(Arc::clone(&self.tls)), is_required: self.is_required }
    }

    /// Whether readers of metrics need TLS.
    pub fn insists(&self) -> bool {
        self.is_required || self.clients == Clients::Certified
    }

    /// Encrypts the connection of a client.
    ///
    /// # Errors
    ///
    /// As [`Tls::accept`].
    pub async fn accept(&self, stream: &mut Stream) -> io::Result<()> {
        self.tls.accept(stream, self.clients).await
    }
}
