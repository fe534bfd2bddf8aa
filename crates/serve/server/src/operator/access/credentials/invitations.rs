//! Stores, renews and redeems invitations.

use super::draft::{
    Draft, check_name, credential, invitations, is_host_of, is_open, taken, uses_left,
};
use crate::access::hash_of;
use beanpole_protocol::admin::Invitation;
use beanpole_queue::{Credential, CredentialKind, InvitationRecord, TokenRecord};
use beanpole_raft::Refusal;

/// The most uses of an invitation, and its longest validity in seconds.
const USES_MAX: u32 = 100;
const SECONDS_MAX: u32 = 30 * 24 * 3600;

/// The most operators who have renewed one invitation.
const ISSUERS_MAX: usize = 8;

/// Without its options, that command would make an application's host a member.
const AGAIN: &str = "get a new one on a member, with the same kind of invitation as before: `cluster invite` needs --agent, --admin, \
                     --backup or --monitor and a name, unless this host is to become a member";

/// Stores or renews an invitation, which is a fleet's if it has `idle_seconds`. Returns its name.
pub(super) fn invite(
    draft: &mut Draft<'_>,
    invitation: &Invitation,
    idle_seconds: Option<u32>,
) -> Result<String, String> {
    check(draft, invitation, idle_seconds)?;
    let Invitation { name, hash, client, allow, seconds, uses, issuer, is_renewable } = invitation;
    let (facts, is_fleet) = (draft.facts, idle_seconds.is_some());
    let is_renewable = is_fleet || *is_renewable;
    let is_earlier = |it: &InvitationRecord| {
        is_renewable
            && it.is_renewable
            && (&it.client, it.idle_seconds.is_some()) == (client, is_fleet)
            && (is_fleet || is_open(it, facts.now))
            && it.issuers.iter().all(|issuer| draft.is_issuer(issuer))
    };
    let earlier = invitations(&draft.entries).find(|(_, it)| is_earlier(it));
    let is_renewal = earlier.is_some();
    let (name, mut record) =
        earlier.map_or((name.clone(), Default::default()), |(name, it)| (name.clone(), it));
    let issuer = draft.issuer(issuer.as_deref())?;
    if !record.issuers.contains(&issuer) {
        record.issuers.push(issuer);
    }
    if record.issuers.len() > ISSUERS_MAX {
        return Err(format!(
            "{ISSUERS_MAX} operators have renewed this invitation, the maximum: run `beanpole token revoke {name}` first"
        ));
    }
    record.client.clone_from(client);
    record.expires_at = facts.now + u64::from(*seconds);
    (record.is_renewable, record.idle_seconds) = (is_renewable, idle_seconds);
    if !is_fleet {
        record.uses = (record.claims.len() as u32 + uses).min(USES_MAX);
    }
    let mut new = credential(hash, allow, CredentialKind::IssuedInvitation(record))?;
    if is_renewable {
        new.hash = (facts.derived_hash)(&name).ok_or("the leader has no tls_ca_key")?;
    }
    match is_renewal {
        true => drop(draft.entries.insert(name.clone(), new)),
        false => draft.add(&name, new)?,
    }
    Ok(name)
}

fn check(draft: &Draft<'_>, invitation: &Invitation, idle: Option<u32>) -> Result<(), String> {
    let Invitation { name, client, allow, seconds, uses, .. } = invitation;
    if !(1..=USES_MAX).contains(uses) || !(1..=SECONDS_MAX).contains(seconds) {
        return Err(format!("an invitation has 1 to {USES_MAX} uses, and is valid for 1s to 30d"));
    }
    match (client, idle) {
        (None, None) if allow.is_empty() => Ok(()),
        (None, None) => Err("a member invitation has no permissions".to_owned()),
        (None, Some(_)) => Err("a fleet needs a name".to_owned()),
        (Some(_), Some(0)) => {
            Err("the tokens of a fleet must stay valid for at least 1s".to_owned())
        }
        (Some(client), Some(_)) => {
            check_name(client).and(check_name(&format!("{client}-{}", u32::MAX)))
        }
        (Some(client), None) => (1..=*uses).try_for_each(|number| {
            let token = token_name(client, number);
            check_name(&token)?;
            // More hosts can be invited under a name. They get the numbers that are free.
            let is_skipped = |it: &Credential| *uses > 1 && is_host_of(client, &token, it);
            let is_free = draft.entries.get(&token).is_none_or(is_skipped);
            (is_free || draft.entries.contains_key(name))
                .then_some(())
                .ok_or_else(|| taken(draft, &token))
        }),
    }
}

/// The name of the token that the use with this number, from 1, creates.
fn token_name(client: &str, number: u32) -> String {
    if number == 1 { client.to_owned() } else { format!("{client}-{number}") }
}

/// Spends a use, unless this claim has done so. Returns the name of the host's token, which is empty for a member.
pub(super) fn redeem(draft: &mut Draft<'_>, name: &str, claim: &str) -> Result<String, Refusal> {
    let claim = hash_of(claim).ok_or_else(|| "invalid claim".to_owned())?;
    let found = draft.entries.get(name).and_then(|it| Some((it.clone(), it.invitation()?)));
    let (entry, mut record) = found
        .filter(|(_, record)| record.issuers.iter().all(|issuer| draft.is_issuer(issuer)))
        .ok_or_else(|| format!("the join token was revoked: {AGAIN}"))?;
    // Whoever has an old cluster secret can derive the secrets of that time.
    if record.is_renewable && (draft.facts.derived_hash)(name) != Some(entry.hash) {
        return Err(format!("the join token is older than the cluster's keys: {AGAIN}").into());
    }
    let is_own = |token: &String, it: &Credential| {
        it.hash == claim
            && record.client.as_ref().is_some_and(|client| is_host_of(client, token, it))
    };
    if let Some((token, _)) = draft.entries.iter().find(|(token, it)| is_own(token, it)) {
        return Ok(token.clone());
    }
    if record.claims.contains(&claim) {
        let revoked = |_| Err(Refusal::HostRevoked { way_on: AGAIN });
        return record.client.map_or(Ok(String::new()), revoked);
    }
    if draft.facts.now >= record.expires_at {
        return Err(format!("the join token has expired: {AGAIN}").into());
    }
    if uses_left(&record) == Some(0) {
        return Err(format!("the join token has been used up by other hosts: {AGAIN}").into());
    }
    let token = record.client.clone().map(|client| next_name(draft, &client, &mut record));
    if record.idle_seconds.is_none() {
        record.claims.push(claim);
    }
    if let Some(name) = &token {
        let kind = CredentialKind::IssuedToken(TokenRecord {
            issuers: record.issuers.clone(),
            group: record.client.clone(),
            idle_seconds: record.idle_seconds,
            used_at: draft.facts.logical_seconds,
        });
        draft.add(name, Credential { hash: claim, allow: entry.allow, kind })?;
    }
    draft.update(name, record);
    Ok(token.unwrap_or_default())
}

/// The name for the next host. The searches end, because only a bounded number of names are taken.
fn next_name(draft: &Draft<'_>, client: &str, record: &mut InvitationRecord) -> String {
    if record.idle_seconds.is_some() {
        loop {
            record.uses = record.uses.wrapping_add(1);
            let name = format!("{client}-{}", record.uses);
            if !draft.is_taken(&name) {
                return name;
            }
        }
    }
    let mut number = record.claims.len() as u32 + 1;
    while record.uses > 1 && draft.is_taken(&token_name(client, number)) {
        number += 1;
    }
    token_name(client, number)
}
