//! What a member finds out about itself. It must not wait for anything, nor name a tube, because
//! every operator and monitor may read it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::operator::access::recovery::SUPERSEDED;
use crate::operator::access::rotation::UNFINISHED_FIX;
use crate::operator::state::Operator;
use crate::settings::Settings;
use beanpole_metrics::REFUSALS_LASTING;
use beanpole_protocol::admin::{AdviceKind, Findings, Problem, ProblemKind};
use beanpole_protocol::format_seconds;
use beanpole_tls::Clients;

/// A certificate that an operator has to renew is reported this long before it expires, as by the alert rule.
const EXPIRY_NOTICE: Duration = Duration::from_secs(21 * 86_400);

/// A refusal is reported for this long, so that a check from cron sees it.
const REFUSAL_NOTICE: Duration = Duration::from_mins(10);

const DECLARATION_FIX: &str =
    "do what it says, or else compare the declarations and the logs of all peers";

impl Operator {
    pub(in crate::operator) fn own_findings(&self, member: u64) -> Findings {
        let problems = self
            .certificate_problem(member)
            .into_iter()
            .chain(self.rotation_problem(member))
            .chain(self.generation_problem(member))
            .chain(self.declaration_problems(member))
            .chain(self.reload_problem(member))
            .chain(self.memory_problem(member))
            .chain(self.open_files_problem(member))
            .chain(self.socket_problem(member))
            .chain(self.schedule_problem(member))
            .chain(self.crash_loop_problem(member))
            .chain(self.key_files_problem(member))
            .chain(self.old_client_problem(member))
            .chain(self.health_problems(member))
            .chain(self.refused_puts_problem(member))
            .chain(self.expired_agents_problem())
            .collect();
        Findings {
            settings: self.settings.clone(),
            problems,
            risks: self.risks(),
            cut_off_agents: self.cut_off_agents(member),
            ..Findings::default()
        }
    }

    /// A detail has no counter, because a dismissal ends when it changes.
    fn risks(&self) -> BTreeMap<String, Vec<String>> {
        let (server, storage) = (&self.server, &self.server.facts.storage);
        let is_disk_low = storage.has_room() && storage.is_low();
        let lagging: Vec<_> =
            self.survey.lock().lagging.iter().map(|id| format!("member {id}")).collect();
        let mut refusals = server.local.refusals.needing_attention(REFUSAL_NOTICE);
        let since = server.uptime().saturating_sub(REFUSAL_NOTICE);
        refusals.extend(server.admission.reasons_since(since).map(str::to_owned));
        let listed = |items: Vec<String>| (!items.is_empty()).then_some(items);
        let risks = [
            (AdviceKind::LowMemory, (server.memory.scarcity.shortage() > 0).then(Vec::new)),
            // This keeps a leader with other settings from ending the dismissal.
            (AdviceKind::Anonymous, self.admits_strangers().then(Vec::new)),
            (AdviceKind::LowDisk, is_disk_low.then(Vec::new)),
            (AdviceKind::Draining, server.is_draining().then(Vec::new)),
            (AdviceKind::Lagging, listed(lagging)),
            (AdviceKind::Refusals, listed(refusals)),
        ];
        risks
            .into_iter()
            .filter_map(|(kind, detail)| Some((kind.name().to_owned(), detail?)))
            .collect()
    }

    fn declaration_problems(&self, member: u64) -> impl Iterator<Item = Problem> {
        let problems = self.peers.iter().flat_map(|peers| peers.problems());
        problems.map(move |text| {
            ProblemKind::Declaration.found(format!("member {member}: {text}"), DECLARATION_FIX)
        })
    }

    fn rotation_problem(&self, member: u64) -> Option<Problem> {
        self.keyring.as_ref()?.state().pending?;
        let text = format!(
            "member {member} has not finished a key rotation, and still accepts the old keys"
        );
        Some(ProblemKind::Rotation.found(text, UNFINISHED_FIX))
    }

    fn key_files_problem(&self, member: u64) -> Option<Problem> {
        let text = || {
            format!(
                "member {member} has missing or damaged key files, so its backups lack the keys, and it may not start again"
            )
        };
        let fix = "put back `secret`, `ca.key` and `ca.pem` in `credentials` in its data directory, or copy them from \
                   another member, with the server's user as their owner. Then take a backup";
        self.survey.lock().lacks_key_files.then(|| ProblemKind::KeyFiles.found(text(), fix))
    }

    fn generation_problem(&self, member: u64) -> Option<Problem> {
        let text = || format!("member {member} has found that {SUPERSEDED}");
        self.is_superseded().then(|| ProblemKind::Superseded.found(text(), &self.superseded_fix()))
    }

    fn old_client_problem(&self, member: u64) -> Option<Problem> {
        let client = self.server.old_clients.recent(self.server.uptime())?;
        let text = format!(
            "member {member} refuses the agent or Rust client at {client}, whose release is too old"
        );
        let fix = "upgrade beanpole on that host. `beanpole cluster clients` shows the version of each client";
        Some(ProblemKind::TooOld.found(text, fix))
    }

    fn reload_problem(&self, member: u64) -> Option<Problem> {
        // The error of a tokens file could quote a secret.
        let tokens = || {
            self.names()
                .filter(|it| it.has_reload_failed())
                .map(|it| it.path().display().to_string())
        };
        let file = self.tls.as_ref().and_then(|tls| tls.reload_error()).or_else(tokens)?;
        let text = format!(
            "member {member} cannot reload a file, and keeps its previous contents: {file}"
        );
        Some(
            ProblemKind::Reload
                .found(text, "correct the file as its log says, before that member restarts"),
        )
    }

    fn memory_problem(&self, member: u64) -> Option<Problem> {
        let (memory, _) = self.server.admission.spells().find(|(reason, _)| *reason != "disk")?;
        let text = format!("the {memory} of member {member} is full, so it refuses puts");
        let fix = "add workers, close clients, or raise `memory`. \"beanpole cluster memory\" on that member shows what uses it";
        Some(ProblemKind::MemoryFull.found(text, fix))
    }

    /// Drain mode counts even if no put arrives, because agents avoid such a member.
    fn refused_puts_problem(&self, member: u64) -> Option<Problem> {
        let mut reasons = BTreeSet::from_iter(self.server.local.refusals.lasting_for_puts());
        let spells = self.server.admission.spells();
        reasons.extend(spells.filter(|(_, it)| it.duration() >= REFUSALS_LASTING).map(|it| it.0));
        reasons.extend(self.survey.lock().keeps_draining.then_some("draining"));
        reasons.extend(&self.survey.lock().refusing_all);
        let reasons = Vec::from_iter(reasons).join(", ");
        let text = || format!("member {member} has refused puts for over a minute: {reasons}");
        let fix = "look up the reason in docs/operate/runbook.md. The log of the member or agent has details";
        (!reasons.is_empty()).then(|| ProblemKind::PutsRefused.found(text(), fix))
    }

    fn crash_loop_problem(&self, member: u64) -> Option<Problem> {
        let text =
            || format!("member {member} has crashed several times in a row, soon after its start");
        let fix = "read its log and the kernel log. If it ran out of memory, add memory or lower `memory`";
        self.server.is_in_crash_loop().then(|| ProblemKind::CrashLoop.found(text(), fix))
    }

    fn open_files_problem(&self, member: u64) -> Option<Problem> {
        let text = || format!("member {member} has no file descriptors for more clients");
        let fix = "raise its open file limit (LimitNOFILE or ulimit -n), or close clients";
        self.server.slots.are_exhausted().then(|| ProblemKind::OpenFiles.found(text(), fix))
    }

    fn socket_problem(&self, member: u64) -> Option<Problem> {
        let text = || {
            format!("the Unix socket of member {member} is gone, so no client can connect to it")
        };
        let fix = "restart that member, and keep its socket where nothing deletes it";
        self.survey.lock().lacks_socket.then(|| ProblemKind::Socket.found(text(), fix))
    }

    fn schedule_problem(&self, member: u64) -> Option<Problem> {
        let zone = self.survey.lock().unknown_zone.clone()?;
        let text = format!(
            "member {member} does not know the time zone {zone}, so a schedule does not run while it leads"
        );
        Some(ProblemKind::Schedule.found(text, "install tzdata on all members"))
    }

    fn certificate_problem(&self, member: u64) -> Option<Problem> {
        let tls = self.tls.as_ref()?;
        let left = u64::try_from(tls.seconds_left()?).unwrap_or(0);
        let (notice, fix) = match self.current_enrolment() {
            // It is renewed after half of its lifetime, so this means that renewals fail.
            Some(enrolment) => (
                enrolment.issuer.life() / 4,
                "its log says why the automatic renewal fails: check its disk and its clock",
            ),
            None => {
                (EXPIRY_NOTICE, "replace its certificate file, which is reloaded automatically")
            }
        };
        let what = match left {
            0 => "has expired".to_owned(),
            _ if !tls.is_valid() => format!("is invalid: {}", tls.warnings().join("; ")),
            _ if left < notice.as_secs() => {
                format!("expires in {}", format_seconds(left.try_into().unwrap_or(u32::MAX)))
            }
            _ => return None,
        };
        Some(
            ProblemKind::Certificate
                .found(format!("the certificate of member {member} {what}"), fix),
        )
    }
}

/// The settings with which clients or failovers would behave differently from member to member.
pub(in crate::operator) fn common_settings(settings: &Settings) -> BTreeMap<String, String> {
    let Some(cluster) = &settings.cluster else { return BTreeMap::new() };
    let (timing, tls) = (&cluster.timing, settings.tls.as_ref());
    let millis = |time: Duration| time.as_millis().to_string();
    let settings = [
        ("job_size_max", settings.job_size_max.to_string()),
        ("stats_format", if settings.quotes_names { "1.13" } else { "1.12" }.to_owned()),
        ("tokens", if settings.names.is_some() { "set" } else { "unset" }.to_owned()),
        ("tls_only", tls.is_some_and(|it| it.is_required).to_string()),
        ("tls_verify_clients", tls.is_some_and(|it| it.clients == Clients::Certified).to_string()),
        ("cluster.heartbeat_ms", millis(timing.heartbeat)),
        ("cluster.election_min_ms", millis(timing.election_min)),
        ("cluster.election_max_ms", millis(timing.election_max)),
        ("cluster.dead_after_ms", millis(timing.dead_after)),
        ("cluster.lease_ms", millis(timing.lease)),
        ("cluster.silent_after_ms", millis(timing.silent_after)),
        ("cluster.silent_release", timing.silent_release.to_string()),
        ("cluster.close_without_majority", cluster.close_without_majority.to_string()),
    ];
    settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}
