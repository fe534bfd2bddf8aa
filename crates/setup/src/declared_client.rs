//! Gets the credentials of an agent or an operator with the secret that the cluster has declared for it.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::declared_member::credentials;
use super::error::{SetupError, cannot};
use super::files::{Directory, find_text};
use super::succession::{CA, CERTIFICATE, KEY};
use beanpole_admin::Remote;
use beanpole_peers::{DeclaredSecret, Introduction, introduction};
use beanpole_protocol::admin::{AccessReply, AccessRequest, Reply, Request};
use beanpole_tls::{KeyFiles, Tls, new_key, signing_request};

/// The other files of a profile.
pub(crate) const TOKEN: &str = "token";
pub(crate) const MEMBERS: &str = "members";

const ASK_LIMIT: Duration = Duration::from_secs(3);

/// How a declared agent or operator finds its cluster, and proves who it is.
#[derive(Clone, Debug)]
pub struct DeclaredAccess {
    /// Member addresses.
    peers: Vec<String>,
    /// Read at each use, so that the secret can be replaced.
    secret_file: PathBuf,
}

impl DeclaredAccess {
    /// `peers` are the member addresses of some members.
    ///
    /// # Errors
    ///
    /// The file has no secret.
    pub fn new(peers: Vec<String>, secret_file: PathBuf) -> Result<Self, SetupError> {
        Self::read_secret(&secret_file).map(|_| Self { peers, secret_file })
    }

    /// Reads a file with a declared secret.
    ///
    /// # Errors
    ///
    /// It cannot be read, or is too short.
    pub fn read_secret(path: &Path) -> Result<DeclaredSecret, SetupError> {
        let missing = || cannot("read", path)(std::io::ErrorKind::NotFound.into());
        let text = find_text(path).and_then(|text| text.ok_or_else(missing));
        let text = text.map_err(|error| SetupError::Invalid(error.to_string()))?;
        DeclaredSecret::new(&text).map_err(|why| {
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
    pub(crate) async fn enrol(&self, dir: &Directory) -> Result<(), SetupError> {
        let secret = Self::read_secret(&self.secret_file)?;
        let (address, Introduction { name, ca, generation, members, .. }) =
            self.newest(&secret).await?;
        let known = KeyFiles::generation_in(&dir.0)?;
        if generation < known {
            return Err(SetupError::Refused(format!(
                "{address} belongs to a cluster that a restore or recovery has superseded. If it is the right one, \
                 delete all files in {}/, and start again",
                // systemd makes the state directory a link.
                dir.0.canonicalize().as_ref().unwrap_or(&dir.0).display()
            )));
        }
        let tls = Arc::new(Tls::trusting(address, &ca)?);
        let remote = Remote::new(vec![address.clone()], tls, credentials(&name, &secret)?);
        let key = dir.keep(KEY, || Ok(new_key()))?;
        let renew =
            AccessRequest::Renew { name: String::new(), signing_request: signing_request(&key)? };
        let certificate = match remote.ask(&Request::Access(renew), Some(ASK_LIMIT)).await? {
            Reply::Access(AccessReply::Client { certificate, .. }) => certificate,
            reply => return Err(SetupError::of_reply(reply)),
        };
        for (file, text) in [
            (CA, ca),
            (CERTIFICATE, certificate),
            (MEMBERS, members.join("\n")),
            (KeyFiles::GENERATION, format!("{generation}\n")),
            (TOKEN, format!("{name} {}\n", secret.token())),
        ] {
            dir.write(file, &text)?;
        }
        Ok(())
    }

    /// The answer of a member with the highest generation.
    async fn newest(&self, secret: &DeclaredSecret) -> Result<(&String, Introduction), SetupError> {
        let answers =
            join_all(self.peers.iter().map(|address| introduction(address, secret))).await;
        let (mut found, mut errors) = (Vec::new(), Vec::new());
        for (address, answer) in self.peers.iter().zip(answers) {
            match answer {
                Ok(introduction) => found.push((address, introduction)),
                Err(why) => errors.push(format!("{address}: {why}")),
            }
        }
        let newest = found.into_iter().min_by_key(|(_, it)| Reverse(it.generation));
        newest.ok_or_else(|| SetupError::Refused(errors.join("; ")))
    }
}
