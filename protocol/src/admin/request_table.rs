//! The properties of every request, in one table. It has no wildcard, so that each new request needs a decision.

use super::properties::{Barrier, Permission, Properties};
use super::{
    AccessRequest, FilesRequest, JobChange, MESSAGE_BYTES_MAX, METRICS_BYTES_MAX, MetricsRequest,
    Request, RotationRequest, SetupRequest, StagingChange, StagingRequest,
};

const NO_SECRETS: &[&str] = &[];

impl Request {
    /// Its row of the table.
    pub fn properties(&self) -> Properties {
        use Permission::{Admin, Backup, Membership, Metrics, Read, TubeMetrics};
        match self {
            Self::Status | Self::Problems | Self::Confirm => query(Metrics).quick(),
            Self::Check | Self::DependentAgents | Self::ClientAddress => query(Read).quick(),
            Self::Metrics(MetricsRequest::Summary | MetricsRequest::Server) => metrics(Metrics),
            Self::Metrics(MetricsRequest::Tubes { .. }) => metrics(TubeMetrics),
            Self::Memory
            | Self::History
            | Self::Waits
            | Self::Stats { .. }
            | Self::Refusals
            | Self::Usage
            | Self::Finished(_)
            | Self::Series { .. }
            | Self::Findings => query(Read),
            Self::Tubes(_) | Self::Workers => query(Read).after(Barrier::Sessions),
            Self::Jobs(_) | Self::Job(_) | Self::Rules | Self::Failed(_) | Self::Schedules => {
                query(Read).after(Barrier::Jobs)
            }
            Self::Clients { .. } | Self::ConsoleLink { .. } => query(Admin),
            Self::Limits(limits) if limits.is_empty() => query(Read).after(Barrier::Sessions),
            Self::Limits(_) | Self::Pause(_) => change(Admin, NO_SECRETS).after(Barrier::Sessions),
            Self::Init { .. } | Self::Transfer { .. } | Self::ChangeRules(_) => {
                change(Admin, NO_SECRETS)
            }
            Self::Add { .. } | Self::Replace { .. } | Self::Remove { .. } => {
                change(Membership, NO_SECRETS)
            }
            Self::Put(_) => Properties { is_repeatable: false, ..change(Admin, NO_SECRETS) },
            Self::ChangeJobs(step) => Properties {
                is_logged: step.after.is_none() || step.is_first,
                is_repeatable: !matches!(step.change, JobChange::CopyTo(_)),
                ..change(Admin, NO_SECRETS)
            },
            Self::Staging(step) => Properties {
                is_logged: matches!(
                    step,
                    StagingRequest::Step { change: StagingChange::Open { .. }, .. }
                        | StagingRequest::RaiseIds { .. }
                ),
                ..change(Admin, NO_SECRETS)
            },
            // A backup has a read barrier of its own, unless it is meant to work without a quorum.
            Self::Checkpoint(_)
            | Self::Files(FilesRequest::Open { .. })
            | Self::BackedUp { .. } => change(Backup, NO_SECRETS).without_quorum(),
            Self::Files(FilesRequest::Read { .. } | FilesRequest::Close { .. }) => query(Backup),
            Self::Share(_) => between_members(),
            Self::Access(request) => of_access(request),
            Self::Rotation(request) => of_rotation(request),
            Self::Setup(request) => of_setup(request),
        }
    }
}

fn of_access(request: &AccessRequest) -> Properties {
    use Permission::{Admin, Invitation, InvitedToken, Token};
    match request {
        AccessRequest::Members => query(Token),
        AccessRequest::Tokens { .. } => query(Admin),
        AccessRequest::Redeem { .. } => {
            change(Invitation, &["claim", "signing_request"]).without_quorum()
        }
        AccessRequest::Renew { .. } => change(InvitedToken, &["signing_request"]).without_quorum(),
        AccessRequest::NewToken { .. }
        | AccessRequest::NewTokenBy { .. }
        | AccessRequest::Invite(_)
        | AccessRequest::InviteFleet { .. } => change(Admin, &["hash"]),
        AccessRequest::Revoke { .. }
        | AccessRequest::Retire { .. }
        | AccessRequest::SetPermissions { .. }
        | AccessRequest::RecoveryKey
        | AccessRequest::RevokeHosts
        | AccessRequest::NoteUse { .. } => change(Admin, NO_SECRETS),
    }
}

fn of_rotation(request: &RotationRequest) -> Properties {
    match request {
        RotationRequest::Status => query(Permission::Admin),
        RotationRequest::Follow { .. } => query(Permission::InvitedToken),
        RotationRequest::Advance { .. } => change(Permission::Admin, NO_SECRETS),
        RotationRequest::Report | RotationRequest::Take(_) => between_members(),
    }
}

fn of_setup(request: &SetupRequest) -> Properties {
    match request {
        SetupRequest::Members => query(Permission::Invitation),
        SetupRequest::FinishUpgrade | SetupRequest::Dismiss { .. } => {
            change(Permission::Admin, NO_SECRETS)
        }
        SetupRequest::DowngradeWindow | SetupRequest::Notes { .. } => between_members(),
    }
}

fn query(permission: Permission) -> Properties {
    Properties {
        permission,
        is_logged: false,
        secrets: NO_SECRETS,
        needs_quorum: false,
        barrier: None,
        is_repeatable: true,
        is_between_members: false,
        is_quick: false,
        reply_bytes_max: MESSAGE_BYTES_MAX,
    }
}

fn metrics(permission: Permission) -> Properties {
    Properties { reply_bytes_max: METRICS_BYTES_MAX, ..query(permission).quick() }
}

fn change(permission: Permission, secrets: &'static [&'static str]) -> Properties {
    Properties { is_logged: true, secrets, needs_quorum: true, ..query(permission) }
}

/// An operator who sends one of these is refused. It is never logged, because it may have the cluster's keys.
fn between_members() -> Properties {
    Properties { is_between_members: true, needs_quorum: true, ..query(Permission::Admin) }
}

impl Properties {
    fn quick(self) -> Self {
        Self { is_quick: true, ..self }
    }

    fn after(self, barrier: Barrier) -> Self {
        Self { barrier: Some(barrier), ..self }
    }

    fn without_quorum(self) -> Self {
        Self { needs_quorum: false, ..self }
    }
}
