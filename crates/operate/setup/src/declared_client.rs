//! Gets the credentials of an agent or an operator with the secret that the cluster has declared for it.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::cluster::Cluster;
use super::enrolment::{Leaving, admit, enrol, has_replaced_known};
use super::error::{SetupError, cannot};
use super::files::{Directory, FILE_BYTES_MAX};
use super::renewal::CA;
use beanpole_admin::{HEAD_START, gather};
use beanpole_declared::{DeclaredSecret, Introduction, introduction, report_replacement};
use beanpole_protocol::Credentials;
use beanpole_system::disk::read_small_file;
use beanpole_tls::Tls;

/// How a declared agent or operator finds its cluster, and proves who it is.
#[derive(Clone, Debug)]
pub struct DeclaredAccess {
    /// Member addresses.
    peers: Vec<String>,
    /// Read at each use, so that the secret can be replaced.
    secret_file: PathBuf,
    /// The secret if that is a pipe, which can be read only once.
    piped: Option<DeclaredSecret>,
}

impl DeclaredAccess {
    /// `peers` are the member addresses of some members.
    ///
    /// # Errors
    ///
    /// The file has no secret.
    pub fn new(peers: Vec<String>, secret_file: PathBuf) -> Result<Self, SetupError> {
        let secret = Self::read_secret(&secret_file)?;
        let piped = (!secret_file.is_file()).then_some(secret);
        Ok(Self { peers, secret_file, piped })
    }

    /// Reads a file with a declared secret.
    ///
    /// # Errors
    ///
    /// It cannot be read, or is too short.
    pub fn read_secret(path: &Path) -> Result<DeclaredSecret, SetupError> {
        let file = read_small_file(path, FILE_BYTES_MAX).map_err(cannot("read", path));
        let file = file.map_err(|error| SetupError::Invalid(error.to_string()))?;
        DeclaredSecret::of_file(&file.bytes).map_err(|why| {
            SetupError::Invalid(format!("invalid secret in {}: {why}", path.display()))
        })
    }

    /// Also asks the members at `addresses`, because all that were given at the start may have been replaced.
    pub(crate) fn with_members(&self, addresses: Vec<String>) -> Self {
        let mut access = self.clone();
        access.peers.extend(addresses.into_iter().filter(|it| !self.peers.contains(it)));
        access
    }

    /// Writes the CA, a certificate, the members and the token into the profile in `dir`.
    pub(crate) async fn enrol(&self, dir: &Directory, leaving: Leaving) -> Result<(), SetupError> {
        let secret = self.piped.clone().map_or_else(|| Self::read_secret(&self.secret_file), Ok)?;
        let (address, Introduction { name, ca, members, .. }) =
            self.newest(&secret, dir.find_lossy(CA)?).await?;
        let tls = Arc::new(Tls::trusting(address, &ca)?);
        let cluster =
            Cluster::at(credentials(&name, &secret)?, (ca, tls), vec![address.clone()]).await?;
        let cluster = Cluster { listed: Some(members), is_declared: true, ..cluster };
        // A `login` or `--force` is deliberate. The report comes first, because the profile then forgets the old cluster.
        if leaving == Leaving::IfGone && has_replaced_known(dir, &cluster).await? {
            report_replacement(address, &secret).await.map_err(SetupError::Refused)?;
        }
        enrol(dir, admit(dir, cluster, leaving, false).await?, None).await
    }

    /// The answer of a member with the highest generation, if possible with the `known` CA.
    async fn newest(
        &self,
        secret: &DeclaredSecret,
        known: Option<String>,
    ) -> Result<(&String, Introduction), SetupError> {
        let attempts = self.peers.iter().map(|address| async move {
            let introduced = introduction(address, secret).await;
            introduced.map(|it| (address, it)).map_err(|why| format!("{address}: {why}"))
        });
        let (found, mut errors) = gather(attempts.collect(), HEAD_START).await;
        // A retry logs only an error that differs.
        errors.sort();
        let newest = found
            .into_iter()
            .min_by_key(|(_, it)| (Reverse(it.generation), Some(&it.ca) != known.as_ref()));
        newest.ok_or_else(|| SetupError::Refused(errors.join("; ")))
    }
}

pub(crate) fn credentials(name: &str, secret: &DeclaredSecret) -> Result<Credentials, SetupError> {
    Credentials::new(format!("{name} {}", secret.token()).as_bytes())
        .map_err(|error| SetupError::Invalid(error.to_string()))
}
