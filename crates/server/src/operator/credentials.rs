//! Decides how a request changes the tokens and invitations. It is pure, and each request can be repeated.

use crate::access::{ANONYMOUS, Rights, hash_of};
use beanpole_protocol::Credentials;
use beanpole_protocol::admin::{AccessRequest, Invitation};
use beanpole_queue::{
    CREDENTIALS_MAX, Credential, CredentialBook, CredentialKind, CredentialsChange,
};

/// The longest text of one token's permissions, bytes.
const ALLOW_BYTES_MAX: usize = 1024;
/// The most uses of an invitation, and its longest validity in seconds.
const USES_MAX: u32 = 100;
const SECONDS_MAX: u32 = 30 * 24 * 3600;
/// An expired invitation is kept this long, seconds, so that a host that has used it can finish joining.
pub(crate) const KEPT_SECONDS: u64 = 24 * 3600;

type Entries = Vec<(String, Option<Credential>)>;

/// The change for a request at the time `now`, in seconds since 1970, and the name of the entry that it is about.
/// A request that has been carried out already needs no entries. The error is for people.
pub(super) fn decide(
    book: &CredentialBook,
    request: &AccessRequest,
    now: u64,
) -> Result<(CredentialsChange, String), String> {
    let (mut entries, name) = match request {
        AccessRequest::NewToken { name, hash, allow } => {
            let token = credential(hash, allow, CredentialKind::Token)?;
            (add(book, name, token)?, name.clone())
        }
        AccessRequest::Invite(invitation) => {
            (invite(book, invitation, now)?, invitation.name.clone())
        }
        AccessRequest::Revoke { name } => {
            (revoked_with(book, name).map(|it| (it.clone(), None)).collect(), name.clone())
        }
        AccessRequest::Redeem { invitation, claim, .. } => redeem(book, invitation, claim, now)?,
        _ => return Err("this request changes nothing".to_owned()),
    };
    if !entries.is_empty() {
        let stale = book.entries.iter().filter(|(_, entry)| is_stale(entry, now));
        entries.splice(0..0, stale.map(|(name, _)| (name.clone(), None)));
    }
    let change = CredentialsChange { version: book.version, entries };
    match book.after(&change) {
        Some(_) => Ok((change, name)),
        None => Err(format!(
            "the cluster has {CREDENTIALS_MAX} tokens and invitations, the maximum: revoke some"
        )),
    }
}

/// The entry with this name, and the invitations that could create it again.
pub(super) fn revoked_with<'a>(
    book: &'a CredentialBook,
    name: &'a str,
) -> impl Iterator<Item = &'a String> {
    let invites = move |entry: &Credential| matches!(&entry.kind, CredentialKind::Invitation { client: Some(client), .. } if client == name);
    book.entries
        .iter()
        .filter(move |(own, entry)| *own == name || invites(entry))
        .map(|(own, _)| own)
}

/// True for an invitation that is of no use to anybody any more.
pub(crate) fn is_stale(entry: &Credential, now: u64) -> bool {
    matches!(entry.kind, CredentialKind::Invitation { expires_at, .. } if expires_at + KEPT_SECONDS < now)
}

fn credential(hash: &str, allow: &[String], kind: CredentialKind) -> Result<Credential, String> {
    let hash = hash_of(hash).ok_or("invalid hash: expected sha256: and 64 hexadecimal digits")?;
    let rights = Rights::read(allow.iter().map(String::as_str)).map_err(|it| it.to_string())?;
    let allow = rights.to_string().trim_start().to_owned();
    if allow.len() > ALLOW_BYTES_MAX {
        return Err(format!("the permissions exceed {ALLOW_BYTES_MAX} bytes: use patterns with *"));
    }
    Ok(Credential { hash, allow, kind })
}

fn check_name(name: &str) -> Result<(), String> {
    let is_valid =
        Credentials::new(format!("{name} x").as_bytes()).is_ok_and(|it| it.name() == name);
    match is_valid && name != ANONYMOUS {
        true => Ok(()),
        false => Err(format!(
            "invalid name {name:?}: expected letters, digits and -+/;.$_(), and not {ANONYMOUS}"
        )),
    }
}

fn add(book: &CredentialBook, name: &str, new: Credential) -> Result<Entries, String> {
    check_name(name)?;
    match book.entries.get(name) {
        None => Ok(vec![(name.to_owned(), Some(new))]),
        Some(old) if old.hash == new.hash => Ok(Vec::new()),
        Some(_) => Err(taken(name)),
    }
}

fn taken(name: &str) -> String {
    format!(
        "the token {name} already exists: choose another name, or run `beanpole token revoke {name}`"
    )
}

fn invite(book: &CredentialBook, invitation: &Invitation, now: u64) -> Result<Entries, String> {
    let Invitation { name, hash, client, allow, seconds, uses } = invitation;
    if !(1..=USES_MAX).contains(uses) || !(1..=SECONDS_MAX).contains(seconds) {
        return Err(format!("an invitation has 1 to {USES_MAX} uses, and is valid for 1s to 30d"));
    }
    match client {
        None if !allow.is_empty() => {
            return Err("a member invitation has no permissions".to_owned());
        }
        Some(client) => {
            for token in (1..=*uses as usize).map(|number| token_name(client, number)) {
                check_name(&token)?;
                if book.entries.contains_key(&token) && !book.entries.contains_key(name) {
                    return Err(taken(&token));
                }
            }
        }
        None => {}
    }
    let expires_at = now + u64::from(*seconds);
    let kind = CredentialKind::Invitation {
        client: client.clone(),
        expires_at,
        uses: *uses,
        claims: Vec::new(),
    };
    add(book, name, credential(hash, allow, kind)?)
}

/// The name of the token that the use with this number, from 1, creates.
fn token_name(client: &str, number: usize) -> String {
    if number == 1 { client.to_owned() } else { format!("{client}-{number}") }
}

fn redeem(
    book: &CredentialBook,
    name: &str,
    claim: &str,
    now: u64,
) -> Result<(Entries, String), String> {
    let again = "ask for a new one with `beanpole cluster invite`";
    let claim = hash_of(claim).ok_or("invalid claim")?;
    let mut entry = book.entries.get(name).cloned();
    let Some(Credential {
        kind: CredentialKind::Invitation { client, expires_at, uses, claims },
        allow,
        ..
    }) = &mut entry
    else {
        return Err(format!("the join token was revoked: {again}"));
    };
    let earlier = claims.iter().position(|known| *known == claim);
    let token = client.as_ref().map(|it| token_name(it, earlier.unwrap_or(claims.len()) + 1));
    if earlier.is_some() {
        let is_revoked =
            token.as_ref().is_some_and(|it| book.entries.get(it).is_none_or(|it| it.hash != claim));
        return match is_revoked {
            true => Err(format!("the token that this host got was revoked: {again}")),
            false => Ok((Vec::new(), token.unwrap_or_default())),
        };
    }
    if now >= *expires_at {
        return Err(format!("the join token has expired: {again}"));
    }
    if claims.len() >= *uses as usize {
        return Err(format!("the join token has been used up by other hosts: {again}"));
    }
    claims.push(claim);
    let created = Credential { hash: claim, allow: allow.clone(), kind: CredentialKind::Invited };
    let mut entries =
        token.as_ref().map(|it| add(book, it, created)).transpose()?.unwrap_or_default();
    entries.push((name.to_owned(), entry));
    Ok((entries, token.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::shown_hash;

    fn apply(
        book: &mut CredentialBook,
        request: &AccessRequest,
        now: u64,
    ) -> Result<String, String> {
        let (change, name) = decide(book, request, now)?;
        *book = book.after(&change).unwrap();
        Ok(name)
    }

    fn invited(uses: u32) -> CredentialBook {
        let (client, allow) = (Some("app".to_owned()), vec!["put=mail".to_owned()]);
        let invitation = Invitation {
            name: "join-1".to_owned(),
            hash: shown_hash("s"),
            client,
            allow,
            seconds: 10,
            uses,
        };
        let mut book = CredentialBook::default();
        apply(&mut book, &AccessRequest::Invite(invitation), 100).unwrap();
        book
    }

    fn redeem(secret: &str) -> AccessRequest {
        AccessRequest::Redeem {
            invitation: "join-1".to_owned(),
            claim: shown_hash(secret),
            signing_request: None,
        }
    }

    #[test]
    fn each_host_spends_one_use_and_may_repeat_it_after_the_expiry() {
        let mut book = invited(2);
        for (secret, name) in [("a", "app"), ("a", "app"), ("b", "app-2")] {
            assert_eq!(apply(&mut book, &redeem(secret), 105).as_deref(), Ok(name));
        }
        assert!(apply(&mut book, &redeem("c"), 105).unwrap_err().contains("used up"));
        assert_eq!(apply(&mut book, &redeem("b"), 500).as_deref(), Ok("app-2"));
        assert_eq!(book.entries["app-2"].allow, "put=mail");
    }

    #[test]
    fn an_expired_invitation_and_a_revoked_token_create_nothing() {
        let mut book = invited(2);
        apply(&mut book, &redeem("a"), 109).unwrap();
        assert!(apply(&mut book, &redeem("b"), 110).unwrap_err().contains("expired"));
        apply(&mut book, &AccessRequest::Revoke { name: "app".to_owned() }, 109).unwrap();
        assert!(apply(&mut book, &redeem("a"), 109).unwrap_err().contains("revoked"));
        assert!(book.entries.is_empty(), "the invitation is revoked with its token");
    }

    #[test]
    fn the_next_change_removes_stale_invitations() {
        let mut book = invited(1);
        let allow = vec!["admin".to_owned()];
        let new = AccessRequest::NewToken { name: "ops".to_owned(), hash: shown_hash("t"), allow };
        apply(&mut book, &new, 111 + KEPT_SECONDS).unwrap();
        assert_eq!(book.entries.keys().collect::<Vec<_>>(), ["ops"]);
    }
}
