//! Settings that are not fields of [`Settings`](super::Settings) or [`Config`](super::Config), because programs
//! that construct those must keep compiling.

use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};

use super::issuing::Issuing;
use super::path::path_parser;

/// The keys of [`Extras`].
pub(super) const EXTRA_KEYS: [&str; 3] = ["stats_format", "tls_ca_key", "tls_certificate_life"];

/// Settings added since 0.2.0, from one source or from all of them.
#[derive(Clone, Debug, Default, Args, Deserialize, Serialize)]
pub struct Extras {
    /// Format statistics like this beanstalkd version (default 1.13); 1.12 does not quote names
    #[arg(long, value_name = "VERSION")]
    pub stats_format: Option<StatsFormat>,

    /// The private key of --tls-ca, with which a member renews its certificate and invites other hosts
    #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = "Security")]
    pub tls_ca_key: Option<PathBuf>,

    /// The lifetime of certificates issued with that key (default 90d, at least 1m)
    #[arg(long, value_name = "DURATION", help_heading = "Security")]
    pub tls_certificate_life: Option<String>,

    /// Follows from the two settings above, once they are checked.
    #[arg(skip)]
    #[serde(skip)]
    pub issuing: Option<Arc<Issuing>>,
}

/// The version of beanstalkd whose YAML the `stats` commands reproduce.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize, Serialize)]
pub enum StatsFormat {
    /// Tube and host names are not quoted.
    #[value(name = "1.12")]
    #[serde(rename = "1.12")]
    Unquoted,
    /// They are quoted.
    #[default]
    #[value(name = "1.13")]
    #[serde(rename = "1.13")]
    Quoted,
}
