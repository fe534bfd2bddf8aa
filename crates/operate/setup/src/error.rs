//! Why a host cannot be set up.

use std::io;
use std::path::{Path, PathBuf};

use beanpole_admin::AskError;
use beanpole_protocol::admin::{RefusalKind, Reply};
use beanpole_tls::{FileError, IssueError};

/// Why a host cannot be set up. The command can be repeated after each.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// What was given cannot be used.
    #[error("{0}")]
    Invalid(String),
    /// The cluster, or the state of this host, does not allow it.
    #[error("{0}")]
    Refused(String),
    /// This host has used its join token before, and the token that it got was revoked.
    #[error("{0}")]
    HostRevoked(String),
    /// A running member has the address with which this host would join.
    #[error("{0}")]
    AddressInUse(String),
    /// The server that has just been started does not come up.
    #[error("cannot reach the server of {}: it is not ready after a minute: see {log}", dir.display())]
    NotReady {
        /// Its data directory.
        dir: PathBuf,
        /// Where its log is.
        log: &'static str,
    },
    /// No member answers.
    #[error(transparent)]
    Unanswered(#[from] AskError),
    /// A file cannot be read or written.
    #[error("cannot {what} {}: {source}", path.display())]
    File {
        /// What was tried.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// A certificate or key file is invalid.
    #[error(transparent)]
    Tls(#[from] FileError),
    /// A certificate cannot be made.
    #[error(transparent)]
    Issue(#[from] IssueError),
}

impl SetupError {
    /// The error for a reply that is not the expected one.
    pub fn of_reply(reply: Reply) -> Self {
        match reply {
            Reply::Refused { reason, kind: RefusalKind::HostRevoked, .. } => {
                Self::HostRevoked(reason)
            }
            Reply::Refused { reason, .. } => Self::Refused(reason),
            _ => Self::Refused("unexpected response from the member".to_owned()),
        }
    }
}

pub(crate) fn cannot(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SetupError {
    move |source| SetupError::File { what, path: path.to_owned(), source }
}
