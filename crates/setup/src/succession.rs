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

/// Reports the profile's CA, and adopts its successor if there is one. `tls` has the profile's files.
pub(crate) async fn follow_ca(
    dir: &Directory,
    remote: &Remote,
    tls: &Tls,
) -> Result<(), SetupError> {
    // Another process may have moved this profile. The renewal deals with an unusable certificate.
    drop(tls.reload());
    let Some(ca) = successor(remote, &dir.read(CA)?).await? else { return Ok(()) };
    // The certificate comes first, because it is valid under both CAs.
    renew(dir, remote, tls).await?;
    dir.write(CA, &ca)?;
    tls.reload()?;
    tracing::info!(target: "beanpole", "the cluster's CA was rotated: now trusting only the new one");
    successor(remote, &ca).await.map(drop)
}

/// Gets a new certificate. It is used even if it cannot be saved, so that a full disk does not cut this host off.
pub(crate) async fn renew(dir: &Directory, remote: &Remote, tls: &Tls) -> Result<(), SetupError> {
    let signing_request = signing_request(&dir.read(KEY)?)?;
    let renew = Request::Access(AccessRequest::Renew { name: String::new(), signing_request });
    let certificate = match remote.ask(&renew, Some(ASK_LIMIT)).await? {
        Reply::Access(AccessReply::Client { certificate, .. }) => certificate,
        reply => return Err(SetupError::of_reply(reply)),
    };
    let saved = dir.write(CERTIFICATE, &certificate);
    tls.use_unsaved(saved.is_err().then_some(&certificate));
    tls.reload()?;
    saved
}

/// A refusal is no error, because members before 0.4.0 do not know the request.
async fn successor(remote: &Remote, ca: &str) -> Result<Option<String>, SetupError> {
    let follow = RotationRequest::Follow { name: String::new(), ca: fingerprint(ca) };
    Ok(match remote.ask(&Request::Rotation(follow), Some(ASK_LIMIT)).await? {
        Reply::Rotation(RotationReply::Follow { successor }) => successor,
        _ => None,
    })
}
