//! The files of a member that `beanpole member` runs. Its configuration file is generated at each start.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::configuration::{self, CA, CA_KEY, DECLARED_CONFIG, KEY, MemberAddress, SECRET};
use super::declared_client::credentials;
use super::error::{SetupError, cannot};
use super::files::{create_private_dir, replace_private};
use super::host::{FATE, HostLock, Mark, check_declared, fate_line, fate_of};
use super::layout::Layout;
use beanpole_admin::Remote;
use beanpole_declared::{
    Declaration, DeclaredClient, DeclaredSecret, Fate, MEMBER_TOKEN_NAME, Origin,
};
use beanpole_protocol::admin::{AccessRequest, Request};
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_tls::{Issuer, SealingKey, Tls};
use beanpole_wal::identity;

const HEADING: &str =
    "# `beanpole member` writes this file at each start. Change its flags or variables instead.\n";

/// Among the credentials: the last valid agents and operators, as JSON.
const CLIENTS: &str = "declared-clients";

const ASK_LIMIT: Duration = Duration::from_secs(5);

/// A member of a declared cluster.
#[derive(Clone, Debug)]
pub struct DeclaredMember {
    /// Its files.
    pub layout: Layout,
    /// How others reach it.
    pub address: MemberAddress,
}

impl DeclaredMember {
    /// Changes no file.
    ///
    /// # Errors
    ///
    /// There is no such data directory, nor a default.
    pub fn at(data_dir: Option<PathBuf>, address: MemberAddress) -> Result<Self, SetupError> {
        let mut layout = Layout::choose(None, data_dir, true)?;
        layout.config = layout.data_dir.join(DECLARED_CONFIG);
        Ok(Self { layout, address })
    }

    /// Makes the refusals of a start, and changes nothing. `is_alone` says that it is the only listed peer.
    ///
    /// # Errors
    ///
    /// The directory has a queue without the keys of a cluster, or that of another address.
    pub fn check(&self, is_alone: bool) -> Result<(), SetupError> {
        check_declared(&self.layout, &self.address, is_alone)
    }

    /// Checks the key files that a start needs and cannot make again. Changes nothing.
    ///
    /// # Errors
    ///
    /// The member has a queue, and one of them is missing or invalid.
    pub fn check_keys(&self) -> Result<(), SetupError> {
        if !self.layout.has_data() {
            return Ok(());
        }
        let keys = self.layout.credentials();
        keys.read(SECRET)?;
        let issuer = Issuer::new(keys.read(CA)?, keys.read(CA_KEY)?, Duration::from_secs(60))?;
        if let Some(key) = keys.find(KEY)? {
            issuer.member_certificate(std::slice::from_ref(&self.address.host), &key)?;
        }
        Ok(())
    }

    /// The address with which it has last run, if it has a queue.
    pub fn last_address(&self) -> Option<MemberAddress> {
        let recorded = self.layout.credentials().read(Mark::Address.file()).ok();
        MemberAddress::of_peer(&recorded.filter(|_| self.layout.has_data())?, 0).ok()
    }

    /// Gives an empty member its keys. `secret` is the bootstrap secret.
    ///
    /// # Errors
    ///
    /// The leader does not hand them out, or a file cannot be written.
    pub async fn receive_keys(
        &self,
        host: &HostLock,
        origin: Origin,
        secret: &DeclaredSecret,
    ) -> Result<(), SetupError> {
        create_private_dir(&self.layout.data_dir)?;
        let Origin::Leader(leader, ca) = &origin else { return host.take_declared_keys(None) };
        let tls = Arc::new(Tls::trusting(leader, ca)?);
        let remote = Remote::new(
            vec![leader.to_owned()],
            Arc::clone(&tls),
            credentials(MEMBER_TOKEN_NAME, secret)?,
        );
        let (invitation, claim) = Default::default();
        let request =
            Request::Access(AccessRequest::Redeem { invitation, claim, signing_request: None });
        let reply = remote.ask(&request, Some(ASK_LIMIT)).await?;
        host.take_declared_keys(Some((ca, tls.generations().highest(), reply)))
    }

    /// Writes the certificate and the configuration file, with these `settings`, of a member that has its keys.
    ///
    /// # Errors
    ///
    /// A file cannot be written. The previous configuration file is then unchanged.
    pub fn write_files(
        &self,
        host: &HostLock,
        certificate_seconds: u32,
        settings: &BTreeMap<&str, toml::Value>,
    ) -> Result<(), SetupError> {
        let (config, keys) = (&self.layout.config, self.layout.credentials());
        let draft = config.with_extension("draft");
        // With this key, the file counts as generated, and no copy of it is kept.
        replace_private(&draft, &format!("{HEADING}tls_ca_key = \"\"\n"))?;
        host.certify(&self.address, certificate_seconds)?;
        configuration::write(&draft, &self.layout.data_dir, &self.address, certificate_seconds)?;
        configuration::add(&draft, settings)?;
        // A volume driver may have opened all files to the group, and the server refuses such a secret.
        keys.write(SECRET, &keys.read(SECRET)?)?;
        RealDisk.rename(&draft, config).map_err(cannot("write", config))
    }

    /// The clients of the last [`Self::save_clients`], if they can be read and the members' `secret` is the same.
    pub fn saved_clients(&self, secret: &DeclaredSecret) -> Vec<DeclaredClient> {
        let sealed = self.layout.credentials().read(CLIENTS).unwrap_or_default();
        let json = clients_key(secret).open(&sealed, "").unwrap_or_default();
        serde_json::from_str(&json).unwrap_or_default()
    }

    /// Saves the accepted clients, so that one whose table has a mistake keeps its access after a restart.
    ///
    /// # Errors
    ///
    /// There is no queue yet, or the file cannot be written.
    pub fn save_clients(&self, declaration: &Declaration) -> Result<(), SetupError> {
        let Declaration { clients, secret, .. } = declaration;
        if !self.layout.has_data() {
            return Err(SetupError::Refused("the data directory has no queue yet".to_owned()));
        }
        if self.saved_clients(secret) == *clients {
            return Ok(());
        }
        let json = serde_json::to_string(clients).expect("they have only strings and numbers");
        let (keys, sealed) = (self.layout.credentials(), clients_key(secret).seal(json, ""));
        // The older file would bring back revoked secrets and permissions.
        keys.write(CLIENTS, &sealed).inspect_err(|_| drop(keys.remove(CLIENTS)))
    }

    /// The configuration file of a created member that is about to start as a declared one for the first time.
    ///
    /// # Errors
    ///
    /// The created member at this address has another data directory, whose jobs would be left behind.
    pub fn converted_config(&self) -> Result<Option<PathBuf>, SetupError> {
        let dir = &self.layout.data_dir;
        let has_run = dir.join(DECLARED_CONFIG).exists();
        if has_run || self.layout.credentials().path(Mark::RestoredFrom.file()).exists() {
            return Ok(None);
        }
        let is_here = |config: &PathBuf| {
            configuration::is_created(config)
                && configuration::address(config).is_ok_and(|it| it == Some(self.address.member()))
        };
        let own = Layout::choose(None, Some(dir.clone()), true)?.config;
        let Some(config) = [own].into_iter().chain(Layout::default_configs()).find(is_here) else {
            return Ok(None);
        };
        match configuration::data_dir(&config)? {
            _ if self.layout.has_data() => Ok(Some(config)),
            Some(old) if old.join("identity").try_exists().unwrap_or(true) => {
                Err(SetupError::Refused(format!(
                    "the member of {} has its data in {}: pass that as --data-dir (DATA_DIR= for the unit), or delete \
                 that file",
                    config.display(),
                    old.display()
                )))
            }
            _ => Ok(None),
        }
    }

    /// The ids of its cluster and of itself, unless it is empty or corrupt.
    pub fn identity(&self) -> Option<(u128, u64)> {
        let owner = identity::read(&RealDisk, &self.layout.data_dir).ok()??.owner;
        Some((owner.cluster, owner.member))
    }

    /// Whether its server has found that the directory is an old copy.
    pub fn is_rolled_back(&self) -> bool {
        self.layout.data_dir.join("rolled-back").exists()
    }

    /// How many earlier contents of the data directory are kept in it.
    pub fn previous_count(&self) -> usize {
        let names = RealDisk.list(&self.layout.data_dir).unwrap_or_default();
        names.iter().filter(|name| name.starts_with(super::host::PREVIOUS)).count()
    }

    /// Records what the next start has to do with the data. The threads of the server may outlive it, so this
    /// process cannot do that itself.
    ///
    /// # Errors
    ///
    /// The file cannot be written.
    pub fn record(&self, fate: Fate) -> Result<(), SetupError> {
        let line = self.identity().map(|identity| fate_line(fate, identity));
        replace_private(&self.layout.data_dir.join(FATE), &line.unwrap_or_default())
    }

    /// What [`Self::record`] has recorded for the data that is in the directory now.
    ///
    /// # Errors
    ///
    /// The file cannot be read.
    pub fn recorded(&self) -> Result<Option<Fate>, SetupError> {
        fate_of(&self.layout)
    }
}

/// A key rotation does not change the clients' secrets, so a discarded disk must not reveal them. The members' secret
/// is not on it.
fn clients_key(secret: &DeclaredSecret) -> SealingKey {
    SealingKey::derive("beanpole", &secret.token(), CLIENTS)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn member() -> (tempfile::TempDir, DeclaredMember) {
        let dir = tempfile::tempdir().unwrap();
        let address = MemberAddress::of_peer("localhost", 11390).unwrap();
        let member = DeclaredMember::at(Some(dir.path().to_owned()), address).unwrap();
        fs::write(dir.path().join("identity"), "").unwrap();
        (dir, member)
    }

    fn secret(letter: &str) -> DeclaredSecret {
        DeclaredSecret::new(&letter.repeat(32)).unwrap()
    }

    fn with_client(letter: &str) -> Declaration {
        let mut declaration = Declaration::new(Vec::new(), secret("m"));
        declaration.clients.push(DeclaredClient::new("app", secret(letter), "put=*".to_owned()));
        declaration
    }

    #[test]
    fn saved_clients_cannot_be_read_without_the_members_secret() {
        let ((_dir, member), declaration) = (member(), with_client("a"));
        member.save_clients(&declaration).unwrap();
        assert_eq!(member.saved_clients(&secret("m")), declaration.clients);
        assert_eq!(member.saved_clients(&secret("a")), []);
        assert!(!member.layout.credentials().read(CLIENTS).unwrap().contains("put=*"));
    }

    #[test]
    fn a_secret_that_was_replaced_does_not_outlast_a_failed_save() {
        let (_dir, member) = member();
        member.save_clients(&with_client("a")).unwrap();
        fs::create_dir(member.layout.credentials().path(CLIENTS).with_extension("new")).unwrap();
        member.save_clients(&with_client("b")).unwrap_err();
        assert_eq!(member.saved_clients(&secret("m")), []);
    }
}
