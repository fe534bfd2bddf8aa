//! Derives the advice from facts about the cluster. It is pure.

use std::collections::{BTreeMap, BTreeSet};

use beanpole_protocol::admin::{AdviceKind, Findings, LimitStatus, Problem, Setup};
use beanpole_system::shell;

/// The most fleets or agents that one piece of advice names.
const NAMED_MAX: usize = 5;

/// The age in seconds from which a backup is old, and the percentage from which a limit is near, as in the alerts.
const BACKUP_AGE_MAX: u64 = 25 * 3600;
const LIMIT_PERCENT_MAX: u64 = 80;

/// Backups count as daily once they have gone on for this long, seconds. It is under a day, because their durations vary.
const SERIES_SPAN_MIN: u64 = 23 * 3600;

pub(super) struct Facts {
    pub(super) setup: Setup,
    /// `None` for a server without a `[cluster]` table, which is meant to be alone.
    pub(super) voters: Option<usize>,
    pub(super) may_form: bool,
    pub(super) backup: Backup,
    /// The number of removed members, unless the keys were rotated after the last removal.
    pub(super) removed: Option<u64>,
    /// The keys may have changed since then without a record.
    pub(super) is_rotation_unknown: bool,
    pub(super) fleets: Vec<EndingFleet>,
    pub(super) anonymous: Option<Anonymous>,
    /// The active level, if it is not the newest.
    pub(super) old_level: Option<u32>,
    pub(super) limits: Vec<(&'static str, LimitStatus)>,
    pub(super) failed_jobs: u64,
    pub(super) has_neglected_tube: bool,
    pub(super) has_overdue_jobs: bool,
    /// By member.
    pub(super) findings: BTreeMap<u64, Findings>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Backup {
    /// There is a recent one with the present keys, or no data directory.
    Current,
    Missing,
    /// With the present CA.
    OldKeys(String),
    /// The same, if it is not recorded which keys the backup has.
    UnknownKeys(String),
    Old,
}

impl Backup {
    /// Judges the last backup by its Unix time and its CA. One of 0.4.0 has the time 0, and after a rotation no CA.
    pub(super) fn noted(at: u64, its_ca: &str, now: u64, ca: String) -> Self {
        let has_other_keys = !ca.is_empty() && its_ca != ca;
        match at {
            0 if has_other_keys && its_ca.is_empty() => Self::UnknownKeys(ca),
            _ if has_other_keys => Self::OldKeys(ca),
            1.. if now.saturating_sub(at) > BACKUP_AGE_MAX => Self::Old,
            _ => Self::Current,
        }
    }
}

/// The Unix times of the first and the last of some backups. One backup, as before an upgrade, promises no other.
#[derive(Clone, Copy)]
pub(super) struct BackupSeries {
    pub(super) first: u64,
    pub(super) last: u64,
}

impl BackupSeries {
    /// Whether a backup at `now` belongs to it. A daily series outlasts a gap, so that a backup by hand hides no broken schedule.
    pub(super) fn goes_on_at(self, now: u64) -> bool {
        self.is_daily() || !self.is_late(now)
    }

    pub(super) fn has_stopped(self, now: u64) -> bool {
        self.is_daily() && self.is_late(now)
    }

    fn is_daily(self) -> bool {
        self.last.saturating_sub(self.first) >= SERIES_SPAN_MIN
    }

    fn is_late(self, now: u64) -> bool {
        now.saturating_sub(self.last) > BACKUP_AGE_MAX
    }
}

/// A fleet whose join token is about to end, or has ended.
#[derive(Default)]
pub(super) struct EndingFleet {
    pub(super) name: String,
    pub(super) idle_seconds: u32,
    /// It changes with a renewal and with a key rotation, which may both happen between two surveys.
    pub(super) cause: String,
}

pub(super) enum Anonymous {
    NoTokens,
    /// The tokens file at this path gives strangers a permission.
    InFile(String),
}

pub(super) struct Advice {
    pub(super) shown: Problem,
    /// A dismissal holds for as long as this stays the same.
    pub(super) cause: String,
}

pub(super) fn advise(facts: &Facts) -> Vec<Advice> {
    let all = [
        facts.voters.and_then(|voters| redundancy_advice(voters, facts.setup)),
        formation(facts),
        backup_advice(&facts.backup),
        removed_member(facts),
        fleet_invitation(facts),
        anonymous(facts),
        upgrade(facts),
        limits(facts),
        failed_jobs(facts),
        no_workers_advice().filter(|_| facts.has_neglected_tube),
        overdue_advice().filter(|_| facts.has_overdue_jobs),
        low_memory(facts),
        low_disk(facts),
        draining(facts),
        lagging(facts),
        refusals(facts),
    ];
    all.into_iter().flatten().collect()
}

pub(super) fn redundancy_advice(voters: usize, setup: Setup) -> Option<Advice> {
    let text = format!(
        "no failure is tolerated, because that needs three voting members, and the cluster has {voters}"
    );
    advice(AdviceKind::NoRedundancy, voters, &text, &format!("add members: {}", setup.how_to_add()))
        .filter(|_| (1..Setup::REDUNDANT_VOTERS_MIN).contains(&voters))
}

fn formation(facts: &Facts) -> Option<Advice> {
    let text = "formation is still on, so after the loss of all disks, the peers would start a new, empty queue";
    let fix =
        "add `form = false` at the top of the declaration on all hosts (Helm: --set form=false)";
    advice(AdviceKind::Formation, "", text, fix).filter(|_| facts.may_form)
}

pub(super) fn backup_advice(backup: &Backup) -> Option<Advice> {
    let (cause, text) = match backup {
        Backup::Current => return None,
        Backup::Missing => ("", "there is no backup of this queue"),
        Backup::Old => ("old", "the last backup is over 25 hours old"),
        Backup::UnknownKeys(ca) => (
            ca.as_str(),
            "it is not recorded whether the last backup was made after the keys changed",
        ),
        Backup::OldKeys(ca) => (
            ca.as_str(),
            "there is no backup since the keys changed, and hosts would not trust a cluster that is restored from an earlier one",
        ),
    };
    // No `--keep` is advised: it would delete backups of a series, even of one that this member has no record of.
    let fix = match backup {
        Backup::Missing => {
            "run `beanpole backup --to DIR` with a new directory now, and schedule a nightly backup"
        }
        _ => "run your usual `backup` command now, and check that it runs every night",
    };
    advice(AdviceKind::Backup, cause, text, fix)
}

fn removed_member(facts: &Facts) -> Option<Advice> {
    let text = match facts.is_rotation_unknown {
        true => {
            "it is not recorded whether the keys were changed after a member was removed. If not, whoever reads its disk can act as a member"
        }
        false => {
            "the disk of a removed member still has the cluster's keys, so whoever reads it can act as a member"
        }
    };
    let fix = match facts.setup {
        Setup::Manual => {
            "destroy that disk, or change the secret and revoke its certificate. Then run"
        }
        _ => {
            "run `beanpole cluster rotate`, after which fleets need new join tokens. If that disk is destroyed or still in the cluster, run"
        }
    };
    advice(
        AdviceKind::RemovedMember,
        facts.removed?,
        text,
        &format!("{fix} `beanpole cluster dismiss removed-member`"),
    )
}

fn fleet_invitation(facts: &Facts) -> Option<Advice> {
    let EndingFleet { name: first, idle_seconds: idle, .. } = facts.fleets.first()?;
    let fleets = named(facts.fleets.iter().map(|it| &it.name))?;
    let text = format!(
        "the invitation of a fleet expires soon or has ended, and then admits no new host: {fleets}"
    );
    // The permissions name tubes, which not every reader of a status may see.
    let fix = format!(
        "run `beanpole cluster invite --agent {} --fleet --idle {idle}s --allow ..` with the permissions that `beanpole \
         token list` shows for its invitation, and with its --expires if you had set one. If that prints another token, update the launch template",
        shell::word(first)
    );
    let causes = Vec::from_iter(facts.fleets.iter().map(|it| it.cause.as_str()));
    advice(AdviceKind::FleetInvitation, causes.join(" "), &text, &fix)
}

fn anonymous(facts: &Facts) -> Option<Advice> {
    let (cause, fix) = match facts.anonymous.as_ref()? {
        Anonymous::NoTokens => ("no tokens", "set `tokens`, or listen on 127.0.0.1. If a firewall protects the port, run `beanpole cluster dismiss anonymous`".to_owned()),
        Anonymous::InFile(path) => ("file", format!("give each client a token from `beanpole token new`, and remove the line `anonymous` from {path}")),
    };
    advice(AdviceKind::Anonymous, cause, "clients can use the queue without a token", &fix)
}

fn upgrade(facts: &Facts) -> Option<Advice> {
    let level = facts.old_level?;
    let text = format!(
        "an upgrade is not finished: it can still be undone unless finish-upgrade was begun, and the features after level {level} are off"
    );
    advice(
        AdviceKind::Upgrade,
        level,
        &text,
        "upgrade all members, and the hosts that take backups, whose old version cannot read the new format. Then wait for \
         a day, or run `beanpole cluster finish-upgrade`",
    )
}

fn limits(facts: &Facts) -> Option<Advice> {
    let is_near =
        |it: &LimitStatus| it.used.saturating_mul(100) > it.limit.saturating_mul(LIMIT_PERCENT_MAX);
    let near: Vec<_> = facts
        .limits
        .iter()
        .filter(|(_, it)| is_near(it))
        .map(|(name, it)| format!("{} {name}", it.limit))
        .collect();
    let near = named(near.iter())?;
    let text = format!("over {LIMIT_PERCENT_MAX}% of a limit is used: {near}");
    let fix = "look for clients that leak, or raise it with `beanpole cluster limits`. For tokens, revoke unused ones, and \
               invite fleets with a shorter --idle";
    advice(AdviceKind::Limits, near, &text, fix)
}

fn failed_jobs(facts: &Facts) -> Option<Advice> {
    let text = format!("jobs are buried or in a dead-letter tube: {}", facts.failed_jobs);
    let fix = "see `beanpole tube failed`, and retry or delete them";
    advice(AdviceKind::FailedJobs, "", &text, fix).filter(|_| facts.failed_jobs > 0)
}

pub(super) fn no_workers_advice() -> Option<Advice> {
    let text = "jobs are waiting in a tube from which no worker takes any";
    let fix = "find it with `beanpole top`. Then start its workers, restart those that hang, or correct its name in the producers";
    advice(AdviceKind::NoWorkers, "", text, fix)
}

pub(super) fn overdue_advice() -> Option<Advice> {
    let text = "jobs keep running after their TTR, or keep others waiting for long";
    let fix = "find them with `beanpole tube workers`. Check the database and other services that they use, before you add \
               workers. To take a job from a stuck worker, run `beanpole tube release --id ID`";
    advice(AdviceKind::Overdue, "", text, fix)
}

fn low_memory(facts: &Facts) -> Option<Advice> {
    let text = "jobs get less memory than the budget allows, so more of them are kept only on disk";
    let fix = "free or add memory there, or lower `memory`. If the member has just crashed, its memory grows back within minutes";
    reported(facts, AdviceKind::LowMemory, text, fix)
}

fn low_disk(facts: &Facts) -> Option<Advice> {
    let fix = "free disk space or enlarge the volume, before puts are refused";
    reported(facts, AdviceKind::LowDisk, "a disk is nearly full", fix)
}

fn draining(facts: &Facts) -> Option<Advice> {
    let fix = "if it was sent SIGUSR1, restart it. After repeated crashes, let workers free its memory. After a restore, \
               start the other peers";
    reported(facts, AdviceKind::Draining, "no jobs are accepted in drain mode", fix)
}

fn lagging(facts: &Facts) -> Option<Advice> {
    let text = "fewer failures are tolerated while members stay behind or without a vote";
    let fix = "wait if it is still copying the queue. Otherwise check its disk and network, or repeat the command that added it";
    reported(facts, AdviceKind::Lagging, text, fix)
}

fn refusals(facts: &Facts) -> Option<Advice> {
    let text = "members or agents have refused commands in the last 10 minutes, for these reasons";
    let fix =
        "look up the reason in docs/operate/runbook.md. The log of the member or agent has details";
    reported(facts, AdviceKind::Refusals, text, fix)
}

/// The advice for a risk that members have found. It names their details, or the members that have given none.
fn reported(facts: &Facts, kind: AdviceKind, text: &str, fix: &str) -> Option<Advice> {
    let mut details = BTreeSet::new();
    for (member, findings) in &facts.findings {
        match findings.risks.get(kind.name()).map(Vec::as_slice) {
            Some([]) => details.extend([format!("member {member}")]),
            Some(found) => details.extend(found.iter().cloned()),
            None => {}
        }
    }
    let details = named(details.iter())?;
    advice(kind, &details, &format!("{text}: {details}"), fix)
}

fn advice(kind: AdviceKind, cause: impl ToString, text: &str, fix: &str) -> Option<Advice> {
    Some(Advice { shown: kind.found(text.to_owned(), fix), cause: cause.to_string() })
}

fn named<'a>(names: impl ExactSizeIterator<Item = &'a String>) -> Option<String> {
    let more = names.len().checked_sub(NAMED_MAX + 1).map(|it| format!("and {} more", it + 1));
    Some(names.take(NAMED_MAX).cloned().chain(more).collect::<Vec<_>>().join(", "))
        .filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_recorded_about_a_backup_is_stated() {
        let (now, new) = (1_000_000, || "new".to_owned());
        for (at, ca, expected) in [
            (now, "new", Backup::Current),
            (0, "new", Backup::Current),
            (now - BACKUP_AGE_MAX - 1, "new", Backup::Old),
            (now, "", Backup::OldKeys(new())),
            (0, "old", Backup::OldKeys(new())),
            (0, "", Backup::UnknownKeys(new())),
        ] {
            assert_eq!(Backup::noted(at, ca, now, new()), expected);
        }
    }

    #[test]
    fn each_kind_can_arise_and_names_only_the_commands_of_its_setup() {
        for (setup, foreign) in [
            (Setup::Created, &["cluster add", "`peers`"][..]),
            (Setup::Declared, &["cluster add", "cluster invite`"]),
            (Setup::Manual, &["cluster invite`", "cluster rotate", "`peers`"]),
        ] {
            let risks =
                AdviceKind::NAMES.iter().map(|kind| (kind.to_string(), Vec::new())).collect();
            let all = advise(&Facts {
                setup,
                voters: Some(2),
                may_form: true,
                backup: Backup::Missing,
                removed: Some(1),
                fleets: vec![EndingFleet { name: "web".into(), ..EndingFleet::default() }],
                anonymous: Some(Anonymous::NoTokens),
                old_level: Some(4),
                is_rotation_unknown: false,
                limits: vec![("tokens", LimitStatus { limit: 950, used: 761 })],
                failed_jobs: 1,
                has_neglected_tube: true,
                has_overdue_jobs: true,
                findings: [(2, Findings { risks, ..Findings::default() })].into(),
            });
            assert_eq!(all.iter().map(|it| &it.shown.kind).collect::<Vec<_>>(), AdviceKind::NAMES);
            assert!(
                all.iter().all(|it| foreign.iter().all(|word| !it.shown.fix.contains(word))),
                "{setup:?}"
            );
        }
    }
}
