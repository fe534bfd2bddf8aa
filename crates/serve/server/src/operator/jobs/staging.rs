//! Answers the requests of `move` and `import --to`. The queue decides what a step does.

use crate::operator::state::Operator;
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{
    RAISED_ID_MAX, Reply, Request, STAGING_ITEMS_MAX, StagingReply, StagingRequest,
};
use beanpole_queue::{JobId, OperatorAction, TransferStep};
use beanpole_raft::Refusal;

impl Operator {
    pub(in crate::operator) async fn staging(
        &self,
        request: StagingRequest,
    ) -> Result<Reply, Refusal> {
        // A command acts on these answers, so none may be stale. The leader sees to that for a step.
        if !matches!(request, StagingRequest::Step { .. } | StagingRequest::RaiseIds { .. }) {
            self.member.require_current().await?;
        }
        Ok(Reply::Staging(match request {
            StagingRequest::List => StagingReply::List {
                transfers: self.member.read(|queue, now| queue.transfers(now)),
            },
            StagingRequest::Jobs { transfer, from } => StagingReply::Jobs {
                jobs: self.member.read(|queue, now| queue.staged_jobs(&transfer, from, now)),
            },
            StagingRequest::Related { sample } => StagingReply::Related {
                transfers: self.member.read(|queue, _| queue.related_transfers(&sample)),
            },
            StagingRequest::Imports => StagingReply::Imports {
                samples: self.member.read(|queue, _| queue.import_samples()),
            },
            StagingRequest::Uncovered { mut tubes } => {
                tubes.truncate(STAGING_ITEMS_MAX);
                tubes.retain(|tube| {
                    let known =
                        self.server.authenticator.as_ref().zip(TubeName::new(tube.as_bytes()).ok());
                    known.is_some_and(|(it, tube)| !it.names.has_worker_for(&tube))
                });
                StagingReply::Uncovered { tubes }
            }
            step => return self.member.ask_leader(&Request::Staging(step), true).await,
        }))
    }

    /// On the leader, commits a step unless it is a repetition or fenced.
    pub(in crate::operator) async fn take_step(
        &self,
        request: &StagingRequest,
    ) -> Result<Reply, Refusal> {
        if let StagingRequest::RaiseIds { next } = *request {
            let action = OperatorAction::RaiseIds { next: JobId(next.min(RAISED_ID_MAX)) };
            self.member.operate(None, action, None).await?;
            return Ok(Reply::Staging(StagingReply::Raised));
        }
        let step = TransferStep::new(request, self.server.job_size_max().into())
            .map_err(|why| Refusal::Request(format!("invalid request: {why}")))?;
        let answer = || self.member.read(|queue, _| queue.answer_step(&step));
        if answer().is_some() {
            // A new or deposed leader may not have applied the previous step.
            self.member.require_applied().await?;
        }
        if answer().is_none() {
            let bodies = self.member.read(|queue, _| queue.bodies_of_step(&step));
            if !bodies.is_empty() {
                self.require_room(&bodies).await?;
            }
            self.member
                .operate(None, OperatorAction::Transfer(Box::new(step.clone())), None)
                .await?;
        }
        // An applied opening has no answer if another command has opened the transfer since.
        Ok(Reply::Staging(answer().unwrap_or(StagingReply::Fenced)))
    }
}
