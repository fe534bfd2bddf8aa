//! Carries out a revocation, and finds out which members do not have it yet.

use std::time::Duration;

use super::credentials::{nothing_to_revoke, revocation};
use super::requests::is_declared_name;
use crate::operator::state::Operator;
use beanpole_protocol::admin::{AccessReply, AccessRequest, Contact, Reply, Request};
use beanpole_raft::Refusal;

/// How often the leader is asked whether the reachable members have a revocation, and the pause in between.
const LOOKS_MAX: u32 = 40;
const LOOK_PAUSE: Duration = Duration::from_millis(50);

impl Operator {
    /// Answers with a report, or a refusal.
    pub(in crate::operator) async fn revoke(
        &self,
        name: &str,
        all: bool,
    ) -> Result<Reply, Refusal> {
        // An earlier attempt that is only in this member's log can still be undone.
        self.member.require_current().await?;
        let book = self.credentials();
        let Some(mut report) = revocation(&book, (name, all), self.wall_seconds()) else {
            return Ok(Reply::refused(match self.names().is_some_and(|it| it.is_in_file(name)) {
                true if is_declared_name(name) => {
                    format!(
                        "{name} is declared: remove its table from the declaration on every member"
                    )
                }
                true => format!("{name} is in the tokens file: remove its line on every member"),
                false => nothing_to_revoke(&book, name),
            }));
        };
        report.open.retain(|it| self.outdated_fleet(it, &book.entries[it]).is_none());
        let request = AccessRequest::Retire { name: name.to_owned(), all };
        if let Err(refused) = self.at_leader(&request).await? {
            return Ok(refused);
        }
        report.members_behind = self.members_behind().await;
        Ok(Reply::Access(AccessReply::Revoked(report)))
    }

    /// The members whose logs lack something that the leader has now. It waits a moment for those that are reachable.
    async fn members_behind(&self) -> Vec<u64> {
        let (mut needed, mut behind) = (None, Vec::new());
        for _ in 0..LOOKS_MAX {
            let Reply::Status(status) = self.member.administer(Request::Status).await else {
                break;
            };
            // A quorum has the revocation, so the most advanced member does.
            needed = needed.or(status.members.iter().filter_map(|it| it.matched).max());
            behind = status.members;
            behind.retain(|it| {
                status.leader != Some(it.id) && (needed.is_none() || it.matched < needed)
            });
            if behind.iter().all(|it| matches!(it.contact, Contact::Silent | Contact::Dead)) {
                break;
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
        behind.iter().map(|it| it.id).collect()
    }
}
