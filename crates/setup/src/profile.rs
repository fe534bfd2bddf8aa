//! The saved credentials of an agent or an operator: the CA, a certificate, a token and the members' addresses.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::error::SetupError;
use super::files::Directory;
use super::redeem::Pinned;
use super::retries::Retries;
use super::token::JoinToken;
use beanpole_admin::Remote;
use beanpole_client::{Client, Credentials};
use beanpole_protocol::admin::{AccessReply, AccessRequest, MemberAddresses, Reply, Request};
use beanpole_system::random;
use beanpole_tls::{Files, Tls, new_key, signing_request};

const CA: &str = "ca.pem";
const CERTIFICATE: &str = "client.pem";
const KEY: &str = "client.key";
const TOKEN: &str = "token";
/// A line for each member: its member address, and its client address if that is known.
const MEMBERS: &str = "members";
/// The name of the invitation. It is written last, so a profile with it is complete.
const JOINED: &str = "joined";

/// An agent asks for the members this often while one is unreachable, and otherwise once in [`CALM_ROUNDS`].
const ROUND: Duration = Duration::from_secs(1);
const CALM_ROUNDS: u32 = 10;
const ASK_LIMIT: Duration = Duration::from_secs(3);

/// A complete profile.
#[derive(Debug)]
pub struct Profile {
    dir: Directory,
    /// With the client certificate.
    pub tls: Arc<Tls>,
    /// The token.
    pub credentials: Credentials,
    members: Vec<MemberAddresses>,
}

impl Profile {
    /// Whether `dir` has a complete profile.
    pub fn exists(dir: &Path) -> bool {
        dir.join(JOINED).exists()
    }

    /// Reads a profile.
    ///
    /// # Errors
    ///
    /// A file is missing or invalid.
    pub fn open(dir: PathBuf) -> Result<Self, SetupError> {
        let dir = Directory(dir);
        let own = Some((dir.path(CERTIFICATE), dir.path(KEY)));
        let tls = Arc::new(Tls::open(Files { own, authority: Some(dir.path(CA)), revoked: None })?);
        let credentials =
            Credentials::new(dir.read(TOKEN)?.trim().as_bytes()).map_err(|error| {
                SetupError::Invalid(format!("{}: {error}", dir.path(TOKEN).display()))
            })?;
        let member = |line: &str| {
            let mut words = line.split_whitespace().map(str::to_owned);
            Some(MemberAddresses { address: words.next()?, client_address: words.next() })
        };
        let members = dir.read(MEMBERS)?.lines().filter_map(member).collect();
        Ok(Self { dir, tls, credentials, members })
    }

    /// Creates a profile with a join token. If `dir` has one from the same token, that is used, also while
    /// no member answers.
    ///
    /// # Errors
    ///
    /// The token is refused, and nothing has changed; or a file cannot be written.
    pub async fn join(dir: PathBuf, token: &JoinToken) -> Result<Self, SetupError> {
        let dir = Directory(dir);
        if dir.find(JOINED)? == Some(token.name()) {
            return Ok(Self::open(dir.0)?.revived(token).await);
        }
        Self::enrol(dir, token).await
    }

    /// The token of a fleet's host expires while the host is stopped. It then gets a new one, unless it was revoked.
    async fn revived(mut self, token: &JoinToken) -> Self {
        if !token.is_for_service() {
            return self;
        }
        match timeout(ASK_LIMIT, self.refresh()).await {
            Ok(Err(SetupError::Refused(_))) => {
                Self::enrol(Directory(self.dir.0.clone()), token).await.unwrap_or(self)
            }
            _ => self,
        }
    }

    async fn enrol(dir: Directory, token: &JoinToken) -> Result<Self, SetupError> {
        let cluster = Pinned::find(token).await?;
        let key = dir.find(KEY)?.unwrap_or_else(new_key);
        let (reply, secret) = cluster.redeem(&dir, Some(signing_request(&key)?)).await?;
        let AccessReply::Client { name, certificate } = reply else {
            return Err(SetupError::of_reply(Reply::Access(reply)));
        };
        let (line, members) = (format!("{name} {}\n", secret.text()), token.addresses.join("\n"));
        for (file, text) in [
            (KEY, &key),
            (CA, &cluster.ca),
            (CERTIFICATE, &certificate),
            (TOKEN, &line),
            (MEMBERS, &members),
        ] {
            dir.write(file, text)?;
        }
        // Its connection holds one of the member's few slots.
        drop(cluster);
        let (mut profile, mut retries) = (Self::open(dir.0)?, Retries::of(token));
        while let Err(error) = profile.refresh().await {
            if !matches!(error, SetupError::Unanswered(_)) || !retries.wait(&error).await {
                return Err(error);
            }
        }
        profile.dir.write(JOINED, &token.name())?;
        Ok(profile)
    }

    /// The member addresses.
    pub fn member_addresses(&self) -> Vec<String> {
        self.members.iter().map(|it| it.address.clone()).collect()
    }

    /// The addresses of the members' TLS ports for clients.
    pub fn client_addresses(&self) -> Vec<String> {
        self.members.iter().filter_map(|it| it.client_address.clone()).collect()
    }

    /// Saves the current members, and renews the certificate if half of its lifetime is over.
    ///
    /// # Errors
    ///
    /// No member answers, the token is revoked, or a file cannot be written.
    pub async fn refresh(&mut self) -> Result<(), SetupError> {
        let mut addresses = self.member_addresses();
        // So that agents spread over the members, and none keeps asking one that is cut off.
        let first = random::number() as usize % addresses.len().max(1);
        addresses.rotate_left(first);
        // Without the certificate, which may have expired.
        let tls = Tls::trusting(CA, &self.dir.read(CA)?)?;
        let remote = Remote::new(addresses, Arc::new(tls), self.credentials.clone());
        let ask = async |request| remote.ask(&Request::Access(request), Some(ASK_LIMIT)).await;
        let (members, life) = match ask(AccessRequest::Members).await? {
            Reply::Access(AccessReply::Members { members, certificate_seconds }) => {
                (members, certificate_seconds)
            }
            reply => return Err(SetupError::of_reply(reply)),
        };
        self.remember(members)?;
        let left = self.tls.seconds_left().unwrap_or_default();
        if life.is_none_or(|life| left > life.cast_signed() / 2) {
            return Ok(());
        }
        let signing_request = signing_request(&self.dir.read(KEY)?)?;
        match ask(AccessRequest::Renew { name: String::new(), signing_request }).await? {
            Reply::Access(AccessReply::Client { certificate, .. }) => {
                self.dir.write(CERTIFICATE, &certificate)?
            }
            reply => return Err(SetupError::of_reply(reply)),
        }
        self.tls.reload()?;
        tracing::info!(target: "beanpole", "renewed the certificate");
        Ok(())
    }

    fn remember(&mut self, mut members: Vec<MemberAddresses>) -> Result<(), SetupError> {
        // A new leader knows the client address of a member only once it has heard it.
        for member in members.iter_mut().filter(|it| it.client_address.is_none()) {
            let known = self.members.iter().find(|it| it.address == member.address);
            member.client_address = known.and_then(|it| it.client_address.clone());
        }
        if members.is_empty() || members == self.members {
            return Ok(());
        }
        let line = |it: &MemberAddresses| {
            format!("{} {}\n", it.address, it.client_address.as_deref().unwrap_or_default())
        };
        let text: String = members.iter().map(line).collect();
        self.members = members;
        self.dir.write(MEMBERS, &text)
    }

    /// Keeps the profile and the members of an agent's `client` up to date. Never completes.
    pub async fn follow(mut self, client: Client) {
        let mut logged = String::new();
        loop {
            let refreshed =
                self.refresh().await.err().map(|error| error.to_string()).unwrap_or_default();
            if !refreshed.is_empty() && refreshed != logged {
                tracing::warn!(target: "beanpole", "cannot update the members and the certificate: {refreshed}");
            }
            logged = refreshed;
            let (addresses, known) = (self.client_addresses(), client.members());
            let is_known = |address: &String| known.iter().any(|(it, _)| it == address);
            if (known.len() != addresses.len() || !addresses.iter().all(is_known))
                && client.set_members(&addresses).is_ok()
            {
                tracing::info!(target: "beanpole", members = addresses.join(","), "the members have changed");
            }
            for _ in 0..CALM_ROUNDS {
                sleep(ROUND).await;
                if !logged.is_empty() || client.sessions().contains(&None) {
                    break;
                }
            }
        }
    }
}
