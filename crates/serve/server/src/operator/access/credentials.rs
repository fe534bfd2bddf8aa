//! Decides how a request changes the tokens and invitations. It is pure, and each request can be repeated.
//!
//! Each kind of request edits a [`Draft`] of the book, and the difference becomes the log record.

mod draft;
mod invitations;
mod permissions;
mod revocation;
#[cfg(test)]
mod tests;

use self::draft::{Draft, credential};
use beanpole_protocol::admin::AccessRequest;
use beanpole_queue::{CredentialBook, CredentialKind, CredentialsChange, TokenRecord};
use beanpole_raft::Refusal;

pub(in crate::operator) use self::draft::{
    FLEET_ENTRIES_MAX, Facts, RECORDS_PER_LIMIT, idle_of, is_issuer, is_stale, uses_left,
};
pub(in crate::operator) use self::permissions::{
    LISTED_MAX, add_consequences, permissions_report, rights_of,
};
pub(in crate::operator) use self::revocation::{nothing_to_revoke, revocation};

/// The change for a request, and the name of the entry that it is about. A request that has been carried out already
/// needs no entries.
pub(in crate::operator) fn decide(
    book: &CredentialBook,
    request: &AccessRequest,
    facts: &Facts<'_>,
) -> Result<(CredentialsChange, String), Refusal> {
    let mut draft = Draft::new(book, facts);
    let name = match request {
        AccessRequest::NewToken { name, hash, allow } => {
            new_token(&mut draft, name, (hash, allow), None)?
        }
        AccessRequest::NewTokenBy { issuer, name, hash, allow } => {
            new_token(&mut draft, name, (hash, allow), Some(issuer))?
        }
        AccessRequest::Invite(invitation) => invitations::invite(&mut draft, invitation, None)?,
        AccessRequest::InviteFleet { invitation, idle_seconds } => {
            invitations::invite(&mut draft, invitation, Some(*idle_seconds))?
        }
        AccessRequest::Redeem { invitation, claim, .. } => {
            invitations::redeem(&mut draft, invitation, claim)?
        }
        AccessRequest::Revoke { name } => revocation::revoke(&mut draft, name, false),
        AccessRequest::Retire { name, all } => revocation::revoke(&mut draft, name, *all),
        AccessRequest::SetPermissions { name, allow, all, .. } => {
            permissions::set(&mut draft, name, allow, *all)?
        }
        AccessRequest::NoteUse { used, unused } => {
            draft.note_use(used, unused);
            String::new()
        }
        AccessRequest::RevokeHosts => {
            draft.entries.retain(|_, it| !it.is_invited() && !it.is_invitation());
            String::new()
        }
        _ => return Err(Refusal::Request("this request changes nothing".to_owned())),
    };
    Ok((draft.into_change(), name))
}

fn new_token(
    draft: &mut Draft<'_>,
    name: &str,
    (hash, allow): (&str, &[String]),
    issuer: Option<&str>,
) -> Result<String, String> {
    let record = TokenRecord { issuers: vec![draft.issuer(issuer)?], ..TokenRecord::default() };
    let kind = CredentialKind::IssuedToken(record);
    draft.add(name, credential(hash, allow, kind)?)?;
    Ok(name.to_owned())
}
