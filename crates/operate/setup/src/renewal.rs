//! Moves the profile of an agent, an operator or a monitor to the CA that has replaced its own.
//!
//! The members' certificates include one in which the old CA has signed the new one. So a host can verify them, and
//! follow with its token, even if it was off during the rotation.

use std::time::Duration;

use super::error::SetupError;
use super::files::Directory;
use beanpole_admin::Remote;
use beanpole_protocol::admin::{
    AccessReply, AccessRequest, Reply, Request, RotationReply, RotationRequest,
};
use beanpole_tls::{Tls, fingerprint, signing_request};

/// The files of a profile.
pub(crate) const CA: &str = "ca.pem";
pub(crate) const CERTIFICATE: &str = "client.pem";
pub(crate) const KEY: &str = "client.key";

const ASK_LIMIT: Duration = Duration::from_secs(3);

/// Reports the profile's CA, and adopts a newer one if there is any. `tls` has the profile's files.
pub(crate) async fn follow_ca(
    dir: &Directory,
    remote: &Remote,
    tls: &Tls,
) -> Result<(), SetupError> {
    // Another process may have moved this profile. The renewal deals with an unusable certificate.
    drop(tls.reload());
    let Some(ca) = newer_ca(remote, &dir.read(CA)?).await? else { return Ok(()) };
    // The certificate comes first, because it is valid under both CAs.
    renew(dir, remote, tls).await?;
    dir.write_off_thread(CA, &ca).await?;
    tls.reload()?;
    tracing::info!(target: "beanpole", "the cluster's CA was rotated: now trusting only the new one");
    newer_ca(remote, &ca).await.map(drop)
}

/// Gets a new certificate. It is used even if it cannot be saved, so that a full disk does not cut this host off.
pub(crate) async fn renew(dir: &Directory, remote: &Remote, tls: &Tls) -> Result<(), SetupError> {
    let certificate = certificate(remote, &dir.read(KEY)?).await?;
    let saved = dir.write_off_thread(CERTIFICATE, &certificate).await;
    tls.use_unsaved(saved.is_err().then_some(&certificate));
    tls.reload()?;
    saved
}

/// Has the cluster certify `key` for the caller's token.
pub(crate) async fn certificate(remote: &Remote, key: &str) -> Result<String, SetupError> {
    let renew =
        AccessRequest::Renew { name: String::new(), signing_request: signing_request(key)? };
    match remote.ask(&Request::Access(renew), Some(ASK_LIMIT)).await? {
        Reply::Access(AccessReply::Client { certificate, .. }) => Ok(certificate),
        reply => Err(SetupError::of_reply(reply)),
    }
}

/// A refusal is no error, because only a token from an invitation may ask this.
async fn newer_ca(remote: &Remote, ca: &str) -> Result<Option<String>, SetupError> {
    let follow = RotationRequest::Follow { name: String::new(), ca: fingerprint(ca) };
    Ok(match remote.ask(&Request::Rotation(follow), Some(ASK_LIMIT)).await? {
        Reply::Rotation(RotationReply::Follow { successor }) => successor,
        _ => None,
    })
}
