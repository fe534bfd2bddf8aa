//! Which requests a remote caller may send.

use crate::operator::visible::Visible;
use beanpole_protocol::admin::{
    AccessRequest, MetricsRequest, Request, RotationRequest, SetupRequest,
};

/// How a caller has authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Token {
        power: Power,
        /// It has the permission `metrics`.
        reads_metrics: bool,
        /// It has the permission `backup`.
        takes_backups: bool,
        /// An invitation has created the token, or it is declared.
        is_invited: bool,
        /// The caller has a client certificate that is not revoked, or the member requires none.
        is_certified: bool,
    },
    /// With the secret of an invitation.
    Invitation,
    /// With the secret of a member invitation, of which it has also claimed a use on this connection.
    JoiningMember,
    /// With the bootstrap secret, which it may only redeem for the cluster's keys.
    DeclaredPeer,
}

/// What a token may do as an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Power {
    Nothing,
    /// The permission `inspect`.
    Read(Visible),
    /// The permission `admin`.
    Admin,
}

/// What a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    Invitation,
    /// Any token, without a certificate: the old one may have expired.
    Token,
    /// Like `Token`, but one that an invitation has created.
    InvitedToken,
    /// The request changes nothing, reveals no secret, and its answer has only visible tubes.
    Read,
    /// Like `Read`, but the permission `metrics` is enough.
    Metrics,
    /// Like `Metrics`, but the answer has all tubes.
    TubeMetrics,
    /// Like `Admin`, but also for a joining member. That has the CA key and the cluster secret, so it gains nothing.
    Membership,
    /// Like `Admin`, but the permission `backup` is enough. The keys in a backup are encrypted.
    Backup,
    Admin,
}

impl Need {
    /// This has no wildcard, so that each new request needs a decision.
    fn of(request: &Request) -> Self {
        match request {
            Request::Access(request) => Self::of_access(request),
            Request::Status
            | Request::Check
            | Request::Memory
            | Request::History
            | Request::Waits
            | Request::Stats { .. }
            | Request::Refusals
            | Request::Tubes(_)
            | Request::PooledTubes { .. }
            | Request::Jobs(_)
            | Request::NewestJobs(_)
            | Request::Job(_)
            | Request::Workers
            | Request::Rules
            | Request::Failed(_)
            | Request::Schedules
            | Request::Usage
            | Request::Finished(_)
            | Request::Series { .. }
            | Request::Problems
            | Request::Findings
            | Request::ClientAddress => Self::Read,
            Request::Metrics(MetricsRequest::Summary | MetricsRequest::Server) => Self::Metrics,
            Request::Metrics(MetricsRequest::Tubes { .. }) => Self::TubeMetrics,
            Request::Limits(change) if change.is_empty() => Self::Read,
            Request::Rotation(RotationRequest::Follow { .. }) => Self::InvitedToken,
            Request::Add { .. } | Request::Replace { .. } | Request::Remove { .. } => {
                Self::Membership
            }
            Request::Setup(SetupRequest::Members) => Self::Invitation,
            Request::Checkpoint(_) | Request::Files(_) | Request::BackedUp { .. } => Self::Backup,
            Request::Init
            | Request::InitWith { .. }
            | Request::Transfer { .. }
            | Request::Rotation(_)
            | Request::Setup(_)
            | Request::Limits(_)
            | Request::ChangeJobs(_)
            | Request::Put(_)
            | Request::ChangeJobsBy { .. }
            | Request::Share(_)
            | Request::Clients { .. }
            | Request::Staging(_)
            | Request::Pause(_)
            | Request::ChangeRules(_) => Self::Admin,
        }
    }

    fn of_access(request: &AccessRequest) -> Self {
        match request {
            AccessRequest::Redeem { .. } => Self::Invitation,
            AccessRequest::Members => Self::Token,
            AccessRequest::Renew { .. } => Self::InvitedToken,
            AccessRequest::NewToken { .. }
            | AccessRequest::NewTokenBy { .. }
            | AccessRequest::Tokens { .. }
            | AccessRequest::Revoke { .. }
            | AccessRequest::Retire { .. }
            | AccessRequest::SetPermissions { .. }
            | AccessRequest::Invite(_)
            | AccessRequest::InviteFleet { .. }
            | AccessRequest::RecoveryKey
            | AccessRequest::RevokeHosts
            | AccessRequest::NoteUse { .. } => Self::Admin,
        }
    }
}

/// Checks whether the caller may send a request, and returns the tubes that the answer may show. The error is the
/// reason to show to the user.
pub(super) fn check(standing: Standing, request: &Request) -> Result<Visible, &'static str> {
    let (need, no_tubes) = (Need::of(request), Visible::Only(Vec::new()));
    let Standing::Token { power, reads_metrics, takes_backups, is_invited, is_certified } =
        standing
    else {
        let is_member = standing == Standing::JoiningMember;
        return match need {
            Need::Invitation => Ok(no_tubes),
            Need::Token | Need::Membership if is_member => Ok(no_tubes),
            _ => Err("a join token can only be used to join"),
        };
    };
    let visible = match (need, power) {
        (Need::Invitation, _) => return Err("this is not a join token"),
        (Need::InvitedToken, _) if !is_invited => {
            return Err("only a token from an invitation can renew a certificate");
        }
        (Need::Token | Need::InvitedToken, _) => return Ok(no_tubes),
        (Need::Metrics | Need::TubeMetrics, _) if reads_metrics => Visible::All,
        (Need::Backup, _) if takes_backups => Visible::All,
        (_, Power::Nothing) => return Err("this token lacks the permission admin"),
        (Need::TubeMetrics, Power::Read(Visible::Only(_))) => {
            return Err("this operator may not see all tubes");
        }
        (Need::Read | Need::Metrics | Need::TubeMetrics, Power::Read(visible)) => visible,
        (Need::Membership | Need::Backup | Need::Admin, Power::Read(_)) => {
            return Err("this operator is read-only");
        }
        (_, Power::Admin) => Visible::All,
    };
    is_certified
        .then_some(visible)
        .ok_or("this member requires a client certificate (--tls-certificate) that is not revoked")
}

/// Whether a member must know of every revocation before it carries out the request: that changes the cluster, or
/// reveals its keys. A backup has a read barrier of its own, unless it is meant to work without a quorum.
pub(super) fn needs_quorum(request: &Request) -> bool {
    let is_exempt = matches!(
        request,
        Request::Rotation(RotationRequest::Status)
            | Request::Access(AccessRequest::Tokens { .. })
            | Request::Clients { .. }
    );
    !is_exempt && matches!(Need::of(request), Need::Admin | Need::Membership)
}

/// Writes the caller's name into the requests that act in it, whatever the caller has sent.
pub(super) fn sign(request: &mut Request, caller: &str) {
    if let Request::Rotation(RotationRequest::Follow { name, .. }) = request {
        caller.clone_into(name);
    }
    if let Request::ChangeJobs(step) | Request::ChangeJobsBy { step, .. } = request {
        *request = Request::ChangeJobsBy { step: step.clone(), operator: caller.to_owned() };
    }
    let Request::Access(request) = request else { return };
    match request {
        AccessRequest::Redeem { invitation: name, .. } | AccessRequest::Renew { name, .. } => {
            caller.clone_into(name);
        }
        AccessRequest::NewToken { name, hash, allow }
        | AccessRequest::NewTokenBy { name, hash, allow, .. } => {
            let (name, hash, allow) = (name.clone(), hash.clone(), allow.clone());
            *request = AccessRequest::NewTokenBy { issuer: caller.to_owned(), name, hash, allow };
        }
        AccessRequest::Invite(invitation) | AccessRequest::InviteFleet { invitation, .. } => {
            invitation.issuer = Some(caller.to_owned());
        }
        _ => {}
    }
}
