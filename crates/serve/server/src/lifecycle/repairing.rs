//! Answers operators while a member repairs its data directory before its start.

use std::pin::Pin;

use tokio::sync::watch;

use beanpole_protocol::admin::{
    Administrator, ClusterStatus, PHASE_REPLAYING, Problem, Reply, Request,
};

const REPAIRING: &str = "this member has to repair its data files before it starts";

/// Has the member's current problems.
pub(super) struct Repairing(pub(super) watch::Receiver<Vec<Problem>>);

impl Administrator for Repairing {
    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
        let reply = match request {
            Request::Status => Reply::Status(ClusterStatus {
                phase: PHASE_REPLAYING.to_owned(),
                advice: Some(REPAIRING.to_owned()),
                ..ClusterStatus::default()
            }),
            Request::Problems => Reply::Problems { problems: self.0.borrow().clone() },
            _ => Reply::refused(format!("{REPAIRING}: use another member")),
        };
        Box::pin(async move { reply })
    }
}
