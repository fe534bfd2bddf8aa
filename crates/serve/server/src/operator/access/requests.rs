//! Requests about tokens, invitations and certificates. The leader changes the replicated state, and the member that
//! was asked adds the keys and certificates.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use super::credentials::{Facts, decide, idle_of, is_issuer, uses_left};
use crate::access::{Names, hash, hash_of};
use crate::operator::state::Operator;
use crate::options::Enrolment;
use beanpole_protocol::admin::{
    AccessReply, AccessRequest, Invitation, MemberAddresses, Reply, Request, SecretText,
    TokenStatus,
};
use beanpole_queue::{Credential, CredentialBook, CredentialsChange, Part};
use beanpole_raft::{Refusal, Scope};
use beanpole_system::text::hex;
use beanpole_tls::fingerprint;

/// The most tokens in a reply, so that it fits into a message with the longest permissions.
const PAGE_TOKENS: usize = 48;

/// The length of the secret in a join token, bytes.
const SECRET_BYTES: usize = 16;

impl Operator {
    /// The tokens and invitations that this member has applied.
    pub(crate) fn credentials(&self) -> Arc<CredentialBook> {
        self.member.read(|queue, _| Arc::clone(queue.credentials()))
    }

    /// Those as of the end of its log, which has all acknowledged changes if there is a quorum.
    pub(crate) async fn current_credentials(&self) -> Arc<CredentialBook> {
        self.member.observe(Scope::NOTHING).await;
        self.names().and_then(Names::book).unwrap_or_else(|| self.credentials())
    }

    pub(in crate::operator) fn names(&self) -> Option<&Names> {
        self.server.authenticator.as_ref().map(|it| &*it.names)
    }

    pub(in crate::operator) fn logical_seconds(&self) -> u64 {
        Duration::from_nanos(self.member.now().0).as_secs()
    }

    /// Seconds since 1970.
    pub(crate) fn wall_seconds(&self) -> u64 {
        self.member.wall().as_secs()
    }

    pub(in crate::operator) async fn access(
        &self,
        request: AccessRequest,
    ) -> Result<Reply, Refusal> {
        let reply = match &request {
            AccessRequest::Members => AccessReply::Members {
                members: self.member_addresses().await,
                certificate_seconds: self.current_enrolment().map(|it| it.issuer.life().as_secs()),
            },
            AccessRequest::Tokens { after } => self.tokens(after.as_deref()).await,
            AccessRequest::Renew { name, signing_request } => {
                let book = self.names().and_then(Names::book).unwrap_or_default();
                let declared = self.names().and_then(|names| names.declared_hash(name));
                let hash = declared.or_else(|| book.entries.get(name).map(|it| it.hash));
                self.certify(name, hash, signing_request)?
            }
            AccessRequest::NewToken { name, .. } | AccessRequest::NewTokenBy { name, .. } => {
                return self.new_token(name, &request).await;
            }
            AccessRequest::RecoveryKey => self.recovery_key().await?,
            AccessRequest::RevokeHosts => {
                let done = Reply::Done { text: "revoked all hosts".to_owned() };
                if self.current_credentials().await.entries.is_empty() {
                    return Ok(done);
                }
                return Ok(self.at_leader(&request).await?.map_or_else(|it| it, |_| done));
            }
            AccessRequest::Revoke { name } => {
                return Ok(match self.revoke(name, false).await? {
                    Reply::Access(_) => Reply::Done { text: format!("revoked {name}") },
                    refused => refused,
                });
            }
            AccessRequest::Retire { name, all } => return self.revoke(name, *all).await,
            AccessRequest::SetPermissions { name, is_dry_run, .. } => {
                return self.set_permissions(name, *is_dry_run, &request).await;
            }
            AccessRequest::Invite(invitation) | AccessRequest::InviteFleet { invitation, .. } => {
                return self.invite(invitation, &request).await;
            }
            AccessRequest::Redeem { invitation, claim, signing_request } => {
                let signing_request = signing_request.as_deref();
                return self.redeem((invitation, claim), signing_request, &request).await;
            }
            AccessRequest::NoteUse { .. } => {
                return Ok(Reply::refused("only members send this request"));
            }
        };
        Ok(Reply::Access(reply))
    }

    async fn new_token(&self, name: &str, request: &AccessRequest) -> Result<Reply, Refusal> {
        self.require_free_name(name)?;
        let text = format!("created the token {name}");
        Ok(self.at_leader(request).await?.map_or_else(|it| it, |_| Reply::Done { text }))
    }

    /// As the leader, carries out a change. The reply's text is the name of the entry.
    pub(in crate::operator) async fn change_access(
        &self,
        request: &AccessRequest,
    ) -> Result<Reply, Refusal> {
        let _no_other_change = self.changing_access.lock().await;
        self.member.require_applied().await?;
        // If an earlier change that timed out comes first, this one has no effect, and is derived again.
        for _ in 0..3 {
            let book = self.credentials();
            let (change, name) = self.decide(&book, request)?;
            if change.entries.is_empty() {
                return Ok(Reply::Done { text: name });
            }
            let expected = book.after(&change);
            let is_applied = || self.credentials().version != book.version;
            self.member
                .propose_until(Part::Credentials(change), "changing the tokens", is_applied)
                .await?;
            if expected.as_ref() == Some(&*self.credentials()) {
                return Ok(Reply::Done { text: name });
            }
        }
        Err(Refusal::Busy)
    }

    pub(in crate::operator) fn decide(
        &self,
        book: &CredentialBook,
        request: &AccessRequest,
    ) -> Result<(CredentialsChange, String), Refusal> {
        let facts = Facts {
            now: self.wall_seconds(),
            logical_seconds: self.logical_seconds(),
            serving_seconds: self.serving_seconds.load(Ordering::Relaxed),
            is_in_file: &|name| self.names().is_some_and(|it| it.is_in_file(name)),
            issuer_in_file: &|name| self.names()?.issuer_in_file(name),
            derived_hash: &|name| self.derived_secret(name).ok().map(|it| hash(&it.0)),
        };
        decide(book, request, &facts)
    }

    /// The secret of the renewable invitation `name`. It is derived, because the log holds no secrets.
    pub(in crate::operator) fn derived_secret(&self, name: &str) -> Result<SecretText, Refusal> {
        let mac = Hmac::<Sha256>::new_from_slice(self.enrolment()?.secret.0.trim().as_bytes());
        let mac = mac.expect("HMAC takes keys of any length");
        let mac = mac.chain_update("beanpole invitation ").chain_update(name);
        Ok(SecretText(hex(&mac.finalize().into_bytes()[..SECRET_BYTES])))
    }

    /// The name of the entry that the leader has changed, or its refusal.
    pub(in crate::operator) async fn at_leader(
        &self,
        request: &AccessRequest,
    ) -> Result<Result<String, Reply>, Refusal> {
        match self.member.ask_leader(&Request::Access(request.clone()), true).await? {
            Reply::Done { text } => {
                // The caller may use the result at this member at once.
                self.member.observe(Scope::NOTHING).await;
                Ok(Ok(text))
            }
            refused => Ok(Err(refused)),
        }
    }

    async fn invite(
        &self,
        invitation: &Invitation,
        request: &AccessRequest,
    ) -> Result<Reply, Refusal> {
        let ca = fingerprint(self.enrolment()?.issuer.certificate());
        self.require_free_name(invitation.client.as_ref().unwrap_or(&invitation.name))?;
        self.require_newest_generation()?;
        self.member.prepare_to_invite().await;
        let name = match self.at_leader(request).await? {
            Ok(name) => name,
            Err(refused) => return Ok(refused),
        };
        let addresses = self.member_addresses().await.into_iter().map(|it| it.address).collect();
        if !invitation.is_renewable && matches!(request, AccessRequest::Invite(_)) {
            return Ok(Reply::Access(AccessReply::Invited { ca, addresses }));
        }
        let secret = self.derived_secret(&name)?;
        Ok(Reply::Access(match self.current_credentials().await.entries.get(&name) {
            Some(it) if it.hash == hash(&secret.0) => {
                AccessReply::Renewable { name, secret, ca, addresses }
            }
            // The level is too low for a renewable one.
            Some(it) if Some(it.hash) == hash_of(&invitation.hash) => {
                AccessReply::Invited { ca, addresses }
            }
            _ => return Err(Refusal::Busy),
        }))
    }

    async fn redeem(
        &self,
        (invitation, claim): (&str, &str),
        signing_request: Option<&str>,
        request: &AccessRequest,
    ) -> Result<Reply, Refusal> {
        self.enrolment()?;
        self.require_newest_generation()?;
        let book = self.current_credentials().await;
        let record = book.entries.get(invitation).and_then(Credential::invitation);
        let is_for_member = record.is_some_and(|it| it.client.is_none());
        // No use is spent on a request that cannot be answered.
        match (is_for_member, signing_request) {
            (true, None) => self.require_settled_keys("add a member")?,
            (false, Some(signing_request)) => {
                drop(self.certify(invitation, None, signing_request)?)
            }
            (true, Some(_)) => {
                return Ok(Reply::refused("this join token is for a member: use `beanpole join`"));
            }
            (false, None) => return Ok(Reply::refused("this join token is not for a member")),
        }
        self.decide(&book, request)?;
        let name = match self.at_leader(request).await {
            Ok(Ok(name)) => name,
            Ok(Err(refused)) => return Ok(under_way(refused)),
            Err(refusal) => return Ok(under_way(refusal.into())),
        };
        Ok(Reply::Access(match signing_request {
            Some(signing_request) => self.certify(&name, hash_of(claim), signing_request)?,
            None => self.member_keys()?,
        }))
    }

    /// What a new member needs. The caller must have authorized it.
    pub(in crate::operator) fn member_keys(&self) -> Result<AccessReply, Refusal> {
        self.require_newest_generation().and(self.require_settled_keys("add a member"))?;
        let enrolment = self.enrolment()?;
        Ok(AccessReply::Member {
            ca_key: SecretText(enrolment.issuer.key().to_owned()),
            secret: enrolment.secret.clone(),
            certificate_seconds: enrolment.issuer.life().as_secs(),
            settings: self.settings.clone(),
        })
    }

    /// Issues a certificate for the token with this name and hash.
    fn certify(
        &self,
        name: &str,
        hash: Option<[u8; 32]>,
        request: &str,
    ) -> Result<AccessReply, Refusal> {
        let certificate = self.enrolment()?.issuer.token_certificate(name, hash.as_ref(), request);
        let certificate = certificate.map_err(|error| Refusal::Request(error.to_string()))?;
        Ok(AccessReply::Client { name: name.to_owned(), certificate })
    }

    fn enrolment(&self) -> Result<Arc<Enrolment>, Refusal> {
        let why = "this member cannot issue certificates: it was not set up by `cluster create` or \
                   `join`, and has no tls_ca_key";
        self.current_enrolment().ok_or_else(|| Refusal::Request(why.to_owned()))
    }

    fn require_free_name(&self, name: &str) -> Result<(), Refusal> {
        Err(Refusal::Request(match &self.server.authenticator {
            None => "this server does not check tokens: set `tokens` to a file, which may be empty"
                .to_owned(),
            Some(it) if it.names.is_in_file(name) => {
                format!("the name {name} is already in the tokens file or the declaration")
            }
            Some(_) if self.peers.is_some() && is_declared_name(name) => {
                format!("the name {name} is reserved for the clients of the declaration")
            }
            Some(_) => return Ok(()),
        }))
    }

    pub(in crate::operator) async fn member_addresses(&self) -> Vec<MemberAddresses> {
        let Reply::Status(status) = self.member.administer(Request::Status).await else {
            return Vec::new();
        };
        let members = status.members.into_iter();
        members
            .map(|it| MemberAddresses { address: it.address, client_address: it.client_address })
            .collect()
    }

    async fn tokens(&self, after: Option<&str>) -> AccessReply {
        let book = self.current_credentials().await;
        let now = (self.wall_seconds(), self.logical_seconds());
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let all = book.entries.range::<str, _>((from, Bound::Unbounded));
        // A spent invitation is only kept so that its hosts can repeat their commands. Those of 0.3.0 stay listed.
        let is_listed = |it: &TokenStatus| it.uses_left != Some(0) || it.issuers.is_empty();
        let in_file = |name: &str| self.names()?.issuer_in_file(name);
        let is_open =
            |it: &TokenStatus| it.issuers.iter().all(|it| is_issuer(&book.entries, &in_file, it));
        // An invitation stays listed without its issuer, because it works again if that returns.
        let listed = all.filter_map(|(name, entry)| {
            let mut listed = Some(status(name, entry, now)).filter(is_listed)?;
            let lacks_issuer = entry.invitation().is_some() && !is_open(&listed);
            if lacks_issuer || self.outdated_fleet(name, entry).is_some() {
                listed.uses_left = Some(0);
            }
            Some(listed)
        });
        AccessReply::Tokens { tokens: listed.take(PAGE_TOKENS).collect() }
    }
}

pub(in crate::operator) fn is_declared_name(name: &str) -> bool {
    name.split('.').next() == Some(beanpole_declared::MEMBER_TOKEN_NAME)
}

/// The change may still be committed, so the host has to keep its claim.
fn under_way(reply: Reply) -> Reply {
    match reply {
        Reply::Refused { reason, kind, .. } => Reply::Refused { reason, is_under_way: true, kind },
        other => other,
    }
}

fn status(name: &str, entry: &Credential, (wall, logical): (u64, u64)) -> TokenStatus {
    let (kind, seconds_left, uses_left) = match entry.invitation() {
        None => {
            let left = idle_of(entry, logical).map(|(idle, limit)| limit.saturating_sub(idle));
            ("token".to_owned(), left, None)
        }
        Some(it) => {
            let kind = match (&it.client, it.idle_seconds) {
                (None, _) => "member invitation".to_owned(),
                (Some(client), None) => format!("invitation for {client}"),
                (Some(client), Some(_)) => format!("invitation for the fleet {client}"),
            };
            (kind, Some(it.expires_at.saturating_sub(wall)), uses_left(&it))
        }
    };
    let (allow, issuers) = (entry.allow.clone(), entry.issuers().to_vec());
    TokenStatus { name: name.to_owned(), kind, allow, seconds_left, uses_left, issuers }
}
