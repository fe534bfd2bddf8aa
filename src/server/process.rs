//! The errors and signals of the server process.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::SignalKind;

use super::restart::Reexec;
use crate::reload;
use crate::signals::{Signals, stop_signals};
use beanpole_config::{AddedSettings, Config};
use beanpole_declared::Peers;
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

/// What the process of a declared member has before its server starts.
pub(crate) struct Declared {
    pub(crate) peers: Arc<Peers>,
    /// From [`stop_signals`]. They may have arrived already.
    pub(crate) stop: Signals,
    /// The longest delay of a stop, and the part of it in which a new peer list may remove the member.
    pub(crate) stop_wait: Duration,
    pub(crate) leave_wait: Duration,
}

/// The signals that the server handles. Rust ignores SIGPIPE by itself.
pub(super) struct ServerSignals {
    stop: Signals,
    drain: Signals,
    /// With the two times of [`Declared`].
    delay: Option<(Arc<Peers>, Duration, Duration)>,
}

impl ServerSignals {
    /// Also lets SIGHUP read certificates and tokens again.
    pub(super) fn new(
        config: &Config,
        added: &AddedSettings,
        declared: Option<Declared>,
    ) -> io::Result<Self> {
        reload::start(config.tls.as_ref().map(|config| &config.tls), config.names.as_ref(), added)?;
        // Under `ulimit -f`, a write then fails with an error that names its file, instead of killing the process.
        Signals::new(&[SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw())])?;
        let (stop, delay) = match declared {
            Some(it) => (
                it.stop,
                (!it.stop_wait.is_zero()).then_some((it.peers, it.stop_wait, it.leave_wait)),
            ),
            None => (stop_signals()?, None),
        };
        Ok(Self { stop, drain: Signals::new(&[SignalKind::user_defined1()])?, delay })
    }

    /// Passes signals on to `server`, until it has stopped or failed. A second one ends the delay of a stop.
    pub(super) async fn control(
        mut self,
        mut server: Server,
        restart: Option<&Reexec>,
    ) -> Result<(), ServerError> {
        loop {
            tokio::select! {
                error = server.failed() => return Err(error),
                () = self.stop.next() => break,
                () = self.drain.next() => {
                    restart.inspect(|it| it.forbid("it is draining, and would accept puts again"));
                    server.drain();
                }
            }
        }
        restart.inspect(|it| it.forbid("it is stopping"));
        if let Some((peers, limit, leave_wait)) = &self.delay {
            let administrator = server.administrator();
            tokio::select! {
                error = server.failed() => return Err(error),
                () = self.stop.next() => {}
                () = peers.until_dispensable(&*administrator, *leave_wait) => {}
                () = tokio::time::sleep(*limit) => {
                    tracing::warn!(target: "beanpole", "--stop-wait is over: stopping, although the quorum may be lost");
                }
            }
        }
        server.stop().await
    }
}
