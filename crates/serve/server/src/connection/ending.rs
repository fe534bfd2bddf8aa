//! Ends the session of a plain connection, and reports the jobs that its client has not received.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::pacing::brings_job;
use super::{Connection, ConnectionState, End, dispatch};
use beanpole_queue::{Action, JobId, Unreceived};

/// A client whose input ends this long after an unanswered `reserve` has given up, even if that was never applied.
const GIVES_UP_AFTER: Duration = Duration::from_millis(500);

impl Connection {
    /// Records that the client will send no more, which ends its wait.
    pub(super) fn end_wait(&self) {
        let mut state = self.state.lock();
        let is_overdue = state
            .timed
            .is_some_and(|(_, read_at)| self.server.uptime() >= read_at + GIVES_UP_AFTER);
        let awaits_job = state.pipeline.awaits_job()
            || state.parked.as_ref().is_some_and(|parked| brings_job(&parked.request));
        let is_waiting = state.pipeline.is_waiting() || is_overdue && awaits_job;
        state.receipts.input_ended(is_waiting);
        self.server.submit_all(state.pipeline.half_close());
    }

    /// Ends the session of a client that is gone.
    pub(super) fn leave(&self) {
        let Self { server, wake, .. } = self;
        if wake.awaits_list() {
            server.lists.forget(wake);
        }
        let by_server = server.is_stopping() || self.end() == Some(End::Cut);
        let mut state = self.state.lock();
        if by_server || self.is_broken() {
            state.receipts.closed(self.error.get().copied());
        }
        let end = self.end_action(&state, !by_server);
        server.end_session(state.pipeline.end(end));
        if !state.opened && !state.is_trunk {
            server.local.unopened.fetch_sub(1, Ordering::Relaxed);
        }
        if (!state.pipeline.is_numbered() || state.turned_down) && !state.is_trunk {
            server.local.never_opened.fetch_add(1, Ordering::Relaxed);
        }
        state.pipeline.forget_refused(&server.local);
        state.charge.end(&server.clients);
    }

    /// The action that ends the session now. Jobs that it reserves until that is applied are unreceived too.
    pub(super) fn end_action(&self, state: &ConnectionState, by_client: bool) -> Action {
        let server = &self.server;
        let jobs = state.receipts.unreceived(&server.clients.resets);
        let mut unreceived = Unreceived {
            jobs: jobs.into_iter().map(JobId).collect(),
            may_be_read: state.receipts.may_be_read(),
            ..Unreceived::default()
        };
        if state.pipeline.awaits_job() {
            unreceived.from_reservation = server.try_read_local(|it| Some(it.next_reservation()));
        }
        dispatch::end_of(server, &state.pipeline, by_client, unreceived)
    }
}
