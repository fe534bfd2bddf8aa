//! What only 0.7.0 needs. This is the one place where the text of a reply decides anything.
//!
//! 0.7.0 decides by the same words, so the reasons of these refusals must keep them until it is no longer supported.

use serde::{Deserialize, Serialize};

use beanpole_protocol::admin::{
    JobChangeRequest, JobsRequest, PHASE_ENDING, PoolView, RefusalKind, Request, TubesRequest,
};

/// The name under which 0.7.0 knows a request with a certain field. It would ignore the field itself.
#[derive(Deserialize, Serialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub(crate) enum Twin {
    InitWith { addresses: Vec<String> },
    PooledTubes { request: TubesRequest, view: PoolView },
    NewestJobs(JobsRequest),
    ChangeJobsBy { step: JobChangeRequest, operator: String },
}

impl Twin {
    pub(crate) fn of(request: &Request) -> Option<Self> {
        Some(match request {
            Request::Init { addresses } if !addresses.is_empty() => {
                Self::InitWith { addresses: addresses.clone() }
            }
            Request::Tubes(request @ TubesRequest { pools: Some(view), .. }) => Self::PooledTubes {
                request: TubesRequest { pools: None, ..request.clone() },
                view: view.clone(),
            },
            Request::Jobs(request) if request.is_newest_first => {
                Self::NewestJobs(JobsRequest { is_newest_first: false, ..request.clone() })
            }
            Request::ChangeJobs(step @ JobChangeRequest { operator: Some(operator), .. }) => {
                let step = JobChangeRequest { operator: None, ..step.clone() };
                Self::ChangeJobsBy { step, operator: operator.clone() }
            }
            _ => return None,
        })
    }

    pub(crate) fn into_request(self) -> Request {
        match self {
            Self::InitWith { addresses } => Request::Init { addresses },
            Self::PooledTubes { request, view } => {
                Request::Tubes(TubesRequest { pools: Some(view), ..request })
            }
            Self::NewestJobs(request) => {
                Request::Jobs(JobsRequest { is_newest_first: true, ..request })
            }
            Self::ChangeJobsBy { step, operator } => {
                Request::ChangeJobs(JobChangeRequest { operator: Some(operator), ..step })
            }
        }
    }
}

/// The kind of a refusal that states none.
pub(crate) fn kind_of(reason: &str) -> RefusalKind {
    const DOUBTS: [&str; 4] =
        ["may or may not", "may still complete", "does not respond", "the leader has changed"];
    let (begins, ends) = (|words| reason.starts_with(words), |words| reason.ends_with(words));
    if begins("invalid request: unknown variant") {
        RefusalKind::Unsupported
    } else if begins("permission denied: ") {
        RefusalKind::Denied
    } else if begins("there is no job ") {
        RefusalKind::NoJob
    } else if begins("the token that this host got was revoked") {
        RefusalKind::HostRevoked
    } else if ends("It is repairing itself: retry in a few minutes") {
        RefusalKind::Repairing
    } else if ends("`beanpole cluster status` says what to do") {
        RefusalKind::RepairBlocked
    } else if DOUBTS.iter().any(|words| reason.contains(words)) {
        RefusalKind::Uncertain
    } else {
        RefusalKind::Other
    }
}

pub(crate) fn is_ending(health: &str) -> bool {
    health.starts_with(PHASE_ENDING)
}
