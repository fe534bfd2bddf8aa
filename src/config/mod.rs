//! The settings of a server, at the paths of 0.2.0.

#[cfg(test)]
mod tests;

pub use beanpole_config::{
    Address, ClusterConfig, ClusterSettings, Config, ConfigError, Loaded, LogFormat, NumberError,
    PORT_DEFAULT, PathError, Settings, TlsConfig, data_dir_of_server, metrics_of_server,
    path_parser, port_of, read_dialled, read_file, read_listened, read_path, setting_variables,
    shell_word,
};
