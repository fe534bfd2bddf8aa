//! What a restore or a recovery has put into a new data directory, and how that is reported.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use beanpole_admin::table::utc;
use beanpole_queue::{Credential, CredentialBook};
use beanpole_system::clock::{Clock, SystemClock};

/// The result of a command.
pub struct Outcome {
    /// For people.
    pub text: String,
    /// For `--json`.
    pub json: Value,
}

/// What a new data directory has.
#[derive(Debug)]
pub struct Restored {
    pub(super) jobs: u64,
    /// The jobs of a backup whose bodies were lost before it was made.
    pub(super) left_out: Vec<u64>,
    /// Everything that clients were told before this moment is in it, milliseconds since 1970.
    pub(super) complete_to_ms: u64,
    pub(super) access: Access,
}

/// What has become of the tokens and invitations.
#[derive(Debug, Default)]
pub(super) struct Access {
    /// Includes those that end with the old CA.
    pub(super) credentials: CredentialBook,
    /// The host has known later changes.
    pub(super) is_updated: bool,
    /// The tokens that those changes have removed.
    pub(super) still_revoked: Vec<String>,
}

impl Restored {
    /// Reports a restore into `dir`. Without `keeps_hosts`, the cluster gets a new CA, and revokes all invited hosts.
    pub fn outcome(&self, dir: &Path, keeps_hosts: bool) -> Outcome {
        let at = utc(self.complete_to_ms);
        let mut outcome = self.described(dir, &format!(", as of {at} UTC."), keeps_hosts);
        outcome.json["complete_to_ms"] = self.complete_to_ms.into();
        if !self.left_out.is_empty() {
            let ids = Vec::from_iter(self.left_out.iter().map(u64::to_string)).join(", ");
            outcome.text += &format!(
                "\nThese jobs were unreadable when the backup was made, and are left out: {ids}"
            );
            outcome.json["unreadable"] = json!(self.left_out);
        }
        outcome
    }

    /// `rest` completes the first sentence. The tokens are listed, because the host may have missed a revocation.
    pub(super) fn described(&self, dir: &Path, rest: &str, keeps_hosts: bool) -> Outcome {
        let jobs = self.jobs;
        let noun = if jobs == 1 { "job" } else { "jobs" };
        let mut text = format!("{} has {jobs} {noun}{rest}", dir.display());
        let now = Duration::from_nanos(SystemClock::new(None).wall_nanos()).as_secs();
        let Access { credentials, is_updated, still_revoked } = &self.access;
        if !still_revoked.is_empty() {
            let names = still_revoked.join(", ");
            text +=
                &format!("\nThese tokens stay revoked, as in the newer data on this host: {names}");
        }
        let entries = credentials.entries.iter().filter(|(_, it)| !has_ended(it, now));
        let (valid, revoked): (Vec<_>, Vec<_>) =
            entries.partition(|(_, it)| keeps_hosts || !it.is_invited() && !it.is_invitation());
        let when =
            if *is_updated { "after this host last heard of them" } else { "after that time" };
        let headings = [
            &format!(
                "These tokens and invitations are valid, even if they were revoked or used up {when}. End such access \
                 again with `beanpole token revoke NAME`:"
            ),
            "These tokens and invitations end with the old CA:",
        ];
        for (heading, entries) in
            headings.iter().zip([&valid, &revoked]).filter(|it| !it.1.is_empty())
        {
            text += &format!("\n{heading}");
            for (name, credential) in entries {
                let kind = match credential.invitation().map(|it| it.client) {
                    Some(None) => " (member invitation)".to_owned(),
                    Some(Some(client)) => format!(" (invitation for {client})"),
                    None => String::new(),
                };
                text += format!("\n  {name}{kind} {}", credential.allow).trim_end();
            }
        }
        if valid.iter().any(|(_, it)| it.invitation().is_some_and(|it| it.idle_seconds.is_some())) {
            text += "\nRepeat each fleet's `beanpole cluster invite --agent NAME --fleet --allow ..`, with its --idle. If one \
                     of its hosts was revoked later, first run `beanpole token revoke NAME --all`.";
        }
        let [valid, revoked] =
            [valid, revoked].map(|it| Vec::from_iter(it.into_iter().map(|it| it.0)));
        Outcome { text, json: json!({"jobs": jobs, "credentials": valid, "revoked": revoked}) }
    }
}

/// A fleet's invitation never ends by itself, because repeating it makes the same join token valid again.
fn has_ended(credential: &Credential, now: u64) -> bool {
    let counted = credential.invitation().filter(|it| it.idle_seconds.is_none());
    counted.is_some_and(|it| it.claims.len() >= it.uses as usize || now >= it.expires_at)
}
