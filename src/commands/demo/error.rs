//! The errors of a demo.

use std::io;
use std::path::{Path, PathBuf};

use beanpole_admin::AskError;
use beanpole_config::ConfigError;

/// Why there is no demo.
#[derive(Debug, thiserror::Error)]
pub(super) enum DemoError {
    /// The directory cannot be used.
    #[error("cannot {action} {}", path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// On which file or directory.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// Another demo runs there.
    #[error("another demo is running in {}: stop it, or choose another --dir", .0.display())]
    InUse(PathBuf),
    /// The path cannot be written into a configuration file.
    #[error("{} is not UTF-8", .0.display())]
    NotUtf8(PathBuf),
    /// The next two port numbers do not exist.
    #[error("port {0} is too high: the demo needs three consecutive ports")]
    PortRange(u16),
    /// The port at which a member is known to the others is in use.
    #[error(
        "port {port} on 127.0.0.1 is unavailable: stop the process that uses it, or start another \
         demo with --dir"
    )]
    MemberPort {
        /// Which one.
        port: u16,
        /// What the system said.
        source: io::Error,
    },
    /// A port for clients is in use.
    #[error("port {port} on 127.0.0.1 is unavailable; choose other client ports with --port")]
    Port {
        /// Which one.
        port: u16,
        /// What the system said.
        source: io::Error,
    },
    /// A configuration file of an earlier demo cannot be read.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A member ended before there was a cluster.
    #[error("member {number} exited ({status}); last lines of {}:\n{tail}", log.display())]
    Ended {
        /// Its place, from 1.
        number: u64,
        /// How it ended.
        status: String,
        /// Its log.
        log: PathBuf,
        /// The last lines of it.
        tail: String,
    },
    /// A member takes too long.
    #[error("member {number} is still not {what}; see {}", log.display())]
    Slow {
        /// Its place, from 1.
        number: u64,
        /// What is waited for.
        what: &'static str,
        /// Its log.
        log: PathBuf,
    },
    /// A member refuses a request.
    #[error("cannot {what}: {reason}")]
    Refused {
        /// What it was asked.
        what: String,
        /// What it said.
        reason: String,
    },
    /// A member does not answer.
    #[error(transparent)]
    Ask(#[from] AskError),
}

pub(super) fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DemoError {
    let path = path.to_owned();
    move |source| DemoError::Io { action, path, source }
}
