//! Which requests a remote caller may send.

use crate::operator::visible::Visible;
use beanpole_protocol::admin::{AccessRequest, Permission, Request, RotationRequest};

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

/// Checks whether the caller may send a request, and returns the tubes that the answer may show. The error is the
/// reason to show to the user.
pub(super) fn check(standing: Standing, request: &Request) -> Result<Visible, &'static str> {
    let (need, no_tubes) = (request.properties().permission, Visible::Only(Vec::new()));
    let Standing::Token { power, reads_metrics, takes_backups, is_invited, is_certified } =
        standing
    else {
        let is_member = standing == Standing::JoiningMember;
        return match need {
            Permission::Invitation => Ok(no_tubes),
            Permission::Token | Permission::Membership if is_member => Ok(no_tubes),
            _ => Err("a join token can only be used to join"),
        };
    };
    let visible = match (need, power) {
        (Permission::Invitation, _) => return Err("this is not a join token"),
        (Permission::InvitedToken, _) if !is_invited => {
            return Err("only a token from an invitation can renew a certificate");
        }
        (Permission::Token | Permission::InvitedToken, _) => return Ok(no_tubes),
        (Permission::Metrics | Permission::TubeMetrics, _) if reads_metrics => Visible::All,
        (Permission::Backup, _) if takes_backups => Visible::All,
        (_, Power::Nothing) => return Err("this token lacks the permission admin"),
        (Permission::TubeMetrics, Power::Read(Visible::Only(_))) => {
            return Err("this operator may not see all tubes");
        }
        (
            Permission::Read | Permission::Metrics | Permission::TubeMetrics,
            Power::Read(visible),
        ) => visible,
        (_, Power::Read(_)) => {
            return Err("this operator is read-only");
        }
        (_, Power::Admin) => Visible::All,
    };
    is_certified
        .then_some(visible)
        .ok_or("this member requires a client certificate (--tls-certificate) that is not revoked")
}

/// Writes the caller's name into the requests that act in it, whatever the caller has sent.
pub(super) fn sign(request: &mut Request, caller: &str) {
    if let Request::Rotation(RotationRequest::Follow { name, .. }) = request {
        caller.clone_into(name);
    }
    if let Request::ChangeJobs(step) = request {
        step.operator = Some(caller.to_owned());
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
