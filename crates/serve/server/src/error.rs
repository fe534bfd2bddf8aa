//! Why a server ends by itself.

use std::io;
use std::path::PathBuf;

use tokio::task::JoinError;

use beanpole_raft::{Ended, OpenError, StartError};
use beanpole_wal::error::StorageError;

/// What fails if the admin socket cannot be opened.
pub(super) const OPEN_SOCKET: &str = "open admin.sock in the data directory";

/// Why the server could not start, or had to stop. None of these loses an acknowledged job.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// A port cannot be opened.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The queue cannot be opened.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The log stopped by itself: a restart may help.
    #[error("{0}")]
    Failed(String),
    /// The member was removed from its cluster, or its state differs from that of the others.
    #[error("{0}")]
    Expelled(String),
    /// The member has stopped to finish a repair, but the process cannot start again, for this reason.
    #[error("this member cannot restart for its repair: {0}")]
    Restart(String),
    /// The server had already ended. Only the first caller gets the cause.
    #[error("the server has stopped")]
    Stopped,
    /// The runtime has shut down while the server was running.
    #[error(transparent)]
    Cancelled(JoinError),
    /// The operating system has refused a call.
    #[error("cannot {what}: {source}")]
    System {
        /// What the call was for.
        what: &'static str,
        /// Its error.
        source: io::Error,
    },
}

/// An address cannot be bound.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The host name cannot be resolved.
    #[error("getaddrinfo(): {host}: {source}")]
    Resolve {
        /// The name.
        host: String,
        /// The resolver's error.
        source: io::Error,
    },
    /// The address is in use, or belongs to another machine.
    #[error("bind(): {address}: {source}")]
    Bind {
        /// The address.
        address: String,
        /// The kernel's error.
        source: io::Error,
    },
    /// The path of the Unix socket is taken by a file of another kind.
    #[error("{0} exists and is not a socket")]
    NotASocket(PathBuf),
    /// The service manager passed something other than a listening stream socket.
    #[error("inherited socket: {0}")]
    Inherited(io::Error),
}

impl From<Ended> for ServerError {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Log(reason) => Self::Failed(reason),
            Ended::Expelled(reason) => Self::Expelled(reason),
        }
    }
}

impl From<StorageError> for ServerError {
    fn from(error: StorageError) -> Self {
        Self::Start(OpenError::from(error).into())
    }
}

impl ServerError {
    /// The error when the operating system refuses `what`.
    pub fn cannot(what: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::System { what, source }
    }
}
