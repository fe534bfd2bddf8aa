//! Makes a member whose server has just been started a voter of its cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use super::configuration::MemberAddress;
use super::error::{SetupError, cannot};
use super::layout::Layout;
use super::member::NEW_CA;
use super::redeem::Pinned;
use super::token::{JoinToken, NewInvitation};
use beanpole_admin::{AskError, PEER_CONTACT_MAX, ask_to_the_end, ask_within, status_when};
use beanpole_protocol::admin::{
    AccessReply, AccessRequest, ClusterStatus, Contact, MetricsReply, MetricsRequest, PHASE_ENDING,
    PHASE_REPLAYING, PHASE_SERVING, PHASE_WAITING, REPEATED_MAX, Reply, Request,
};
use beanpole_system::disk::{RealDisk, remove_if_there};

/// How often a step is tried that the cluster refuses or does not answer, and the pause in between. That outlasts a
/// failover, and another member that joins at the same time.
const ATTEMPTS_MAX: u32 = 30;
const PAUSE: Duration = Duration::from_millis(500);

/// How long the local server may take to say what it is.
const LOOK_LIMIT: Duration = Duration::from_secs(5);

/// Whether the server in this layout runs with the settings that were written for it; `None` if none runs.
/// It waits for the end of a server that is stopping.
pub async fn is_running_as_member(layout: &Layout) -> Option<bool> {
    let ask = async |request| ask_within(&layout.data_dir, &request, LOOK_LIMIT).await.ok();
    for _ in 0..ATTEMPTS_MAX {
        match ask(Request::Metrics(MetricsRequest::Summary)).await {
            Some(Reply::Metrics(MetricsReply::Summary(it)))
                if it.health.starts_with(PHASE_ENDING) =>
            {
                sleep(PAUSE).await;
            }
            _ => break,
        }
    }
    if matches!(ask(Request::Status).await?, Reply::Status(status) if status.phase == PHASE_WAITING)
    {
        return Some(true);
    }
    let members = ask(Request::Access(AccessRequest::Members)).await?;
    Some(matches!(
        members,
        Reply::Access(AccessReply::Members { certificate_seconds: Some(_), .. })
    ))
}

/// Creates the cluster unless it exists, and stores an invitation. A repeated call renews that while it is open.
///
/// # Errors
///
/// The server does not come up, or refuses.
pub async fn found(layout: &Layout, invitation: &NewInvitation) -> Result<JoinToken, SetupError> {
    establish(layout).await?;
    let (dir, invitation) = (&layout.data_dir, invitation.renewable());
    patiently(async || invitation.token(ask_to_the_end(dir, &invitation.request(), |_| {}).await?))
        .await
}

/// Like [`found`], without an invitation.
///
/// # Errors
///
/// As [`found`].
pub async fn establish(layout: &Layout) -> Result<(), SetupError> {
    let dir = &layout.data_dir;
    if status(layout, |it| it.phase != PHASE_REPLAYING).await?.phase == PHASE_WAITING {
        sleep(PEER_CONTACT_MAX).await;
        if let Reply::Refused { reason, .. } = ask_to_the_end(dir, &Request::Init, |_| {}).await?
            && status(layout, |_| true).await?.phase == PHASE_WAITING
        {
            return Err(SetupError::Refused(reason));
        }
    }
    wait_until_serving(layout).await?;
    revoke_hosts_of_old_ca(layout).await
}

/// Whether the cluster of the server that has just been started has other members. This needs no quorum.
///
/// # Errors
///
/// The server does not come up.
pub async fn has_peers(layout: &Layout) -> Result<bool, SetupError> {
    let is_known = |it: &ClusterStatus| {
        it.members.len() > 1 || it.phase == PHASE_WAITING || it.phase == PHASE_SERVING
    };
    Ok(status(layout, is_known).await?.members.len() > 1)
}

/// The recovery key of the running server; `None` before 0.4.0.
///
/// # Errors
///
/// It does not answer.
pub async fn recovery_key(layout: &Layout) -> Result<Option<String>, SetupError> {
    let request = Request::Access(AccessRequest::RecoveryKey);
    Ok(match ask_to_the_end(&layout.data_dir, &request, |_| {}).await? {
        Reply::Access(AccessReply::RecoveryKey { key }) => Some(key.0),
        _ => None,
    })
}

/// The settings on which a joining member must agree with the others. There are none once it has joined, or from a
/// member before 0.4.0.
///
/// # Errors
///
/// The cluster refuses the token.
pub async fn settings_to_take(
    layout: &Layout,
    token: &JoinToken,
) -> Result<BTreeMap<String, String>, SetupError> {
    if layout.has_data() {
        return Ok(BTreeMap::new());
    }
    patiently(async || {
        match Pinned::find(token).await?.redeem(&layout.credentials(), None).await? {
            (AccessReply::Member { settings, .. }, _) => Ok(settings),
            (reply, _) => Err(SetupError::of_reply(Reply::Access(reply))),
        }
    })
    .await
}

/// Has the cluster add this member, in place of `replaced` if that is given. Returns its id. `progress` gets reports
/// while it replicates the jobs.
///
/// # Errors
///
/// The server does not come up, or the cluster refuses it.
pub async fn join(
    layout: &Layout,
    (address, token): (&MemberAddress, &JoinToken),
    replaced: Option<u64>,
    progress: impl Fn(&str),
) -> Result<u64, SetupError> {
    let step = async || {
        let own = status(layout, |_| true).await?;
        let has = |id: &u64| own.members.iter().any(|it| it.id == *id);
        let request = match (is_voter(&own), replaced) {
            (_, Some(member)) if member == own.this_member => {
                let dir = layout.data_dir.display();
                return Err(SetupError::Invalid(format!(
                    "{dir} has the data of member {member} itself: stop its server, and repeat this command"
                )));
            }
            (true, None) => return Ok(None),
            (true, Some(member)) if !has(&member) => return Ok(None),
            (true, Some(member)) if is_needed(&own, member) => {
                return Err(SetupError::Invalid(format!(
                    "this host is already member {}, and member {member} is running: check the id with `beanpole \
                     cluster status`. To shrink the cluster, use `beanpole cluster remove`",
                    own.this_member
                )));
            }
            (true, Some(member)) => Request::Remove { member },
            (false, Some(member)) => Request::Replace { member, address: address.member() },
            (false, None) => Request::Add { address: address.member() },
        };
        let cluster = Pinned::find(token).await?;
        cluster.redeem(&layout.credentials(), None).await?;
        match cluster.remote.ask(&request, None).await? {
            Reply::Done { .. } => Ok(None),
            Reply::Refused { reason, is_under_way: true } => Ok(Some(reason)),
            reply => Err(SetupError::of_reply(reply)),
        }
    };
    let has_joined = |own: &ClusterStatus| own.phase == PHASE_SERVING && is_voter(own);
    for _ in 0..REPEATED_MAX {
        match patiently(step).await? {
            Some(report) => progress(&report),
            None => return Ok(status(layout, has_joined).await?.this_member),
        }
    }
    Err(SetupError::Refused(
        "this member is still catching up: see `beanpole cluster status`".to_owned(),
    ))
}

/// Waits until the server that has just been started serves clients.
///
/// # Errors
///
/// It does not come up.
pub async fn wait_until_serving(layout: &Layout) -> Result<(), SetupError> {
    status(layout, |it| it.phase == PHASE_SERVING).await.map(drop)
}

/// Frees their names. Their tokens must also end because a token is enough to get a certificate from the new CA.
async fn revoke_hosts_of_old_ca(layout: &Layout) -> Result<(), SetupError> {
    let mark = layout.credentials().path(NEW_CA);
    if !mark.exists() {
        return Ok(());
    }
    let request = Request::Access(AccessRequest::RevokeHosts);
    patiently(async || match ask_to_the_end(&layout.data_dir, &request, |_| {}).await? {
        Reply::Done { .. } => Ok(()),
        reply => Err(SetupError::of_reply(reply)),
    })
    .await?;
    remove_if_there(&RealDisk, &mark).map_err(cannot("remove", &mark))
}

/// False during a joint configuration.
fn is_voter(own: &ClusterStatus) -> bool {
    matches!(&own.voters[..], [voters] if voters.contains(&own.this_member))
}

/// Whether `member` is a running voter without which the cluster would survive no failure.
fn is_needed(own: &ClusterStatus, member: u64) -> bool {
    let is_up = |contact| matches!(contact, Contact::Here | Contact::Heard);
    own.voters.iter().any(|it| it.contains(&member) && it.len() <= 3)
        && own.members.iter().any(|it| it.id == member && is_up(it.contact))
}

async fn patiently<T>(step: impl AsyncFn() -> Result<T, SetupError>) -> Result<T, SetupError> {
    for _ in 1..ATTEMPTS_MAX {
        match step().await {
            Err(SetupError::Refused(_) | SetupError::Unanswered(_)) => sleep(PAUSE).await,
            result => return result,
        }
    }
    step().await
}

async fn status(
    layout: &Layout,
    is_so: impl Fn(&ClusterStatus) -> bool,
) -> Result<ClusterStatus, SetupError> {
    let status = status_when(&layout.data_dir, || Ok::<_, AskError>(()), is_so).await?;
    let log = if layout.is_service { "`journalctl -u beanpole`" } else { "its log above" };
    let source = std::io::Error::other(format!("it is not ready after a minute: see {log}"));
    status.ok_or(SetupError::File {
        what: "reach the server of",
        path: layout.data_dir.clone(),
        source,
    })
}
