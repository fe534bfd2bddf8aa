//! The saved credentials of an agent or an operator: the CA, a certificate, a token, the members' addresses, and the
//! highest generation of the cluster that it has seen.

use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::FlockOperation;
use tokio::time::{sleep, timeout};

use super::cluster::Cluster;
use super::declared_client::DeclaredAccess;
use super::directory_lock::DirectoryLock;
use super::enrolment::{
    JOIN_TOKEN, Leaving, MEMBERS, OTHER_ADDRESSES, TOKEN, admit, answering_member, enrol,
    read_other_addresses, save_join_token,
};
use super::error::SetupError;
use super::files::{Directory, lock_dir};
use super::member_list::MemberList;
use super::renewal::{CA, CERTIFICATE, KEY, follow_ca, renew};
use super::retries::{Patience, if_refused_or_unanswered, if_unanswered};
use super::seen_files::SeenFiles;
use super::token::{JoinToken, Role};
use beanpole_admin::{Remote, survey, survey_briefly};
use beanpole_client::{Client, Credentials, Security};
use beanpole_protocol::admin::{AccessReply, AccessRequest, MemberAddresses, Reply, Request};
use beanpole_system::random;
use beanpole_tls::{Files, Generations, KeyFiles, Tls};

/// The name of the invitation. It is written last, so a profile with it is complete.
const JOINED: &str = "joined";
/// Stands for that name in a profile from a declared secret.
const DECLARED: &str = "declared";
/// The files that `point` and a new invitation change under a running agent.
const FOLLOWED_FILES: [&str; 4] = [TOKEN, MEMBERS, OTHER_ADDRESSES, KeyFiles::GENERATION];

/// An agent asks for the members this often while they may have changed, and otherwise once in [`CALM_ROUNDS`].
const ROUND: Duration = Duration::from_secs(1);
const CALM_ROUNDS: u32 = 10;
/// A round is longer by [`ROUND`] for each group of this many agents.
const AGENTS_PER_ROUND: u32 = 128;
const ASK_LIMIT: Duration = Duration::from_secs(3);

/// After this many failed requests in a row, an agent that is cut off asks no more often than the rest of its fleet.
const HURRIED_FAILURES_MAX: u32 = 4;

/// An agent that is refused tries to join again once in this many rounds, for this long.
const REJOIN_ROUNDS: u64 = 5;
const REJOIN_LIMIT: Duration = Duration::from_secs(10);

/// How long an agent's start waits for the members to show their generations.
const START_LIMIT: Duration = Duration::from_secs(1);

/// A complete profile.
#[derive(Debug)]
pub struct Profile {
    dir: Directory,
    /// With the client certificate.
    pub tls: Arc<Tls>,
    /// The token.
    pub credentials: Credentials,
    members: MemberList,
    other_addresses: Vec<String>,
    /// The member addresses that answered the last refresh.
    answering: Vec<String>,
    /// Takes the place of a saved join token.
    declared: Option<DeclaredAccess>,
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
        let tls = Tls::open(Files { own, authority: Some(dir.path(CA)), revoked: None })?;
        let saving = dir.clone();
        let generations = Generations::new(KeyFiles::generation_in(&dir.0)?, move |generation| {
            save_generation(&saving, generation);
        });
        let tls = Arc::new(tls.remembering(Arc::new(generations)));
        let members = MemberList::parse(&dir.read(MEMBERS)?);
        let other_addresses = read_other_addresses(&dir)?;
        Ok(Self {
            credentials: read_token(&dir)?,
            dir,
            tls,
            members,
            other_addresses,
            answering: Vec::new(),
            declared: None,
        })
    }

    /// Whether the profile in `dir` comes from this join token.
    pub fn has_used(dir: &Path, token: &JoinToken) -> bool {
        Directory(dir.to_owned()).find(JOINED).is_ok_and(|it| it == Some(token.name()))
    }

    /// Makes [`Self::is_followed`] true for other processes, until the result is dropped.
    pub fn announce_follower(&self) -> Option<OwnedFd> {
        lock_dir(&self.dir.0, FlockOperation::LockShared).ok()
    }

    /// Whether a running process has announced that it follows changes of this profile.
    pub fn is_followed(&self) -> bool {
        Self::has_follower(&self.dir.0)
    }

    /// Like [`Self::is_followed`], for a directory whose profile may be missing.
    pub fn has_follower(dir: &Path) -> bool {
        let is_blocked =
            |how| lock_dir(dir, how).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        // A command that is creating the profile has an exclusive lock.
        is_blocked(FlockOperation::NonBlockingLockExclusive)
            && !is_blocked(FlockOperation::NonBlockingLockShared)
    }

    /// Creates a profile with a join token. If `dir` has one from the same token, that is used, also while
    /// no member answers. If `is_forced`, an agent also leaves a running cluster for an unrelated one.
    ///
    /// # Errors
    ///
    /// The token is refused, and nothing has changed; or a file cannot be written.
    pub async fn join(
        dir: PathBuf,
        token: &JoinToken,
        is_forced: bool,
    ) -> Result<Self, SetupError> {
        let leaving = Leaving::of(token.role() == Role::Agent, is_forced);
        let _alone = match (!Self::exists(&dir)).then(|| DirectoryLock::take(&dir)).transpose() {
            // A running agent holds a shared lock, also after its directory was emptied.
            Err(_) if lock_dir(&dir, FlockOperation::NonBlockingLockShared).is_ok() => None,
            taken => taken?,
        };
        if Self::has_used(&dir, token) {
            return Self::open(dir)?.resume(token, leaving).await;
        }
        let dir = Directory(dir);
        Self::enrol(&dir, admit(&dir, Cluster::find(token).await?, leaving, true).await?, token)
            .await
    }

    /// Creates a profile with a declared secret, with retries. If `dir` has one from such a secret and no member
    /// answers, an agent uses that. `is_forced` is as for [`Self::join`].
    ///
    /// # Errors
    ///
    /// No member accepts the secret, or a file cannot be written.
    pub async fn declare(
        dir: &Path,
        access: &DeclaredAccess,
        is_agent: bool,
        is_forced: bool,
    ) -> Result<Self, SetupError> {
        let attempt = || {
            Self::declare_once(Directory(dir.to_owned()), access, Leaving::of(is_agent, is_forced))
        };
        Patience::declared(is_agent).retry(if_refused_or_unanswered, attempt).await
    }

    async fn declare_once(
        dir: Directory,
        access: &DeclaredAccess,
        leaving: Leaving,
    ) -> Result<Self, SetupError> {
        let is_reusable =
            leaving != Leaving::ForUnrelated && dir.find(JOINED)?.as_deref() == Some(DECLARED);
        let enrolled = access.enrol(&dir, leaving).await;
        let mut profile = match enrolled {
            Err(error) if !is_reusable => return Err(error),
            _ => Self { declared: Some(access.clone()), ..Self::open(dir.0)? },
        };
        if let Err(error) = enrolled {
            tracing::warn!(target: "beanpole", "starting with the saved credentials: {error}");
        } else {
            // The client addresses follow from the member addresses, if this fails.
            drop(timeout(ASK_LIMIT, profile.update(profile.shuffled_addresses())).await);
            profile.dir.write(JOINED, DECLARED)?;
        }
        Ok(profile)
    }

    /// A service starts even if it is refused, because a restore or a new invitation can end that.
    async fn resume(mut self, token: &JoinToken, leaving: Leaving) -> Result<Self, SetupError> {
        // A fleet's invitation keeps its name when it gets a new secret, CA or addresses.
        let is_changed = self.dir.find(JOIN_TOKEN)?.is_some_and(|saved| saved != token.reveal());
        if is_changed && answering_member(&self.dir).await.is_none() {
            let find =
                async { admit(&self.dir, Cluster::find_once(token).await?, leaving, false).await };
            // The old join token stays until then, so that the next start tries again.
            let Ok(Ok(cluster)) = timeout(REJOIN_LIMIT, find).await else { return Ok(self) };
            return Self::enrol(&self.dir, cluster, token).await;
        }
        // The directory may be read-only.
        drop(save_join_token(&self.dir, token));
        match timeout(ASK_LIMIT, self.refresh()).await {
            Ok(Err(refused @ SetupError::Refused(_))) if !token.is_for_service() => Err(refused),
            _ => Ok(self),
        }
    }

    /// Gets a new token with the declared secret, or with the saved join token. It asks `addresses`, because
    /// the members that those name may be gone.
    async fn rejoin(&mut self, addresses: Vec<String>) -> Result<(), SetupError> {
        if let Some(access) = &self.declared {
            access.with_members(addresses).enrol(&self.dir, Leaving::IfGone).await?;
            self.tls.use_unsaved(None);
            self.tls.reload()?;
            return self.reread();
        }
        let refused = |why: &str| SetupError::Refused(why.to_owned());
        let saved = self.dir.find(JOIN_TOKEN)?.ok_or_else(|| refused("there is no join token"))?;
        let token = JoinToken::read(&saved, Role::Agent)?;
        let trust = (self.dir.read(CA)?, self.anonymous()?);
        let cluster =
            Cluster { listed: None, ..Cluster::at(token.credentials(), trust, addresses).await? };
        let enrolled = timeout(REJOIN_LIMIT, enrol(&self.dir, cluster, Some(&token))).await;
        match enrolled.map_err(|_| refused("the cluster has not answered in time"))? {
            Ok(()) => self.reread(),
            // A restore can make the cluster forget both the host and its revocation.
            Err(SetupError::HostRevoked(why)) => {
                self.dir.remove(JOIN_TOKEN).and(Err(SetupError::Refused(why)))
            }
            Err(error) => Err(error),
        }
    }

    /// Joins again with a declared secret, once.
    ///
    /// # Errors
    ///
    /// As [`Self::declare`].
    pub async fn rejoin_with(mut self, access: &DeclaredAccess) -> Result<Self, SetupError> {
        self.declared = Some(access.clone());
        self.rejoin(self.shuffled_addresses()).await.map(|()| self)
    }

    async fn enrol(
        dir: &Directory,
        cluster: Cluster,
        token: &JoinToken,
    ) -> Result<Self, SetupError> {
        enrol(dir, cluster, Some(token)).await?;
        let update = || async {
            let mut profile = Self::open(dir.0.clone())?;
            profile.update(profile.shuffled_addresses()).await.map(|()| profile)
        };
        let profile = Patience::of(token).retry(if_unanswered, update).await?;
        profile.dir.write(JOINED, &token.name())?;
        Ok(profile)
    }

    /// The member addresses, beginning with those from [`Self::keep_addresses`].
    pub fn member_addresses(&self) -> Vec<String> {
        [self.other_addresses.clone(), self.members.member_addresses()].concat()
    }

    /// Like [`Self::member_addresses`], but those that did not answer the last refresh come last.
    pub fn preferred_addresses(&self) -> Vec<String> {
        let mut addresses = self.member_addresses();
        addresses.sort_by_key(|it| !self.answering.contains(it));
        addresses
    }

    /// The member addresses that the cluster lists: one for each member.
    pub fn listed_addresses(&self) -> Vec<String> {
        self.members.member_addresses()
    }

    /// Saves those of `addresses` that the cluster does not list, in place of any earlier ones. They may be the only
    /// way to reach it from here.
    ///
    /// # Errors
    ///
    /// The file cannot be written.
    pub fn keep_addresses(&mut self, addresses: &[String]) -> Result<(), SetupError> {
        let listed = self.members.member_addresses();
        let others: Vec<_> = addresses.iter().filter(|it| !listed.contains(it)).cloned().collect();
        if others != self.other_addresses {
            self.dir.write(OTHER_ADDRESSES, &others.join("\n"))?;
            self.other_addresses = others;
        }
        Ok(())
    }

    /// The addresses of the members' TLS ports for clients.
    pub fn client_addresses(&self) -> Vec<String> {
        self.members.client_addresses()
    }

    /// The TLS and authentication settings for a client.
    pub fn security(&self) -> Security {
        Security::default().tls(Arc::clone(&self.tls)).credentials(self.credentials.clone())
    }

    /// Finds the newest generation of the cluster, saves its members, and renews the certificate if half of its
    /// lifetime is over or it is not usable. First takes over what other processes have changed in the files.
    ///
    /// # Errors
    ///
    /// No member answers, the token is revoked, or a file cannot be written.
    pub async fn refresh(&mut self) -> Result<(), SetupError> {
        self.refresh_also_at(&[]).await
    }

    /// Like [`Self::refresh`], and also tries these member addresses.
    ///
    /// # Errors
    ///
    /// As [`Self::refresh`].
    pub async fn refresh_also_at(&mut self, addresses: &[String]) -> Result<(), SetupError> {
        self.reread()?;
        let mut all = self.member_addresses();
        if addresses.is_empty() {
            return self.update_or_rejoin(survey_briefly(&all, &self.anonymous()?).await?).await;
        }
        all.retain(|it| !addresses.contains(it));
        all.extend_from_slice(addresses);
        self.point_at(&all).await
    }

    /// Like [`Self::refresh`], but only with these member addresses.
    ///
    /// # Errors
    ///
    /// As [`Self::refresh`]. The members of another cluster or an older generation count as not answering.
    pub async fn point_at(&mut self, addresses: &[String]) -> Result<(), SetupError> {
        self.update_or_rejoin(survey(addresses, &self.anonymous()?).await?).await
    }

    async fn update_or_rejoin(&mut self, newest: Vec<String>) -> Result<(), SetupError> {
        self.answering.clone_from(&newest);
        match self.update(newest.clone()).await {
            Err(SetupError::Refused(_)) if self.rejoin(newest.clone()).await.is_ok() => {
                self.update(newest).await
            }
            updated => updated,
        }
    }

    /// Learns the newest generation. Otherwise an agent's first sessions would go to whichever member answers first.
    pub async fn find_generation(&self) {
        if let Ok(tls) = self.anonymous() {
            drop(timeout(START_LIMIT, survey_briefly(&self.member_addresses(), &tls)).await);
        }
    }

    /// Without the certificate, which may have expired.
    fn anonymous(&self) -> Result<Arc<Tls>, SetupError> {
        let tls = Tls::trusting(CA, &self.dir.read(CA)?)?;
        Ok(Arc::new(tls.remembering(Arc::clone(self.tls.generations()))))
    }

    /// So that agents spread over the members, and none keeps asking one that is cut off.
    fn shuffled_addresses(&self) -> Vec<String> {
        let mut addresses = self.member_addresses();
        let first = random::number() as usize % addresses.len().max(1);
        addresses.rotate_left(first);
        addresses
    }

    /// Takes over what `point`, or a new invitation, has saved meanwhile.
    fn reread(&mut self) -> Result<(), SetupError> {
        let (token, generation) = (read_token(&self.dir)?, KeyFiles::generation_in(&self.dir.0)?);
        let is_invited_again = token != self.credentials;
        if is_invited_again {
            self.tls.use_unsaved(None);
            self.tls.reload()?;
            self.credentials = token;
        }
        // A new invitation may be to another cluster.
        if is_invited_again || generation > self.tls.generations().highest() {
            self.tls.generations().set(generation);
        }
        let members = MemberList::parse(&self.dir.read(MEMBERS)?);
        if !members.is_empty() {
            self.members = members;
        }
        self.other_addresses = read_other_addresses(&self.dir)?;
        Ok(())
    }

    /// Asks the first of `addresses` that answers for the members, and for a certificate if one is due.
    async fn update(&mut self, addresses: Vec<String>) -> Result<(), SetupError> {
        self.update_from(self.remote(addresses)?).await
    }

    fn remote(&self, addresses: Vec<String>) -> Result<Remote, SetupError> {
        Ok(Remote::new(addresses, self.anonymous()?, self.credentials.clone()))
    }

    async fn update_from(&mut self, remote: Remote) -> Result<(), SetupError> {
        // A file that cannot be written must not hold up the later steps.
        let followed = match follow_ca(&self.dir, &remote, &self.tls).await {
            unsaved @ Err(SetupError::File { .. }) => unsaved,
            other => other.map(Ok)?,
        };
        let request = Request::Access(AccessRequest::Members);
        let (members, life) = match remote.ask(&request, Some(ASK_LIMIT)).await? {
            Reply::Access(AccessReply::Members { members, certificate_seconds }) => {
                (members, certificate_seconds)
            }
            reply => return Err(SetupError::of_reply(reply)),
        };
        let saved = followed.and(self.remember(members).await);
        let left = self.tls.seconds_left().unwrap_or_default();
        // A certificate from a member whose clock was ahead is not valid yet.
        let is_usable = self.tls.verify_chain().is_ok();
        if life.is_none_or(|life| is_usable && left > life.cast_signed() / 2) {
            return saved;
        }
        renew(&self.dir, &remote, &self.tls).await?;
        tracing::info!(target: "beanpole", "renewed the certificate");
        saved
    }

    async fn remember(&mut self, reported: Vec<MemberAddresses>) -> Result<(), SetupError> {
        let Some(members) = self.members.updated(reported) else { return Ok(()) };
        let text = members.text();
        self.members = members;
        // Compared with the file, which may be damaged.
        if self.dir.find(MEMBERS)?.as_ref() != Some(&text) {
            self.dir.write_off_thread(MEMBERS, &text).await?;
        }
        // An address that is listed now must not outlive its member.
        self.keep_addresses(&self.other_addresses.clone())
    }

    async fn refresh_agent(&mut self) -> Result<(), SetupError> {
        self.reread()?;
        // An agent's own connections show it the generations of the members whose client addresses it knows.
        if self.client_addresses().len() < self.listed_addresses().len() {
            self.find_generation().await;
        }
        self.update_from(self.remote(self.shuffled_addresses())?.without_racing()).await
    }

    /// Keeps the profile and the members of an agent's `client` up to date. Never completes.
    pub async fn follow(mut self, client: Client) {
        let (mut logged, mut logged_rejoin, mut refusals) = (String::new(), String::new(), 0);
        let mut failures: u32 = 0;
        loop {
            let credentials = self.credentials.clone();
            let files = SeenFiles::of(&self.dir, &FOLLOWED_FILES);
            let refreshed = self.refresh_agent().await;
            // A declared agent also follows a cluster with a new CA, whose members it cannot verify yet.
            let is_refused = matches!(refreshed, Err(SetupError::Refused(_)))
                || self.declared.is_some() && refreshed.is_err();
            refusals = if is_refused { refusals + 1 } else { 0 };
            failures = if refreshed.is_ok() { 0 } else { failures.saturating_add(1) };
            warn_once(&mut logged, "cannot update the members and the certificate", refreshed);
            if refusals % REJOIN_ROUNDS == 1 {
                let what = match self.declared {
                    Some(_) => "cannot join again with the declared secret",
                    None => {
                        "cannot join again, so this host may need `beanpole agent --join` with a new invitation"
                    }
                };
                warn_once(&mut logged_rejoin, what, self.rejoin(self.shuffled_addresses()).await);
            }
            if self.credentials != credentials {
                tracing::info!(target: "beanpole", name = self.credentials.name(), "using the token from a new invitation");
                client.set_security(self.security());
            }
            let (addresses, known) = (self.client_addresses(), client.members());
            let is_known = |address: &String| known.iter().any(|(it, _)| it == address);
            if (known.len() != addresses.len() || !addresses.iter().all(is_known))
                && client.set_members(&addresses).is_ok()
            {
                tracing::info!(target: "beanpole", members = addresses.join(","), "the members have changed");
            }
            // A large fleet's round outlasts a lease. Its redials are spread, so they also spread these requests.
            let cut_off = async { tokio::join!(client.cut_off_by_tls(), sleep(ROUND)) };
            tokio::select! {
                () = self.wait_for_next_poll(&client, &files, failures > 0) => {}
                _ = cut_off, if failures < HURRIED_FAILURES_MAX => {}
            }
        }
    }

    async fn wait_for_next_poll(&self, client: &Client, files: &SeenFiles, has_failed: bool) {
        let is_concerned = || has_failed || client.may_have_stale_members();
        for _ in 0..CALM_ROUNDS {
            // A large fleet's round is long, and `point` or a new invitation must not wait for its end.
            files.sleep_unless_changed(self.round(client), is_concerned).await;
            if is_concerned() {
                break;
            }
        }
    }

    /// The time in which each agent of a large fleet asks the members at least once. `None` for a small fleet, which
    /// the members can serve all at once.
    #[must_use]
    pub fn time_to_poll(agents: u32) -> Option<Duration> {
        let longest_round = ROUND + extra_round(agents) * 3 / 2;
        (agents >= AGENTS_PER_ROUND).then_some(longest_round * CALM_ROUNDS)
    }

    /// Each request costs a member a TLS handshake, so a large fleet asks less often, but in time for a renewal.
    fn round(&self, client: &Client) -> Duration {
        let left = u64::try_from(self.tls.seconds_left().unwrap_or_default()).unwrap_or_default();
        let longest = Duration::from_secs(left) / (4 * CALM_ROUNDS);
        // Agents that have waited for the same member would otherwise stay in step.
        let for_fleet = random::jittered(extra_round(client.fleet_size()));
        (ROUND + for_fleet).min(longest).max(ROUND)
    }
}

fn extra_round(agents: u32) -> Duration {
    ROUND * (agents / AGENTS_PER_ROUND)
}

/// Logs an error, unless it is the one that was `logged` last.
fn warn_once(logged: &mut String, what: &str, result: Result<(), SetupError>) {
    let error = result.err().map(|error| error.to_string()).unwrap_or_default();
    // A repetition may differ by the time that it names.
    let words = error.replace(|it: char| it.is_ascii_digit(), "");
    if !error.is_empty() && words != *logged {
        tracing::warn!(target: "beanpole", "{what}: {error}");
    }
    *logged = words;
}

fn read_token(dir: &Directory) -> Result<Credentials, SetupError> {
    Credentials::new(dir.read(TOKEN)?.trim().as_bytes())
        .map_err(|error| SetupError::Invalid(format!("{}: {error}", dir.path(TOKEN).display())))
}

fn save_generation(dir: &Directory, generation: u64) {
    // Another process may have seen a higher one.
    if KeyFiles::generation_in(&dir.0).is_ok_and(|saved| saved >= generation) {
        return;
    }
    match dir.write(KeyFiles::GENERATION, &format!("{generation}\n")) {
        Ok(()) => {
            tracing::info!(target: "beanpole", generation, "the cluster has been restored or recovered")
        }
        Err(error) => {
            tracing::warn!(target: "beanpole", "cannot save the cluster's new generation: {error}")
        }
    }
}
