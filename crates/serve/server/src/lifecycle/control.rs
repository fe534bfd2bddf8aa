//! The state that a running server shares with its handle: stop and drain requests, and the progress of the start.

use std::pin::Pin;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use beanpole_protocol::admin::{Administrator, ClusterStatus, PHASE_REPLAYING, Reply, Request};

/// The progress of the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Inspecting or opening the data directory.
    #[default]
    Starting,
    /// Waiting to become a member, and then opening the data directory. Only a new member has this stage.
    Joining,
    /// Taking part in Raft, and answering all admin requests.
    Running,
    /// Accepting clients.
    Ready,
}

#[derive(Default)]
pub(crate) struct Control {
    pub(crate) stage: watch::Sender<Stage>,
    pub(crate) stop: Notify,
    pub(crate) drain: Notify,
    /// Answers admin requests at the current stage.
    administrator: Mutex<Option<Arc<dyn Administrator>>>,
}

impl Control {
    /// Completes when the server is told to stop. Calls `drain` when it is told to drain. Cancel-safe.
    pub(super) async fn stopped(&self, drain: impl Fn()) {
        loop {
            tokio::select! {
                () = self.stop.notified() => return,
                () = self.drain.notified() => drain(),
            }
        }
    }

    pub(super) fn answer_with(&self, administrator: Option<Arc<dyn Administrator>>) {
        *self.administrator.lock() = administrator;
    }
}

impl Administrator for Control {
    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
        let administrator = self.administrator.lock().clone();
        Box::pin(async move {
            match (administrator, request) {
                (Some(administrator), request) => administrator.execute(request).await,
                (None, Request::Status) if *self.stage.borrow() < Stage::Running => {
                    let phase = PHASE_REPLAYING.to_owned();
                    Reply::Status(ClusterStatus { phase, ..ClusterStatus::default() })
                }
                (None, _) => Reply::refused("the server is starting or has stopped"),
            }
        })
    }
}
