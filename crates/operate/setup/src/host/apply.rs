//! Carries out the steps of a plan. It decides nothing.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::FutureExt;

use super::intent::{Decision, Key, Step};
use super::lock::HostLock;
use super::refusal::Refusal;
use super::state::{FATE, Mark};
use crate::cluster::{Cluster, claim_file};
use crate::configuration::{self, CA, CA_KEY, CERTIFICATE, KEY, MemberAddress, SECRET, TOKENS};
use crate::error::{SetupError, cannot};
use crate::files::{Directory, create_private_dir, require_no_link};
use crate::layout::{Layout, Service};
use crate::rotation_files::ROTATION;
use crate::token::{JoinToken, Secret};
use beanpole_protocol::admin::{AccessReply, Reply};
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_tls::{Issuer, KeyFiles, new_key};

const TOKENS_FILE: &str = "\
# Tokens from `beanpole token new` are stored in the cluster, not here.
# Only root and the server's user can reach the Unix socket in the data directory.
local: unix put=* work=* look=* manage=*
";

/// Where the first member of a restored cluster gets its keys.
#[derive(Debug)]
pub enum Keys {
    /// From the backup.
    Unsealed(KeyFiles),
    /// From the member that it replaces on this host.
    Local,
    /// They are new.
    New,
    /// They are new, and the generation is the lowest.
    Trial,
}

/// What a command has done to a host.
#[derive(Debug, Default)]
pub struct Applied {
    /// False if a server already runs with these files.
    pub must_start: bool,
    /// The member was restored or recovered after it had used this join token, and stays in its new cluster.
    pub has_left: bool,
    /// Where the previous contents of the data directory are.
    pub previous: Option<PathBuf>,
    /// The settings on which a joining member must agree with the others.
    pub settings: BTreeMap<String, String>,
}

/// The secrets and values that steps write, and that no decision depends on.
#[derive(Default)]
pub(super) struct Material<'a> {
    pub(super) certificate_seconds: u32,
    /// The offered files, by name.
    pub(super) files: BTreeMap<String, String>,
    pub(super) invitation: Option<(&'a JoinToken, Cluster)>,
    /// The credentials to copy, if they are not the host's own.
    pub(super) source: Option<Directory>,
}

impl Material<'_> {
    pub(super) fn of_backup(files: Option<&KeyFiles>) -> Self {
        let files = files
            .into_iter()
            .flat_map(KeyFiles::files)
            .map(|(name, text)| (name.to_owned(), text.to_owned()));
        Self { files: files.collect(), ..Self::default() }
    }

    /// Takes the keys in the reply of a cluster with this CA, and returns its settings.
    pub(super) fn receive(
        &mut self,
        ca: String,
        reply: Reply,
    ) -> Result<BTreeMap<String, String>, SetupError> {
        let Reply::Access(AccessReply::Member { ca_key, secret, certificate_seconds, settings }) =
            reply
        else {
            return Err(SetupError::of_reply(reply));
        };
        self.files.extend(
            [(CA, ca), (CA_KEY, ca_key.0), (SECRET, secret.0)]
                .map(|(name, text)| (name.to_owned(), text)),
        );
        self.certificate_seconds = u32::try_from(certificate_seconds).unwrap_or(u32::MAX);
        Ok(settings)
    }
}

impl HostLock {
    pub(super) async fn apply(
        &self,
        decision: &Decision,
        mut material: Material<'_>,
    ) -> Result<Applied, SetupError> {
        let (layout, &Decision { must_start, has_left, .. }) = (&self.layout, decision);
        let (root, mut dir) = (Directory(layout.data_dir.clone()), layout.credentials());
        let (mut applied, mut claim) =
            (Applied { must_start, has_left, ..Applied::default() }, Secret::random(32));
        let invitation = material.invitation.take();
        let invited = || {
            invitation.as_ref().expect("only a join has this step, once it has found its cluster")
        };
        let address = || decision.address.as_ref().expect("a plan with this step has an address");
        for step in &decision.steps {
            match step {
                Step::Redeem { has_other_data } => {
                    let (token, cluster) = invited();
                    let (reply, secret) = cluster
                        .redeem(token, if *has_other_data { &root } else { &dir }, None)
                        .await?;
                    claim = secret;
                    applied.settings =
                        material.receive(cluster.ca.clone(), Reply::Access(reply))?;
                }
                Step::Claim => dir.write(&claim_file(invited().0), claim.text())?,
                Step::StopUnit => stop_unit(layout)?,
                Step::Draft { has_queue } => {
                    let draft = if *has_queue { self.draft() } else { self.new_draft()? };
                    dir = Directory(draft.join(KeyFiles::DIRECTORY));
                }
                Step::Commit => {
                    (applied.previous, dir) = (self.commit()?, layout.credentials());
                    invitation.iter().try_for_each(|(token, _)| root.remove(&claim_file(token)))?;
                }
                Step::DeletePrevious => {
                    applied.previous.take().iter().try_for_each(|it| {
                        RealDisk.remove_dir_all(it).map_err(cannot("remove", it))
                    })?;
                }
                Step::CopyCredentials => {
                    copy(material.source.as_ref().unwrap_or(&layout.credentials()), &dir)?
                }
                Step::InvalidateKeys => {
                    [SECRET, ROTATION].iter().try_for_each(|it| dir.remove(it))?
                }
                Step::RemoveCredentials => {
                    RealDisk.remove_dir_all(&dir.0).map_err(cannot("remove", &dir.0))?
                }
                Step::NewKey(Key::Signing) => dir.write(CA_KEY, &new_key())?,
                Step::NewKey(Key::Ca) => {
                    dir.write(CA, &Issuer::self_signed(&dir.read(CA_KEY)?)?)?
                }
                Step::NewKey(Key::Secret) => dir.write(SECRET, Secret::random(32).text())?,
                Step::OfferedKey(key) => write_offered(*key, &material, &dir)?,
                Step::Write(mark, text) => dir.write(mark.file(), text)?,
                Step::Remove(mark) => dir.remove(mark.file())?,
                Step::Certify => certify(&dir, address(), material.certificate_seconds)?,
                Step::Configure => {
                    create_private_dir(&root.0)?;
                    let seconds = material.certificate_seconds;
                    configuration::write(&layout.config, &root.0, address(), seconds)?;
                }
                Step::ForgetFate => root.remove(FATE)?,
            }
        }
        Ok(applied)
    }

    /// Writes the certificate of a declared member, which it gets at each start.
    pub(crate) fn certify(&self, address: &MemberAddress, seconds: u32) -> Result<(), SetupError> {
        certify(&self.layout.credentials(), address, seconds)
    }

    /// For a decision without [`Step::Redeem`].
    pub(super) fn apply_now(
        &self,
        decision: &Decision,
        material: Material<'_>,
    ) -> Result<Applied, SetupError> {
        self.apply(decision, material).now_or_never().expect("no other step waits")
    }
}

fn stop_unit(layout: &Layout) -> Result<(), SetupError> {
    Service::MEMBER.control("stop")?;
    // Its cluster may have added it at the last moment.
    if layout.has_data() { Err(Refusal::NeedsCluster.explain(layout)) } else { Ok(()) }
}

fn write_offered(key: Key, material: &Material<'_>, dir: &Directory) -> Result<(), SetupError> {
    let names: &[&str] = match key {
        Key::Signing => &[CA_KEY],
        Key::Ca => &[CA],
        // Only a backup has a tokens file.
        Key::Secret => &[TOKENS, SECRET],
    };
    let mut files = names.iter().filter_map(|name| material.files.get_key_value(*name));
    files.try_for_each(|(name, text)| dir.write(name, text))
}

fn certify(dir: &Directory, address: &MemberAddress, seconds: u32) -> Result<(), SetupError> {
    let issuer =
        Issuer::new(dir.read(CA)?, dir.read(CA_KEY)?, Duration::from_secs(seconds.into()))?;
    let issuer = issuer.of_generation(KeyFiles::generation_in(&dir.0)?);
    let (key, mark) = (dir.keep(KEY, || Ok(new_key()))?, Mark::Address.file());
    // The mark must never name another address than the certificate.
    if dir.find_lossy(mark)?.is_some_and(|old| old != address.member()) {
        dir.remove(mark)?;
    }
    dir.write(CERTIFICATE, &issuer.member_certificate(std::slice::from_ref(&address.host), &key)?)?;
    dir.keep(mark, || Ok(address.member()))?;
    dir.keep(TOKENS, || Ok(TOKENS_FILE.to_owned())).map(drop)
}

/// Copies all credentials except the origin and the generation, which a new cluster has for itself.
fn copy(old: &Directory, new: &Directory) -> Result<(), SetupError> {
    let mut names = RealDisk.list(&old.0).map_err(cannot("list", &old.0))?;
    names.retain(|name| name != Mark::Origin.file() && name != Mark::Generation.file());
    names.sort_by_key(|name| name == SECRET);
    for name in names {
        let path = old.path(&name);
        // The server's user could otherwise have root copy any file for it.
        require_no_link(&path)?;
        if path.is_file() {
            new.write(&name, &old.read(&name)?)?;
        }
    }
    Ok(())
}
