//! The errors and signals of the server process.

use std::io;

use tokio::signal::unix::SignalKind;

use crate::reload;
use crate::signals::Signals;
use beanpole_config::{AddedSettings, Config};
use beanpole_raft::StartError;
use beanpole_server::{BindError, BuildError, Server, ServerError};

/// Why the server could not start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// No such user.
    #[error("unknown user {0}")]
    NoSuchUser(String),
    /// The process cannot become this user.
    #[error("cannot become user {user}: {source}")]
    Become {
        /// The user's name.
        user: String,
        /// What the kernel said.
        source: nix::Error,
    },
    /// An address cannot be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The queue cannot be opened.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The log stopped by itself.
    #[error("{0}")]
    Failed(String),
    /// The member was removed from its cluster, or its state differs from that of the others.
    #[error("{0}")]
    Expelled(String),
    /// The operating system has refused a call.
    #[error("cannot {what}: {source}")]
    System {
        /// What the call was for.
        what: &'static str,
        /// What it said.
        source: io::Error,
    },
}

impl From<ServerError> for RunError {
    fn from(error: ServerError) -> Self {
        match error {
            ServerError::Bind(error) => Self::Bind(error),
            ServerError::Start(error) => Self::Start(error),
            ServerError::Failed(reason) => Self::Failed(reason),
            ServerError::Expelled(reason) => Self::Expelled(reason),
            ServerError::System { what, source } => Self::System { what, source },
        }
    }
}

impl RunError {
    /// Only a [`Config`] that was not loaded can have invalid settings, and this enum cannot get a variant for them.
    pub(super) fn of_builder(error: BuildError) -> Self {
        match error {
            BuildError::Server(error) => error.into(),
            invalid => Self::Failed(invalid.to_string()),
        }
    }

    /// The error when the operating system refuses `what`.
    pub(super) fn cannot(what: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::System { what, source }
    }
}

/// The signals that the server handles. Rust ignores SIGPIPE by itself.
pub(super) struct ServerSignals {
    stop: Signals,
    drain: Signals,
}

impl ServerSignals {
    /// Also lets SIGHUP read certificates and tokens again.
    pub(super) fn new(config: &Config, added: &AddedSettings) -> io::Result<Self> {
        reload::start(config.tls.as_ref().map(|config| &config.tls), config.names.as_ref(), added)?;
        let stop = Signals::new(&[SignalKind::terminate(), SignalKind::interrupt()])?;
        Ok(Self { stop, drain: Signals::new(&[SignalKind::user_defined1()])? })
    }

    /// Passes signals on to `server`, until it has stopped or failed.
    pub(super) async fn control(mut self, mut server: Server) -> Result<(), ServerError> {
        loop {
            tokio::select! {
                error = server.failed() => return Err(error),
                () = self.stop.next() => return server.stop().await,
                () = self.drain.next() => server.drain(),
            }
        }
    }
}
