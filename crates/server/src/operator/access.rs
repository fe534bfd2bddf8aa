//! Requests about tokens, invitations and certificates. The leader changes the replicated state, and the member that
//! was asked adds the keys and certificates.

use std::ops::Bound;
use std::sync::Arc;

use super::credentials::{decide, revoked_with};
use super::state::Operator;
use crate::options::Enrolment;
use beanpole_protocol::admin::{
    AccessReply, AccessRequest, MemberAddresses, Reply, Request, SecretText, TokenStatus,
};
use beanpole_queue::{Credential, CredentialBook, CredentialKind, Level, Part};
use beanpole_raft::{Refusal, Scope};
use beanpole_tls::fingerprint;

/// The most tokens in a reply, so that it fits into a message with the longest permissions.
const PAGE_TOKENS: usize = 64;

impl Operator {
    /// The tokens and invitations that this member has applied.
    pub(crate) fn credentials(&self) -> Arc<CredentialBook> {
        self.member.read(|queue, _| Arc::clone(queue.credentials()))
    }

    /// The same after it has applied all acknowledged changes, if there is a quorum.
    pub(crate) async fn current_credentials(&self) -> Arc<CredentialBook> {
        self.member.observe(Scope::NOTHING).await;
        self.credentials()
    }

    /// Seconds since 1970.
    pub(crate) fn wall_seconds(&self) -> u64 {
        self.member.wall().as_secs()
    }

    pub(super) async fn access(&self, request: AccessRequest) -> Result<Reply, Refusal> {
        let reply = match &request {
            AccessRequest::Members => AccessReply::Members {
                members: self.member_addresses().await,
                certificate_seconds: self.enrolment.as_ref().map(|it| it.issuer.life().as_secs()),
            },
            AccessRequest::Tokens { after } => self.tokens(after.as_deref()).await,
            AccessRequest::Renew { name, signing_request } => {
                self.certify(name, signing_request)?
            }
            AccessRequest::NewToken { name, .. } => {
                self.require_free_name(name)?;
                let text = format!("created the token {name}");
                return Ok(self
                    .at_leader(&request)
                    .await?
                    .map_or_else(|it| it, |_| Reply::Done { text }));
            }
            AccessRequest::Revoke { name } => return self.revoke(name, &request).await,
            AccessRequest::Invite(invitation) => {
                let ca = fingerprint(self.enrolment()?.issuer.certificate());
                self.require_free_name(invitation.client.as_ref().unwrap_or(&invitation.name))?;
                self.member.prepare_to_invite().await;
                if let Err(refused) = self.at_leader(&request).await? {
                    return Ok(refused);
                }
                let members = self.member_addresses().await.into_iter();
                AccessReply::Invited { ca, addresses: members.map(|it| it.address).collect() }
            }
            AccessRequest::Redeem { invitation, signing_request, .. } => {
                return self.redeem(invitation, signing_request.as_deref(), &request).await;
            }
        };
        Ok(Reply::Access(reply))
    }

    /// As the leader, carries out a change. The reply's text is the name of the entry.
    pub(super) async fn change_access(&self, request: &AccessRequest) -> Result<Reply, Refusal> {
        let _no_other_change = self.changing_access.lock().await;
        self.member.require_applied().await?;
        // If an earlier change that timed out comes first, this one has no effect, and is derived again.
        for _ in 0..3 {
            let decided = decide(&self.credentials(), request, self.wall_seconds());
            let (change, name) = decided.map_err(Refusal::Request)?;
            if change.entries.is_empty() {
                return Ok(Reply::Done { text: name });
            }
            let version = change.version;
            let is_applied = || self.credentials().version != version;
            self.member
                .propose_until(Part::Credentials(change), "changing the tokens", is_applied)
                .await?;
        }
        Err(Refusal::Busy)
    }

    /// The name of the entry that the leader has changed, or its refusal.
    async fn at_leader(&self, request: &AccessRequest) -> Result<Result<String, Reply>, Refusal> {
        self.member.require_members(Level::CREDENTIALS).await?;
        match self.member.ask_leader(&Request::Access(request.clone()), true).await? {
            Reply::Done { text } => {
                // The caller may use the result at this member at once.
                self.member.observe(Scope::NOTHING).await;
                Ok(Ok(text))
            }
            refused => Ok(Err(refused)),
        }
    }

    async fn revoke(&self, name: &str, request: &AccessRequest) -> Result<Reply, Refusal> {
        let book = self.current_credentials().await;
        if revoked_with(&book, name).next().is_none() {
            let is_in_file =
                self.server.authenticator.as_ref().is_some_and(|it| it.names.is_in_file(name));
            return Ok(Reply::refused(match is_in_file {
                true => format!("{name} is in the tokens file: remove its line on every member"),
                false => format!("there is no token {name:?}: see `beanpole token list`"),
            }));
        }
        let text = format!("revoked {name}");
        Ok(self.at_leader(request).await?.map_or_else(|it| it, |_| Reply::Done { text }))
    }

    async fn redeem(
        &self,
        invitation: &str,
        signing_request: Option<&str>,
        request: &AccessRequest,
    ) -> Result<Reply, Refusal> {
        let enrolment = self.enrolment()?;
        let kind = self.credentials().entries.get(invitation).map(|it| it.kind.clone());
        let is_for_member = matches!(kind, Some(CredentialKind::Invitation { client: None, .. }));
        // No use is spent on a request that cannot be answered.
        match (is_for_member, signing_request) {
            (true, None) => {}
            (false, Some(signing_request)) => drop(self.certify(invitation, signing_request)?),
            (true, Some(_)) => {
                return Ok(Reply::refused("this join token is for a member: use `beanpole join`"));
            }
            (false, None) => return Ok(Reply::refused("this join token is not for a member")),
        }
        self.member.require_members(Level::CREDENTIALS).await?;
        let book = self.current_credentials().await;
        decide(&book, request, self.wall_seconds()).map_err(Refusal::Request)?;
        let name = match self.at_leader(request).await {
            Ok(Ok(name)) => name,
            Ok(Err(refused)) => return Ok(under_way(refused)),
            Err(refusal) => return Ok(under_way(refusal.into())),
        };
        Ok(Reply::Access(match signing_request {
            Some(signing_request) => self.certify(&name, signing_request)?,
            None => AccessReply::Member {
                ca_key: SecretText(enrolment.issuer.key().to_owned()),
                secret: enrolment.secret.clone(),
                certificate_seconds: enrolment.issuer.life().as_secs(),
                settings: self.settings.clone(),
            },
        }))
    }

    fn certify(&self, name: &str, signing_request: &str) -> Result<AccessReply, Refusal> {
        let certificate = self.enrolment()?.issuer.client_certificate(name, signing_request);
        let certificate = certificate.map_err(|error| Refusal::Request(error.to_string()))?;
        Ok(AccessReply::Client { name: name.to_owned(), certificate })
    }

    fn enrolment(&self) -> Result<&Enrolment, Refusal> {
        let why = "this member cannot issue certificates: it was not set up by `beanpole cluster create` or \
                   `beanpole join`, and has no tls_ca_key";
        self.enrolment.as_deref().ok_or_else(|| Refusal::Request(why.to_owned()))
    }

    fn require_free_name(&self, name: &str) -> Result<(), Refusal> {
        Err(Refusal::Request(match &self.server.authenticator {
            None => "this server does not check tokens: set `tokens` to a file, which may be empty"
                .to_owned(),
            Some(it) if it.names.is_in_file(name) => {
                format!("the name {name} is already in the tokens file")
            }
            Some(_) => return Ok(()),
        }))
    }

    async fn member_addresses(&self) -> Vec<MemberAddresses> {
        let Reply::Status(status) = self.member.administer(Request::Status).await else {
            return Vec::new();
        };
        let members = status.members.into_iter();
        members
            .map(|it| MemberAddresses { address: it.address, client_address: it.client_address })
            .collect()
    }

    async fn tokens(&self, after: Option<&str>) -> AccessReply {
        let (book, now) = (self.current_credentials().await, self.wall_seconds());
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let page = book.entries.range::<str, _>((from, Bound::Unbounded)).take(PAGE_TOKENS);
        AccessReply::Tokens { tokens: page.map(|(name, entry)| status(name, entry, now)).collect() }
    }
}

/// The change may still be committed, so the host has to keep its claim.
fn under_way(reply: Reply) -> Reply {
    match reply {
        Reply::Refused { reason, .. } => Reply::Refused { reason, is_under_way: true },
        other => other,
    }
}

fn status(name: &str, entry: &Credential, now: u64) -> TokenStatus {
    let (kind, seconds_left, uses_left) = match &entry.kind {
        CredentialKind::Token | CredentialKind::Invited => ("token".to_owned(), None, None),
        CredentialKind::Invitation { client, expires_at, uses, claims } => (
            client
                .as_ref()
                .map_or("member invitation".to_owned(), |it| format!("invitation for {it}")),
            Some(expires_at.saturating_sub(now)),
            Some(uses.saturating_sub(claims.len() as u32)),
        ),
    };
    TokenStatus { name: name.to_owned(), kind, allow: entry.allow.clone(), seconds_left, uses_left }
}
