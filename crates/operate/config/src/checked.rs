//! Turns merged settings into a [`Config`], or refuses them.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::added::AddedSettings;
use super::error::ConfigError;
use super::path::{PathError, read_path};
use super::settings::{LogFormat, Settings};
use super::{cluster, tls};
use beanpole_console::Password;
use beanpole_raft::SyncPolicy;
use beanpole_server::access::Names;
use beanpole_server::address::read_listened;
use beanpole_server::limits::{
    CHECKPOINT_LOG_MIN_FLOOR, CHECKPOINT_OPS_MAX_FLOOR, DISK_FREE_MIN_FLOOR,
    SEGMENT_SIZE_MAX_FLOOR, job_size_most,
};
use beanpole_server::{Address, ClusterConfig, TlsConfig};
use beanpole_system::memory::{BUDGET_FLOOR_BYTES, Machine, Memory};

/// The highest verbosity. Larger values mean the same.
const VERBOSITY_MAX: u8 = 2;

/// Defaults are merged before settings are checked.
pub(super) const HAS_DEFAULT: &str = "this setting has a default";

/// Checked settings.
#[derive(Clone, Debug)]
pub struct Config {
    /// The directory for jobs. `None`: they are in memory only.
    pub data_dir: Option<PathBuf>,
    /// Refuse to start on an empty data directory.
    pub must_exist: bool,
    /// When the log is synced.
    pub sync: SyncPolicy,
    /// The address for clients.
    pub listen: Address,
    /// Where metrics and health checks are served, HOST:PORT. Port 0 lets the system choose.
    pub metrics: Option<String>,
    /// Whether the web console is served there.
    pub console: bool,
    /// `None`: the console is read-only, and for this machine.
    pub console_password: Option<Password>,
    /// `None`: nothing is encrypted.
    pub tls: Option<TlsConfig>,
    /// Who may do what. `None`: everybody may do everything.
    pub names: Option<Arc<Names>>,
    /// The user that the process becomes after binding the address.
    pub user: Option<String>,
    /// The largest body of a job, bytes.
    pub job_size_max: u32,
    /// The largest file of the log, bytes.
    pub segment_size_max: u64,
    /// The size before it was raised to the minimum, for `stats`.
    pub segment_size_typed: u64,
    /// The memory budget, bytes.
    pub memory: u64,
    /// Puts leave this much room on the disk, beside the room for checkpoints, bytes.
    pub disk_free_min: u64,
    /// The next checkpoint is written when the log since the last one has this size, bytes.
    pub checkpoint_log_min: u64,
    /// The next checkpoint is written after this many ops at the latest.
    pub checkpoint_ops_max: u64,
    /// The format of the log.
    pub log_format: LogFormat,
    /// How much to log: 0, 1 or 2.
    pub verbosity: u8,
    /// `None`, unless the process is a member of a cluster or waits to become one. Then there is a data
    /// directory, and every change is synced before its reply.
    pub cluster: Option<ClusterConfig>,
}

impl Config {
    /// Checks settings that have the defaults in them.
    pub(super) fn check(
        settings: &Settings,
        added: &AddedSettings,
        machine: &Machine,
    ) -> Result<Self, ConfigError> {
        let memory = memory(settings, machine)?;
        check_finished_memory(added.finished_memory, memory)?;
        // A larger value is lowered, not refused, because users of beanstalkd ask for more than they need.
        let job_size_max = settings.job_size_max.expect(HAS_DEFAULT).min(job_size_most(memory));
        let segment_size_typed = settings.segment_size_max.expect(HAS_DEFAULT);
        let sync = sync_policy(settings);
        let cluster = settings.cluster.as_ref().map(cluster::check).transpose()?;
        if cluster.is_some() && settings.data_dir.is_none() {
            return Err(ConfigError::Missing { key: "data_dir" });
        }
        if cluster.is_some() && sync != SyncPolicy::Always {
            return Err(ConfigError::WeakSyncInCluster);
        }
        Ok(Self {
            data_dir: settings.data_dir.clone(),
            must_exist: settings.must_exist,
            sync,
            listen: address(settings)?,
            metrics: metrics_address(settings)?,
            console: settings.console,
            console_password: console_password(settings)?,
            tls: tls::check(settings)?,
            names: settings.tokens.as_deref().map(Names::open).transpose()?.map(Arc::new),
            user: settings.user.clone(),
            job_size_max: u32::try_from(job_size_max).expect("the limit fits 32 bits"),
            segment_size_max: segment_size_typed.max(SEGMENT_SIZE_MAX_FLOOR),
            segment_size_typed,
            memory,
            disk_free_min: at_least("disk_free_min", settings.disk_free_min, DISK_FREE_MIN_FLOOR)?,
            checkpoint_log_min: at_least(
                "checkpoint_log_min",
                settings.checkpoint_log_min,
                CHECKPOINT_LOG_MIN_FLOOR,
            )?,
            checkpoint_ops_max: at_least(
                "checkpoint_ops_max",
                settings.checkpoint_ops_max,
                CHECKPOINT_OPS_MAX_FLOOR,
            )?,
            log_format: settings.log_format.expect(HAS_DEFAULT),
            verbosity: settings.verbose.min(VERBOSITY_MAX),
            cluster,
        })
    }
}

fn at_least(key: &'static str, asked: Option<u64>, floor: u64) -> Result<u64, ConfigError> {
    let asked = asked.expect(HAS_DEFAULT);
    match asked < floor {
        true => Err(ConfigError::TooLittle { key, asked, floor }),
        false => Ok(asked),
    }
}

fn check_finished_memory(asked: Option<u64>, budget: u64) -> Result<(), ConfigError> {
    let range = Memory::finished_range(budget);
    let Some(bytes) = asked.filter(|bytes| *bytes > 0 && !range.contains(bytes)) else {
        return Ok(());
    };
    let why = format!(
        "expected 0, or a size from {}K to {}M with this memory budget",
        range.start() >> 10,
        range.end() >> 20
    );
    Err(ConfigError::Variable { name: "finished_memory".to_owned(), value: bytes.to_string(), why })
}

fn memory(settings: &Settings, machine: &Machine) -> Result<u64, ConfigError> {
    let default = || machine.default_budget(settings.data_dir.is_some());
    let budget = settings.memory.unwrap_or_else(default);
    let is_default = settings.memory.is_none();
    match budget < BUDGET_FLOOR_BYTES {
        true => Err(ConfigError::Memory { budget, is_default }),
        false => Ok(budget),
    }
}

/// Refuses a port that is not a number, unless clients connect to a Unix socket.
pub(super) fn check_port(flags: &Settings, settings: &Settings) -> Result<(), ConfigError> {
    let Some(port) = &flags.port_typed else { return Ok(()) };
    if unix_path(settings).is_none() && port.parse::<u16>().is_err() {
        return Err(ConfigError::Port(port.clone()));
    }
    Ok(())
}

fn sync_policy(settings: &Settings) -> SyncPolicy {
    match (settings.never_sync, settings.sync_every) {
        (true, _) => SyncPolicy::Never,
        (false, None | Some(0)) => SyncPolicy::Always,
        (false, Some(millis)) => SyncPolicy::Every(Duration::from_millis(millis)),
    }
}

pub(super) fn address(settings: &Settings) -> Result<Address, ConfigError> {
    let listen = settings.listen.as_deref().expect(HAS_DEFAULT);
    let refused = |why: String| ConfigError::Listen { value: listen.to_owned(), why };
    if let Some(path) = unix_path(settings) {
        let path = read_path(path.into()).map_err(|error: PathError| refused(error.to_string()))?;
        return Ok(Address::Unix(path));
    }
    if listen.trim().is_empty() {
        return Err(refused("it is empty: use 0.0.0.0 for all interfaces".to_owned()));
    }
    // An IPv6 address has more colons than one.
    if listen.parse::<SocketAddr>().is_ok() || listen.matches(':').count() == 1 {
        return Err(refused(
            "expected a host name or IP address; set the port with `port` (-p)".to_owned(),
        ));
    }
    let bare = listen.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(listen);
    let port = settings.port.expect(HAS_DEFAULT);
    Ok(Address::Tcp { host: bare.to_owned(), port })
}

/// The address of `metrics` as HOST:PORT. A port alone is one of this machine's own.
pub(super) fn metrics_address(settings: &Settings) -> Result<Option<String>, ConfigError> {
    let Some(typed) = &settings.metrics else { return Ok(None) };
    if let Ok(port) = typed.trim().parse::<u16>() {
        return Ok(Some(format!("{}:{port}", Ipv4Addr::LOCALHOST)));
    }
    let address = typed.clone();
    let refused = |why| ConfigError::Address { key: "metrics", address, why };
    read_listened(typed).map(Some).map_err(refused)
}

/// Reads the password of the console, and refuses a console without a port.
fn console_password(settings: &Settings) -> Result<Option<Password>, ConfigError> {
    if settings.console && settings.metrics.is_none() {
        return Err(ConfigError::Needs { key: "console", other: "metrics" });
    }
    let Some(path) = &settings.console_password else { return Ok(None) };
    Ok(Some(Password::read(path)?))
}

fn unix_path(settings: &Settings) -> Option<&str> {
    settings.listen.as_deref()?.strip_prefix("unix:")
}
