//! Reads the settings from flags, variables and the configuration file, and checks them. Bad values are
//! refused with both numbers, never corrected in silence.
//!
//! `settings` declares every setting, with the macro in `key`. `layer` merges the
//! sources, `file` reads the configuration file, and `cluster` checks the table `[cluster]`. `value`, `number`, `path`
//! and `word` read and write single values. `member_flags` has the flags for a new member's file, and
//! `declaration` reads the file of `beanpole member`. Both can have a `shared_agent`. `checked` refuses invalid settings, `new_member` does so before a
//! member has its files, and `warnings` finds doubtful ones. `default_dir` is for a server that is given no directory.

mod checked;
mod cluster;
mod declaration;
mod default_dir;
mod error;
mod file;
mod issuing;
mod key;
mod keyring;
mod layer;
mod member_flags;
mod new_member;
mod number;
mod path;
mod review;
mod settings;
mod shared_agent;
#[cfg(test)]
mod tests;
mod tls;
mod value;
mod warnings;
mod word;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

pub use beanpole_server::address::{read_dialled, read_listened};
pub use beanpole_server::limits::{JOB_SIZE_MAX_LIMIT, PORT_DEFAULT};
pub use checked::Config;
use checked::{address, check_port, metrics_address};
pub use declaration::{DeclaredSharedAgent, read_declaration, read_shared_agent};
pub use default_dir::{default_data_dir, default_data_dirs};
pub use error::ConfigError;
pub use issuing::{Issuing, certificate_seconds};
pub use keyring::MemberKeyring;
use layer::{DEFAULT_PREFIX, Layer, Source};
pub use member_flags::MemberFlags;
pub use new_member::{check_declared_member, check_new_member};
pub use number::{NumberError, read_size};
pub use path::{PathError, path_parser, read_path};
pub use review::{Review, review_declaration};
pub use settings::{ClusterSettings, LogFormat, Settings, StatsFormat};
pub use shared_agent::SharedAgent;
pub use tls::tls_of_agent;
pub use word::shell_word;

use beanpole_server::Address;
use beanpole_setup::Layout;
use beanpole_system::memory::Machine;

/// The checked settings of all sources.
#[derive(Debug)]
pub struct Loaded {
    /// What the server needs.
    pub config: Config,
    /// Warnings about settings that are possible, but probably mistakes.
    pub warnings: Vec<String>,
    /// The settings in force as a configuration file, with their sources.
    pub description: String,
    /// Whether the data directory is that of [`default_data_dir`].
    pub has_default_dir: bool,
    /// Whether nothing has set `listen`.
    pub has_default_host: bool,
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
        let of_file = file.map(file::read).transpose()?.unwrap_or_default();
        let variables = Vec::from_iter(variables);
        let (of_variables, unknown) = Layer::of_variables(variables.iter().cloned())?;
        let (preset, unknown_presets) = Layer::of_prefix(DEFAULT_PREFIX, variables.into_iter())?;
        let unknown_variables = [unknown, unknown_presets].concat();
        if let Some(path) = file {
            of_file.check_alternatives(&path.display())?;
        }
        for layer in [&of_variables, &preset] {
            layer.check_alternatives(&"the environment")?;
        }
        let overridden = warnings::of_data_dir(flags, &of_variables, &of_file);
        let said = Layer::of_flags(flags).over(of_variables).over(of_file).over(preset);
        let defaults = Layer::defaults(said.is_cluster);
        let mut in_force = said.over(defaults);

        let mut settings = in_force.settings();
        check_port(flags, &settings)?;
        let default_dir = default_dir_of(&settings).map_err(|error| in_force.locate(error))?;
        if let Some(dir) = &default_dir {
            in_force.set("data_dir", dir.to_string_lossy().as_ref().into(), Source::Default);
        }
        // The merged value is text, and replaces what is not UTF-8.
        settings.data_dir = flags.data_dir.clone().or(default_dir).or(settings.data_dir);
        let is_member_dir = |dir: &&PathBuf| Layout::has_credentials(dir);
        if let Some(dir) = settings.data_dir.as_ref().filter(is_member_dir)
            && settings.cluster.is_none()
        {
            return Err(ConfigError::LostMember(dir.clone()));
        }
        let machine = Machine::read();
        let mut config =
            Config::check(&settings, &machine).map_err(|error| in_force.locate(error))?;
        config.open_ca_key(&settings)?;
        let mut warnings = warnings::of_settings(&unknown_variables, &in_force, &config);
        warnings.extend(warnings::of_sizes(&settings, &config, &machine));
        warnings.extend(overridden);
        warnings.extend(warnings::of_ca_key(&settings, &config));
        in_force.correct("job_size_max", i64::from(config.server.job_size_max));
        Ok(Self {
            config,
            warnings,
            description: in_force.describe(),
            has_default_dir: in_force.is_default("data_dir"),
            has_default_host: in_force.is_default("listen"),
        })
    }
}

/// The default data directory, if these settings need it. A member must be given its directory. A server on port 0 has
/// no lasting address, so nobody could find its jobs again.
fn default_dir_of(settings: &Settings) -> Result<Option<PathBuf>, ConfigError> {
    let is_decided = settings.data_dir.is_some() || settings.in_memory;
    if is_decided || settings.cluster.is_some() || settings.port == Some(0) {
        return Ok(None);
    }
    default_data_dir(&address(settings)?).map(Some)
}

/// The settings of a configuration file, with the defaults.
fn read_file_with_defaults(path: &Path) -> Result<Settings, ConfigError> {
    Ok(file::read(path)?.over(Layer::defaults(false)).settings())
}

/// The names of all variables of the environment that are settings.
pub fn setting_variables() -> impl Iterator<Item = String> {
    let names = settings::keys().flat_map(key::Key::names);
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
    let settings = read_file_with_defaults(&file)?;
    Ok(default_dir_of(&settings)?.or(settings.data_dir))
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
    Ok(match address(&read_file_with_defaults(file)?)? {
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
    let said = Layer::of_flags(&flags).over(of_variables).over(of_file);
    metrics_address(&said.settings()).map_err(|error| said.locate(error))
}
