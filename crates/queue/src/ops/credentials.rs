//! The tokens and invitations of a cluster. The queue only stores them; the server gives them their meaning.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The most tokens and invitations together.
pub const CREDENTIALS_MAX: usize = 1_000;

/// All tokens and invitations, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialBook {
    /// The number of changes so far.
    pub version: u64,
    /// At most [`CREDENTIALS_MAX`].
    pub entries: BTreeMap<String, Credential>,
}

/// A token or an invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    /// The SHA-256 hash of its secret.
    pub hash: [u8; 32],
    /// The permissions of the token, or of the tokens that the invitation creates, as in a tokens file.
    pub allow: String,
    /// What it is.
    pub kind: CredentialKind,
}

/// What a credential is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CredentialKind {
    /// A token that an operator has created.
    Token,
    /// The token of a client that was invited, which may also renew its certificate.
    Invited,
    /// An invitation.
    Invitation {
        /// The name of the tokens that it creates; `None` if it invites members.
        client: Option<String>,
        /// Seconds since 1970.
        expires_at: u64,
        /// How many hosts may use it.
        uses: u32,
        /// The hashes by which those that have used it are recognised.
        claims: Vec<[u8; 32]>,
    },
}

/// Sets and removes entries, all or none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialsChange {
    /// The version from which the leader has derived it. It has no effect on another, so a repeated or late change
    /// cannot bring back a revoked token or spend a use twice.
    pub version: u64,
    /// `None` removes an entry.
    pub entries: Vec<(String, Option<Credential>)>,
}

impl CredentialBook {
    /// The book after `change`; `None` if it is for another version, or exceeds [`CREDENTIALS_MAX`].
    pub fn after(&self, change: &CredentialsChange) -> Option<Self> {
        let next = (change.version == self.version).then(|| self.overwritten(change))?;
        (next.entries.len() <= CREDENTIALS_MAX).then_some(next)
    }

    /// The book after `change`, whatever its version: a damaged log may have lost earlier ones.
    pub(crate) fn overwritten(&self, change: &CredentialsChange) -> Self {
        let mut entries = self.entries.clone();
        for (name, entry) in &change.entries {
            match entry {
                Some(entry) => entries.insert(name.clone(), entry.clone()),
                None => entries.remove(name),
            };
        }
        Self { version: change.version.saturating_add(1), entries }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(version: u64, names: std::ops::Range<usize>) -> CredentialsChange {
        let token = Credential { hash: [0; 32], allow: String::new(), kind: CredentialKind::Token };
        let entries = names.map(|name| (name.to_string(), Some(token.clone()))).collect();
        CredentialsChange { version, entries }
    }

    #[test]
    fn a_repeated_change_does_not_bring_back_a_revoked_token() {
        let created = CredentialBook::default().after(&set(0, 0..1)).unwrap();
        let revoke = CredentialsChange { version: 1, entries: vec![("0".to_owned(), None)] };
        let revoked = created.after(&revoke).unwrap();
        assert!(revoked.entries.is_empty());
        assert_eq!(revoked.after(&set(0, 0..1)), None);
    }

    #[test]
    fn the_book_is_bounded() {
        let full = CredentialBook::default().after(&set(0, 0..CREDENTIALS_MAX)).unwrap();
        assert_eq!(full.after(&set(1, 0..CREDENTIALS_MAX + 1)), None);
    }
}
