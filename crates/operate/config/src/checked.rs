//! Turns merged settings into a [`Config`], or refuses them.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use super::error::ConfigError;
use super::issuing::{Issuing, extra_hosts};
use super::keyring::MemberKeyring;
use super::path::{PathError, read_path};
use super::settings::{LogFormat, Settings, StatsFormat};
use super::{cluster, tls};
use beanpole_console::Password;
use beanpole_raft::{CheckpointLimits, SyncPolicy};
use beanpole_server::access::Names;
use beanpole_server::address::read_listened;
use beanpole_server::limits::{SEGMENT_SIZE_MAX_FLOOR, job_size_most};
use beanpole_server::{Address, Settings as ServerSettings};
use beanpole_system::memory::{BUDGET_FLOOR_BYTES, Machine, Memory};

/// The highest verbosity. Larger values mean the same.
const VERBOSITY_MAX: u8 = 2;

/// Defaults are merged before settings are checked.
pub(super) const HAS_DEFAULT: &str = "this setting has a default";

/// Checked settings: those of the server, and those of the process around it.
#[derive(Clone, Debug)]
pub struct Config {
    /// What the server is started with.
    pub server: ServerSettings,
    /// Where metrics and health checks are served, HOST:PORT. Port 0 lets the system choose.
    pub metrics: Option<String>,
    /// Whether other hosts can read them without TLS, whatever the TLS settings say.
    pub metrics_plaintext: bool,
    /// Whether the web console is served there.
    pub console: bool,
    /// `None`: the console is read-only, and for this machine.
    pub console_password: Option<Password>,
    /// The user that the process becomes after binding the address.
    pub user: Option<String>,
    /// The format of the log.
    pub log_format: LogFormat,
    /// How much to log: 0, 1 or 2.
    pub verbosity: u8,
    /// `None`, unless the member has the key of its CA.
    pub issuing: Option<Arc<Issuing>>,
    /// `None`, unless the member also has its keys in the files that the set-up has written.
    pub keyring: Option<Arc<MemberKeyring>>,
}

impl Config {
    /// Checks settings that have the defaults in them, except for those of [`Self::open_ca_key`].
    pub(super) fn check(settings: &Settings, machine: &Machine) -> Result<Self, ConfigError> {
        Ok(Self {
            server: server(settings, machine)?,
            metrics: metrics_address(settings)?,
            metrics_plaintext: settings.metrics_plaintext,
            console: settings.console,
            console_password: console_password(settings)?,
            user: settings.user.clone(),
            log_format: settings.log_format.expect(HAS_DEFAULT),
            verbosity: settings.verbose.min(VERBOSITY_MAX),
            issuing: None,
            keyring: None,
        })
    }

    /// Checks `tls_ca_key` and the settings that depend on it, and gives the server the means to issue certificates.
    pub(super) fn open_ca_key(&mut self, settings: &Settings) -> Result<(), ConfigError> {
        let Some(key) = &settings.tls_ca_key else {
            let needs = ConfigError::Needs { key: "tls_names", other: "tls_ca_key" };
            return if settings.tls_names.is_some() { Err(needs) } else { Ok(()) };
        };
        let life = settings.tls_certificate_life.as_deref().expect(HAS_DEFAULT);
        let hosts = extra_hosts(settings.tls_names.as_deref())?;
        let issuing = Arc::new(Issuing::check(settings, key, life, hosts)?);
        if let (Some(tls), Some(cluster)) = (&self.server.tls, &self.server.cluster) {
            let in_use = (&tls.tls, &cluster.secret);
            self.keyring = MemberKeyring::open(settings, key, &issuing, in_use)?.map(Arc::new);
        }
        self.server.enrolment = Some(Arc::clone(&issuing.enrolment));
        self.server.keyring = self.keyring.clone().map(|it| it as _);
        self.issuing = Some(issuing);
        Ok(())
    }
}

fn server(settings: &Settings, machine: &Machine) -> Result<ServerSettings, ConfigError> {
    let memory = memory(settings, machine)?;
    check_finished_memory(settings.finished_memory, memory)?;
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
    let server = ServerSettings {
        data_dir: settings.data_dir.clone(),
        must_exist: settings.must_exist && settings.data_dir.is_some(),
        sync,
        listen: address(settings)?,
        tls: tls::check(settings)?,
        names: settings.tokens.as_deref().map(Names::open).transpose()?.map(Arc::new),
        job_size_max: u32::try_from(job_size_max).expect("the limit fits 32 bits"),
        segment_size_max: segment_size_typed.max(SEGMENT_SIZE_MAX_FLOOR),
        segment_size_reported: Some(segment_size_typed),
        memory: Some(memory),
        finished_memory: settings.finished_memory,
        disk_free_min: settings.disk_free_min.expect(HAS_DEFAULT),
        checkpoints: CheckpointLimits {
            log_bytes_min: settings.checkpoint_log_min.expect(HAS_DEFAULT),
            replay_ops_max: settings.checkpoint_ops_max.expect(HAS_DEFAULT),
        },
        quotes_names: settings.stats_format.expect(HAS_DEFAULT) == StatsFormat::Quoted,
        cluster,
        ..ServerSettings::default()
    };
    let too_little = server.floors().find(|(_, asked, floor)| asked < floor);
    match too_little {
        Some((key, asked, floor)) => Err(ConfigError::TooLittle { key, asked, floor }),
        None => Ok(server),
    }
}

fn check_finished_memory(asked: Option<u64>, budget: u64) -> Result<(), ConfigError> {
    let range = Memory::finished_range(budget);
    match asked.filter(|bytes| *bytes > 0 && !range.contains(bytes)) {
        Some(asked) => Err(ConfigError::FinishedMemory { asked, range }),
        None => Ok(()),
    }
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
    read_listened(typed).map(Some).map_err(|why| ConfigError::address("metrics", typed, why))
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
