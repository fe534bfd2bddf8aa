//! Checks the table `[cluster]`: addresses, the secret, times.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use super::error::ConfigError;
use super::settings::ClusterSettings;
use super::word::shell_word;
use beanpole_link::{Secret, SecretError};
use beanpole_raft::Timing;
use beanpole_server::ClusterConfig;
use beanpole_server::address::{port_of, read_dialled};
use beanpole_server::limits::{self, TIME_MS, TooShort};
use beanpole_system::disk::read_small_file;
use beanpole_tls::KeyFiles;

const EMPTIED: &str = "the data directory has no credentials. If it is mounted and the cluster is running, get a token \
                       with `beanpole cluster invite`, and run `beanpole join TOKEN --address HOST --replace ID` here. \
                       If the cluster is lost, run `beanpole restore --from BACKUP --address HOST --recovery-key KEY`";

/// The largest file with a secret, bytes.
const SECRET_FILE_BYTES_MAX: u64 = 4096;

/// Permissions that a file with a secret must not have.
const OF_OTHERS: u32 = 0o077;

/// The same for a file of root. Kubernetes hands a secret to the server's group.
const OF_OTHERS_THAN_GROUP: u32 = 0o037;

/// Checks the settings, and reads the secret. The defaults must be merged into them.
pub(super) fn check(settings: &ClusterSettings) -> Result<ClusterConfig, ConfigError> {
    let listen = needed("cluster.listen", settings.listen.clone())?;
    port_of(&listen).map_err(|why| ConfigError::address("cluster.listen", &listen, why))?;
    for (key, address) in [
        ("cluster.address", &settings.address),
        ("cluster.client_address", &settings.client_address),
    ] {
        let Some(address) = address else { continue };
        read_dialled(address).map_err(|why| ConfigError::address(key, address, why))?;
    }
    if settings.address.is_none() && limits::is_wildcard(&listen) {
        let why = "it is a wildcard: set cluster.address to the address that other members \
                       connect to";
        return Err(ConfigError::address("cluster.listen", &listen, why));
    }
    let (secret, _) = read_secret(&needed("cluster.secret_file", settings.secret_file.clone())?)?;
    let secret = match &settings.old_secret_file {
        Some(path) => secret.after(&read_secret(path)?.0),
        None => secret,
    };
    let timing = timing(settings)?;
    Ok(ClusterConfig {
        listen,
        address: settings.address.clone(),
        client_address: settings.client_address.clone(),
        secret,
        timing,
        close_without_majority: settings.close_without_majority.unwrap_or_default(),
    })
}

/// Whether the secret has bytes that an editor may change: a byte-order mark, non-ASCII letters, line ends.
pub(super) fn is_secret_fragile(settings: &ClusterSettings) -> bool {
    settings.secret_file.as_deref().is_some_and(|path| matches!(read_secret(path), Ok((_, true))))
}

pub(super) fn timing(settings: &ClusterSettings) -> Result<Timing, ConfigError> {
    let timing = Timing {
        heartbeat: time("cluster.heartbeat_ms", settings.heartbeat_ms)?,
        election_min: time("cluster.election_min_ms", settings.election_min_ms)?,
        election_max: time("cluster.election_max_ms", settings.election_max_ms)?,
        dead_after: time("cluster.dead_after_ms", settings.dead_after_ms)?,
        lease: time("cluster.lease_ms", settings.lease_ms)?,
        silent_after: time("cluster.silent_after_ms", settings.silent_after_ms)?,
        silent_release: settings.silent_release.unwrap_or_default(),
    };
    // A healthy cluster would have elections.
    if let Some(TooShort { key, value, of, least, .. }) = limits::too_short(&timing) {
        let (value_ms, least_ms) = (value.as_millis(), least.as_millis());
        return Err(ConfigError::TooShort { key, value_ms, of, least_ms });
    }
    // Jobs would become ready again while a silent member may still serve the clients that hold them.
    if limits::releases_too_early(&timing) {
        return Err(ConfigError::SilentRelease(timing));
    }
    Ok(timing)
}

fn needed<T>(key: &'static str, value: Option<T>) -> Result<T, ConfigError> {
    value.ok_or(ConfigError::Missing { key })
}

fn time(key: &'static str, millis: Option<u64>) -> Result<Duration, ConfigError> {
    let millis = needed(key, millis)?;
    if !TIME_MS.contains(&millis) {
        return Err(ConfigError::Time { key, value_ms: millis });
    }
    Ok(Duration::from_millis(millis))
}

/// Reads the secret. Also returns whether an editor may change its bytes.
fn read_secret(path: &Path) -> Result<(Secret, bool), ConfigError> {
    let refused = |why: String| ConfigError::Secret { path: path.to_owned(), why };
    let is_emptied =
        path.parent().is_some_and(|it| it.ends_with(KeyFiles::DIRECTORY) && !it.exists());
    let file =
        read_small_file(path, SECRET_FILE_BYTES_MAX).map_err(|error| match error.kind() {
            ErrorKind::NotFound if is_emptied => refused(EMPTIED.to_owned()),
            _ => refused(format!("it cannot be read: {error}")),
        })?;
    let forbidden = if file.owner == 0 { OF_OTHERS_THAN_GROUP } else { OF_OTHERS };
    if file.mode & forbidden != 0 {
        let mode = file.mode;
        return Err(refused(format!(
            "other users can access it (mode {mode:03o}): run `chmod 600 {}`",
            shell_word(path)
        )));
    }
    let secret = Secret::new(&file.bytes).map_err(|SecretError { found, min }| {
        refused(format!("it has {found} bytes, at least {min} are required"))
    })?;
    let is_plain = |byte: &u8| byte.is_ascii_graphic() || *byte == b' ';
    Ok((secret, !file.bytes.trim_ascii().iter().all(is_plain)))
}
