//! Makes a member whose server has just been started a voter of its cluster.

use tokio::time::sleep;

use super::cluster::Cluster;
use super::configuration::MemberAddress;
use super::error::{SetupError, cannot};
use super::host::{HostLock, Mark};
use super::layout::Layout;
use super::retries::{Patience, if_refused_or_unanswered};
use super::token::{JoinToken, NewInvitation};
use beanpole_admin::membership::{is_down, is_up};
use beanpole_admin::{AskError, PEER_CONTACT_MAX, ask_to_the_end, status_when};
use beanpole_protocol::admin::{
    AccessReply, AccessRequest, ClusterStatus, PHASE_REPLAYING, PHASE_SERVING, PHASE_WAITING,
    REPEATED_MAX, Reply, Request,
};
use beanpole_system::disk::{RealDisk, remove_if_there};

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
    initialize(layout, false).await?;
    wait_until_serving(layout).await?;
    revoke_hosts_of_old_ca(layout).await
}

impl HostLock {
    /// Lets the server that has just been started create its cluster, unless it has one. `is_own` says that it runs
    /// in this process. [`Self::create`] has then found its port free, and listened there for other members.
    ///
    /// # Errors
    ///
    /// The server does not come up, or refuses.
    pub async fn initialize(self, is_own: bool) -> Result<(), SetupError> {
        match self.layout().has_data() {
            true => Ok(()),
            false => initialize(self.layout(), is_own).await,
        }
    }
}

async fn initialize(layout: &Layout, has_listened: bool) -> Result<(), SetupError> {
    if status(layout, |it| it.phase != PHASE_REPLAYING).await?.phase != PHASE_WAITING {
        return Ok(());
    }
    if !has_listened {
        sleep(PEER_CONTACT_MAX).await;
    }
    match ask_to_the_end(&layout.data_dir, &Request::Init { addresses: Vec::new() }, |_| {}).await?
    {
        Reply::Refused { reason, .. } if status(layout, |_| true).await?.phase == PHASE_WAITING => {
            Err(SetupError::Refused(reason))
        }
        _ => status(layout, |it| it.phase != PHASE_WAITING).await.map(drop),
    }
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

/// The recovery key of the running server; `None` if it cannot read its keys.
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
            (true, Some(member)) if own.this_member < member || !has_joined_with(layout, token) => {
                return Err(SetupError::Invalid(format!(
                    "this host is already member {}, so it cannot take the place of member {member}: run this command on \
                     the new host. If this is the new host, finish with `beanpole cluster remove {member}`",
                    own.this_member
                )));
            }
            (true, Some(member)) => Request::Remove { member },
            (false, Some(member)) => Request::Replace { member, address: address.member() },
            (false, None) => Request::Add { address: address.member() },
        };
        let cluster = Cluster::find(token).await?;
        cluster.redeem(token, &layout.credentials(), None).await?;
        let reply = cluster.remote.ask(&request, None).await.inspect_err(|error| {
            if let AskError::TimedOut { path, .. } = error {
                progress(&format!(
                    "the member at {} does not answer, so another one is asked",
                    path.display()
                ));
            }
        });
        match reply? {
            Reply::Done { .. } => Ok(None),
            Reply::Refused { reason, is_under_way: true, .. } => Ok(Some(reason)),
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
    let mark = layout.credentials().path(Mark::NewCa.file());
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

fn has_joined_with(layout: &Layout, token: &JoinToken) -> bool {
    layout.credentials().read(Mark::Invitation.file()).is_ok_and(|it| it.trim() == token.name())
}

/// False during a joint configuration.
fn is_voter(own: &ClusterStatus) -> bool {
    matches!(&own.voters[..], [voters] if voters.contains(&own.this_member))
}

/// Whether `member` is a running voter without which the cluster would survive no failure, or while another is down.
fn is_needed(own: &ClusterStatus, member: u64) -> bool {
    let is_any_down = own.members.iter().any(is_down);
    own.voters.iter().any(|it| it.contains(&member) && (it.len() <= 3 || is_any_down))
        && own.members.iter().any(|it| it.id == member && is_up(it))
}

async fn patiently<T, F: Future<Output = Result<T, SetupError>>>(
    step: impl Fn() -> F,
) -> Result<T, SetupError> {
    Patience::FAILOVER.retry(if_refused_or_unanswered, step).await
}

async fn status(
    layout: &Layout,
    is_so: impl Fn(&ClusterStatus) -> bool,
) -> Result<ClusterStatus, SetupError> {
    let status = status_when(&layout.data_dir, || Ok::<_, AskError>(()), is_so).await?;
    let log = if layout.is_service { "`journalctl -u beanpole`" } else { "its log above" };
    status.ok_or_else(|| SetupError::NotReady { dir: layout.data_dir.clone(), log })
}
