//! Configures and starts a server. [`ServerBuilder`] collects the settings, and `check` validates them.

mod check;
mod error;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;

use socket2::Socket;

pub use self::error::BuildError;
use crate::error::ServerError;
use crate::lifecycle::Stage;
use crate::listener::Ports;
use crate::options::{Address, ClusterConfig, Machine};
use crate::server::Server;
use crate::settings::Settings;
use beanpole_declared::Peers;
use beanpole_raft::SyncPolicy;

/// The settings of a server that has not started yet. See [`Server::builder`].
///
/// The setters never fail: [`Self::start`] reports an invalid value. For a setting without one, make the builder from
/// [`Settings`].
#[must_use = "a builder does nothing until it is started"]
pub struct ServerBuilder {
    settings: Settings,
    /// Replaces the address in `settings`, once it is parsed.
    listen: Option<String>,
    inherited: Option<Socket>,
    machine: Machine,
}

/// A server whose ports are bound, but which has not touched its data directory. See [`ServerBuilder::bind`].
#[must_use = "the server does not run until it is spawned"]
pub struct BoundServer {
    settings: Settings,
    machine: Machine,
    ports: Ports,
}

impl Server {
    /// A builder for a single server that keeps its jobs in memory and listens on `127.0.0.1:11300`. Its other defaults
    /// are those of the `beanpole` program.
    pub fn builder() -> ServerBuilder {
        Settings::default().into()
    }
}

impl From<Settings> for ServerBuilder {
    fn from(settings: Settings) -> Self {
        Self { settings, listen: None, inherited: None, machine: Machine::default() }
    }
}

impl ServerBuilder {
    /// Listens for clients on `HOST:PORT` or `unix:PATH`. With port 0 the system chooses one, which
    /// [`Server::client_address`] returns. Default: `127.0.0.1:11300`.
    ///
    /// Like beanstalkd, the server replaces an existing Unix socket, even if another server listens on it.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = Some(address.into());
        self
    }

    /// Like [`Self::listen`], for an address that is already parsed.
    pub fn listen_address(mut self, address: Address) -> Self {
        (self.settings.listen, self.listen) = (address, None);
        self
    }

    /// Accepts clients on a socket that is already listening, such as a service manager's, instead of binding one.
    pub fn inherited_socket(mut self, socket: Socket) -> Self {
        self.inherited = Some(socket);
        self
    }

    /// Stores jobs in this directory, which is created if necessary. Its parent must exist. Default: jobs are in memory
    /// only, and are lost when the server stops.
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.settings.data_dir = Some(dir.into());
        self
    }

    /// Whether to refuse an empty data directory, such as a volume that is not mounted. Default: false.
    pub fn must_exist(mut self, must_exist: bool) -> Self {
        self.settings.must_exist = must_exist;
        self
    }

    /// When the log in the data directory is fsynced. Default: [`SyncPolicy::Always`], which is before each reply. With
    /// any other policy, a power failure can lose acknowledged jobs.
    pub fn sync(mut self, policy: SyncPolicy) -> Self {
        self.settings.sync = policy;
        self
    }

    /// The memory budget, bytes, at least 96 MiB. Default: 25% of the machine's memory or 60% of the cgroup limit,
    /// whichever is less; without a data directory, 75% of the lesser of both.
    ///
    /// The default assumes that the server has the process to itself.
    pub fn memory(mut self, bytes: u64) -> Self {
        self.settings.memory = Some(bytes);
        self
    }

    /// The maximum size of a job body, bytes: at most 64 MiB, and 1/32 of the memory budget. Default: 65,535.
    pub fn job_size_max(mut self, bytes: u32) -> Self {
        self.settings.job_size_max = bytes;
        self
    }

    /// The maximum size of a log segment, bytes, at least 1 MiB. Default: 64 MiB.
    pub fn segment_size_max(mut self, bytes: u64) -> Self {
        self.settings.segment_size_max = bytes;
        self
    }

    /// Makes the server a member of a cluster, which needs a data directory and [`SyncPolicy::Always`]. With an empty
    /// directory, it waits until it is told to create a cluster or is added to one. Default: a single server.
    pub fn cluster(mut self, cluster: impl Into<Option<ClusterConfig>>) -> Self {
        self.settings.cluster = cluster.into();
        self
    }

    /// Makes a member follow a declaration. [`Peers::bootstrap`] must have prepared its data directory. Default: only
    /// operators change the membership.
    pub fn peers(mut self, peers: impl Into<Option<Arc<Peers>>>) -> Self {
        self.settings.peers = peers.into();
        self
    }

    /// Replaces the disk and the clock. Default: those of this machine.
    pub fn machine(mut self, machine: Machine) -> Self {
        self.machine = machine;
        self
    }

    /// Starts the server in the current runtime, and waits until it accepts clients. Opening the data directory blocks
    /// the runtime's thread. If this future is dropped, the server stops.
    ///
    /// A member of a cluster cannot accept clients without a quorum. So for a member this returns as soon as it
    /// answers its [`Server::administrator`], and [`Server::until_ready`] waits for the rest.
    ///
    /// # Errors
    ///
    /// As [`Self::bind`], and [`BuildError::Server`] if the data directory cannot be opened.
    ///
    /// # Panics
    ///
    /// tokio panics if the runtime was built without I/O or timers.
    pub async fn start(self) -> Result<Server, BuildError> {
        // A member answers admin requests without a quorum, and may need them to get one.
        let stage = if self.settings.cluster.is_some() { Stage::Joining } else { Stage::Ready };
        let mut server = self.bind().await?.spawn();
        server.until(stage).await?;
        Ok(server)
    }

    /// The first half of [`Self::start`]: checks the settings and binds the ports. A process can then drop its
    /// privileges before it calls [`BoundServer::spawn`].
    ///
    /// # Errors
    ///
    /// The runtime has several threads, a setting is invalid, or an address cannot be bound. With a Unix socket, also
    /// if the data directory is in use or cannot be opened.
    pub async fn bind(mut self) -> Result<BoundServer, BuildError> {
        check::runtime()?;
        if let Some(text) = &self.listen {
            self.settings.listen = check::client_address(text)?;
        }
        check::settings(&self.settings)?;
        Ok(BoundServer::bind_unchecked(self.settings, self.machine, self.inherited).await?)
    }
}

impl BoundServer {
    /// Like [`ServerBuilder::bind`], but checks neither the settings nor the runtime. The simulation needs smaller
    /// limits than a builder accepts.
    ///
    /// # Errors
    ///
    /// An address cannot be bound. With a Unix socket, also if the data directory is in use or cannot be opened.
    pub async fn bind_unchecked(
        settings: Settings,
        machine: Machine,
        inherited: Option<Socket>,
    ) -> Result<Self, ServerError> {
        let ports = Ports::bind(&settings, inherited).await?;
        Ok(Self { settings, machine, ports })
    }

    /// Starts the server as a task of the current runtime, which must be the one that bound it, and returns at once.
    /// [`Server::until_ready`] reports whether the start succeeds.
    ///
    /// # Panics
    ///
    /// If it is called outside a tokio runtime.
    pub fn spawn(self) -> Server {
        Server::spawn(self.settings, self.machine, self.ports)
    }
}
