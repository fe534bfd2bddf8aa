//! What an operator has declared, and the keys that are derived from its secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use beanpole_protocol::TubePattern;
use beanpole_system::text::{decode, hex};

/// The smallest cluster that survives a failure.
pub(crate) const CORE_PEERS: usize = 3;

/// The name under which a peer asks for the cluster's keys. A client's token name is this, a dot, and its own name.
pub const MEMBER_TOKEN_NAME: &str = "declared";

/// Whoever can read the network can test guesses of a secret, so it has to be long.
const SECRET_BYTES_MIN: usize = 32;

/// The state that a cluster should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Declaration {
    /// The member addresses, HOST:PORT, in the operator's order.
    pub peers: Vec<String>,
    /// The bootstrap secret.
    pub secret: DeclaredSecret,
    /// Whether empty peers may form a new cluster.
    pub may_form: bool,
    /// The word that lets one member recover from the loss of the quorum.
    pub recover: Option<String>,
    /// Agents and operators.
    pub clients: Vec<DeclaredClient>,
    /// All rules of these patterns, with canonical keys and values.
    pub tubes: BTreeMap<String, BTreeMap<String, String>>,
    /// The patterns whose tables were ignored.
    pub invalid_patterns: Vec<TubePattern>,
    /// What is wrong with the first clients and patterns whose tables were ignored.
    pub invalid_table: Option<String>,
}

/// An agent or an operator. Any number of hosts can be the same one.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct DeclaredClient {
    /// The name of its token.
    pub name: String,
    /// Its own secret, which no other client or member has.
    pub secret: DeclaredSecret,
    /// Its permissions, as in a tokens file.
    pub allow: String,
}

/// A secret in a declaration. Debug output does not show it.
#[derive(Clone, PartialEq, Eq, Deserialize, Serialize)]
pub struct DeclaredSecret([u8; 32]);

impl Declaration {
    /// Without clients and rules.
    pub fn new(peers: Vec<String>, secret: DeclaredSecret) -> Self {
        let (clients, tubes, invalid_patterns) = Default::default();
        Self {
            peers,
            secret,
            may_form: true,
            recover: None,
            clients,
            tubes,
            invalid_patterns,
            invalid_table: None,
        }
    }

    /// Lists with the same peers are equal, whatever their order.
    pub(crate) fn list(&self) -> BTreeSet<String> {
        self.peers.iter().cloned().collect()
    }

    /// The bootstrap secret, and then those of the clients.
    pub(crate) fn secrets(&self) -> Vec<DeclaredSecret> {
        [&self.secret]
            .into_iter()
            .chain(self.clients.iter().map(|it| &it.secret))
            .cloned()
            .collect()
    }

    pub(crate) fn rules_digest(&self) -> String {
        let json = serde_json::to_vec(&self.tubes).expect("it has only strings");
        hex(&Sha256::digest(json)[..8])
    }
}

impl DeclaredClient {
    /// `name` is the one in the declaration.
    pub fn new(name: &str, secret: DeclaredSecret, allow: String) -> Self {
        Self { name: format!("{MEMBER_TOKEN_NAME}.{name}"), secret, allow }
    }
}

impl DeclaredSecret {
    /// White space at the ends of `text` is ignored.
    ///
    /// # Errors
    ///
    /// A text for people: it is too short.
    pub fn new(text: &str) -> Result<Self, String> {
        Self::of_bytes(text.trim().as_bytes())
    }

    /// Like [`Self::new`] for a text file. Any other file counts with all its bytes.
    ///
    /// # Errors
    ///
    /// As [`Self::new`].
    pub fn of_file(bytes: &[u8]) -> Result<Self, String> {
        decode(bytes).map_or_else(|_| Self::of_bytes(bytes), |text| Self::new(&text))
    }

    fn of_bytes(bytes: &[u8]) -> Result<Self, String> {
        match bytes.len() {
            SECRET_BYTES_MIN.. => Ok(Self(Sha256::digest(bytes).into())),
            found => Err(format!(
                "it has {found} bytes, and at least {SECRET_BYTES_MIN} are required: create one with `openssl rand \
                 -hex 32`"
            )),
        }
    }

    /// The token with which its owner authenticates over TLS.
    pub fn token(&self) -> String {
        hex(&self.mac(&[b"token"]).finalize().into_bytes())
    }

    /// The contents of the shared agent's secret file, if this is the members' secret. They do not reveal it.
    pub fn for_shared_agent(&self) -> String {
        hex(&self.mac(&[b"shared agent"]).finalize().into_bytes())
    }

    /// The first part names the purpose, and only the last may vary in length.
    pub(crate) fn mac(&self, parts: &[&[u8]]) -> Hmac<Sha256> {
        let mut mac = Hmac::new_from_slice(&self.0).expect("HMAC takes keys of any length");
        parts.iter().for_each(|part| Mac::update(&mut mac, part));
        mac
    }
}

impl fmt::Debug for DeclaredSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a secret")
    }
}
