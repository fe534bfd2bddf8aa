//! Carries out a change of permissions, and finds the workers that it disconnects.

use std::collections::BTreeMap;

use super::credentials::{LISTED_MAX, add_consequences, permissions_report, revocation, rights_of};
use super::requests::is_declared_name;
use crate::access::Right;
use crate::operator::state::Operator;
use beanpole_protocol::admin::{AccessReply, AccessRequest, PermissionsReport, Reply};
use beanpole_queue::{CredentialsChange, Queue};
use beanpole_raft::Refusal;

/// The most sessions that are read without a pause.
const SLICE: usize = 256;

impl Operator {
    /// Answers with a report, or a refusal.
    pub(in crate::operator) async fn set_permissions(
        &self,
        name: &str,
        is_dry_run: bool,
        request: &AccessRequest,
    ) -> Result<Reply, Refusal> {
        if self.names().is_some_and(|it| it.is_in_file(name)) {
            return Ok(Reply::refused(match is_declared_name(name) {
                true => format!(
                    "{name} is declared: change its `allow` in the declaration on every member"
                ),
                false => format!("{name} is in the tokens file: change its line on every member"),
            }));
        }
        self.member.require_current().await?;
        let book = self.credentials();
        let (change, allow) = self.decide(&book, request)?;
        let mut report = permissions_report(&book, &change, (name, allow));
        let is_group = matches!(request, AccessRequest::SetPermissions { all: true, .. })
            || !book.entries.contains_key(name);
        if let Some(revocation) = revocation(&book, (name, is_group), self.wall_seconds()) {
            add_consequences(&mut report, &book, &change, revocation);
        }
        if !report.lost.is_empty() {
            self.find_closed_workers(&change, &mut report).await;
        }
        if !is_dry_run && let Err(refused) = self.at_leader(request).await? {
            return Ok(refused);
        }
        Ok(Reply::Access(AccessReply::PermissionsSet(report)))
    }

    async fn find_closed_workers(
        &self,
        change: &CredentialsChange,
        report: &mut PermissionsReport,
    ) {
        let changed = change
            .entries
            .iter()
            .filter_map(|(name, it)| Some((name.as_str(), rights_of(it.as_ref()?))));
        let rights = BTreeMap::from_iter(changed);
        let describe = |queue: &Queue, id| {
            let name = queue.worker(id)?.peer?.name()?.to_owned();
            let rights = rights.get(name.as_str())?;
            let scope = queue.scope_of_session(id);
            let tube = scope.needed_tubes().find(|tube| !rights.allow(&[Right::Work], tube))?;
            Some(format!(
                "a worker of {name} on the tube {tube} (reserved jobs: {})",
                scope.reserved.len()
            ))
        };
        let mut last = None;
        let slice = |queue: &Queue, now| {
            let before = last;
            for (id, _) in queue.workers_behind(before, now).take(SLICE) {
                last = Some(id);
                let Some(worker) = describe(queue, id) else { continue };
                report.closed_count += 1;
                report.closed.push(worker);
            }
            report.closed.truncate(LISTED_MAX);
            last != before
        };
        self.read_in_slices(slice).await;
    }
}
