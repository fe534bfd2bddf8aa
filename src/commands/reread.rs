//! Reads the settings of a running server again, to find out whether its next start would accept them.

use std::path::PathBuf;
use std::sync::Arc;

use super::preflight;
use beanpole_config::{Config, Loaded, Settings, read_declaration};
use beanpole_server::SettingsCheck;

#[derive(Debug)]
struct Reread {
    file: Option<PathBuf>,
    flags: Settings,
    data_dir: Option<PathBuf>,
}

/// The declaration at this path. A declared member writes its configuration file at each start.
#[derive(Debug)]
pub(super) struct RereadDeclaration(pub(super) PathBuf);

/// Has the server check the `file` and the `flags` from which `config` was read, for as long as it runs.
pub(super) fn watch(config: &mut Config, file: Option<&PathBuf>, flags: &Settings) {
    // A pipe can be read only once.
    if file.is_none_or(|path| path.is_file()) {
        let (flags, data_dir) = (flags.clone(), config.server.data_dir.clone());
        config.server.settings_check =
            Some(Arc::new(Reread { file: file.cloned(), flags, data_dir }));
    }
}

impl SettingsCheck for RereadDeclaration {
    fn obstacle(&self) -> Option<String> {
        read_declaration(&self.0, &[]).err()
    }
}

impl SettingsCheck for Reread {
    fn obstacle(&self) -> Option<String> {
        match Loaded::read(self.file.as_deref(), &self.flags, std::env::vars_os()) {
            Err(error) => Some(error.to_string()),
            // An emptied file is valid too.
            Ok(loaded)
                if self.data_dir.is_some() && loaded.config.server.data_dir != self.data_dir =>
            {
                Some("its settings no longer name the data directory that has its jobs".to_owned())
            }
            Ok(Loaded { config, .. }) => {
                let member_listen = config.server.cluster.as_ref().map(|it| &it.listen);
                preflight::obstacles(&config, member_listen).into_iter().next()
            }
        }
    }
}
