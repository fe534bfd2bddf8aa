//! Which requests a remote caller may send.

use beanpole_protocol::admin::{AccessRequest, Request};

/// How a caller has authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Token {
        is_admin: bool,
        /// It has the permission `metrics`.
        reads_metrics: bool,
        /// An invitation has created the token.
        is_invited: bool,
        /// The caller has a client certificate, or the member requires none.
        is_certified: bool,
    },
    /// With the secret of an invitation.
    Invitation,
    /// With the secret of a member invitation, of which it has also claimed a use on this connection.
    JoiningMember,
}

/// Checks whether the caller may send a request. The error is the reason to show to the user.
pub(super) fn check(standing: Standing, request: &Request) -> Result<(), &'static str> {
    let access = if let Request::Access(access) = request { Some(access) } else { None };
    match (standing, access) {
        (Standing::Invitation | Standing::JoiningMember, Some(AccessRequest::Redeem { .. }))
        | (Standing::JoiningMember | Standing::Token { .. }, Some(AccessRequest::Members))
        // This needs no certificate, because the old one may have expired.
        | (Standing::Token { is_invited: true, .. }, Some(AccessRequest::Renew { .. })) => Ok(()),
        // It already has the CA key and the cluster secret, so these requests grant nothing more.
        (Standing::JoiningMember, _) if matches!(request, Request::Add { .. } | Request::Replace { .. } | Request::Remove { .. }) => Ok(()),
        (Standing::Invitation | Standing::JoiningMember, _) => Err("a join token can only be used to join"),
        (_, Some(AccessRequest::Redeem { .. })) => Err("this is not a join token"),
        (_, Some(AccessRequest::Renew { .. })) => Err("only a token from an invitation can renew a certificate"),
        (Standing::Token { reads_metrics: true, is_certified, .. }, _) if matches!(request, Request::Metrics(_)) => {
            is_certified.then_some(()).ok_or("this member requires a client certificate")
        }
        (Standing::Token { is_admin: false, .. }, _) => Err("this token lacks the permission admin"),
        (Standing::Token { is_certified: false, .. }, _) => {
            Err("this member requires a client certificate (--tls-certificate)")
        }
        (Standing::Token { .. }, _) => Ok(()),
    }
}
