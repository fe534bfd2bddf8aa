//! Reads the settings from flags, variables and the configuration file, and checks them. Bad values are
//! refused with both numbers, never corrected in silence.
//!
//! `settings` lists every key with its kind and default, and a new setting goes into `added`. `layer` merges the
//! sources, `file` reads the configuration file, and `cluster` checks the table `[cluster]`. `value`, `number`, `path`
//! and `word` read and write single values. `member_flags` has the flags for a new member's file, and
//! `declaration` reads the file of `beanpole member`.

mod added;
mod cluster;
mod compat;
mod declaration;
mod error;
mod file;
mod issuing;
mod keyring;
mod layer;
mod member_flags;
mod number;
mod path;
mod review;
mod settings;
mod tls;
mod value;
mod warnings;
mod word;

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub use added::{AddedSettings, StatsFormat};
pub use beanpole_server::address::{port_of, read_dialled, read_listened};
pub use beanpole_server::limits::{JOB_SIZE_MAX_LIMIT, PORT_DEFAULT};
pub use beanpole_server::{Address, ClusterConfig, TlsConfig};
#[doc(hidden)]
pub use compat::Extras;
pub use declaration::{open_secret_files, read_declaration};
pub use error::ConfigError;
pub use issuing::{Issuing, certificate_seconds};
pub use keyring::MemberKeyring;
use layer::Layer;
pub use member_flags::MemberFlags;
pub use number::NumberError;
pub use path::{PathError, path_parser, read_path};
pub use review::{Review, review_declaration};
pub use settings::{ClusterSettings, LogFormat, Settings};
pub use tls::tls_of_agent;
pub use word::shell_word;

use beanpole_console::Password;
use beanpole_raft::SyncPolicy;
use beanpole_server::access::Names;
use beanpole_server::limits::{
    CHECKPOINT_LOG_MIN_FLOOR, CHECKPOINT_OPS_MAX_FLOOR, DISK_FREE_MIN_FLOOR,
    SEGMENT_SIZE_MAX_FLOOR, job_size_most,
};
use beanpole_system::memory::{BUDGET_FLOOR_BYTES, Machine, Memory};

/// The highest verbosity. Larger values mean the same.
const VERBOSITY_MAX: u8 = 2;

/// Defaults are merged before settings are checked.
const HAS_DEFAULT: &str = "this setting has a default";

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

/// The checked settings of all sources.
#[derive(Debug)]
pub struct Loaded {
    /// What the server needs.
    pub config: Config,
    /// Warnings about settings that are possible, but probably mistakes.
    pub warnings: Vec<String>,
    /// The settings in force as a configuration file, with their sources.
    pub description: String,
}

impl Loaded {
    /// Reads the configuration file, merges the variables named `BEANPOLE_*` and the flags into it, and
    /// checks the result.
    ///
    /// # Errors
    ///
    /// [`ConfigError`], with the value and its limit.
    pub fn read(
        file: Option<&Path>,
        flags: &Settings,
        variables: impl Iterator<Item = (OsString, OsString)>,
    ) -> Result<Self, ConfigError> {
        Ok(Self::read_with(file, flags, &AddedSettings::default(), variables)?.0)
    }

    /// Like [`Self::read`], and also merges the flags in `added` with the other sources, and returns the result.
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub fn read_with(
        file: Option<&Path>,
        flags: &Settings,
        added: &AddedSettings,
        variables: impl Iterator<Item = (OsString, OsString)>,
    ) -> Result<(Self, AddedSettings), ConfigError> {
        let of_file = file.map(file::read).transpose()?.unwrap_or_default();
        let (of_variables, unknown_variables) = Layer::of_variables(variables)?;
        if let Some(path) = file {
            of_file.check_syncing(&path.display())?;
        }
        of_variables.check_syncing(&"the environment")?;
        let overridden = warnings::of_data_dir(flags, &of_variables, &of_file);
        let said = Layer::of_flags(flags, added).over(of_variables).over(of_file);
        let defaults = Layer::defaults(said.is_cluster);
        let mut in_force = said.over(defaults);

        let mut settings = in_force.settings();
        if let Some(dir) = &flags.data_dir {
            // The merged value is text, and replaces what is not UTF-8.
            settings.data_dir = Some(dir.clone());
        }
        check_port(flags, &settings)?;
        let machine = Machine::read();
        let mut added = in_force.added();
        let config =
            Config::check(&settings, &added, &machine).map_err(|error| in_force.locate(error))?;
        let mut warnings = warnings::of_settings(&unknown_variables, &in_force, &config);
        warnings.extend(warnings::of_sizes(&settings, &config, &machine));
        warnings.extend(overridden);
        in_force.correct("job_size_max", i64::from(config.job_size_max));
        if let Some(key) = &added.tls_ca_key {
            let life = added.tls_certificate_life.as_deref().expect(HAS_DEFAULT);
            let names = issuing::extra_hosts(added.tls_names.as_deref())?;
            added.issuing = Some(Arc::new(Issuing::check(&settings, key, life)?.also_for(names)));
        } else if added.tls_names.is_some() {
            return Err(ConfigError::Needs { key: "tls_names", other: "tls_ca_key" });
        }
        added.keyring = match (&added.tls_ca_key, &added.issuing, &config.tls, &config.cluster) {
            (Some(key), Some(issuing), Some(tls), Some(cluster)) => {
                MemberKeyring::open(&settings, key, issuing, (&tls.tls, &cluster.secret))?
                    .map(Arc::new)
            }
            _ => None,
        };
        Ok((Self { config, warnings, description: in_force.describe() }, added))
    }
}

/// Like [`Loaded::read_with`], for the [`Extras`] of 0.3.0.
///
/// # Errors
///
/// As [`Loaded::read`].
#[doc(hidden)]
pub fn load(
    file: Option<&Path>,
    flags: &Settings,
    extras: &Extras,
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> Result<(Loaded, Extras), ConfigError> {
    let (loaded, added) = Loaded::read_with(file, flags, &extras.to_added(), variables)?;
    Ok((loaded, Extras::of_added(added)))
}

impl Config {
    /// Checks settings that have the defaults in them.
    fn check(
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

/// Checks the settings that a new member would get from `flags` and its configuration `file`, which need not exist.
/// Returns the lifetime of certificates in seconds, by the file or by default.
///
/// # Errors
///
/// As [`Loaded::read`].
pub fn check_new_member(file: &Path, flags: &MemberFlags) -> Result<u32, ConfigError> {
    let of_file = file.exists().then(|| file::read(file)).transpose()?.unwrap_or_default();
    check_member_settings(flags.over(&of_file))?;
    let life = of_file.over(Layer::defaults(false)).added().tls_certificate_life;
    certificate_seconds(&life.expect(HAS_DEFAULT))
        .map_err(|why| beanpole_tls::FileError { path: file.to_owned(), why }.into())
}

/// Like [`check_new_member`], for a declared member, which has variables instead of a configuration file.
///
/// # Errors
///
/// As [`Loaded::read`].
pub fn check_declared_member(
    flags: &MemberFlags,
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> Result<u32, ConfigError> {
    let (of_variables, _) = Layer::of_variables(variables)?;
    check_member_settings(
        flags.over(&of_variables).over(of_variables.only(|key| key == "tokens")),
    )?;
    // The CA, which the contents must fit, may not exist yet.
    if let Some(path) = of_variables.settings().tls_revoked
        && let Err(error) = path.metadata()
    {
        return Err(beanpole_tls::FileError { path, why: error.to_string() }.into());
    }
    let life = Layer::defaults(false).added().tls_certificate_life;
    Ok(certificate_seconds(&life.expect(HAS_DEFAULT)).expect("the default is valid"))
}

/// Checks the settings of a member whose listeners and credentials have yet to be generated.
fn check_member_settings(given: Layer) -> Result<(), ConfigError> {
    let in_force = given.over(Layer::defaults(false));
    let (mut settings, added) = (in_force.settings(), in_force.added());
    // The command sets both.
    settings.data_dir = Some(PathBuf::new());
    settings.metrics.get_or_insert_with(|| "0".to_owned());
    // The command has yet to complete this table. Its only values are timeouts that a running cluster has used.
    settings.cluster = None;
    Config::check(&settings, &added, &Machine::read()).map_err(|error| in_force.locate(error))?;
    issuing::extra_hosts(added.tls_names.as_deref()).map(drop)
}

/// The names of all variables of the environment that are settings.
pub fn setting_variables() -> impl Iterator<Item = String> {
    let names = settings::KEYS.iter().flat_map(|&(key, ..)| [key, settings::original_name(key)]);
    let mut variables: Vec<_> = names.map(layer::variable).collect();
    variables.dedup();
    variables.into_iter()
}

/// The data directory of a running server, for commands that connect to it: from the flag, the variable or
/// the configuration file, in this order.
///
/// # Errors
///
/// [`ConfigError::File`], [`ConfigError::Syntax`] or [`ConfigError::Variable`].
pub fn data_dir_of_server(
    flag: Option<PathBuf>,
    variable: Option<OsString>,
    file: Option<PathBuf>,
) -> Result<Option<PathBuf>, ConfigError> {
    if flag.is_some() {
        return Ok(flag);
    }
    if let Some(said) = variable {
        let value = said.to_string_lossy().into_owned();
        return read_path(said).map(Some).map_err(|why| ConfigError::Variable {
            name: layer::variable("data_dir"),
            value,
            why: why.to_string(),
        });
    }
    let Some(file) = file else { return Ok(None) };
    Ok(read_file(&file)?.data_dir)
}

/// The settings of a configuration file, without defaults.
///
/// # Errors
///
/// [`ConfigError::File`], or [`ConfigError::Syntax`] with the line, also for unknown keys.
pub fn read_file(path: &Path) -> Result<Settings, ConfigError> {
    file::read(path).map(|layer| layer.settings())
}

/// The address for clients in a configuration file, as HOST:PORT or unix:PATH.
pub fn client_address_in(file: &Path) -> Result<String, ConfigError> {
    let mut settings = read_file(file)?;
    settings.listen.get_or_insert_with(|| "127.0.0.1".to_owned());
    settings.port.get_or_insert(PORT_DEFAULT);
    Ok(match address(&settings)? {
        Address::Unix(path) => format!("unix:{}", path.display()),
        Address::Tcp { host, port } if host.contains(':') => format!("[{host}]:{port}"),
        Address::Tcp { host, port } => format!("{host}:{port}"),
    })
}

/// The address at which a running server has its metrics, from the same sources as [`Loaded::read`].
///
/// # Errors
///
/// As [`read_file`], and [`ConfigError::Variable`] or [`ConfigError::Address`].
pub fn metrics_of_server(
    flag: Option<String>,
    variables: impl Iterator<Item = (OsString, OsString)>,
    file: Option<&Path>,
) -> Result<Option<String>, ConfigError> {
    let of_file = file.map(file::read).transpose()?.unwrap_or_default();
    // Kubernetes sets others, such as BEANPOLE_PORT, to values that are invalid here.
    let own = layer::variable("metrics");
    let (of_variables, _) = Layer::of_variables(variables.filter(|(name, _)| *name == *own))?;
    let flags = Settings { metrics: flag, ..Settings::default() };
    let said = Layer::of_flags(&flags, &AddedSettings::default()).over(of_variables).over(of_file);
    metrics_address(&said.settings()).map_err(|error| said.locate(error))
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
fn check_port(flags: &Settings, settings: &Settings) -> Result<(), ConfigError> {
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

fn address(settings: &Settings) -> Result<Address, ConfigError> {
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
fn metrics_address(settings: &Settings) -> Result<Option<String>, ConfigError> {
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
