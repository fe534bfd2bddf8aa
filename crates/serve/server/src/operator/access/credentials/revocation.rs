//! What a revocation ends, and what it leaves.

use std::collections::{BTreeMap, BTreeSet};

use super::draft::{Draft, invitations, is_host_of, is_open};
use super::permissions::rights_of;
use beanpole_protocol::admin::Revocation;
use beanpole_queue::{Credential, CredentialBook, InvitationRecord};

/// A fleet remembers this many revoked hosts, so that they do not join again merely by restarting.
const RETIRED_MAX: usize = 256;

/// The most names in each list of a [`Revocation`], so that it fits into a message with the longest names.
const NAMES_MAX: usize = 250;
const FLEETS_MAX: usize = 16;

type Entries = BTreeMap<String, Credential>;

/// Removes the entry `name`, the invitations that could create it again, and those that it has issued. With `all`,
/// the same for each host that was invited under that name. Returns the name.
pub(super) fn revoke(draft: &mut Draft<'_>, name: &str, all: bool) -> String {
    let (tokens, cancelled) = ended(&draft.entries, name, all);
    draft.entries.retain(|name, _| !cancelled.contains(name));
    for (token, entry) in tokens {
        draft.entries.remove(&token);
        // A fleet has several if the issuer of one is no longer declared.
        let fleets = invitations(&draft.entries)
            .filter(|(_, it)| it.idle_seconds.is_some() && has_created(it, &token, &entry));
        for (fleet, mut record) in Vec::from_iter(fleets.map(|(name, it)| (name.clone(), it))) {
            record.claims.push(entry.hash);
            record.claims.drain(..record.claims.len().saturating_sub(RETIRED_MAX));
            draft.update(&fleet, record);
        }
    }
    name.to_owned()
}

/// The report of a revocation in `book`; `None` if it would end nothing. `now` is in seconds since 1970.
pub(in crate::operator) fn revocation(
    book: &CredentialBook,
    (name, all): (&str, bool),
    now: u64,
) -> Option<Revocation> {
    let entries = &book.entries;
    let (tokens, cancelled) = ended(entries, name, all);
    if tokens.is_empty() && cancelled.is_empty() {
        return None;
    }
    let (ended, kept): (Vec<_>, Vec<_>) =
        invitations(entries).partition(|(name, _)| cancelled.contains(*name));
    let issuers = with_descendants(entries, tokens.clone());
    let is_related = |own: &str, entry: &Credential| {
        is_issued_by(entry, &issuers)
            || is_host_of(name, own, entry)
            || ended.iter().any(|(_, invitation)| has_created(invitation, own, entry))
    };
    let remaining = entries.iter().filter(|(own, entry)| {
        !entry.is_invitation() && !tokens.contains_key(*own) && is_related(own, entry)
    });
    let may_know = |invitation: &InvitationRecord, own: &str, token: &Credential| {
        has_created(invitation, own, token)
            || invitation.issuers.is_empty() && rights_of(token).is_admin()
    };
    let open = kept.iter().filter(|(name, it)| {
        is_open(it, now)
            && (is_issued_by(&entries[*name], &issuers)
                || tokens.iter().any(|(own, token)| may_know(it, own, token)))
    });
    let fleets = ended.iter().filter_map(|(_, it)| it.idle_seconds.and(it.client.clone()));
    let for_members = ended.iter().filter(|(_, it)| it.client.is_none());
    let was_open = |(own, it): &&(&String, InvitationRecord)| *own == name || is_open(it, now);
    let mut left_out = 0;
    let mut listed = |names: Vec<&String>| {
        left_out += names.len().saturating_sub(NAMES_MAX) as u64;
        names.into_iter().take(NAMES_MAX).cloned().collect::<Vec<_>>()
    };
    Some(Revocation {
        revoked: listed(tokens.keys().collect()),
        cancelled: listed(ended.iter().filter(was_open).map(|(name, _)| *name).collect()),
        remaining: listed(remaining.map(|(name, _)| name).collect()),
        open: listed(open.map(|(name, _)| *name).collect()),
        members_joined: for_members.map(|(_, it)| it.claims.len() as u64).sum(),
        left_out,
        members_behind: Vec::new(),
        closed_fleets: fleets.filter(|it| !all || it != name).take(FLEETS_MAX).collect(),
        was_admin: tokens.values().any(|token| rights_of(token).is_admin()),
    })
}

/// Why there is no [`revocation`] of `name`.
pub(in crate::operator) fn nothing_to_revoke(book: &CredentialBook, name: &str) -> String {
    let is_group = book.entries.iter().any(|(own, entry)| is_host_of(name, own, entry))
        || invitations(&book.entries).any(|(_, it)| it.client.as_deref() == Some(name));
    match is_group {
        true => format!(
            "{name} stands for several hosts: name one of them or their invitation from `beanpole token list`, \
             or pass --all to revoke all of them"
        ),
        false => format!("there is no token {name:?}: see `beanpole token list`"),
    }
}

/// The tokens and the invitations that a revocation removes.
fn ended(entries: &Entries, name: &str, all: bool) -> (Entries, BTreeSet<String>) {
    let is_named = |own: &str, it: &Credential| own == name || all && is_host_of(name, own, it);
    let tokens = entries.iter().filter(|(own, it)| !it.is_invitation() && is_named(own, it));
    let tokens: Entries = tokens.map(|(own, it)| (own.clone(), it.clone())).collect();
    let cancelled = invitations(entries).filter(|(own, it)| {
        let invites = |client: &String| match it.idle_seconds {
            Some(_) => all && client == name,
            None => client == name || tokens.contains_key(client),
        };
        *own == name
            || it.client.as_ref().is_some_and(invites)
            || is_issued_by(&entries[*own], &tokens)
    });
    let cancelled = cancelled.map(|(own, _)| own.clone()).collect();
    (tokens, cancelled)
}

/// Adds the tokens that `tokens` have issued, directly or through others.
fn with_descendants(entries: &Entries, mut tokens: Entries) -> Entries {
    let mut newest = tokens.clone();
    while !newest.is_empty() {
        let issued = entries.iter().filter(|(own, it)| {
            !it.is_invitation() && is_issued_by(it, &newest) && !tokens.contains_key(*own)
        });
        newest = issued.map(|(own, it)| (own.clone(), it.clone())).collect();
        tokens.extend(newest.clone());
    }
    tokens
}

fn is_issued_by(entry: &Credential, tokens: &Entries) -> bool {
    entry.issuers().iter().any(|issuer| tokens.contains_key(issuer))
}

fn has_created(invitation: &InvitationRecord, name: &str, token: &Credential) -> bool {
    let is_fleet = invitation.idle_seconds.is_some();
    invitation.client.as_ref().is_some_and(|client| is_host_of(client, name, token))
        && (is_fleet || invitation.claims.contains(&token.hash))
}
