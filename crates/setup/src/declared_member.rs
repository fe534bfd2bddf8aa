//! The files of a member that `beanpole member` runs. Its configuration file is generated at each start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::configuration::{self, CA_KEY, MemberAddress, SECRET};
use super::directory_lock::DirectoryLock;
use super::error::{SetupError, cannot};
use super::files::{Directory, create_private_dir, replace_private};
use super::inheritance::RESTORED_FROM;
use super::layout::Layout;
use super::member::{ADDRESS, create_keys, finish, save_keys};
use super::replacement::Replacement;
use beanpole_admin::Remote;
use beanpole_peers::{
    Declaration, DeclaredClient, DeclaredSecret, Fate, MEMBER_TOKEN_NAME, Origin,
};
use beanpole_protocol::Credentials;
use beanpole_protocol::admin::{AccessRequest, Request};
use beanpole_storage::error::Fault;
use beanpole_storage::identity;
use beanpole_system::disk::{Disk, RealDisk, remove_if_there};
use beanpole_tls::SealingKey;
use beanpole_tls::Tls;

const CONFIG: &str = "declared.toml";
const HEADING: &str =
    "# `beanpole member` writes this file at each start. Change its flags or variables instead.\n";

/// This file has the fate of the data, which the next start carries out: the server's threads may outlive it.
const FATE: &str = "fate";
const FATES: [(Fate, &str); 4] = [
    (Fate::Removed, "removed"),
    (Fate::RolledBack, "rolled-back"),
    (Fate::Superseded, "superseded"),
    (Fate::Recover, "recover"),
];

/// Among the credentials: the last valid agents and operators, as JSON.
const CLIENTS: &str = "declared-clients";

const ASK_LIMIT: Duration = Duration::from_secs(5);

/// A member of a declared cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeclaredMember {
    /// Its files.
    pub layout: Layout,
    /// How others reach it.
    pub address: MemberAddress,
}

impl DeclaredMember {
    /// Completes an interrupted replacement of the data directory's contents.
    ///
    /// # Errors
    ///
    /// The directory has a queue without the keys of a cluster, or cannot be used.
    pub fn open(data_dir: Option<PathBuf>, address: MemberAddress) -> Result<Self, SetupError> {
        let mut layout = Layout::choose(None, data_dir, true)?;
        layout.config = layout.data_dir.join(CONFIG);
        layout.require_own_credentials()?;
        if Replacement::is_interrupted(&layout.data_dir) {
            drop(Replacement::begin(&layout)?);
        }
        if layout.has_data() && layout.credentials().find(CA_KEY)?.is_none() {
            return Err(SetupError::Refused(format!(
                "{} has a queue, but not the keys of a cluster. If it is a single server's, run `beanpole cluster \
                 create` on it once. If it is a member's with a manual setup, use an empty directory, and `beanpole \
                 move` the jobs",
                layout.data_dir.display()
            )));
        }
        Ok(Self { layout, address })
    }

    /// Whether `beanpole member` has run in this data directory.
    pub fn has_run_in(dir: &Path) -> bool {
        dir.join(CONFIG).exists()
    }

    /// Refuses a second start, which would rewrite the files of the running member.
    ///
    /// # Errors
    ///
    /// The data directory is in use.
    pub fn require_no_server(&self) -> Result<(), SetupError> {
        match identity::check_before_open(&self.layout.data_dir, false) {
            Err(error) if matches!(error.fault, Fault::Locked) => {
                Err(SetupError::Refused(error.to_string()))
            }
            _ => Ok(()),
        }
    }

    /// Creates the data directory, and keeps other peers and restores out of it until the result is dropped.
    ///
    /// # Errors
    ///
    /// It is in use, or cannot be written.
    pub fn claim_directory(&self) -> Result<DirectoryLock, SetupError> {
        create_private_dir(&self.layout.data_dir)?;
        DirectoryLock::take(&self.layout.data_dir)
    }

    /// Gives an empty member its keys. `secret` is the bootstrap secret.
    ///
    /// # Errors
    ///
    /// The leader does not hand them out, or a file cannot be written.
    pub async fn take_keys(
        &self,
        origin: Origin,
        secret: &DeclaredSecret,
    ) -> Result<(), SetupError> {
        let stale = self.layout.credentials().0;
        RealDisk.remove_dir_all(&stale).map_err(cannot("remove", &stale))?;
        let Origin::Leader(leader, ca) = &origin else { return create_keys(&self.layout) };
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
        save_keys(&self.layout, (ca, tls.generations().highest()), reply).map(drop)
    }

    /// Writes the certificate and the configuration file, with these `settings`, of a member that has its keys.
    ///
    /// # Errors
    ///
    /// A file cannot be written. The previous configuration file is then unchanged.
    pub fn prepare(
        &self,
        certificate_seconds: u32,
        settings: &BTreeMap<&str, toml::Value>,
    ) -> Result<(), SetupError> {
        let (config, keys) = (&self.layout.config, self.layout.credentials());
        let draft = Layout { config: config.with_extension("draft"), ..self.layout.clone() };
        // With this key, the file counts as generated, and no copy of it is kept.
        replace_private(&draft.config, &format!("{HEADING}tls_ca_key = \"\"\n"))?;
        finish(&draft, &self.address, certificate_seconds)
            .and_then(|()| draft.configure(settings))?;
        // A volume driver may have opened all files to the group, and the server refuses such a secret.
        keys.write(SECRET, &keys.read(SECRET)?)?;
        RealDisk.rename(&draft.config, config).map_err(cannot("write", config))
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
        if Self::has_run_in(dir) || self.layout.credentials().path(RESTORED_FROM).exists() {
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

    /// Refuses data that belongs at another address. The other members would keep dialing that one.
    ///
    /// # Errors
    ///
    /// The address has changed.
    pub fn require_same_address(&self) -> Result<(), SetupError> {
        let (dir, keys) = (&self.layout.data_dir, self.layout.credentials());
        let old = match keys.find(ADDRESS)? {
            // 0.3.0 did not record it. A packaged configuration file may be unreadable.
            None if !Self::has_run_in(dir) => Layout::of_member(None, Some(dir.clone()), true)
                .and_then(|created| configuration::address(&created.config))
                .unwrap_or_default(),
            recorded => recorded,
        };
        match old.filter(|old| self.layout.has_data() && *old != self.address.member()) {
            None => Ok(()),
            Some(old) => Err(SetupError::Refused(format!(
                "{} has the data of the member {old}: pass that address, and list it. To rename a member, list the \
                 new name on all hosts and empty its directory. If all other members are lost, delete {} instead",
                dir.display(),
                keys.path(ADDRESS).display()
            ))),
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

    /// Records what the next start has to do with the data.
    ///
    /// # Errors
    ///
    /// The file cannot be written.
    pub fn record(&self, fate: Fate) -> Result<(), SetupError> {
        let line = FATES.iter().find(|it| it.0 == fate).and_then(|(_, word)| self.fate_line(word));
        replace_private(&self.layout.data_dir.join(FATE), &line.unwrap_or_default())
    }

    /// What [`Self::record`] has recorded for the data that is in the directory now.
    ///
    /// # Errors
    ///
    /// The file cannot be read or removed.
    pub fn recorded(&self) -> Result<Option<Fate>, SetupError> {
        let dir = Directory(self.layout.data_dir.clone());
        let Some(line) = dir.find(FATE)? else { return Ok(None) };
        let fate = FATES.iter().find(|(_, word)| self.fate_line(word).as_ref() == Some(&line));
        if fate.is_none() {
            self.forget_fate()?;
        }
        Ok(fate.map(|(fate, _)| *fate))
    }

    /// Undoes [`Self::record`].
    ///
    /// # Errors
    ///
    /// The file cannot be removed.
    pub fn forget_fate(&self) -> Result<(), SetupError> {
        let path = self.layout.data_dir.join(FATE);
        remove_if_there(&RealDisk, &path).map_err(cannot("remove", &path))
    }

    fn fate_line(&self, word: &str) -> Option<String> {
        self.identity().map(|(cluster, member)| format!("{word} {cluster:032x} {member}\n"))
    }

    /// Empties the data directory. Returns where its contents are, if they `are_kept`.
    ///
    /// # Errors
    ///
    /// A server is running there, or an error of the disk.
    pub fn start_over(&self, are_kept: bool) -> Result<Option<PathBuf>, SetupError> {
        match Replacement::begin(&self.layout)?.commit()? {
            Some(previous) if !are_kept => RealDisk
                .remove_dir_all(&previous)
                .map(|()| None)
                .map_err(cannot("remove", &previous)),
            previous => Ok(previous),
        }
    }
}

/// A key rotation does not change the clients' secrets, so a discarded disk must not reveal them. The members' secret
/// is not on it.
fn clients_key(secret: &DeclaredSecret) -> SealingKey {
    SealingKey::derive("beanpole", &secret.token(), CLIENTS)
}

pub(crate) fn credentials(name: &str, secret: &DeclaredSecret) -> Result<Credentials, SetupError> {
    Credentials::new(format!("{name} {}", secret.token()).as_bytes())
        .map_err(|error| SetupError::Invalid(error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn member() -> (tempfile::TempDir, DeclaredMember) {
        let dir = tempfile::tempdir().unwrap();
        let address = MemberAddress::of_peer("localhost", 11390).unwrap();
        let member = DeclaredMember::open(Some(dir.path().to_owned()), address).unwrap();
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
