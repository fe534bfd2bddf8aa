//! A copy of the book that a request edits, with the rules that hold for every entry.

use std::collections::BTreeMap;

use crate::access::{ANONYMOUS, Rights, hash_of};
use beanpole_protocol::Credentials;
use beanpole_queue::{
    CREDENTIALS_MAX, Credential, CredentialBook, CredentialKind, CredentialsChange,
    InvitationRecord,
};

/// The longest text of one token's permissions, bytes.
const ALLOW_BYTES_MAX: usize = 1024;

/// An expired invitation is kept this long, seconds, so that a host that has used it can finish joining.
pub(super) const KEPT_SECONDS: u64 = 24 * 3600;

/// The hosts of fleets cannot fill the book beyond this, so that operators can still be invited.
pub(in crate::operator) const FLEET_ENTRIES_MAX: usize = CREDENTIALS_MAX - 50;

/// How often the use of a fleet's token is recorded within its idle limit, and how late that may be, seconds.
pub(in crate::operator) const RECORDS_PER_LIMIT: u64 = 8;
const RECORD_DELAY_MAX: u64 = 10;

/// After an outage, running hosts have reconnected within this time, seconds.
const RECONNECT_SECONDS: u64 = 60;

/// Invitations for members can fill it up to this. The queue has that many spare entries.
const MEMBER_ENTRIES_MAX: usize = CREDENTIALS_MAX + 16;

/// The issuer of what was requested without a token. No token can have this name.
const LOCAL_ISSUER: &str = "admin socket";

/// What a decision depends on, beside the book.
pub(in crate::operator) struct Facts<'a> {
    /// Seconds since 1970.
    pub now: u64,
    pub logical_seconds: u64,
    /// For how long this member has had a quorum, without which no use of a token is recorded.
    pub serving_seconds: u64,
    /// Whether the tokens file has a name.
    pub is_in_file: &'a dyn Fn(&str) -> bool,
    /// The issuer to record for an administrator in that file: its name, and more after a space.
    pub issuer_in_file: &'a dyn Fn(&str) -> Option<String>,
    /// The hash of the secret that a renewable invitation with this name has; `None` if the member cannot derive it.
    pub derived_hash: &'a dyn Fn(&str) -> Option<[u8; 32]>,
}

pub(super) struct Draft<'a> {
    book: &'a CredentialBook,
    pub(super) facts: &'a Facts<'a>,
    pub(super) entries: BTreeMap<String, Credential>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(book: &'a CredentialBook, facts: &'a Facts<'a>) -> Self {
        Self { book, facts, entries: book.entries.clone() }
    }

    /// The difference from the book. Any change also removes the stale invitations.
    pub(super) fn into_change(mut self) -> CredentialsChange {
        let (book, now) = (self.book, self.facts.now);
        if self.entries != book.entries {
            self.entries.retain(|_, entry| !is_stale(entry, now) || awaits_renewal(book, entry));
        }
        let removed = book.entries.keys().filter(|name| !self.entries.contains_key(*name));
        let mut entries: Vec<_> = removed.map(|name| (name.clone(), None)).collect();
        let set = self.entries.into_iter().filter(|(name, it)| book.entries.get(name) != Some(it));
        entries.extend(set.map(|(name, entry)| (name, Some(entry))));
        CredentialsChange { version: book.version, entries }
    }

    /// The issuer to record for a caller, who may have been revoked since the request was authorized.
    pub(super) fn issuer(&self, caller: Option<&str>) -> Result<String, String> {
        let Some(name) = caller else { return Ok(LOCAL_ISSUER.to_owned()) };
        issuer_named(&self.entries, self.facts.issuer_in_file, name).ok_or_else(|| {
            format!("the token {name} was revoked, or the leader's tokens file lacks it")
        })
    }

    pub(super) fn is_issuer(&self, recorded: &str) -> bool {
        is_issuer(&self.entries, self.facts.issuer_in_file, recorded)
    }

    pub(super) fn is_taken(&self, name: &str) -> bool {
        self.entries.contains_key(name) || (self.facts.is_in_file)(name)
    }

    /// Replaces the record of an invitation that exists.
    pub(super) fn update(&mut self, name: &str, record: InvitationRecord) {
        let kind = CredentialKind::IssuedInvitation(record);
        self.entries.entry(name.to_owned()).and_modify(|entry| entry.kind = kind);
    }

    /// Records that tokens are `used`, and removes those of `unused` whose idle limit has passed.
    pub(super) fn note_use(&mut self, used: &[String], unused: &[String]) {
        let now = self.facts.logical_seconds;
        for name in used {
            if let Some(CredentialKind::IssuedToken(record)) =
                self.entries.get_mut(name).map(|it| &mut it.kind)
            {
                record.used_at = now;
            }
        }
        for name in unused {
            let idle = self.entries.get(name).and_then(|it| idle_of(it, now));
            if idle.is_some_and(|(seconds, limit)| seconds > limit) {
                self.entries.remove(name);
            }
        }
    }

    pub(super) fn add(&mut self, name: &str, new: Credential) -> Result<(), String> {
        check_name(name)?;
        match self.entries.get(name) {
            Some(old) if old.hash == new.hash => return Ok(()),
            Some(_) => return Err(taken(self, name)),
            None => self.make_room(&new)?,
        }
        self.entries.insert(name.to_owned(), new);
        Ok(())
    }

    /// Removes invitations that nobody can use any more until `new` fits, those that expire first. For a member,
    /// the open invitations of other members go too, and for the host of a fleet, the tokens that this fleet has abandoned.
    fn make_room(&mut self, new: &Credential) -> Result<(), String> {
        let is_for_member = new.invitation().is_some_and(|it| it.client.is_none());
        let (length_max, whose) = match idle_of(new, 0) {
            Some(_) => (FLEET_ENTRIES_MAX, " for fleets, whose unused tokens expire after --idle"),
            None if is_for_member => (MEMBER_ENTRIES_MAX, ""),
            None => (CREDENTIALS_MAX, ""),
        };
        while self.entries.len() >= length_max {
            let candidates = invitations(&self.entries).filter_map(|(name, it)| {
                let is_open = is_open(&it, self.facts.now);
                (!is_open || is_for_member && it.client.is_none())
                    .then(|| (is_open, it.expires_at, name.clone()))
            });
            let unusable = candidates.min().map(|(.., name)| name);
            let name = unusable.or_else(|| self.abandoned_beside(new)).ok_or_else(|| {
                format!(
                    "the cluster has {length_max} tokens and invitations, the maximum{whose}: revoke some"
                )
            })?;
            self.entries.remove(&name);
        }
        Ok(())
    }

    /// The longest unused token in the fleet of `new`, if its host cannot be running. That host can join again.
    fn abandoned_beside(&self, new: &Credential) -> Option<String> {
        let CredentialKind::IssuedToken(record) = &new.kind else { return None };
        let fleet = record.group.as_deref().filter(|_| record.idle_seconds.is_some())?;
        let hosts = self.entries.iter().filter(|(name, it)| is_host_of(fleet, name, it));
        let abandoned = hosts.filter_map(|(name, it)| {
            let (idle, limit) = idle_of(it, self.facts.logical_seconds)?;
            let idle_max = (limit / 4).max(limit / RECORDS_PER_LIMIT + RECORD_DELAY_MAX);
            let could_return = self.facts.serving_seconds >= idle_max.min(RECONNECT_SECONDS);
            (idle > idle_max && could_return).then_some((idle, name))
        });
        abandoned.max().map(|(_, name)| name.clone())
    }
}

pub(super) fn invitations(
    entries: &BTreeMap<String, Credential>,
) -> impl Iterator<Item = (&String, InvitationRecord)> {
    entries.iter().filter_map(|(name, entry)| Some((name, entry.invitation()?)))
}

/// `None` for a fleet, which has no limit.
pub(in crate::operator) fn uses_left(invitation: &InvitationRecord) -> Option<u32> {
    let left = invitation.uses.saturating_sub(invitation.claims.len() as u32);
    invitation.idle_seconds.is_none().then_some(left)
}

/// Whether a new host can use it.
pub(super) fn is_open(invitation: &InvitationRecord, now: u64) -> bool {
    now < invitation.expires_at && uses_left(invitation) != Some(0)
}

fn issuer_named(
    entries: &BTreeMap<String, Credential>,
    in_file: &dyn Fn(&str) -> Option<String>,
    name: &str,
) -> Option<String> {
    entries.contains_key(name).then(|| name.to_owned()).or_else(|| in_file(name))
}

/// Whether a recorded issuer is still an administrator. `in_file` is as in [`Facts`].
pub(in crate::operator) fn is_issuer(
    entries: &BTreeMap<String, Credential>,
    in_file: &dyn Fn(&str) -> Option<String>,
    recorded: &str,
) -> bool {
    let name = recorded.split_once(' ').map_or(recorded, |(name, _)| name);
    recorded == LOCAL_ISSUER
        || issuer_named(entries, in_file, name).is_some_and(|it| it == recorded)
}

/// True for an invitation that is of no use to anybody any more.
pub(in crate::operator) fn is_stale(entry: &Credential, now: u64) -> bool {
    entry.invitation().is_some_and(|it| it.expires_at + KEPT_SECONDS < now)
}

/// True for the latest invitation of a fleet that still has hosts. The advice to renew it would end with its removal.
fn awaits_renewal(book: &CredentialBook, entry: &Credential) -> bool {
    let Some(fleet) = entry.invitation().filter(|it| it.idle_seconds.is_some()) else {
        return false;
    };
    let has_hosts =
        |client: &str| book.entries.iter().any(|(name, it)| is_host_of(client, name, it));
    let mut invitations = book.entries.values().filter_map(Credential::invitation);
    let has_successor =
        invitations.any(|it| it.client == fleet.client && it.expires_at > fleet.expires_at);
    !has_successor && fleet.client.as_deref().is_some_and(has_hosts)
}

/// For the token of a fleet's host, the seconds since its last recorded use, and after how many it expires.
pub(in crate::operator) fn idle_of(entry: &Credential, logical_seconds: u64) -> Option<(u64, u64)> {
    let CredentialKind::IssuedToken(record) = &entry.kind else { return None };
    // Logical time can start earlier after a salvage. Such a use is recorded again, like an old one.
    Some((logical_seconds.abs_diff(record.used_at), record.idle_seconds?.into()))
}

/// Whether the entry `name` is the token of a host that was invited as `client`.
pub(super) fn is_host_of(client: &str, name: &str, entry: &Credential) -> bool {
    match &entry.kind {
        CredentialKind::IssuedToken(record) => record.group.as_deref() == Some(client),
        // Only its name tells.
        CredentialKind::Invited => name.strip_prefix(client).is_some_and(|rest| {
            rest.is_empty() || rest.strip_prefix('-').is_some_and(|it| it.parse::<u32>().is_ok())
        }),
        _ => false,
    }
}

pub(super) fn credential(
    hash: &str,
    allow: &[String],
    kind: CredentialKind,
) -> Result<Credential, String> {
    let hash = hash_of(hash).ok_or("invalid hash: expected sha256: and 64 hexadecimal digits")?;
    Ok(Credential { hash, allow: checked_permissions(allow)?, kind })
}

/// The text that is stored for these permissions.
pub(super) fn checked_permissions(allow: &[String]) -> Result<String, String> {
    let rights = Rights::read(allow.iter().map(String::as_str)).map_err(|it| it.to_string())?;
    let allow = rights.to_string().trim_start().to_owned();
    if allow.len() > ALLOW_BYTES_MAX {
        return Err(format!("the permissions exceed {ALLOW_BYTES_MAX} bytes: use patterns with *"));
    }
    Ok(allow)
}

pub(super) fn check_name(name: &str) -> Result<(), String> {
    let is_valid =
        Credentials::new(format!("{name} x").as_bytes()).is_ok_and(|it| it.name() == name);
    match is_valid && name != ANONYMOUS {
        true => Ok(()),
        false => Err(format!(
            "invalid name {name:?}: expected letters, digits and -+/;.$_(), and not {ANONYMOUS}"
        )),
    }
}

pub(super) fn taken(draft: &Draft<'_>, name: &str) -> String {
    let word = beanpole_system::shell::word(name);
    let has_open_invitation = invitations(&draft.entries).any(|(_, it)| {
        is_open(&it, draft.facts.now) && it.issuers.iter().any(|issuer| issuer == name)
    });
    let for_reinstalled = match has_open_invitation {
        true => "use another name too. Revoking this token would cancel the open invitations that it has made, such as a fleet's".to_owned(),
        false => format!(
            "run `beanpole token revoke {word}`, which disconnects any host that still uses it, and repeat this command"
        ),
    };
    format!(
        "the token {name} already exists: to change its permissions, run `beanpole token set {word} --allow ..`. Another \
         host needs another name. If its host was reinstalled or has lost its credentials, {for_reinstalled}"
    )
}
