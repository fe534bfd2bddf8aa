//! The handle of a server that runs in the caller's tokio runtime.

use std::sync::Arc;

use tokio::task::JoinHandle;

use super::error::ServerError;
use super::lifecycle::{Control, Lifecycle, Stage};
use super::listener::Ports;
use super::options::Machine;
use super::settings::Settings;
use beanpole_metrics::Board;
use beanpole_protocol::admin::Administrator;
use beanpole_system::task;

/// A single server, or a member of a cluster. Start one with [`Self::builder`].
///
/// Dropping the handle stops it in the background.
pub struct Server {
    control: Arc<Control>,
    board: Arc<Board>,
    client_address: String,
    member_address: Option<String>,
    /// `None` when its result was taken.
    task: Option<JoinHandle<Result<(), ServerError>>>,
}

impl Server {
    pub(super) fn spawn(settings: Settings, machine: Machine, ports: Ports) -> Self {
        let control = Arc::new(Control::default());
        let board = Arc::new(Board::new(Arc::clone(&machine.clock)));
        let lifecycle = Lifecycle::new(settings, machine, Arc::clone(&control), Arc::clone(&board));
        Self {
            control,
            board,
            client_address: ports.plain.name().to_owned(),
            member_address: ports.members.as_ref().map(|port| port.local_addr().to_string()),
            task: Some(task::spawn(lifecycle.run(ports))),
        }
    }

    /// The plaintext address for clients: `IP:PORT` with the port that was actually bound, or `unix:PATH`.
    pub fn client_address(&self) -> &str {
        &self.client_address
    }

    /// The bound address for other members. `None` for a single server.
    pub fn member_address(&self) -> Option<&str> {
        self.member_address.as_deref()
    }

    /// Answers an operator's requests at every stage, also while the server waits to become a member.
    pub fn administrator(&self) -> Arc<dyn Administrator> {
        Arc::clone(&self.control) as _
    }

    /// Has the server's phase, and its metrics if [`posts_metrics`](crate::Settings::posts_metrics) is set.
    pub fn board(&self) -> Arc<Board> {
        Arc::clone(&self.board)
    }

    /// Completes when the server has opened its data directory, and votes. It never does if the start fails.
    pub fn running(&self) -> impl Future<Output = ()> + use<> {
        self.reached(Stage::Running)
    }

    /// Completes when the server first accepts clients. It never does if the start fails, unlike
    /// [`Self::until_ready`].
    pub fn ready(&self) -> impl Future<Output = ()> + use<> {
        self.reached(Stage::Ready)
    }

    /// Waits until the server first accepts clients. A member needs a quorum for that. Cancel-safe.
    ///
    /// # Errors
    ///
    /// The server has ended by itself. Only the first call of this or [`Self::failed`] gets the cause.
    pub async fn until_ready(&mut self) -> Result<(), ServerError> {
        self.until(Stage::Ready).await
    }

    /// Refuses all further puts. It has no effect while the server waits to become a member.
    pub fn drain(&self) {
        self.control.drain.notify_one();
    }

    /// Completes once, when the server has ended by itself. Cancel-safe.
    pub async fn failed(&mut self) -> ServerError {
        match self.ended().await {
            Err(error) => error,
            Ok(()) => std::future::pending().await,
        }
    }

    /// Hands over the leadership, answers all accepted commands, and stops. Commands stay unanswered if a client
    /// does not read its replies, or if there is no quorum.
    ///
    /// # Errors
    ///
    /// The server had ended by itself, and [`Self::failed`] has not reported that.
    pub async fn stop(mut self) -> Result<(), ServerError> {
        self.control.stop.notify_one();
        self.ended().await
    }

    pub(super) async fn until(&mut self, stage: Stage) -> Result<(), ServerError> {
        let reached = self.reached(stage);
        tokio::select! {
            biased;
            ended = self.ended() => ended.and(Err(ServerError::Stopped)),
            () = reached => Ok(()),
        }
    }

    fn reached(&self, stage: Stage) -> impl Future<Output = ()> + use<> {
        let control = Arc::clone(&self.control);
        async move { drop(control.stage.subscribe().wait_for(|now| *now >= stage).await) }
    }

    async fn ended(&mut self) -> Result<(), ServerError> {
        let Some(task) = &mut self.task else { return Ok(()) };
        let ended = task.await;
        self.task = None;
        ended.unwrap_or_else(|error| match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(cancelled) => Err(ServerError::Cancelled(cancelled)),
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.control.stop.notify_one();
    }
}
