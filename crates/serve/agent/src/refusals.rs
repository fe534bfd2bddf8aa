//! Finds why a command was refused, and whether the agent has decided that itself, so that no member has counted it.

use beanpole_metrics::Cause;
use beanpole_protocol::{Command, CommandName, Request};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    JobSize,
    Malformed,
    Outage,
    Withdrawn,
    InDoubt,
    AgentDraining,
    MemberDraining,
    Capacity,
    Limit,
    KeyInUse,
    Permission,
    NotHeld,
}

/// What tells the agent's own refusals from the same replies of a member, and a forbidden peek from an empty tube.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Circumstances {
    pub(super) is_failing_fast: bool,
    pub(super) is_draining: bool,
    pub(super) has_withdrawn_put: bool,
    /// The agent may not look at the tube that the connection uses.
    pub(super) lacks_look: bool,
}

pub(super) fn command_name(request: &Request) -> Option<CommandName> {
    match request {
        Request::Command(command) => Some(command.name()),
        Request::Refused(refusal) => refusal.counts(),
    }
}

impl Reason {
    /// `None` if the reply is no refusal.
    pub(super) fn of(
        request: &Request,
        reply: &[u8],
        now: impl Fn() -> Circumstances,
    ) -> Option<Self> {
        use CommandName::{
            Bury, Delete, PeekBuried, PeekDelayed, PeekReady, Put, Release, ReserveJob, Touch,
        };
        let is_malformed =
            matches!(request, Request::Refused(_) | Request::Command(Command::Trunk { .. }));
        Some(match (reply.strip_suffix(b"\r\n")?, command_name(request)) {
            // A session sends no body that its member would refuse.
            (b"JOB_TOO_BIG", _) => Self::JobSize,
            _ if is_malformed => Self::Malformed,
            (b"DRAINING", _) if now().has_withdrawn_put => Self::Withdrawn,
            (b"DRAINING", _) if now().is_failing_fast => Self::Outage,
            (b"DRAINING", _) => Self::MemberDraining,
            (b"INTERNAL_ERROR", _) => Self::InDoubt,
            (b"OUT_OF_MEMORY", Some(ReserveJob)) if now().is_draining => Self::AgentDraining,
            (b"OUT_OF_MEMORY", Some(Put)) => Self::Capacity,
            (b"OUT_OF_MEMORY", _) => Self::Limit,
            (b"KEY_IN_USE", _) => Self::KeyInUse,
            (b"UNKNOWN_COMMAND", _) => Self::Permission,
            (b"NOT_FOUND", Some(PeekReady | PeekDelayed | PeekBuried)) if now().lacks_look => {
                Self::Permission
            }
            (b"NOT_FOUND", Some(Delete | Release | Bury | Touch)) => Self::NotHeld,
            _ => return None,
        })
    }

    /// Its cause and its label in the metrics, unless a member has decided it.
    pub(super) fn own_cause(self) -> Option<(Cause, &'static str)> {
        match self {
            Self::JobSize => Some((Cause::JobSize, "job size")),
            Self::Malformed => Some((Cause::Malformed, "malformed")),
            Self::Outage | Self::Withdrawn | Self::InDoubt => {
                Some((Cause::Unavailable, "unavailable"))
            }
            Self::AgentDraining => Some((Cause::Draining, "draining")),
            Self::MemberDraining
            | Self::Capacity
            | Self::Limit
            | Self::KeyInUse
            | Self::Permission
            | Self::NotHeld => None,
        }
    }

    pub(super) fn explanation(self) -> &'static str {
        match self {
            Self::JobSize => {
                "the body exceeds the maximum job size (-z). Send less, or raise `job_size_max` on all members"
            }
            Self::Malformed => {
                "unknown or malformed command, for example with an invalid tube name"
            }
            Self::Outage => {
                "no member has served within --fail-after. Run \"beanpole cluster status\" on a member. If that serves, this \
                 agent's token may be revoked, or newer than a restored backup: invite it again"
            }
            Self::Withdrawn => {
                "the client timed out before a member had the job. Run `beanpole cluster status`"
            }
            Self::InDoubt => "its reply was lost in an outage, so it may have taken effect",
            Self::AgentDraining => "this agent is draining, and hands out no jobs",
            Self::MemberDraining => "the member is draining. Run `beanpole cluster status`",
            Self::Capacity => {
                "the tube has reached max_jobs, or the cluster is out of capacity. `beanpole top` names the cause"
            }
            Self::Limit => "a limit of the tube or the cluster is reached. `beanpole top` names it",
            Self::KeyInUse => "the idempotency key was used for another body or tube",
            Self::Permission => {
                "permission denied. Check the agent's token with `beanpole token list`"
            }
            Self::NotHeld => {
                "this client does not hold the job. Its TTR has expired, it is gone, or its tube is not permitted"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use beanpole_metrics::RefusalCounters;
    use beanpole_protocol::CommandDecoder;

    use super::*;

    #[test]
    fn each_refusal_has_its_reason_and_is_counted_where_it_was_decided() {
        let (calm, put) = (Circumstances::default(), "put 0 0 1 1\r\nx");
        let failing = Circumstances { is_failing_fast: true, ..calm };
        let draining = Circumstances { is_draining: true, ..calm };
        let withdrawn = Circumstances { has_withdrawn_put: true, ..calm };
        let blind = Circumstances { lacks_look: true, ..calm };
        for (command, reply, now, expected, is_own) in [
            (put, "INSERTED 1", failing, None, false),
            ("peek 1", "NOT_FOUND", calm, None, false),
            ("peek-ready", "NOT_FOUND", calm, None, false),
            ("peek-ready", "NOT_FOUND", blind, Some(Reason::Permission), false),
            ("reserve", "TIMED_OUT", draining, None, false),
            ("put 0 0 1 2\r\nxx", "JOB_TOO_BIG", calm, Some(Reason::JobSize), true),
            (put, "JOB_TOO_BIG", calm, Some(Reason::JobSize), true),
            ("use a:b", "BAD_FORMAT", calm, Some(Reason::Malformed), true),
            ("hello", "UNKNOWN_COMMAND", calm, Some(Reason::Malformed), true),
            (put, "DRAINING", failing, Some(Reason::Outage), true),
            (put, "DRAINING", withdrawn, Some(Reason::Withdrawn), true),
            (put, "INTERNAL_ERROR", calm, Some(Reason::InDoubt), true),
            ("reserve-job 1", "OUT_OF_MEMORY", draining, Some(Reason::AgentDraining), true),
            ("reserve-job 1", "OUT_OF_MEMORY", calm, Some(Reason::Limit), false),
            (put, "DRAINING", draining, Some(Reason::MemberDraining), false),
            (put, "OUT_OF_MEMORY", draining, Some(Reason::Capacity), false),
            (put, "KEY_IN_USE", calm, Some(Reason::KeyInUse), false),
            (put, "UNKNOWN_COMMAND", calm, Some(Reason::Permission), false),
            ("release 1 0 0", "NOT_FOUND", calm, Some(Reason::NotHeld), false),
        ] {
            let mut input = format!("{command}\r\n").as_str().into();
            let request = CommandDecoder::new(1).next_request(&mut input).unwrap();
            let reason = Reason::of(&request, format!("{reply}\r\n").as_bytes(), || now);
            let own = reason.and_then(Reason::own_cause);
            assert_eq!((reason, own.is_some()), (expected, is_own), "{command} {reply}");
            if let Some((cause, label)) = own {
                let counters = RefusalCounters::default();
                counters.count(cause, None);
                assert!(counters.totals().any(|it| it == (label, 1)), "{label}");
            }
        }
    }
}
