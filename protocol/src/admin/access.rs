//! Requests about tokens, invitations and certificates. No request carries a secret, only its hash.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// A request about access to the cluster. Hashes are `sha256:` and 64 hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum AccessRequest {
    /// Store a token.
    NewToken {
        /// The name of its client.
        name: String,
        /// The hash of its secret.
        hash: String,
        /// Its permissions, as in a tokens file.
        allow: Vec<String>,
    },
    /// List tokens and invitations, page by page.
    Tokens {
        /// The last name of the page before.
        #[serde(default)]
        after: Option<String>,
    },
    /// Remove a token or an invitation.
    Revoke {
        /// Its name.
        name: String,
    },
    /// Store an invitation.
    Invite(Invitation),
    /// Use an invitation. The same claim gets the same result again, without another use.
    Redeem {
        /// The name of the invitation.
        invitation: String,
        /// The hash of a secret of the joining host. For a client, that secret becomes its token.
        claim: String,
        /// A client's certificate signing request, in PEM.
        #[serde(default)]
        signing_request: Option<String>,
    },
    /// Issue a new client certificate.
    Renew {
        /// The name in it. A remote caller gets its own.
        #[serde(default)]
        name: String,
        /// The certificate signing request, in PEM.
        signing_request: String,
    },
    /// List the addresses of the members.
    Members,
    /// Like [`Self::Revoke`], but answered with a [`Revocation`].
    Retire {
        /// The name of a token or an invitation, or with `all`, the client name in an invitation.
        name: String,
        /// Also revoke all hosts that were invited under that name, and their invitations.
        all: bool,
    },
    /// Store the invitation of a fleet, or renew it. It has no limit of uses.
    InviteFleet {
        /// Its `client` names the fleet.
        invitation: Invitation,
        /// The token of a host expires when it has not been used for this long.
        idle_seconds: u32,
    },
    /// From a member to the leader: how the tokens of fleets are used.
    NoteUse {
        /// These are in use.
        used: Vec<String>,
        /// These expire, unless another member has reported a use meanwhile.
        unused: Vec<String>,
    },
    /// Show the key that decrypts the cluster's keys in a backup.
    RecoveryKey,
    /// Remove all invitations, and the tokens that invitations have created. Their hosts do not know a new CA.
    RevokeHosts,
    /// [`Self::NewToken`] from a remote operator. The member that has authenticated the operator sends it to the leader.
    NewTokenBy {
        /// The name of the operator's token.
        issuer: String,
        /// The name of the new token's client.
        name: String,
        /// The hash of its secret.
        hash: String,
        /// Its permissions.
        allow: Vec<String>,
    },
    /// Replace the permissions of a token, or of the hosts that were invited under one name.
    SetPermissions {
        /// The name of a token. If there is none, the client name in an invitation.
        name: String,
        /// The new permissions.
        allow: Vec<String>,
        /// Change all hosts that were invited under that name, even if one of them has the name itself.
        all: bool,
        /// Only report what would change.
        is_dry_run: bool,
    },
}

/// An invitation to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Invitation {
    /// Its name, by which it is listed and revoked.
    pub name: String,
    /// The hash of its secret.
    pub hash: String,
    /// The name of the token that a joining client gets; `None` invites members.
    pub client: Option<String>,
    /// The permissions of that token.
    pub allow: Vec<String>,
    /// How long it is valid, seconds.
    pub seconds: u32,
    /// How many hosts may use it.
    pub uses: u32,
    /// The caller's token, which the member fills in. `None` at the admin socket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// Renew an open invitation that was requested in the same way, instead of adding one. The cluster may then
    /// choose the name and the secret, and answer with [`AccessReply::Renewable`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_renewable: bool,
}

/// The answer to an [`AccessRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum AccessReply {
    /// Tokens and invitations, by name. An empty page is the last.
    Tokens {
        /// Those of this page.
        tokens: Vec<TokenStatus>,
    },
    /// The parts of a join token that the cluster knows.
    Invited {
        /// The SHA-256 hash of the CA certificate's file, in hexadecimal.
        ca: String,
        /// The member addresses, HOST:PORT.
        addresses: Vec<String>,
    },
    /// What a new member needs.
    Member {
        /// The CA's private key, in PEM.
        ca_key: SecretText,
        /// The cluster's shared secret.
        secret: SecretText,
        /// The lifetime of certificates, seconds.
        certificate_seconds: u64,
        /// The settings on which members must agree, by their keys.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        settings: BTreeMap<String, String>,
    },
    /// What a client needs.
    Client {
        /// The name of its token.
        name: String,
        /// Its certificate, in PEM.
        certificate: String,
    },
    /// The members.
    Members {
        /// In order of their ids.
        members: Vec<MemberAddresses>,
        /// The lifetime of the certificates that this member issues, seconds.
        certificate_seconds: Option<u64>,
    },
    /// The recovery key.
    RecoveryKey {
        /// As `beanpole restore` reads it.
        key: SecretText,
    },
    /// Like [`Self::Invited`], for an invitation that can be renewed.
    Renewable {
        /// Its name.
        name: String,
        /// Its secret, which stays the same when it is renewed.
        secret: SecretText,
        /// As in [`Self::Invited`].
        ca: String,
        /// As in [`Self::Invited`].
        addresses: Vec<String>,
    },
    /// The answer to [`AccessRequest::Retire`].
    Revoked(Revocation),
    /// The answer to [`AccessRequest::SetPermissions`].
    PermissionsSet(PermissionsReport),
}

/// What a change of permissions does. Each list has only its first few items.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct PermissionsReport {
    /// The new permissions.
    pub allow: String,
    /// The names of the tokens and invitations that change.
    pub changed: Vec<String>,
    /// How many of them there are.
    pub changed_count: u64,
    /// The permissions that any of them gains.
    pub gained: Vec<String>,
    /// The permissions that any of them loses, wholly or in part.
    pub lost: Vec<String>,
    /// The workers whose connections are closed, also behind an agent.
    pub closed: Vec<String>,
    /// How many of them there are.
    pub closed_count: u64,
    /// The invitations that are cancelled, because their issuer is no longer an administrator.
    pub cancelled: Vec<String>,
    /// How many other hosts were invited under the same name, and keep other permissions.
    pub others_count: u64,
    /// Whether a token loses the permission `admin`.
    pub was_admin: bool,
    /// The fleets that admit no more hosts, because their invitations are cancelled.
    pub closed_fleets: Vec<String>,
    /// The tokens from a former administrator, or from the same invitation, which keep their permissions.
    pub remaining: Vec<String>,
    /// The open invitations that its holder may know, and that give other permissions.
    pub open: Vec<String>,
}

/// What a revocation has ended, and what it has not. Each list has names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Revocation {
    /// The tokens that were revoked.
    pub revoked: Vec<String>,
    /// The invitations that were cancelled.
    pub cancelled: Vec<String>,
    /// Tokens that stay valid, although they came from a revoked operator or the same invitation.
    pub remaining: Vec<String>,
    /// Invitations that stay open, although a revoked client may know them.
    pub open: Vec<String>,
    /// How many members have joined with the cancelled invitations. They stay.
    pub members_joined: u64,
    /// How many names were left out of the lists, so that they fit into a message.
    pub left_out: u64,
    /// The ids of the members that are not known to have the revocation yet.
    pub members_behind: Vec<u64>,
    /// The first few fleets that keep their hosts, but whose invitations were cancelled.
    pub closed_fleets: Vec<String>,
    /// Whether a revoked token had the permission `admin`, with which it could copy the cluster's keys.
    pub was_admin: bool,
}

/// Where a member is reached.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct MemberAddresses {
    /// By members and operators.
    pub address: String,
    /// By clients; `None` while it has not been heard.
    pub client_address: Option<String>,
}

/// A token or an invitation, without its hash.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct TokenStatus {
    /// Its name.
    pub name: String,
    /// `token`, `member invitation`, `invitation for NAME` or `invitation for the fleet NAME`.
    pub kind: String,
    /// Its permissions, or those of the tokens that it creates.
    pub allow: String,
    /// How long an invitation stays valid, or the token of a fleet's host if it is not used, seconds.
    pub seconds_left: Option<u64>,
    /// How many more hosts may use an invitation. 0 while one of its issuers is no administrator.
    pub uses_left: Option<u32>,
    /// Those who created or renewed it, or its invitation. Empty if that was not recorded.
    #[serde(default)]
    pub issuers: Vec<String>,
}

/// A text that debug output does not show.
#[derive(Clone, PartialEq, Eq, Deserialize, Serialize)]
pub struct SecretText(pub String);

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a secret")
    }
}
