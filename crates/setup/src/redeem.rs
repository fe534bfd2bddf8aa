//! Verifies a cluster by the hash in a join token, and spends one of the token's uses.

use std::io;
use std::sync::Arc;

use super::error::SetupError;
use super::files::Directory;
use super::retries::Retries;
use super::succession::{CA, CERTIFICATE};
use super::token::{JoinToken, Secret};
use beanpole_admin::{AskError, Remote, fetch_ca, fetch_former_cas, survey};
use beanpole_protocol::admin::{AccessReply, AccessRequest, Reply, Request};
use beanpole_system::disk::{RealDisk, remove_if_there};
use beanpole_tls::{KeyFiles, Tls, certificates, fingerprint, is_replaced};

/// A cluster whose CA is the one that a join token pins.
pub(crate) struct Pinned<'a> {
    token: &'a JoinToken,
    pub(crate) ca: String,
    pub(crate) tls: Arc<Tls>,
    pub(crate) addresses: Vec<String>,
    pub(crate) remote: Remote,
}

impl<'a> Pinned<'a> {
    /// The newest generation of the cluster at these member addresses, whose CA the caller has verified. Lost members
    /// that have returned would issue a token that their successors do not know.
    pub(crate) async fn at(
        token: &'a JoinToken,
        (ca, tls): (String, Arc<Tls>),
        mut addresses: Vec<String>,
    ) -> Result<Self, SetupError> {
        let newest = survey(&addresses, &tls).await?;
        addresses.sort_by_key(|it| !newest.contains(it));
        let remote = Remote::new(addresses.clone(), Arc::clone(&tls), token.credentials());
        Ok(Self { token, ca, tls, addresses, remote })
    }

    pub(crate) async fn find(token: &'a JoinToken) -> Result<Self, SetupError> {
        let mut retries = Retries::of(token);
        loop {
            match Self::find_once(token).await {
                Err(SetupError::Unanswered(why)) if retries.wait(&why).await => {}
                found => return found,
            }
        }
    }

    pub(crate) async fn find_once(token: &'a JoinToken) -> Result<Self, SetupError> {
        let (mut errors, mut stranger) = (Vec::new(), None);
        for address in &token.addresses {
            match pinned_or_current_ca(address, token).await? {
                Ok(ca) if fingerprint(&ca) == token.ca => {
                    let tls = Arc::new(Tls::trusting(address, &ca)?);
                    return Self::at(token, (ca, tls), token.addresses.clone()).await;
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
        errors.dedup();
        let source = io::Error::other(errors.join("; "));
        Err(AskError::Nobody { path: token.addresses.join(", ").into(), source }.into())
    }

    /// If the profile in `dir` has followed a rotation that replaced the pinned CA, the members must prove that they
    /// have the profile's CA. They could be disks from before the rotation.
    pub(crate) async fn without_replaced_ca(self, dir: &Directory) -> Result<Self, SetupError> {
        // A restore from before the rotation also has the old CA, but a higher generation.
        if self.generation() > KeyFiles::generation_in(&dir.0).unwrap_or(0)
            || !dir.find(CERTIFICATE)?.is_some_and(|chain| is_replaced(&self.ca, &chain))
        {
            return Ok(self);
        }
        let ca = dir.read(CA)?;
        let tls = Arc::new(Tls::trusting(CA, &ca)?);
        Self::at(self.token, (ca, tls), self.addresses).await.map_err(|_| {
            SetupError::Refused(format!(
                "this join token leads to a CA that a rotation has replaced: use a current token. To trust that CA \
                 again, empty {}",
                dir.0.display()
            ))
        })
    }

    /// Whether `ca` is its CA, or one that a rotation has replaced.
    pub(crate) async fn has_had(&self, ca: &str) -> bool {
        // The first address is the one that has answered.
        let former = fetch_former_cas(&self.remote.addresses()[0]);
        self.ca == ca || former.await.is_ok_and(|text| certificates(&text).any(|it| it == ca))
    }

    /// The generation of the members that have answered so far.
    pub(crate) fn generation(&self) -> u64 {
        self.tls.generations().highest()
    }

    /// Uses the token, and returns the answer with the secret of this host's claim. The claim is saved in `dir`
    /// before it is sent, so that a repeated command is recognised. A refusal removes what was created for it.
    pub(crate) async fn redeem(
        &self,
        dir: &Directory,
        signing_request: Option<String>,
    ) -> Result<(AccessReply, Secret), SetupError> {
        let file = claim_file(self.token);
        let is_repeated = dir.find(&file)?.is_some();
        let created: Vec<_> = dir.0.ancestors().take_while(|it| !it.exists()).collect();
        let secret = Secret(dir.keep(&file, || Ok(Secret::random(32).0))?);
        let (invitation, claim) = (self.token.name(), secret.hash());
        let request = Request::Access(AccessRequest::Redeem { invitation, claim, signing_request });
        let mut retries = Retries::of(self.token);
        let reply = loop {
            match self.remote.ask(&request, None).await {
                Ok(Reply::Access(reply)) => return Ok((reply, secret)),
                Ok(Reply::Refused { reason, is_under_way: true })
                    if retries.wait(&reason).await => {}
                Err(why) if retries.wait(&why).await => {}
                reply => break reply?,
            }
        };
        // If it is under way, as after a failover, the use may have been spent.
        if !is_repeated
            && !retries.has_waited()
            && matches!(reply, Reply::Refused { is_under_way: false, .. })
        {
            drop(remove_if_there(&RealDisk, &dir.path(&file)));
            created.into_iter().for_each(|dir| _ = rustix::fs::rmdir(dir));
        }
        Err(SetupError::of_reply(reply))
    }
}

/// The name of the file with this host's claim on `token`.
pub(crate) fn claim_file(token: &JoinToken) -> String {
    format!("{}.claim", token.name())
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
        Some(_) if token.is_for_member() => Err(SetupError::Refused(
            "`beanpole cluster rotate` has cancelled this join token: when it has finished, ask for a new one with \
             `beanpole cluster invite`"
                .to_owned(),
        )),
        Some(ca) => Ok(Ok(ca.to_owned())),
        None => Ok(current),
    }
}
