//! What the agent learns about one connection from its replies.

use std::time::Duration;

use beanpole_protocol::{Command, CommandName, TubeName};
use bytes::Bytes;

use super::agent::{Agent, SHORT_CONNECTION_MAX};
use super::denial;
use super::holdings::Holdings;
use super::library::reserved_job;
use super::replies::Answered;
use beanpole_metrics::Cause;
use beanpole_system::clock::since_boot;

pub(super) struct Account<'a> {
    agent: &'a Agent,
    pub(super) holdings: Holdings<'a>,
    pub(super) used: TubeName,
    /// The library uses idempotency keys, which make its repetitions safe.
    pub(super) has_keys: bool,
    pub(super) has_put: bool,
    /// Until this boot time, the library is probably in the middle of its work, unless it asks for a job.
    pub(super) busy_until: Duration,
}

impl<'a> Account<'a> {
    pub(super) fn new(agent: &'a Agent, connected_at: Duration) -> Self {
        Self {
            agent,
            holdings: Holdings::new(agent),
            used: TubeName::default_tube(),
            has_keys: false,
            has_put: false,
            busy_until: connected_at + SHORT_CONNECTION_MAX,
        }
    }

    /// Records a reply that the library is about to get, and returns it.
    pub(super) fn record(&mut self, Answered { command, reply }: Answered) -> Bytes {
        let Some(command) = command else { return reply };
        let is = |word: &str| reply.starts_with(word.as_bytes());
        match command {
            _ if is("UNKNOWN_COMMAND") => {
                denial::explain(&self.agent.denial_log, &self.agent.client, &command, &self.used)
            }
            Command::Use(tube) if is("USING ") => self.used = tube,
            Command::Touch(id) if is("TOUCHED") => self.holdings.note_touch(id),
            Command::Key(_) => self.has_keys = true,
            Command::Put { .. } => {
                self.has_put = true;
                if !is("INSERTED ") && self.agent.client.is_failing_fast() {
                    self.agent.libraries.refusals.count(Cause::Unavailable, Some(CommandName::Put));
                }
            }
            Command::Delete(id) | Command::Release { id, .. } | Command::Bury { id, .. }
                if !is("OUT_OF_MEMORY") && !self.holdings.is_empty() =>
            {
                // Laravel deletes a failed job before it calls the handlers, which may dispatch.
                self.busy_until = since_boot() + SHORT_CONNECTION_MAX;
                self.holdings.remove(id);
            }
            _ => reserved_job(&reply).into_iter().for_each(|job| self.holdings.add(job)),
        }
        reply
    }
}
