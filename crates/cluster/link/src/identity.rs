//! The two sides of a link, the secret that they share, and the purpose of the link.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use hmac::{Hmac, KeyInit, Mac};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use beanpole_tls::Encryption;

/// The minimum length of a secret without white space at its ends.
const SECRET_BYTES_MIN: usize = 16;

/// The secret that all members of a cluster share, and the one before it while it is changed. Clones follow
/// [`Self::replace`].
#[derive(Clone)]
pub struct Secret(Arc<Mutex<Keys>>);

#[derive(Clone, Copy)]
struct Keys {
    own: [u8; 32],
    old: Option<[u8; 32]>,
}

/// A secret is too short.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the secret is too short: {found} bytes without surrounding white space, and the minimum is {min}"
)]
pub struct SecretError {
    /// Its length, bytes.
    pub found: usize,
    /// The minimum length, bytes.
    pub min: usize,
}

impl Secret {
    /// Makes a secret from the contents of its file, which may be any bytes. White space at the
    /// ends is ignored, because editors add some.
    ///
    /// # Errors
    ///
    /// When fewer than 16 bytes are left.
    pub fn new(bytes: &[u8]) -> Result<Self, SecretError> {
        let trimmed = bytes.trim_ascii();
        if trimmed.len() < SECRET_BYTES_MIN {
            return Err(SecretError { found: trimmed.len(), min: SECRET_BYTES_MIN });
        }
        Ok(Self::of(Sha256::digest(trimmed).into(), None))
    }

    /// Also understands members that have only the secret `old`.
    #[must_use]
    pub fn after(self, old: &Self) -> Self {
        Self::of(self.keys().own, Some(old.keys().own))
    }

    /// Makes this secret and its clones equal to `next`, for new links.
    pub fn replace(&self, next: &Self) {
        let keys = next.keys();
        *self.0.lock() = keys;
    }

    /// A copy that stays the same during a handshake.
    pub(super) fn frozen(&self) -> Self {
        let Keys { own, old } = self.keys();
        Self::of(own, old)
    }

    /// The secret before this one, alone.
    pub(super) fn old(&self) -> Option<Self> {
        Some(Self::of(self.keys().old?, None))
    }

    /// A random secret.
    pub fn random() -> Self {
        let mut bytes = [0; 32];
        beanpole_system::random::fill(&mut bytes);
        Self::of(bytes, None)
    }

    /// Computes the proof over `parts`, to be sent or to verify one that was received.
    pub(super) fn proof_over(&self, parts: &[&[u8]]) -> Hmac<Sha256> {
        let mut proof = Hmac::<Sha256>::new_from_slice(&self.keys().own)
            .expect("HMAC takes keys of any length");
        parts.iter().for_each(|part| proof.update(part));
        proof
    }

    fn of(own: [u8; 32], old: Option<[u8; 32]>) -> Self {
        Self(Arc::new(Mutex::new(Keys { own, old })))
    }

    fn keys(&self) -> Keys {
        *self.0.lock()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// The identity and credentials that this member presents on every link.
#[derive(Clone, Debug)]
pub struct LocalIdentity {
    /// Our cluster.
    pub cluster: u128,
    /// Our id in the cluster, never 0.
    pub member: u64,
    /// The secret of the cluster.
    pub secret: Secret,
    /// Whether links are encrypted.
    pub encryption: Encryption,
}

/// What a link is for. Each purpose has a connection of its own, so that none delays another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// Entries of the log.
    Append = 1,
    /// Heartbeats and votes.
    Heartbeat = 2,
    /// A checkpoint for a member that is far behind.
    Snapshot = 3,
    /// Ops that are forwarded to the leader.
    Ops = 4,
    /// Requests of operators, and all other requests between members.
    Control = 5,
    /// Invites a process that belongs to no cluster yet.
    Join = 6,
}

impl Purpose {
    pub(super) fn from_byte(byte: u8) -> Option<Self> {
        let all =
            [Self::Append, Self::Heartbeat, Self::Snapshot, Self::Ops, Self::Control, Self::Join];
        all.into_iter().find(|purpose| *purpose as u8 == byte)
    }
}

/// An authenticated member that has dialled us.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its id.
    pub member: u64,
    /// The random id of its process; `None` if its greeting has none.
    pub process: Option<u64>,
    /// What the link is for.
    pub purpose: Purpose,
    /// The address from which it dialled, not that of its member port.
    pub address: SocketAddr,
}
