//! What an operator may ask of a running server. The member answers most of it; this is what only the server knows.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::hub::Hub;
use beanpole_protocol::admin::{Administrator, RefusedPuts, Reply, Request};
use beanpole_raft::Administration;

/// Answers the requests at the admin socket.
pub(super) struct Operator {
    pub(super) hub: Arc<Hub>,
    pub(super) member: Administration,
}

impl Administrator for Operator {
    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
        let reply = match request {
            Request::Refusals => self.refusals(),
            Request::BackedUp { at_ms } => {
                self.hub.local().backed_up_at_ms.fetch_max(at_ms, Ordering::Relaxed);
                Reply::Done { text: "noted".to_owned() }
            }
            Request::Put(put) if put.body.0.len() as u64 > u64::from(self.hub.job_size_max()) => {
                Reply::refused(format!(
                    "the body is longer than {} bytes (-z)",
                    self.hub.job_size_max()
                ))
            }
            other => return self.member.execute(other),
        };
        Box::pin(std::future::ready(reply))
    }
}

impl Operator {
    fn refusals(&self) -> Reply {
        let now = self.hub.facts.uptime();
        let spells = self.hub.admission().spells();
        let puts = spells.map(|(reason, spell)| RefusedPuts {
            reason: reason.to_owned(),
            count: spell.count,
            seconds: now.saturating_sub(spell.began).as_secs(),
        });
        Reply::Refusals { puts: puts.collect(), recent: self.hub.local().refusals.recent() }
    }
}
