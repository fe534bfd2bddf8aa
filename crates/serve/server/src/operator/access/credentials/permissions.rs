//! Changes the permissions of tokens in place.

use std::collections::BTreeSet;

use super::draft::{Draft, checked_permissions, is_host_of};
use crate::access::{Right, Rights};
use beanpole_protocol::admin::{PermissionsReport, Revocation};
use beanpole_queue::{Credential, CredentialBook, CredentialsChange};

/// The most items in a list of the report, so that it fits into a message.
pub(in crate::operator) const LISTED_MAX: usize = 20;

/// Gives the token `name` these permissions. If there is none, or with `all`, the hosts that were invited under that name
/// and their invitations get them. Returns the permissions as they are stored.
pub(super) fn set(
    draft: &mut Draft<'_>,
    name: &str,
    allow: &[String],
    all: bool,
) -> Result<String, String> {
    let exact = draft.entries.get(name);
    if exact.is_some_and(Credential::is_invitation) {
        return Err(format!(
            "{name} is an invitation: pass the name of its host or fleet, from `beanpole token list`"
        ));
    }
    let is_group = all || exact.is_none();
    let (mut stored, mut demoted) = (None, Vec::new());
    for (own, entry) in &mut draft.entries {
        if own == name || is_group && is_in_group(name, own, entry) {
            let was_admin = rights_of(entry).is_admin();
            entry.allow = checked_permissions(&for_role(name, entry, allow)?)?;
            demoted.extend((was_admin && !rights_of(entry).is_admin()).then(|| own.clone()));
            stored = Some(entry.allow.clone());
        }
    }
    // Otherwise a former administrator could use an invitation to become one again.
    draft
        .entries
        .retain(|_, it| !it.is_invitation() || !it.issuers().iter().any(|it| demoted.contains(it)));
    stored.ok_or_else(|| format!("there is no token or fleet {name:?}: see `beanpole token list`"))
}

/// The permissions for `entry`, by the rules of `cluster invite`: an agent stays an agent, and an operator an operator.
fn for_role(name: &str, entry: &Credential, allow: &[String]) -> Result<Vec<String>, String> {
    let new = Rights::read(allow.iter().map(String::as_str)).map_err(|it| it.to_string())?;
    let old = rights_of(entry);
    let only_looks = !new.have(&[Right::Put, Right::Work, Right::Manage]);
    match (old.plain_word(), new.plain_word()) {
        _ if allow.is_empty() => Err("a token needs a permission".to_owned()),
        _ if !entry.is_invited() && !entry.is_invitation() => Ok(allow.to_vec()),
        (None, Some(word)) => Err(format!(
            "{name} is an agent, which cannot have the permission {word}: invite another name for that"
        )),
        (Some(_), None) if only_looks && (old.is_admin() || old.inspected().is_some()) => {
            Ok([allow, &["inspect".to_owned()]].concat())
        }
        (Some(word), None) => Err(format!(
            "{name} is not an agent, and could run no command with these permissions: add --allow {word}"
        )),
        _ => Ok(allow.to_vec()),
    }
}

fn is_in_group(group: &str, name: &str, entry: &Credential) -> bool {
    is_host_of(group, name, entry)
        || entry.invitation().is_some_and(|it| it.client.as_deref() == Some(group))
}

pub(in crate::operator) fn rights_of(entry: &Credential) -> Rights {
    Rights::read(entry.allow.split_whitespace()).unwrap_or_default()
}

/// Describes the `change` that gives `name` the permissions `allow`, apart from the connections that it closes.
pub(in crate::operator) fn permissions_report(
    book: &CredentialBook,
    change: &CredentialsChange,
    (name, allow): (&str, String),
) -> PermissionsReport {
    let (mut changed, mut gained, mut lost) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for (own, new) in &change.entries {
        let Some(new) = new else { continue };
        let (old, new) = (rights_of(&book.entries[own]), rights_of(new));
        gained.extend(new.beyond(&old));
        lost.extend(old.beyond(&new));
        changed.push(own.clone());
    }
    let is_changed = |name: &String| changed.contains(name);
    let removed = change
        .entries
        .iter()
        .filter(|(own, new)| new.is_none() && book.entries[own].issuers().iter().any(is_changed));
    let others = book
        .entries
        .iter()
        .filter(|(own, it)| is_host_of(name, own, it) && it.allow != allow && !is_changed(own));
    PermissionsReport {
        cancelled: removed.map(|(own, _)| own.clone()).take(LISTED_MAX).collect(),
        others_count: others.count() as u64,
        changed_count: changed.len() as u64,
        changed: changed.into_iter().take(LISTED_MAX).collect(),
        gained: gained.into_iter().take(LISTED_MAX).collect(),
        lost: lost.into_iter().take(LISTED_MAX).collect(),
        allow,
        ..PermissionsReport::default()
    }
}

/// Adds what the `change` has in common with a `revocation` of the same tokens.
pub(in crate::operator) fn add_consequences(
    report: &mut PermissionsReport,
    book: &CredentialBook,
    change: &CredentialsChange,
    revocation: Revocation,
) {
    let is_admin = Rights::read(report.allow.split_whitespace()).is_ok_and(|it| it.is_admin());
    // An administrator gains nothing by an invitation.
    if is_admin {
        return;
    }
    let is_untouched = |name: &String| change.entries.iter().all(|(own, _)| own != name);
    let invitations = revocation.cancelled.into_iter().chain(revocation.open).filter(is_untouched);
    report.open =
        invitations.filter(|it| book.entries[it].allow != report.allow).take(LISTED_MAX).collect();
    if revocation.was_admin {
        report.was_admin = true;
        report.closed_fleets = revocation.closed_fleets;
        report.remaining = revocation.remaining.into_iter().take(LISTED_MAX).collect();
    }
}
