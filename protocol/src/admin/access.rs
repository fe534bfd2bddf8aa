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
    /// `token`, `member invitation`, or `invitation for NAME`.
    pub kind: String,
    /// Its permissions, or those of the tokens that it creates.
    pub allow: String,
    /// How long an invitation stays valid, seconds.
    pub seconds_left: Option<u64>,
    /// How many more hosts may use an invitation.
    pub uses_left: Option<u32>,
}

/// A text that debug output does not show.
#[derive(Clone, PartialEq, Eq, Deserialize, Serialize)]
pub struct SecretText(pub String);

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a secret")
    }
}
