//! Settings that are not fields of [`Settings`](super::Settings) or [`Config`](super::Config), because programs
//! that construct those must keep compiling.

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};

/// The keys of [`Extras`].
pub(super) const EXTRA_KEYS: [&str; 1] = ["stats_format"];

/// Settings added since 0.2.0, from one source or from all of them.
#[derive(Clone, Debug, Default, Args, Deserialize, Serialize)]
pub(crate) struct Extras {
    /// Format statistics like this beanstalkd version (default 1.13); 1.12 does not quote names
    #[arg(long, value_name = "VERSION")]
    pub stats_format: Option<StatsFormat>,
}

/// The version of beanstalkd whose YAML the `stats` commands reproduce.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize, Serialize)]
pub(crate) enum StatsFormat {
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
