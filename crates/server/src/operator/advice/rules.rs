//! Derives the advice from facts about the cluster. It is pure.

use beanpole_protocol::admin::{Problem, Setup};

/// The most fleets or agents that one piece of advice names.
const NAMED_MAX: usize = 5;

pub(super) struct Facts {
    pub(super) setup: Setup,
    /// `None` for a server without a `[cluster]` table, which is meant to be alone.
    pub(super) voters: Option<usize>,
    pub(super) may_form: bool,
    pub(super) backup: Backup,
    /// The number of removed members, unless the keys were rotated after the last removal.
    pub(super) removed: Option<u64>,
    /// The fleets whose join tokens are about to end or have ended.
    pub(super) fleets: Vec<String>,
    pub(super) anonymous: Option<Anonymous>,
    /// The active level, if it is not the newest.
    pub(super) old_level: Option<u32>,
    pub(super) old_agents: Vec<String>,
    /// The members that have less memory for jobs than their budget allows, and need it.
    pub(super) low_memory: Vec<u64>,
}

pub(super) enum Backup {
    /// There is one with the present keys, or no data directory.
    Current,
    Missing,
    /// With the present CA.
    OldKeys(String),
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
    let rules = [
        redundancy,
        formation,
        backup,
        removed_member,
        fleet_invitation,
        anonymous,
        upgrade,
        old_agents,
        low_memory,
    ];
    rules.iter().filter_map(|rule| rule(facts)).collect()
}

fn redundancy(facts: &Facts) -> Option<Advice> {
    let voters = facts.voters.filter(|it| (1..3).contains(it))?;
    let text = format!(
        "no failure is tolerated, because that needs three voting members, and the cluster has {voters}"
    );
    advice("no-redundancy", voters, &text, &format!("add members: {}", facts.setup.how_to_add()))
}

fn formation(facts: &Facts) -> Option<Advice> {
    let text = "formation is still on, so after the loss of all disks, the peers would start a new, empty queue";
    let fix =
        "add `form = false` at the top of the declaration on all hosts (Helm: --set form=false)";
    advice("formation", "", text, fix).filter(|_| facts.may_form)
}

fn backup(facts: &Facts) -> Option<Advice> {
    let (cause, text) = match &facts.backup {
        Backup::Current => return None,
        Backup::Missing => ("", "there is no backup of this queue"),
        Backup::OldKeys(ca) => (
            ca.as_str(),
            "there is no backup since the keys changed, and hosts would not trust a cluster that is restored from an earlier one",
        ),
    };
    advice("backup", cause, text, "run `beanpole backup --to DIR/ --keep 7` now, and every night")
}

fn removed_member(facts: &Facts) -> Option<Advice> {
    let text = "the disk of a removed member still has the cluster's keys, so whoever reads it can act as a member";
    let fix = match facts.setup {
        Setup::Manual => {
            "destroy that disk, or change the secret and revoke its certificate. Then run"
        }
        _ => {
            "run `beanpole cluster rotate`. If that disk is destroyed or still in the cluster, run"
        }
    };
    advice(
        "removed-member",
        facts.removed?,
        text,
        &format!("{fix} `beanpole cluster dismiss removed-member`"),
    )
}

fn fleet_invitation(facts: &Facts) -> Option<Advice> {
    let fleets = named(facts.fleets.iter())?;
    let text = format!(
        "the invitation of a fleet expires soon or has ended, and then admits no new host: {fleets}"
    );
    let fix = "repeat its `beanpole cluster invite --agent NAME --fleet --allow ..`. If that prints another token, update the launch template";
    advice("fleet-invitation", facts.fleets.join(" "), &text, fix)
}

fn anonymous(facts: &Facts) -> Option<Advice> {
    let (cause, fix) = match facts.anonymous.as_ref()? {
        Anonymous::NoTokens => ("no tokens", "set `tokens`, or listen on 127.0.0.1. If a firewall protects the port, run `beanpole cluster dismiss anonymous`".to_owned()),
        Anonymous::InFile(path) => ("file", format!("give each client a token from `beanpole token new`, and remove the line `anonymous` from {path}")),
    };
    advice("anonymous", cause, "clients can use the queue without a token", &fix)
}

fn upgrade(facts: &Facts) -> Option<Advice> {
    let level = facts.old_level?;
    let text = format!(
        "an upgrade is not finished: it can still be undone, and the features after level {level} are off"
    );
    advice(
        "upgrade",
        level,
        &text,
        "upgrade all members, and the hosts that take backups, whose old version cannot read the new format. Then wait for \
         a day, or run `beanpole cluster finish-upgrade`",
    )
}

fn old_agents(facts: &Facts) -> Option<Advice> {
    let text = format!(
        "agents before 0.4.0 follow neither a key rotation nor a restore: {}",
        named(facts.old_agents.iter())?
    );
    advice(
        "old-agents",
        "",
        &text,
        "upgrade them, or run `beanpole token revoke NAME` for those that are gone",
    )
}

fn low_memory(facts: &Facts) -> Option<Advice> {
    let members: Vec<String> = facts.low_memory.iter().map(|id| format!("member {id}")).collect();
    let members = named(members.iter())?;
    let text = format!(
        "jobs get less memory than the budget allows, so more of them are kept only on disk: {members}"
    );
    let fix = "free or add memory there, or lower `memory`. If the member has just crashed, its memory grows back within minutes";
    advice("low-memory", members, &text, fix)
}

fn advice(kind: &str, cause: impl ToString, text: &str, fix: &str) -> Option<Advice> {
    Some(Advice { shown: Problem::new(kind, text.to_owned(), fix), cause: cause.to_string() })
}

fn named<'a>(names: impl ExactSizeIterator<Item = &'a String>) -> Option<String> {
    let more = names.len().checked_sub(NAMED_MAX + 1).map(|it| format!("and {} more", it + 1));
    Some(names.take(NAMED_MAX).cloned().chain(more).collect::<Vec<_>>().join(", "))
        .filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_protocol::admin::ALL_ADVICE_KINDS;

    #[test]
    fn each_kind_can_arise_and_names_only_the_commands_of_its_setup() {
        for (setup, foreign) in [
            (Setup::Created, &["cluster add", "`peers`"][..]),
            (Setup::Declared, &["cluster add", "cluster invite`"]),
            (Setup::Manual, &["cluster invite`", "cluster rotate", "`peers`"]),
        ] {
            let all = advise(&Facts {
                setup,
                voters: Some(2),
                may_form: true,
                backup: Backup::Missing,
                removed: Some(1),
                fleets: vec!["web".into()],
                anonymous: Some(Anonymous::NoTokens),
                old_level: Some(4),
                old_agents: vec!["app".into(); 6],
                low_memory: vec![2],
            });
            assert_eq!(all.iter().map(|it| &it.shown.kind).collect::<Vec<_>>(), ALL_ADVICE_KINDS);
            assert!(
                all.iter().all(|it| foreign.iter().all(|word| !it.shown.fix.contains(word))),
                "{setup:?}"
            );
            assert!(all[7].shown.text.ends_with("app, and 1 more"));
        }
    }
}
