//! The errors and signals of the server process.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::SignalKind;

use super::restart::Reexec;
use crate::reload;
use crate::signals::{Signals, stop_signals};
use beanpole_config::Config;
use beanpole_declared::Peers;
use beanpole_server::{BindError, BuildError, Server, ServerError};

/// Why the server could not start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RunError {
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
    /// The server refuses a setting that the configuration has accepted.
    #[error(transparent)]
    Refused(BuildError),
    /// The server has failed, or a port or a system call of its process.
    #[error(transparent)]
    Server(#[from] ServerError),
}

impl From<BuildError> for RunError {
    fn from(error: BuildError) -> Self {
        match error {
            BuildError::Server(error) => Self::Server(error),
            refused => Self::Refused(refused),
        }
    }
}

impl From<BindError> for RunError {
    fn from(error: BindError) -> Self {
        Self::Server(error.into())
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
    pub(super) fn new(config: &Config, declared: Option<Declared>) -> io::Result<Self> {
        reload::start(config.server.tls.as_ref().map(|it| &it.tls), Some(config))?;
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
        restart: &Reexec,
    ) -> Result<(), ServerError> {
        loop {
            tokio::select! {
                error = server.failed() => return Err(error),
                () = self.stop.next() => break,
                () = self.drain.next() => {
                    restart.forbid("it is draining, and would accept puts again");
                    server.drain();
                }
            }
        }
        restart.forbid("it is stopping");
        if let Some((peers, limit, leave_wait)) = &self.delay {
            let administrator = server.administrator();
            tokio::select! {
                error = server.failed() => return Err(error),
                () = self.stop.next() => {}
                () = peers.until_dispensable(&*administrator, *leave_wait) => {}
                () = tokio::time::sleep(*limit) => {
                    tracing::warn!(target: "beanpole", "--stop-wait is over: stopping, although the quorum may be lost, or an agent left without a member");
                }
            }
        }
        server.stop().await
    }
}
