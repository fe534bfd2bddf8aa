//! Gives the shared agent of a created member its credentials. The member invites it through its own admin socket.

use std::path::Path;

use super::configuration::MemberAddress;
use super::error::SetupError;
use super::layout::Layout;
use super::profile::Profile;
use super::retries::{Patience, if_refused_or_unanswered};
use super::token::{NewInvitation, Role};
use beanpole_admin::ask_to_the_end;
use beanpole_protocol::admin::{AccessReply, AccessRequest, Reply, Request};

/// The invitation is used at once.
const INVITATION_SECONDS: u32 = 300;

/// Makes `dir` the profile of an agent with the permissions `allow`, and returns those that it has lost. A profile that
/// still works keeps its token, so that a repetition closes no connection.
///
/// # Errors
///
/// The cluster has no leader, or a file cannot be written.
pub async fn admit_shared_agent(
    (layout, address): (&Layout, &MemberAddress),
    allow: &[String],
    dir: &Path,
) -> Result<Vec<String>, SetupError> {
    let name = address.shared_agent_name();
    let ask = async |request| ask_to_the_end(&layout.data_dir, &request, |_| {}).await;
    let attempt = async || {
        let (name, allow) = (name.clone(), allow.to_vec());
        let permit = AccessRequest::SetPermissions {
            name: name.clone(),
            allow: allow.clone(),
            all: false,
            is_dry_run: false,
        };
        if let Reply::Access(AccessReply::PermissionsSet(plan)) =
            ask(Request::Access(permit)).await?
        {
            if has_token(dir, &name).await {
                return Ok(plan.lost);
            }
            // The token is that of an earlier host with this address.
            ask(Request::Access(AccessRequest::Revoke { name: name.clone() })).await?;
        }
        let invitation =
            NewInvitation::new(Role::Agent, Some((name, allow)), INVITATION_SECONDS, 1);
        let token = invitation.token(ask(invitation.request()).await?)?;
        Profile::join(dir.to_owned(), &token, true).await.map(|_| Vec::new())
    };
    Patience::FAILOVER.retry(if_refused_or_unanswered, attempt).await
}

async fn has_token(dir: &Path, name: &str) -> bool {
    let Ok(mut profile) = Profile::open(dir.to_owned()) else { return false };
    Profile::exists(dir)
        && profile.credentials.name() == name
        && !matches!(profile.refresh().await, Err(SetupError::Refused(_)))
}
