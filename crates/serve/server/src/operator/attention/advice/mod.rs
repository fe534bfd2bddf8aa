//! Lets the cluster check its own setup. This gathers the facts from local state, and `rules` turns them into advice.
//! `dismissible` has the problems that an operator can declare as intended.

mod dismissible;
mod rules;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use self::rules::{Advice, Anonymous, Backup, BackupSeries, EndingFleet, Facts, advise};
use crate::access::{Right, hash};
use crate::operator::access::credentials::FLEET_ENTRIES_MAX;
use crate::operator::jobs::backlog::failed_jobs;
use crate::operator::notes::{BACKED_UP, BACKUPS_BEGAN, ROTATED};
use crate::operator::state::Operator;
use crate::operator::visible::Visible;
use beanpole_protocol::admin::{
    AdviceKind, ClusterStatus, Contact, Findings, LimitStatus, LimitsStatus, PHASE_ENDING,
    PHASE_SERVING, ProblemKind, Reply, Request, Role, Setup, SetupNotes, SetupReply, SetupRequest,
};
use beanpole_queue::Credential;
use beanpole_system::text::hex;
use beanpole_tls::fingerprint;

/// A fleet's invitation is reported this long before it expires, seconds.
const FLEET_NOTICE: u64 = 7 * 86_400;

/// The advice that comes and goes by design where it is dismissed, so that its next occurrence is no news.
const RECURRING: [AdviceKind; 5] = [
    AdviceKind::FailedJobs,
    AdviceKind::Overdue,
    AdviceKind::NoWorkers,
    AdviceKind::Backup,
    AdviceKind::Refusals,
];

/// The pause between two exchanges of notes, and how long a member may take for one.
const SHARE_INTERVAL: Duration = Duration::from_secs(60);
const SHARE_TIMEOUT: Duration = Duration::from_secs(2);
const START_PAUSE: Duration = Duration::from_millis(250);

impl Operator {
    /// The cluster's status, with the problems and the advice that this member knows of.
    pub(in crate::operator) async fn status(&self, visible: &Visible) -> Reply {
        let mut reply = self.member.administer(Request::Status).await;
        if let Reply::Status(status) = &mut reply {
            status.setup = Some(self.setup);
            if self.board.is_ending() {
                PHASE_ENDING.clone_into(&mut status.phase);
            }
            self.add_problems_and_advice(status);
            self.name_largest_tube(status.problems.get_or_insert_default(), visible).await;
        }
        reply
    }

    /// Completes a status with the list that every view shows. There is no advice during an outage, when it would
    /// distract from the problems.
    pub(crate) fn add_problems_and_advice(&self, status: &mut ClusterStatus) {
        let findings = self.member.known_findings();
        status.problems = Some(self.problems_in(&findings));
        if status.phase == PHASE_SERVING {
            let advice = advise(&self.facts(status, findings)).into_iter();
            status.advisories = advice.filter(|it| self.is_shown(it)).map(|it| it.shown).collect();
        }
    }

    fn is_shown(&self, advice: &Advice) -> bool {
        self.notes.get(&advice.shown.kind) != Some(digest(advice))
    }

    fn backup_series(&self) -> Option<BackupSeries> {
        let first = self.notes.get(BACKUPS_BEGAN)?.parse().ok()?;
        Some(BackupSeries { first, last: self.notes.all().get(BACKED_UP)?.0 / 1000 })
    }

    /// Each limit with its use. That of the tokens is the one at which no host of a fleet can join.
    pub(crate) fn limits(&self) -> [(&'static str, LimitStatus); 5] {
        let LimitsStatus { tubes, watches, held, sessions, .. } = self.member.limits();
        let tokens = LimitStatus {
            limit: FLEET_ENTRIES_MAX as u64,
            used: self.credentials().entries.len() as u64,
        };
        [
            ("tubes", tubes),
            ("watches", watches),
            ("held", held),
            ("sessions", sessions),
            ("tokens", tokens),
        ]
    }

    pub(in crate::operator) async fn setup_request(&self, request: SetupRequest) -> Reply {
        match request {
            SetupRequest::FinishUpgrade => self.member.administer(Request::Setup(request)).await,
            SetupRequest::Dismiss { kind, is_undone } => self.dismiss(&kind, is_undone).await,
            SetupRequest::Members => match self.status(&Visible::Only(Vec::new())).await {
                Reply::Status(ClusterStatus { leader, members, setup, .. }) => {
                    Reply::Status(ClusterStatus {
                        leader,
                        members,
                        setup,
                        ..ClusterStatus::default()
                    })
                }
                other => other,
            },
            _ => Reply::refused("only members send this request"),
        }
    }

    async fn dismiss(&self, kind: &str, is_undone: bool) -> Reply {
        if kind == ProblemKind::QueueReplaced.name() {
            return self.dismiss_replaced_queue(is_undone).await;
        }
        if !AdviceKind::NAMES.contains(&kind) {
            return Reply::refused(format!(
                "invalid kind of advice: expected {}",
                AdviceKind::NAMES.join(", ")
            ));
        }
        let found = advise(&self.facts(&self.member.local_status(), self.member.known_findings()))
            .into_iter()
            .find(|it| it.shown.kind == kind);
        let (value, result) = match found {
            _ if is_undone => (String::new(), "is no longer dismissed"),
            Some(advice) if RECURRING.iter().any(|it| it.name() == kind) => (
                digest(&advice),
                "is dismissed, also when it applies again. To end that, repeat this command with --undo",
            ),
            Some(advice) => (digest(&advice), "is dismissed until its cause changes"),
            None => {
                return Reply::Done {
                    text: format!("the advice {kind} does not apply now, so nothing was dismissed"),
                };
            }
        };
        self.note(kind, value).await;
        Reply::Done { text: format!("the advice {kind} {result}") }
    }

    /// The kinds that are dismissed, but neither apply now nor recur by design. Only a leader that hears all members can tell.
    pub(in crate::operator) fn unneeded_dismissals(&self) -> Vec<&'static str> {
        let mut kinds = AdviceKind::NAMES.to_vec();
        kinds.retain(|kind| RECURRING.iter().all(|it| it.name() != *kind));
        kinds.retain(|kind| self.notes.has(kind));
        if kinds.is_empty() {
            return kinds;
        }
        let (status, findings) = (self.member.local_status(), self.member.known_findings());
        let leads =
            status.members.iter().any(|it| it.contact == Contact::Here && it.role == Role::Leader);
        let all_serve =
            status.members.iter().all(|it| findings.get(&it.id).is_some_and(|it| !it.is_closed));
        kinds.retain(|kind| findings.values().all(|it| !it.risks.contains_key(*kind)));
        let advice = advise(&self.facts(&status, findings));
        kinds.retain(|kind| leads && all_serve && advice.iter().all(|it| it.shown.kind != *kind));
        kinds
    }

    pub(in crate::operator) async fn note_backup(&self) {
        let has_keys = !self.survey.lock().lacks_key_files;
        if has_keys {
            let now = self.wall_seconds();
            if !self.backup_series().is_some_and(|it| it.goes_on_at(now)) {
                self.notes.set(BACKUPS_BEGAN, now.to_string(), now * 1000).await;
            }
            self.note(BACKED_UP, self.ca_fingerprint()).await;
        }
    }

    /// Each member does this when it receives new keys, which no member that was removed before can have.
    pub(in crate::operator) async fn note_rotation(&self) {
        let removed = self.removed_count();
        self.notes.merge([(ROTATED.to_owned(), (removed, removed.to_string()))].into()).await;
    }

    pub(super) async fn note(&self, key: &str, value: String) {
        self.notes.set(key, value, self.member.wall().as_millis() as u64).await;
        self.share_notes().await;
    }

    pub(in crate::operator) async fn receive_notes(&self, notes: SetupNotes) -> Reply {
        self.notes.merge(notes).await;
        Reply::Setup(SetupReply::Notes { notes: self.notes.all() })
    }

    /// Catches up with the notes that were made while this member was away. Never completes.
    pub(crate) async fn keep_notes_shared(self: Arc<Self>) {
        // 0.4.0 recorded only the time of a backup, so its keys are known only if they have never changed.
        if self.server.local.backed_up_at_ms.load(Ordering::Relaxed) > 0 {
            let ca = if self.was_rotated() { String::new() } else { self.ca_fingerprint() };
            self.notes.merge([(BACKED_UP.to_owned(), (0, ca))].into()).await;
        }
        loop {
            while self.member.local_status().phase != PHASE_SERVING {
                tokio::time::sleep(START_PAUSE).await;
            }
            self.share_notes().await;
            tokio::time::sleep(SHARE_INTERVAL).await;
        }
    }

    async fn share_notes(&self) {
        let request = Request::Setup(SetupRequest::Notes { notes: self.notes.all() });
        let ask = |member| {
            timeout(SHARE_TIMEOUT, self.member.ask_member(member, &request, SHARE_TIMEOUT))
        };
        for reply in join_all(self.member.other_members().into_iter().map(ask)).await {
            if let Ok(Some(Reply::Setup(SetupReply::Notes { notes }))) = reply {
                self.notes.merge(notes).await;
            }
        }
    }

    fn facts(&self, status: &ClusterStatus, findings: BTreeMap<u64, Findings>) -> Facts {
        let book = self.credentials();
        let ending_fleet = |(name, entry): (&String, &Credential)| {
            let fleet = entry.invitation().filter(|it| it.idle_seconds.is_some())?;
            let is_outdated = self.outdated_fleet(name, entry).is_some();
            let is_ending = is_outdated || fleet.expires_at < self.wall_seconds() + FLEET_NOTICE;
            let (name, idle_seconds) =
                fleet.client.zip(fleet.idle_seconds).filter(|_| is_ending)?;
            let cause = format!("{name} {} {} {is_outdated}", hex(&entry.hash), fleet.expires_at);
            Some(EndingFleet { name, idle_seconds, cause })
        };
        let rotated_out: u64 = self.notes.get(ROTATED).and_then(|it| it.parse().ok()).unwrap_or(0);
        let voters = status.members.iter().filter(|it| it.role != Role::Learner).count();
        // 0.4.0 did not note its rotations, and nothing notes a change of keys by hand.
        let has_unnoted_rotation = self.notes.get(ROTATED).is_none() && self.was_rotated();
        let has_neglected_tube = self.survey.lock().has_neglected_tube;
        let has_blocking_job = self.survey.lock().blocking_job.is_some();
        let has_overdue_jobs = has_blocking_job || self.survey.lock().has_overdue_jobs;
        Facts {
            setup: self.setup,
            voters: (!self.settings.is_empty()).then_some(voters),
            may_form: self.peers.as_ref().is_some_and(|it| it.declaration().may_form),
            backup: self.backup(),
            is_rotation_unknown: has_unnoted_rotation || self.setup == Setup::Manual,
            removed: Some(self.removed_count()).filter(|it| *it > rotated_out),
            fleets: book.entries.iter().filter_map(ending_fleet).collect(),
            anonymous: self.anonymous(),
            old_level: self.member.can_be_downgraded().then(|| self.member.level().0),
            limits: self.limits().to_vec(),
            failed_jobs: self.member.read(failed_jobs),
            has_neglected_tube,
            has_overdue_jobs,
            findings,
        }
    }

    fn backup(&self) -> Backup {
        match self.notes.all().remove(BACKED_UP) {
            Some((at_ms, then)) => {
                Backup::noted(at_ms / 1000, &then, self.wall_seconds(), self.ca_fingerprint())
            }
            None if self.checkpoints.dir.is_some() => Backup::Missing,
            None => Backup::Current,
        }
    }

    fn was_rotated(&self) -> bool {
        self.current_enrolment().is_some_and(|it| it.issuer.predecessors().next().is_some())
    }

    /// Whether clients of this member need no token. That can differ between members.
    pub(super) fn admits_strangers(&self) -> bool {
        self.anonymous().is_some()
    }

    fn anonymous(&self) -> Option<Anonymous> {
        let Some(names) = self.names() else {
            let is_open =
                self.client_address.parse::<SocketAddr>().is_ok_and(|it| !it.ip().is_loopback());
            return is_open.then_some(Anonymous::NoTokens);
        };
        let has_access =
            names.of_stranger(false).has(&[Right::Put, Right::Work, Right::Look, Right::Manage]);
        has_access.then(|| Anonymous::InFile(names.path().display().to_string()))
    }

    fn removed_count(&self) -> u64 {
        self.member.read(|queue, _| {
            (queue.next_member().0 - 1).saturating_sub(queue.members().count() as u64)
        })
    }

    /// Empty without a CA key.
    fn ca_fingerprint(&self) -> String {
        self.current_enrolment().map(|it| fingerprint(it.issuer.certificate())).unwrap_or_default()
    }
}

fn digest(advice: &Advice) -> String {
    hex(&hash(&advice.cause)[..8])
}
