//! The parts of a server's settings, and the machine that it runs on.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use beanpole_link::Secret;
use beanpole_protocol::admin::SecretText;
use beanpole_raft::Timing;
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{Disk, RealDisk, read_small_file};
use beanpole_tls::{Clients, Encryption, Issuer, Stream, Tls};

/// Changes with each boot of the machine.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The kernel's boot id is 36 characters and the end of a line.
const BOOT_ID_BYTES_MAX: u64 = 64;

/// Reads the settings of the process again, as its next start would.
pub trait SettingsCheck: std::fmt::Debug + Send + Sync {
    /// Why that start would fail, or open another queue; `None` if it would not. It may quote a file. Blocks.
    fn obstacle(&self) -> Option<String>;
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
