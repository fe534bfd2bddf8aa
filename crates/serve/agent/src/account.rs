//! What the agent learns about one connection from its commands and replies.

use std::time::Duration;

use beanpole_protocol::{Command, CommandName, ReplyDecoder, Request, TubeName};
use bytes::Bytes;

use super::agent::{Agent, Phase, SHORT_CONNECTION_MAX};
use super::holdings::Holdings;
use super::refusals::{Circumstances, Reason, command_name};
use super::replies::{Answered, reserves};
use beanpole_system::clock::since_boot;

pub(super) struct Account<'a> {
    agent: &'a Agent,
    holdings: &'a Holdings,
    pub(super) used: TubeName,
    /// The library uses idempotency keys, which make its repetitions safe.
    pub(super) has_keys: bool,
    /// Its next put has a key.
    pub(super) is_keyed: bool,
    pub(super) has_put: bool,
    pub(super) has_reserved: bool,
    /// The library has stopped waiting for its put, which is not sent any more.
    pub(super) has_withdrawn_put: bool,
    /// Until this boot time, the library is probably in the middle of its work, unless it asks for a job.
    pub(super) busy_until: Duration,
}

impl<'a> Account<'a> {
    pub(super) fn new(agent: &'a Agent, holdings: &'a Holdings, connected_at: Duration) -> Self {
        Self {
            agent,
            holdings,
            used: TubeName::default_tube(),
            has_keys: false,
            is_keyed: false,
            has_put: false,
            has_reserved: false,
            has_withdrawn_put: false,
            busy_until: connected_at + SHORT_CONNECTION_MAX,
        }
    }

    /// Records a command that has arrived.
    pub(super) fn note_command(&mut self, command: &Command) {
        match command {
            Command::Key(_) => (self.has_keys, self.is_keyed) = (true, true),
            Command::Put { .. } => self.is_keyed = false,
            _ => {}
        }
        if reserves(command) {
            self.has_reserved = true;
            self.busy_until = Duration::ZERO;
        }
    }

    /// Records a reply that the library is about to get, and returns it.
    pub(super) fn record(&mut self, Answered { request, reply }: Answered) -> Bytes {
        self.note_refusal(&request, &reply);
        let Request::Command(command) = request else { return reply };
        let is = |word: &str| reply.starts_with(word.as_bytes());
        match command {
            Command::Use(tube) if is("USING ") => self.used = tube,
            Command::Touch(job) if is("TOUCHED") => self.holdings.note_renewed(job),
            Command::Put { .. } => self.has_put = true,
            Command::Delete(_) | Command::Release { .. } | Command::Bury { .. } => {
                // Laravel deletes a failed job before it calls the handlers, which may dispatch.
                self.busy_until = since_boot() + SHORT_CONNECTION_MAX;
            }
            _ if let Some(job) = ReplyDecoder::reserved_job(&reply) => {
                self.holdings.note_renewed(job)
            }
            _ => {}
        }
        reply
    }

    fn note_refusal(&self, request: &Request, reply: &[u8]) {
        let Agent { client, libraries, refusal_log, phase, .. } = self.agent;
        let circumstances = || Circumstances {
            is_failing_fast: client.is_failing_fast(),
            is_draining: *phase.borrow() != Phase::Serving,
            has_withdrawn_put: self.has_withdrawn_put,
            lacks_look: client.lacks_look(&self.used),
        };
        let Some(reason) = Reason::of(request, reply, circumstances) else { return };
        refusal_log.explain(client, reason, request, &self.used);
        if let Some((cause, label)) = reason.own_cause() {
            let name = command_name(request);
            libraries.refusals.count(cause, name);
            client.report_refusal(label, name == Some(CommandName::Put));
        }
    }
}
