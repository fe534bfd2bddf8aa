//! Commands of clients whose permissions cover only some tubes.
//!
//! Permissions are not replicated: each member checks them against its own file. A job can move to
//! another tube between that check and the op's entry, so the op carries the permitted tubes as a
//! precondition.

use beanpole_protocol::{MOVER_TUBE, Reply, TubeName, TubePattern};

use crate::ids::{JobId, SessionId};
use crate::log::{JobCommand, TokenHash, Wait};
use crate::ops::work_scope::WorkScope;
use crate::state::outcome::Outcome;
use crate::state::work::Work;
use crate::state::{BlockedBy, Queue};

/// The tubes from which a leased session takes jobs.
#[derive(Debug)]
pub struct SessionScope<'a> {
    /// The tubes that it watches.
    pub watched: Vec<&'a TubeName>,
    /// The tube of each job that it has reserved.
    pub reserved: Vec<&'a TubeName>,
    /// Whether a `reserve` is waiting.
    pub is_waiting: bool,
}

impl SessionScope<'_> {
    /// The tubes for which the session needs the permission `work` to go on.
    pub fn needed_tubes(&self) -> impl Iterator<Item = &TubeName> {
        // A forbidden `default` or marker is harmless until the next `reserve`, which checks it.
        let is_harmless = |tube: &TubeName| ["default", MOVER_TUBE].contains(&tube.as_str());
        self.watched
            .iter()
            .filter(move |tube| self.is_waiting || !is_harmless(tube))
            .chain(&self.reserved)
            .copied()
    }
}

impl Queue {
    /// The tube of a job, if the job exists.
    pub fn tube_of_job(&self, job: JobId) -> Option<&TubeName> {
        Some(&self.tube(self.find_job(job)?.tube).persisted.name)
    }

    /// The scope of the leased session with this token, if the session exists.
    pub fn session_scope(&self, token: &TokenHash) -> Option<SessionScope<'_>> {
        Some(self.scope_of_session(*self.leases.by_token.get(token)?))
    }

    /// The scope of a session, which must exist.
    pub fn scope_of_session(&self, id: SessionId) -> SessionScope<'_> {
        let session = self.session(id);
        SessionScope {
            watched: session
                .persisted
                .watched
                .iter()
                .map(|id| &self.tube(*id).persisted.name)
                .collect(),
            reserved: session
                .reserved
                .iter()
                .filter_map(|(_, job)| self.tube_of_job(*job))
                .collect(),
            is_waiting: matches!(session.persisted.blocked_by, BlockedBy::Reserve { .. }),
        }
    }

    pub(super) fn run_scoped(
        &mut self,
        id: SessionId,
        command: JobCommand,
        job: JobId,
        tubes: &[TubePattern],
        work: &mut Work,
    ) -> Outcome {
        let is_in_scope = |tube: &TubeName| tubes.iter().any(|it| it.matches(tube.as_str()));
        if !self.tube_of_job(job).is_some_and(is_in_scope) {
            return Reply::NotFound.into();
        }
        match command {
            JobCommand::Delete => self.delete(id, job, work).into(),
            JobCommand::Reserve => self.reserve_job(id, job),
            JobCommand::Kick => self.kick_job(job, work).into(),
        }
    }

    pub(super) fn reserve_ignoring_default(
        &mut self,
        id: SessionId,
        wait: Wait,
        half_closed: bool,
        scope: Option<&WorkScope>,
    ) -> Outcome {
        match self.ignore(id, &TubeName::default_tube()) {
            Reply::NotIgnored => Reply::TimedOut.into(),
            _ => self.reserve(id, wait, half_closed, scope),
        }
    }

    /// The tubes from which pools may deliver to a session; `None` means all. A client with a name has permissions.
    /// If they are unknown, because its reserve predates level 4, none are assumed.
    pub(super) fn scope_of(&self, id: SessionId) -> Option<WorkScope> {
        let unknown = || self.peers.get(&id)?.name().map(|_| WorkScope::default());
        self.wait_scopes.get(&id).cloned().or_else(unknown)
    }

    /// The session must not be in the wait queues, because pools index their waiters by scope.
    pub(super) fn set_wait_scope(&mut self, id: SessionId, scope: Option<&WorkScope>) {
        self.tables.scope_bytes -= self.wait_scopes.remove(&id).map_or(0, |before| before.bytes());
        if let Some(scope) = scope {
            self.tables.scope_bytes += scope.bytes();
            self.wait_scopes.insert(id, scope.clone());
        }
    }

    pub(super) fn rescope(&mut self, token: &TokenHash, scope: &WorkScope) {
        let Some(&id) = self.leases.by_token.get(token) else { return };
        if matches!(self.session(id).persisted.blocked_by, BlockedBy::Reserve { .. }) {
            self.reindex_waiter(id, |queue| queue.set_wait_scope(id, Some(scope)));
        }
    }
}
