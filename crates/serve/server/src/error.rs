//! Why a server ends by itself.

use std::io;

use tokio::task::JoinError;

use super::listener::{BindError, PortsError};
use beanpole_raft::{Ended, OpenError, StartError};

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

impl From<Ended> for ServerError {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Log(reason) => Self::Failed(reason),
            Ended::Expelled(reason) => Self::Expelled(reason),
        }
    }
}

impl From<PortsError> for ServerError {
    fn from(error: PortsError) -> Self {
        match error {
            PortsError::Bind(error) => Self::Bind(error),
            PortsError::Directory(error) => Self::Start(OpenError::from(error).into()),
        }
    }
}

impl ServerError {
    /// The error when the operating system refuses `what`.
    pub fn cannot(what: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::System { what, source }
    }
}
