//! Why a builder could not start a server.

use crate::error::ServerError;

/// Why [`ServerBuilder`](crate::ServerBuilder) could not start a server.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// The caller does not run in a single-threaded tokio runtime. Reads rely on the order of the server's tasks.
    #[error(
        "a server needs a single-threaded tokio runtime: use #[tokio::main(flavor = \
         \"current_thread\")], or run one on a separate thread"
    )]
    NeedsCurrentThreadRuntime,
    /// A number is out of its range.
    #[error("invalid {setting} {value}: expected {least} to {most}")]
    #[non_exhaustive]
    OutOfRange {
        /// Which setting.
        setting: &'static str,
        /// Its value.
        value: u128,
        /// The minimum.
        least: u64,
        /// The maximum.
        most: u64,
    },
    /// A value is malformed, or cannot be used here.
    #[error("invalid {setting} {value:?}: {why}")]
    #[non_exhaustive]
    Invalid {
        /// Which setting.
        setting: &'static str,
        /// Its value.
        value: String,
        /// What is wrong.
        why: String,
    },
    /// A setting cannot be used without another.
    #[error("{setting} needs {other}")]
    #[non_exhaustive]
    Needs {
        /// Which setting.
        setting: &'static str,
        /// What is missing.
        other: &'static str,
    },
    /// The settings are valid, but a port or the data directory cannot be opened.
    #[error(transparent)]
    Server(#[from] ServerError),
}
