//! Asks the other members for what is not replicated, and answers their requests.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use super::state::Operator;
use beanpole_protocol::admin::{Reply, Request, ShareRequest};
use beanpole_queue::MemberId;
use beanpole_raft::Refusal;

/// How long another member may take. The console waits 3 s for the whole answer.
const SHARE_LIMIT: Duration = Duration::from_millis(1500);

/// The same for one that the leader cannot reach, or while this member has no quorum.
const DOUBTED_LIMIT: Duration = Duration::from_millis(300);

impl Operator {
    /// The reply of each other member, if it has sent one.
    pub(crate) async fn ask_others(&self, request: ShareRequest) -> Vec<(u64, Option<Reply>)> {
        let request = &Request::Share(request);
        let ask = |member| async move {
            let limit = if self.is_up(member) { SHARE_LIMIT } else { DOUBTED_LIMIT };
            (
                member,
                timeout(limit, self.member.ask_member(member, request, limit)).await.ok().flatten(),
            )
        };
        join_all(self.member.other_members().into_iter().map(ask)).await
    }

    /// Whether the leader hears another member, as far as this one can know.
    fn is_up(&self, member: u64) -> bool {
        let status = self.member.read(|queue, _| queue.member(MemberId(member)));
        self.server.may_answer() && status.is_some_and(|it| it.is_heard && !it.is_over)
    }

    pub(super) async fn share(&self, request: ShareRequest) -> Result<Reply, Refusal> {
        Ok(match request {
            ShareRequest::Finished { request, visible, periods } => {
                Reply::Finished(self.finished_in(request, visible, periods).await?)
            }
            ShareRequest::Series { span, marks } => {
                marks.into_iter().for_each(|mark| self.server.recorder.history.lock().mark(mark));
                Reply::Series(self.series(span))
            }
            ShareRequest::Clients { after } => Reply::Clients(self.own_clients(after)),
            ShareRequest::Agents => Reply::Agents(self.connected_agents()),
            ShareRequest::Findings => Reply::refused("only the cluster answers this request"),
        })
    }
}
