//! Checks the settings of a member whose listeners and credentials have yet to be generated.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::checked::{Config, HAS_DEFAULT};
use super::error::ConfigError;
use super::issuing;
use super::layer::{Layer, variable};
use super::member_flags::MemberFlags;
use super::{cluster, file};
use beanpole_raft::SyncPolicy;
use beanpole_system::memory::Machine;
use beanpole_tls::FileError;

/// Checks the settings that a new member would get from `flags` and its configuration `file`, which need not exist.
/// Returns the lifetime of certificates in seconds, by the file or by default.
///
/// # Errors
///
/// As [`Loaded::read`](crate::Loaded::read).
pub fn check_new_member(file: &Path, flags: &MemberFlags) -> Result<u32, ConfigError> {
    let of_file = file.exists().then(|| file::read(file)).transpose()?.unwrap_or_default();
    as_single_server(flags.over(&of_file))?;
    certificate_life(of_file, file.display())
}

/// Like [`check_new_member`], for a declared member, which has variables instead of a file. Also returns its settings,
/// without those that are generated.
///
/// # Errors
///
/// As [`check_new_member`].
pub fn check_declared_member(
    flags: &MemberFlags,
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> Result<(u32, Config), ConfigError> {
    let given = flags.over(&Layer::default()).over(Layer::of_variables(variables)?.0);
    let config = as_single_server(given.clone())?;
    if config.server.sync != SyncPolicy::Always {
        return Err(ConfigError::WeakSyncInCluster);
    }
    let settings = given.clone().over(Layer::defaults(true)).settings();
    settings
        .cluster
        .as_ref()
        .map(cluster::timing)
        .transpose()
        .map_err(|error| given.locate(error))?;
    // The CA, which the contents must fit, may not exist yet.
    if let Some(path) = settings.tls_crl
        && let Err(error) = path.metadata()
    {
        return Err(FileError { path, why: error.to_string() }.into());
    }
    Ok((certificate_life(given, variable("tls_certificate_life"))?, config))
}

/// Checks all settings but those of TLS and of the table `[cluster]`.
fn as_single_server(given: Layer) -> Result<Config, ConfigError> {
    issuing::extra_hosts(given.settings().tls_names.as_deref())?;
    let in_force = given.only(|key| !key.starts_with("tls_")).over(Layer::defaults(false));
    let mut settings = in_force.settings();
    // The command sets both.
    settings.data_dir = Some(PathBuf::new());
    settings.metrics.get_or_insert_with(|| "0".to_owned());
    Config::check(&settings, &Machine::read()).map_err(|error| in_force.locate(error))
}

fn certificate_life(given: Layer, place: impl ToString) -> Result<u32, ConfigError> {
    let life = given.over(Layer::defaults(false)).settings().tls_certificate_life;
    issuing::life_seconds(&life.expect(HAS_DEFAULT), place)
}
