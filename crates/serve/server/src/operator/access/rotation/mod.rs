//! Replaces the CA and the shared secret of a running cluster.
//!
//! Each member stores its own progress, in its [`Keyring`]. For each request to advance, the leader collects the
//! members' reports, lets `plan` derive the next step, and sends it with the keys to the members' registered addresses.
//! So any leader can continue, and the keys are never in the log, in a reply, or on a link that somebody else has dialled.

mod plan;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use self::plan::Reports;
use crate::access::hash;
use crate::keyring::{Keyring, KeyringState};
use crate::operator::state::Operator;
use beanpole_protocol::admin::{
    AccessRequest, KeysReport, NewKeys, Reply, Request, RotationReply, RotationRequest,
    RotationStatus, RotationStep, SecretText,
};
use beanpole_queue::Credential;
use beanpole_raft::Refusal;
use beanpole_system::text::hex;
use beanpole_system::{random, task};
use beanpole_tls::{PREDECESSORS_MAX, fingerprint};

/// The length of a new secret before it is written in hexadecimal.
const SECRET_BYTES: usize = 32;

/// How long a member may take to report or to take a step.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(10);

/// The time for members and a few agents to reconnect to one member, before the next one closes its connections.
const RETIRE_PAUSE: Duration = Duration::from_millis(500);

const NOT_CREATED: &str = "was not set up by `cluster create` or `join`, or its settings name other \
                           key files, so its keys must be replaced by hand: see docs/deploy/manual-setup.md. If only `secret_file` \
                           was changed, copy that file to credentials/secret, name it there, and restart";

pub(in crate::operator) const UNFINISHED_FIX: &str = "let `beanpole cluster rotate` finish, or run it again. If a member is lost, first run `beanpole \
                              cluster remove ID`: none can join until then";

impl Operator {
    /// Answers an operator or a host.
    pub(in crate::operator) async fn rotation(
        &self,
        request: RotationRequest,
    ) -> Result<Reply, Refusal> {
        let reply = match &request {
            RotationRequest::Follow { name, ca } => self.follow(name, ca),
            RotationRequest::Status => RotationReply::Status(self.rotation_status().await?),
            RotationRequest::Advance { .. } => {
                self.keyring().map_err(of_this_member)?;
                return self.member.ask_leader(&Request::Rotation(request), true).await;
            }
            RotationRequest::Report | RotationRequest::Take(_) => {
                return Ok(Reply::refused("only members send this request"));
            }
        };
        Ok(Reply::Rotation(reply))
    }

    /// Answers another member, or this one as the leader.
    pub(in crate::operator) async fn rotation_for_member(
        &self,
        request: &RotationRequest,
    ) -> Result<Reply, Refusal> {
        let reply = match request {
            RotationRequest::Advance { ca, retired_max } => {
                self.advance(ca, *retired_max).await?;
                RotationReply::Status(self.rotation_status().await?)
            }
            RotationRequest::Report => {
                RotationReply::Report(self.report().map_err(Refusal::Request)?)
            }
            RotationRequest::Take(keys) => {
                self.take(keys.clone()).await.map_err(Refusal::Request)?;
                return Ok(Reply::Done { text: "taken".to_owned() });
            }
            RotationRequest::Status | RotationRequest::Follow { .. } => {
                return Ok(Reply::refused("members do not send this request"));
            }
        };
        Ok(Reply::Rotation(reply))
    }

    /// Refuses to hand out this member's keys while they are being replaced. `what` completes "cannot".
    pub(in crate::operator) fn require_settled_keys(&self, what: &str) -> Result<(), Refusal> {
        match self.keyring.as_ref().and_then(|it| it.state().pending) {
            None => Ok(()),
            Some(_) => Err(Refusal::Request(format!(
                "cannot {what} while the cluster's keys are being rotated: {UNFINISHED_FIX}"
            ))),
        }
    }

    fn follow(&self, name: &str, ca: &str) -> RotationReply {
        // A caller must not decide how much is stored.
        let trusts = ca.chars().take(fingerprint("").len()).collect();
        self.followers.note(&self.credentials(), name, trusts);
        let successor = self.keyring.as_ref().and_then(|keyring| {
            let KeyringState { installed, issuing, pending, .. } = keyring.state();
            let is_announced = pending.is_some_and(|it| it.step >= RotationStep::Announce);
            let issuer = if is_announced { &issuing.issuer } else { &installed.issuer };
            let is_replaced = issuer.predecessors().any(|it| fingerprint(it) == ca);
            is_replaced.then(|| issuer.certificate().to_owned())
        });
        RotationReply::Follow { successor }
    }

    /// As the leader, takes one step in the replacement of `ca`.
    async fn advance(&self, ca: &str, retired_max: usize) -> Result<(), Refusal> {
        let _no_other_step = self.rotating.lock().await;
        // No member may be added with the old keys between the reports and the last step.
        let _no_membership_change = self.member.hold_membership().await?;
        self.member.require_applied().await?;
        let (own, reports) = (self.report().map_err(of_this_member)?, self.reports().await);
        if let Some(why) = plan::obstacle(&own, &reports) {
            return Err(Refusal::Request(why));
        }
        let mut keys = match plan::goal(&own, &reports) {
            Some(_) => self.newest_keys()?,
            None if own.ca == ca => self.generate_keys()?,
            None => return Ok(()),
        };
        let Some((step, mut behind)) = plan::next_step(&reports, &fingerprint(&keys.ca)) else {
            return Ok(());
        };
        if step == RotationStep::Retire {
            behind.sort_by_key(|member| *member == self.member.id());
            behind.truncate(retired_max.saturating_sub(reports.len() - behind.len()));
            if behind.is_empty() {
                return Ok(());
            }
        }
        keys.recipients.extend(reports.keys());
        // The leader stores the keys and their recipients before anybody else gets them, and retires last.
        keys.step = step.min(RotationStep::Announce);
        self.take(keys.clone()).await.map_err(of_this_member)?;
        self.cancel_member_invitations().await?;
        keys.step = step;
        self.distribute(keys, behind).await
    }

    async fn distribute(&self, keys: NewKeys, mut members: Vec<u64>) -> Result<(), Refusal> {
        members.retain(|member| *member != self.member.id());
        if members.is_empty() {
            self.take(keys).await.map_err(of_this_member)?;
            return self.cancel_member_invitations().await;
        }
        let is_last_step = keys.step == RotationStep::Retire;
        let request = Request::Rotation(RotationRequest::Take(keys));
        for member in members {
            // The next reports show the result. There is no reply to the last step, which closes this link too.
            if let Some(Reply::Refused { reason, .. }) =
                self.member.ask_member(member, &request, MEMBER_TIMEOUT).await
            {
                return Err(Refusal::Request(format!("member {member} {reason}")));
            }
            if is_last_step {
                tokio::time::sleep(RETIRE_PAUSE).await;
            }
        }
        Ok(())
    }

    /// A used invitation counts too: the host that has used it can ask for the keys again.
    async fn cancel_member_invitations(&self) -> Result<(), Refusal> {
        for (name, entry) in &self.credentials().entries {
            if entry.invitation().is_some_and(|it| it.client.is_none()) {
                self.change_access(&AccessRequest::Revoke { name: name.clone() }).await?;
            }
        }
        Ok(())
    }

    async fn rotation_status(&self) -> Result<RotationStatus, Refusal> {
        let (own, reports) = (self.report().map_err(of_this_member)?, self.reports().await);
        let state = self.keyring().map_err(of_this_member)?.state();
        let was_rotated =
            state.pending.is_some() || state.installed.issuer.predecessors().next().is_some();
        let book = self.credentials();
        let hosts = book.entries.iter().filter(|(_, it)| was_rotated && it.is_invited());
        let hosts: Vec<String> = hosts.map(|(name, _)| name.clone()).collect();
        let drops_a_ca = state.installed.issuer.predecessors().count() == PREDECESSORS_MAX;
        let hosts_at_risk = if drops_a_ca { plan::at_risk(&reports, &hosts) } else { Vec::new() };
        let status = plan::status(&own, &reports, hosts);
        let fleets = book.entries.iter().filter_map(|(name, it)| self.outdated_fleet(name, it));
        Ok(RotationStatus {
            fleets_to_renew: fleets.take(plan::NAMED_MAX).collect(),
            is_declared: self.peers.is_some(),
            hosts_at_risk,
            ..status
        })
    }

    /// The name of the fleet, if this is a fleet's invitation that was derived from a former secret.
    pub(in crate::operator) fn outdated_fleet(
        &self,
        name: &str,
        entry: &Credential,
    ) -> Option<String> {
        let fleet = entry.invitation().filter(|it| it.is_renewable)?.client?;
        (hash(&self.derived_secret(name).ok()?.0) != entry.hash).then_some(fleet)
    }

    async fn reports(&self) -> Reports {
        let request = Request::Rotation(RotationRequest::Report);
        let ask = async |member| {
            let report = match self.member.ask_member(member, &request, MEMBER_TIMEOUT).await {
                Some(Reply::Rotation(RotationReply::Report(report))) => Ok(report),
                Some(Reply::Refused { reason, .. }) => Err(reason),
                _ => Err("is unreachable".to_owned()),
            };
            (member, report)
        };
        let others = join_all(self.member.other_members().into_iter().map(ask)).await;
        others.into_iter().chain([(self.member.id(), self.report())]).collect()
    }

    /// The errors of this and the following methods complete "member N".
    fn report(&self) -> Result<KeysReport, String> {
        let KeyringState { installed, pending, failure, .. } = self.keyring()?.state();
        if let Some(why) = failure {
            return Err(format!("cannot take its step: {why}"));
        }
        let ca = fingerprint(installed.issuer.certificate());
        let next = pending.as_ref().map(|it| (fingerprint(&it.ca), it.step));
        let followers = self.followers.trusting(next.as_ref().map_or(&ca, |next| &next.0));
        let kept = installed.issuer.predecessors().take(PREDECESSORS_MAX - 1);
        Ok(KeysReport {
            recent: kept.flat_map(|it| self.followers.trusting(&fingerprint(it))).collect(),
            ca,
            next,
            recipients: pending.map(|it| it.recipients).unwrap_or_default(),
            followers,
            trunks: self.server.views.current().trunks,
        })
    }

    async fn take(&self, keys: NewKeys) -> Result<(), String> {
        let (keyring, before) = (Arc::clone(self.keyring()?), self.report().map(|it| it.next));
        let step = keys.step;
        let taken =
            task::blocking(move || keyring.take(keys)).await.map_err(|error| error.to_string());
        taken.flatten().map_err(|why| format!("cannot take its step: {why}"))?;
        if before != self.report().map(|it| it.next) {
            tracing::info!(target: "beanpole", ?step, "took a step of the key rotation");
            if step == RotationStep::Trust {
                self.note_rotation().await;
            }
        }
        Ok(())
    }

    fn keyring(&self) -> Result<&Arc<dyn Keyring>, String> {
        self.keyring.as_ref().ok_or_else(|| NOT_CREATED.to_owned())
    }

    /// The keys of the unfinished rotation, which this member may have installed already.
    fn newest_keys(&self) -> Result<NewKeys, Refusal> {
        let KeyringState { installed, pending, .. } =
            self.keyring().map_err(of_this_member)?.state();
        let issuer = &installed.issuer;
        Ok(pending.unwrap_or_else(|| {
            new_keys(
                (issuer.certificate().to_owned(), issuer.key().to_owned()),
                installed.secret.clone(),
            )
        }))
    }

    fn generate_keys(&self) -> Result<NewKeys, Refusal> {
        let installed = self.keyring().map_err(of_this_member)?.state().installed;
        let ca = installed
            .issuer
            .new_successor()
            .map_err(|error| Refusal::Request(error.to_string()))?;
        let mut secret = [0; SECRET_BYTES];
        random::fill(&mut secret);
        Ok(new_keys(ca, SecretText(hex(&secret))))
    }
}

fn new_keys((ca, ca_key): (String, String), secret: SecretText) -> NewKeys {
    NewKeys {
        step: RotationStep::Trust,
        recipients: [].into(),
        ca,
        ca_key: SecretText(ca_key),
        secret,
    }
}

fn of_this_member(mut why: String) -> Refusal {
    why.insert_str(0, "this server ");
    Refusal::Request(why)
}
