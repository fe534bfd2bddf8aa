//! Answers the health checks of balancers. They come by HTTP to the clients' port, so they test the port that they choose.

use std::sync::atomic::Ordering;

use super::agent::{Agent, Phase};
use beanpole_metrics::PHASE_NO_MEMBER;
use beanpole_protocol::admin::{PHASE_ENDING, PHASE_SERVING};

/// What a balancer asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    /// May connections stay here?
    Live,
    /// Should new ones come here?
    Ready,
}

impl Probe {
    /// The probe with which the input of a connection begins, if any.
    pub(super) fn of(input: &[u8]) -> Option<Self> {
        let known = [(&b"GET /livez "[..], Self::Live), (b"GET /readyz ", Self::Ready)];
        known.into_iter().find(|(start, _)| input.starts_with(start)).map(|(_, probe)| probe)
    }

    /// The whole HTTP response. Its body is one word.
    pub(super) fn answer(self, agent: &Agent) -> String {
        let phase = phase(agent);
        let is_good = match self {
            Self::Live => phase != PHASE_ENDING,
            Self::Ready => phase == PHASE_SERVING,
        };
        let status = if is_good { "200 OK" } else { "503 Service Unavailable" };
        let length = phase.len() + 1;
        format!(
            "HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{phase}\n"
        )
    }
}

/// A full queue is `serving`, because no other agent would do better, and workers have to empty it.
fn phase(agent: &Agent) -> &'static str {
    if agent.is_ending.load(Ordering::Relaxed) {
        PHASE_ENDING
    } else if !agent.client.is_served() {
        PHASE_NO_MEMBER
    } else if agent.client.may_refuse_needlessly() {
        "refusing"
    } else if *agent.phase.borrow() != Phase::Serving {
        "draining"
    } else {
        PHASE_SERVING
    }
}
