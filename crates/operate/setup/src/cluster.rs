//! A cluster that a host has verified, by the hash in a join token or by a declared secret.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::error::SetupError;
use super::files::Directory;
use super::retries::{Patience, if_unanswered};
use super::token::{JoinToken, Role, Secret};
use super::trust::Lineage;
use beanpole_admin::{AskError, Remote, fetch_ca, fetch_former_cas, survey};
use beanpole_admin::{HEAD_START, Race};
use beanpole_protocol::Credentials;
use beanpole_protocol::admin::{
    AccessReply, AccessRequest, ClusterStatus, Reply, Request, SetupRequest,
};
use beanpole_system::disk::{RealDisk, remove_if_there};
use beanpole_tls::{Tls, certificates, fingerprint};

/// Follows the name of an invitation in the name of the file with a host's claim on it.
pub(crate) const CLAIM_SUFFIX: &str = ".claim";

const ASK_LIMIT: Duration = Duration::from_secs(5);

pub(crate) struct Cluster {
    pub(crate) ca: String,
    pub(crate) tls: Arc<Tls>,
    pub(crate) credentials: Credentials,
    /// The first has answered.
    pub(crate) addresses: Vec<String>,
    /// The member addresses for a profile; `None` if it has them already.
    pub(crate) listed: Option<Vec<String>>,
    pub(crate) is_declared: bool,
    pub(crate) remote: Remote,
}

impl Cluster {
    /// The newest generation of the cluster at these member addresses, whose CA the caller has verified. Lost members
    /// that have returned would issue a token that the restored cluster does not know.
    pub(crate) async fn at(
        credentials: Credentials,
        (ca, tls): (String, Arc<Tls>),
        mut addresses: Vec<String>,
    ) -> Result<Self, SetupError> {
        let newest = survey(&addresses, &tls).await?;
        addresses.sort_by_key(|it| !newest.contains(it));
        let remote = Remote::new(addresses.clone(), Arc::clone(&tls), credentials.clone());
        Ok(Self {
            ca,
            tls,
            credentials,
            listed: Some(addresses.clone()),
            addresses,
            is_declared: false,
            remote,
        })
    }

    pub(crate) async fn find(token: &JoinToken) -> Result<Self, SetupError> {
        Patience::of(token).retry(if_unanswered, || Self::find_once(token)).await
    }

    pub(crate) async fn find_once(token: &JoinToken) -> Result<Self, SetupError> {
        let (mut errors, mut stranger) = (Vec::new(), None);
        let attempts = token
            .addresses
            .iter()
            .map(|it| async move { (it, pinned_or_current_ca(it, token).await) });
        let mut race = Race::new(attempts, HEAD_START);
        while let Some((address, ca)) = race.next().await {
            match ca? {
                Ok(ca) if fingerprint(&ca) == token.ca => {
                    let tls = Arc::new(Tls::trusting(address, &ca)?);
                    return Self::at(token.credentials(), (ca, tls), token.addresses.clone()).await;
                }
                Ok(ca) if ca.is_empty() => {
                    errors.push("it is not a member, or issues no certificates".to_owned())
                }
                Ok(_) => stranger = Some(address),
                Err(error) => errors.push(error.to_string()),
            }
        }
        if let Some(address) = stranger {
            return Err(SetupError::Refused(format!(
                "the CA of {address} does not match the join token: the token is for another cluster, or the \
                 connection is being intercepted"
            )));
        }
        Err(AskError::nobody(&token.addresses, errors).into())
    }

    /// The same members, if they can prove that they have this CA.
    pub(crate) async fn verified_by(self, ca: String) -> Result<Self, SetupError> {
        let (tls, Self { listed, is_declared, .. }) =
            (Arc::new(Tls::trusting(&self.addresses[0], &ca)?), &self);
        let verified =
            Self::at(self.credentials.clone(), (ca, tls), self.addresses.clone()).await?;
        Ok(Self { listed: listed.clone(), is_declared: *is_declared, ..verified })
    }

    pub(crate) async fn lineage(&self) -> Lineage {
        let all = fetch_former_cas(&self.addresses[0]).await.unwrap_or_default();
        // A token may pin one of them. The newest is first.
        let newer = certificates(&all).position(|it| it == self.ca).map_or(0, |place| place + 1);
        Lineage {
            is_declared: self.is_declared,
            ..Lineage::of(&self.ca, certificates(&all).skip(newer), self.generation())
        }
    }

    /// `None` after a failure, which recurs when the token is redeemed.
    pub(crate) async fn members(&self) -> Option<ClusterStatus> {
        let reply = self.remote.ask(&Request::Setup(SetupRequest::Members), Some(ASK_LIMIT)).await;
        if let Ok(Reply::Status(status)) = reply {
            return Some(status);
        }
        self.remote.disconnect().await;
        None
    }

    /// The generation of the members that have answered so far.
    pub(crate) fn generation(&self) -> u64 {
        self.tls.generations().highest()
    }

    /// Uses the token, and returns the answer with the secret of this host's claim. The claim is saved in `dir`
    /// before it is sent, so that a repeated command is recognised. A refusal removes what was created for it.
    pub(crate) async fn redeem(
        &self,
        token: &JoinToken,
        dir: &Directory,
        signing_request: Option<String>,
    ) -> Result<(AccessReply, Secret), SetupError> {
        let file = claim_file(token);
        let mut is_repeated = dir.find(&file)?.is_some();
        let created: Vec<_> = dir.0.ancestors().take_while(|it| !it.exists()).collect();
        let secret = Secret(dir.keep(&file, || Ok(Secret::random(32).0))?);
        let (invitation, claim) = (token.name(), secret.hash());
        let request = Request::Access(AccessRequest::Redeem { invitation, claim, signing_request });
        let why_again = |reply: &Result<Reply, AskError>| {
            let why = match reply {
                Ok(Reply::Refused { reason, is_under_way: true, .. }) => reason.clone(),
                Ok(_) => return None,
                Err(error) => error.to_string(),
            };
            is_repeated = true;
            Some(why)
        };
        let reply =
            match Patience::of(token).retry(why_again, || self.remote.ask(&request, None)).await? {
                Reply::Access(reply) => return Ok((reply, secret)),
                other => other,
            };
        // An earlier attempt, as before a failover, may have spent the use.
        if !is_repeated {
            drop(remove_if_there(&RealDisk, &dir.path(&file)));
            created.into_iter().for_each(|dir| _ = rustix::fs::rmdir(dir));
        }
        Err(SetupError::of_reply(reply))
    }
}

/// The name of the file with this host's claim on `token`.
pub(crate) fn claim_file(token: &JoinToken) -> String {
    format!("{}{CLAIM_SUFFIX}", token.name())
}

/// The CA of the member at `address`, or the predecessor that `token` pins. That has cross-signed the current one, so a
/// client can join with it, and then follows the rotation.
async fn pinned_or_current_ca(
    address: &str,
    token: &JoinToken,
) -> Result<io::Result<String>, SetupError> {
    let current = fetch_ca(address).await;
    if !current.as_ref().is_ok_and(|ca| !ca.is_empty() && fingerprint(ca) != token.ca) {
        return Ok(current);
    }
    let former = fetch_former_cas(address).await.unwrap_or_default();
    match certificates(&former).find(|ca| fingerprint(ca) == token.ca) {
        Some(_) if token.role() == Role::Member => Err(SetupError::Refused(
            "`cluster rotate` has cancelled this join token: when it has finished, ask for a new one with \
             \"beanpole cluster invite\" on a member"
                .to_owned(),
        )),
        Some(ca) => Ok(Ok(ca.to_owned())),
        None => Ok(current),
    }
}
