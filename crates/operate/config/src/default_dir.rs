//! The data directory of a server that is given none.
//!
//! It is in the user's state directory, also for root, so that a server which is started by hand never opens a unit's data.

use std::path::PathBuf;

use super::error::ConfigError;
use beanpole_server::Address;
use beanpole_server::limits::PORT_DEFAULT;
use beanpole_setup::state_dir;
use beanpole_system::disk::{Disk, RealDisk};

/// Has a directory for each address.
const SERVERS: &str = "servers";

/// The default data directory of the server at this address.
///
/// # Errors
///
/// [`ConfigError::NoHome`].
pub fn default_data_dir(listen: &Address) -> Result<PathBuf, ConfigError> {
    let name = match listen {
        Address::Tcp { port, .. } => port.to_string(),
        // The path itself would make that of the admin socket too long.
        Address::Unix(path) => {
            let dir = path.with_file_name(".").canonicalize().unwrap_or_default();
            let path = dir.join(path.file_name().unwrap_or_default());
            format!("unix-{:08x}", crc32fast::hash(path.as_os_str().as_encoded_bytes()))
        }
    };
    Ok(state_dir(SERVERS).ok_or(ConfigError::NoHome)?.join(name))
}

/// The default data directories that this user has, beginning with that of the default port.
pub fn default_data_dirs() -> Vec<PathBuf> {
    let Some(servers) = state_dir(SERVERS) else { return Vec::new() };
    let mut names = RealDisk.list(&servers).unwrap_or_default();
    names.sort_by_key(|name| *name != PORT_DEFAULT.to_string());
    names.iter().map(|name| servers.join(name)).collect()
}
