//! Opens the client ports while this member is part of a quorum, and closes them while it is not.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::Either;
use tokio::task::JoinHandle;

use super::socket::{self, Bound};
use crate::context::ServerContext;
use crate::error::BindError;
use crate::options::TlsConfig;
use beanpole_raft::{LeaseState, SessionHost as _};
use beanpole_system::task;

/// The pause before another attempt to listen.
const RETRY: Duration = Duration::from_millis(100);

/// The maximum number of such retries.
const RETRIES_MAX: u32 = 50;

/// All client ports of a server.
pub(crate) struct Listeners {
    /// Whether clients are disconnected while there is no quorum.
    pub(crate) closes: bool,
    pub(crate) server: Arc<ServerContext>,
    pub(crate) ports: Vec<Port>,
}

/// A port for clients.
pub(crate) struct Port {
    bound: Bound,
    /// `None`: plaintext.
    tls: Option<TlsConfig>,
    accepting: Option<JoinHandle<()>>,
}

impl Port {
    /// A port that is not open yet.
    pub(super) fn new(bound: Bound, tls: Option<TlsConfig>) -> Self {
        Self { bound, tls, accepting: None }
    }

    /// The address, as a client would write it.
    pub(crate) fn name(&self) -> &str {
        &self.bound.name
    }

    /// The TCP port; `None` for a Unix socket.
    pub(crate) fn number(&self) -> Option<u16> {
        self.bound.port()
    }

    fn open(&mut self, server: &Arc<ServerContext>) -> Result<(), BindError> {
        if self.accepting.is_none() {
            let shared = Arc::clone(server);
            let accepting = match self.bound.postponed() {
                Some(path) => Either::Left(socket::run_later(path, shared)),
                None => Either::Right(socket::run(self.bound.listen()?, shared, self.tls.clone())),
            };
            self.accepting = Some(task::spawn(server.slices.confine(accepting)));
        }
        Ok(())
    }

    fn close(&mut self) {
        if self.bound.is_inherited {
            return;
        }
        if let Some(accepting) = self.accepting.take() {
            accepting.abort();
            if let Err(error) = self.bound.stop() {
                tracing::warn!(%error, "cannot stop listening");
            }
        }
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.accepting.iter().for_each(JoinHandle::abort);
    }
}

impl Drop for Listeners {
    /// The process may outlive the server, so clients are disconnected rather than left waiting.
    fn drop(&mut self) {
        self.server.close_all();
    }
}

impl Listeners {
    /// Starts accepting clients.
    pub(crate) fn open(&mut self) -> Result<(), BindError> {
        self.ports.iter_mut().try_for_each(|port| port.open(&self.server))?;
        self.server.turn_away(false);
        Ok(())
    }

    /// Stops accepting clients. Established connections stay open, and so does an inherited socket.
    pub(crate) fn close(&mut self) {
        self.ports.iter_mut().for_each(Port::close);
    }

    /// The addresses, as clients would write them.
    pub(crate) fn names(&self) -> String {
        let name = |port: &Port| match port.tls {
            Some(_) => format!("{} with TLS", port.name()),
            None => port.name().to_owned(),
        };
        self.ports.iter().map(name).collect::<Vec<_>>().join(" and ")
    }

    /// Reacts to a change of the lease. When it expires, the member closes its connections, so that clients fail over,
    /// and its ports, so that they do not reconnect here. A socket that could not listen again stays open, and its new
    /// connections are closed at once.
    pub(crate) async fn lease_changed(&mut self, lease_state: LeaseState) -> Result<(), BindError> {
        let closes = self.closes;
        match lease_state {
            LeaseState::Expired => {
                tracing::warn!(
                    target: "beanpole",
                    closes,
                    "this member has no quorum or cannot serve: client connections are closed or \
                     blocked until it recovers"
                );
                if closes {
                    self.server.turn_away(true);
                    self.server.close_all();
                    self.ports
                        .iter_mut()
                        .filter(|port| port.bound.can_stop())
                        .for_each(Port::close);
                }
            }
            LeaseState::Valid => {
                if self.ports.iter().any(|port| port.accepting.is_none()) {
                    tracing::info!(target: "beanpole", "quorum restored: accepting clients again");
                }
                self.open_again().await?;
                self.server.lease_changed();
            }
            LeaseState::Suspect => {}
        }
        Ok(())
    }

    /// Reopens the ports that are closed. Retries for a while, because another process may be listening there.
    async fn open_again(&mut self) -> Result<(), BindError> {
        for _ in 0..RETRIES_MAX {
            match self.open() {
                Ok(()) => return Ok(()),
                Err(error) => tracing::warn!(%error, "cannot bind the client address, retrying"),
            }
            tokio::time::sleep(RETRY).await;
        }
        self.open()
    }
}
