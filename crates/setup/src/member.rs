//! Writes the keys, the certificate and the configuration of a member, before its server starts.

use std::time::Duration;

use super::configuration::{self, CA, CA_KEY, CERTIFICATE, KEY, MemberAddress, SECRET, TOKENS};
use super::error::SetupError;
use super::files::create_private_dir;
use super::layout::Layout;
use super::redeem::{Pinned, claim_file};
use super::token::{JoinToken, Secret};
use beanpole_protocol::admin::{AccessReply, Reply};
use beanpole_tls::{Issuer, KeyFiles, fingerprint, new_key};

/// This file has the name of the command that has set the member up.
pub(crate) const ORIGIN: &str = "origin";
pub(crate) const CREATE: &str = "create";
pub(crate) const JOIN: &str = "join";

/// This file names the invitation with which the member began.
pub(crate) const INVITATION: &str = "invitation";

/// This file exists while the queue may have the tokens of hosts that were invited under another CA.
pub(crate) const NEW_CA: &str = "new-ca";

/// This file has the member address for which the certificate was issued.
pub(crate) const ADDRESS: &str = "address";

const TOKENS_FILE: &str = "\
# Tokens from `beanpole token new` are stored in the cluster, not here.
# Only root and the server's user can reach the Unix socket in the data directory.
local: unix put=* work=* look=* manage=*
";

/// Prepares the first member of a new cluster, whose certificates are valid for `certificate_seconds`. The jobs in
/// its data directory are kept.
///
/// # Errors
///
/// The host belongs to another cluster, or a file cannot be written.
pub fn prepare_first(
    layout: &Layout,
    address: &MemberAddress,
    certificate_seconds: u32,
) -> Result<(), SetupError> {
    check(layout, address)?;
    if layout.credentials().find(ORIGIN)?.is_some_and(|origin| origin != CREATE) {
        return Err(SetupError::Refused(format!(
            "{} has joined a cluster: stop its server and move the directory away, or pass another --data-dir",
            layout.data_dir.display()
        )));
    }
    if layout.has_data() && layout.credentials().find(CA_KEY)?.is_none() {
        layout.credentials().write(NEW_CA, "")?;
    }
    prepare_restored(layout, address, certificate_seconds)
}

/// Like [`prepare_first`], for a data directory that has just been replaced. Its address may differ from the
/// configured one, because no other member knows that.
///
/// # Errors
///
/// A file cannot be written.
pub fn prepare_restored(
    layout: &Layout,
    address: &MemberAddress,
    certificate_seconds: u32,
) -> Result<(), SetupError> {
    create_keys(layout)?;
    finish(layout, address, certificate_seconds)
}

/// Gives the first member of a cluster the keys that it lacks.
pub(crate) fn create_keys(layout: &Layout) -> Result<(), SetupError> {
    let dir = layout.credentials();
    create_private_dir(&layout.data_dir)?;
    dir.write(ORIGIN, CREATE)?;
    let key = dir.keep(CA_KEY, || Ok(new_key()))?;
    dir.keep(CA, || Ok(Issuer::self_signed(&key)?))?;
    dir.keep(SECRET, || Ok(Secret::random(32).0)).map(drop)
}

/// Prepares a member with the keys of the cluster that has invited it.
///
/// # Errors
///
/// The token is refused, and nothing has changed; or the host has other data, or a file cannot be written.
pub async fn prepare_joining(
    layout: &Layout,
    address: &MemberAddress,
    token: &JoinToken,
) -> Result<(), SetupError> {
    let dir = layout.credentials();
    check(layout, address)?;
    if layout.has_data() {
        // A rotation may have replaced the CA since this host joined with the token.
        let is_ours = dir.find(CA)?.is_some_and(|ca| fingerprint(&ca) == token.ca)
            || dir.find(&claim_file(token))?.is_some();
        // Its server has been started, so all files are complete.
        return is_ours.then_some(()).ok_or_else(|| occupied(layout));
    }
    let cluster = Pinned::find(token).await?;
    let (reply, _) = cluster.redeem(&dir, None).await?;
    let certificate_seconds =
        save_keys(layout, (&cluster.ca, cluster.generation()), Reply::Access(reply))?;
    dir.write(INVITATION, &token.name())?;
    finish(layout, address, certificate_seconds)
}

/// Saves the keys in the `reply` of a cluster with this CA and generation. Returns its lifetime of certificates.
pub(crate) fn save_keys(
    layout: &Layout,
    (ca, generation): (&str, u64),
    reply: Reply,
) -> Result<u32, SetupError> {
    let Reply::Access(AccessReply::Member { ca_key, secret, certificate_seconds, .. }) = reply
    else {
        return Err(SetupError::of_reply(reply));
    };
    create_private_dir(&layout.data_dir)?;
    let (dir, generation) = (layout.credentials(), format!("{generation}\n"));
    for (name, text) in [
        (ORIGIN, JOIN),
        (CA, ca),
        (CA_KEY, &ca_key.0),
        (SECRET, &secret.0),
        (KeyFiles::GENERATION, &generation),
    ] {
        dir.write(name, text)?;
    }
    Ok(u32::try_from(certificate_seconds).unwrap_or(u32::MAX))
}

fn check(layout: &Layout, address: &MemberAddress) -> Result<(), SetupError> {
    layout.require_own_credentials()?;
    configuration::check(&layout.config)?;
    // The other members would keep dialling the old address, which the new certificate would not cover.
    match configuration::address(&layout.config)?
        .filter(|it| *it != address.member() && layout.has_data())
    {
        None => Ok(()),
        Some(old) => Err(SetupError::Refused(format!(
            "this host is already set up as {old}: pass that address. To change it, replace the member; if it is the only one, stop it and delete `address` from {}",
            layout.config.display()
        ))),
    }
}

pub(crate) fn finish(
    layout: &Layout,
    address: &MemberAddress,
    certificate_seconds: u32,
) -> Result<(), SetupError> {
    let dir = layout.credentials();
    let life = Duration::from_secs(certificate_seconds.into());
    let issuer = Issuer::new(dir.read(CA)?, dir.read(CA_KEY)?, life)?;
    let issuer = issuer.of_generation(KeyFiles::generation_in(&dir.0)?);
    let key = dir.keep(KEY, || Ok(new_key()))?;
    dir.write(CERTIFICATE, &issuer.member_certificate(std::slice::from_ref(&address.host), &key)?)?;
    dir.write(ADDRESS, &address.member())?;
    dir.keep(TOKENS, || Ok(TOKENS_FILE.to_owned()))?;
    configuration::write(&layout.config, (&layout.data_dir, &dir), address, certificate_seconds)
}

pub(crate) fn occupied(layout: &Layout) -> SetupError {
    let dir = layout.data_dir.display();
    SetupError::Refused(format!(
        "{dir} has the data of another queue: stop its server and pass --fresh to set that aside, or pass another --data-dir"
    ))
}
