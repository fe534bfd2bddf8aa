//! The tokens and invitations of a cluster. The queue only stores them; the server gives them their meaning.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::level::Level;

/// The most tokens and invitations together.
pub const CREDENTIALS_MAX: usize = 1_000;

/// Further entries from [`Level::CREDENTIAL_ISSUERS`] on, so that a full book does not keep a member from joining.
const CREDENTIALS_SPARE: usize = 16;

/// All tokens and invitations, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialBook {
    /// The number of changes so far.
    pub version: u64,
    /// At most [`CREDENTIALS_MAX`], and a few invitations for members.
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
    /// Succeeds `Token` and `Invited` from [`Level::CREDENTIAL_ISSUERS`] on.
    IssuedToken(TokenRecord),
    /// Succeeds `Invitation` from [`Level::CREDENTIAL_ISSUERS`] on.
    IssuedInvitation(InvitationRecord),
}

/// Where a token came from, and when it expires.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRecord {
    /// Those who created it, or its invitation.
    pub issuers: Vec<String>,
    /// The client name in its invitation; `None` if an operator has created it.
    pub group: Option<String>,
    /// For a host of a fleet: it expires when it has not been used for this long.
    pub idle_seconds: Option<u32>,
    /// When it was last known to be in use, in seconds of logical time.
    pub used_at: u64,
}

/// An invitation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvitationRecord {
    /// Those who created or renewed it, and so know its secret. Empty if that was not recorded.
    pub issuers: Vec<String>,
    /// The name of the tokens that it creates; `None` if it invites members.
    pub client: Option<String>,
    /// Seconds since 1970.
    pub expires_at: u64,
    /// How many hosts may use it. For a fleet, which has no such limit, the number of its latest host.
    pub uses: u32,
    /// The hashes of the hosts that have used it. For a fleet, only of hosts that were revoked.
    pub claims: Vec<[u8; 32]>,
    /// Its secret is derived from the cluster secret, so that members can show it again.
    pub is_renewable: bool,
    /// For a fleet, the [`TokenRecord::idle_seconds`] of its hosts.
    pub idle_seconds: Option<u32>,
}

impl Credential {
    /// If this is a fleet's invitation, leaves the next `count` numbers of its hosts unused.
    pub fn skip_hosts(&mut self, count: u32) {
        if let CredentialKind::IssuedInvitation(fleet) = &mut self.kind
            && fleet.idle_seconds.is_some()
        {
            fleet.uses = fleet.uses.wrapping_add(count);
        }
    }

    /// If this is an invitation, takes the state of its `later` copy, and keeps the claims that the copy lacks.
    pub fn merge_uses(&mut self, later: &Self) {
        let Some(mut own) = self.invitation() else { return };
        self.kind.clone_from(&later.kind);
        if let CredentialKind::Invitation { claims, .. }
        | CredentialKind::IssuedInvitation(InvitationRecord { claims, .. }) = &mut self.kind
        {
            own.claims.retain(|it| !claims.contains(it));
            claims.extend(own.claims);
        }
    }

    /// The record of an invitation of any level; `None` for a token.
    pub fn invitation(&self) -> Option<InvitationRecord> {
        match self.kind.clone() {
            CredentialKind::IssuedInvitation(record) => Some(record),
            CredentialKind::Invitation { client, expires_at, uses, claims } => {
                Some(InvitationRecord { client, expires_at, uses, claims, ..Default::default() })
            }
            CredentialKind::Token | CredentialKind::Invited | CredentialKind::IssuedToken(_) => {
                None
            }
        }
    }

    /// True for an invitation, false for a token.
    pub fn is_invitation(&self) -> bool {
        matches!(self.kind, CredentialKind::Invitation { .. } | CredentialKind::IssuedInvitation(_))
    }

    /// True for the token of a client that was invited.
    pub fn is_invited(&self) -> bool {
        matches!(
            self.kind,
            CredentialKind::Invited
                | CredentialKind::IssuedToken(TokenRecord { group: Some(_), .. })
        )
    }

    /// Those who issued it. Empty if that was not recorded.
    pub fn issuers(&self) -> &[String] {
        match &self.kind {
            CredentialKind::IssuedToken(record) => &record.issuers,
            CredentialKind::IssuedInvitation(record) => &record.issuers,
            CredentialKind::Token | CredentialKind::Invited | CredentialKind::Invitation { .. } => {
                &[]
            }
        }
    }

    /// The first level at which all members can read it.
    pub fn level(&self) -> Level {
        match self.kind {
            CredentialKind::IssuedToken(_) | CredentialKind::IssuedInvitation(_) => {
                Level::CREDENTIAL_ISSUERS
            }
            CredentialKind::Token | CredentialKind::Invited | CredentialKind::Invitation { .. } => {
                Level::CREDENTIALS
            }
        }
    }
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

impl CredentialsChange {
    /// The first level at which all members can read it.
    pub(crate) fn level(&self) -> Level {
        let entries = self.entries.iter().filter_map(|(_, entry)| entry.as_ref());
        entries.map(Credential::level).fold(Level::CREDENTIALS, Level::max)
    }
}

impl CredentialBook {
    /// The book after `change`; `None` if it is for another version, or the book would be too large.
    pub fn after(&self, change: &CredentialsChange) -> Option<Self> {
        let mut book = self.accepts(change).then(|| self.clone())?;
        book.overwrite(change);
        Some(book)
    }

    /// Like [`Self::after`], in place.
    pub fn apply(&mut self, change: &CredentialsChange) {
        if self.accepts(change) {
            self.overwrite(change);
        }
    }

    fn accepts(&self, change: &CredentialsChange) -> bool {
        let is_set: BTreeMap<_, _> =
            change.entries.iter().map(|(name, entry)| (name, entry.is_some())).collect();
        let replaced = is_set.keys().filter(|name| self.entries.contains_key(**name)).count();
        let length = self.entries.len() - replaced + is_set.values().filter(|it| **it).count();
        // Neither can be true in a log of level 3.
        let has_spare =
            change.level() >= Level::CREDENTIAL_ISSUERS || self.entries.len() > CREDENTIALS_MAX;
        let spare = if has_spare { CREDENTIALS_SPARE } else { 0 };
        change.version == self.version && length <= CREDENTIALS_MAX + spare
    }

    /// Applies `change` whatever its version: a damaged log may have lost earlier ones.
    pub(crate) fn overwrite(&mut self, change: &CredentialsChange) {
        for (name, entry) in &change.entries {
            match entry {
                Some(entry) => self.entries.insert(name.clone(), entry.clone()),
                None => self.entries.remove(name),
            };
        }
        self.version = change.version.saturating_add(1);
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

    #[test]
    fn only_a_change_of_level_4_opens_the_spare_entries() {
        let full = CredentialBook::default().after(&set(0, 0..CREDENTIALS_MAX)).unwrap();
        let issued = |count| {
            let mut change = set(1, 0..CREDENTIALS_MAX + count);
            let kind = CredentialKind::IssuedInvitation(InvitationRecord::default());
            change.entries[0].1.as_mut().unwrap().kind = kind;
            change
        };
        assert_eq!((set(1, 0..1).level(), issued(1).level()), (Level(3), Level(4)));
        assert_eq!(full.after(&issued(CREDENTIALS_SPARE + 1)), None);
        let larger = full.after(&issued(CREDENTIALS_SPARE)).unwrap();
        let revoke = CredentialsChange { version: 2, entries: vec![("1".to_owned(), None)] };
        assert!(!larger.after(&revoke).unwrap().entries.contains_key("1"));
    }
}
