//! Merges and compares the findings of all members. The result is the list of problems that every view shows.

use std::collections::{BTreeMap, BTreeSet};

use crate::operator::state::Operator;
use beanpole_protocol::admin::{Findings, Problem, ProblemKind, Setup};
use beanpole_system::shell;

/// A transfer that has taken no step for this long is a problem, seconds. A running one may wait for a failover.
const TRANSFER_IDLE_MAX: u64 = 60;

const CHECKS: &str = "check its log, the firewall and the certificates";
const RUNNING_FIX: &str = "that member is running, so check its load and its log, the network, the firewall and the certificates";
const DNS_FIX: &str =
    "check the DNS record and for a slow name server, or add the name to /etc/hosts";
const SETTINGS_FIX: &str = "use one value on all members, and restart them one at a time";
const AGENT_FIX: &str = "read the cause in the agent's log. It needs the client port and the member port of every member, a \
                         valid certificate, and current addresses in DNS or --members. Until then, stop a member only if \"beanpole cluster check\" on that member succeeds";

impl Operator {
    /// `all` must include this member's findings.
    pub(in crate::operator) fn problems_in(&self, all: &BTreeMap<u64, Findings>) -> Vec<Problem> {
        let links = |kind: ProblemKind,
                     verb,
                     fix: &str,
                     of: fn(&Findings) -> &Vec<(u64, String)>| {
            let failures = all.iter().flat_map(|(id, it)| of(it).iter().map(|link| (link, *id)));
            let problem = |((target, cause), members): (&(u64, String), String)| {
                // It may have been removed since the test.
                let address = self.member.address_of(*target)?;
                let text = format!("{members} cannot {verb} member {target} at {address}: {cause}");
                let runs = kind == ProblemKind::Unreachable && self.member.is_running(*target);
                Some(kind.found(text, if runs { RUNNING_FIX } else { fix }))
            };
            grouped(failures).filter_map(problem).collect::<Vec<_>>()
        };
        let setup = self.setup;
        let own = &all[&self.member.id()];
        let unreachable_fix = &match self.reaches_quorum(all) {
            true => format!(
                "start that member, or {CHECKS}. If its data is lost, {}",
                setup.how_to_replace("ID")
            ),
            // Its established links may still carry a quorum.
            false if !own.is_closed => format!("start that member with its own data, or {CHECKS}"),
            false => format!(
                "start that member with its own data, or {CHECKS}. Without a quorum, no member can be added. If a \
                 majority is lost for good, {}",
                self.how_to_regain_quorum(setup)
            ),
        };
        [
            links(ProblemKind::Unreachable, "reach", unreachable_fix, |it| &it.unreachable),
            links(ProblemKind::Dns, "resolve", DNS_FIX, |it| &it.unresolved),
            distinct(all.values().flat_map(|it| &it.problems)),
            differing_settings(all),
            cut_off_agents(all).into_iter().collect(),
            self.replaced_queue_problem().into_iter().collect(),
            // A member that does not serve may have missed the last backup, step, job or member.
            match own.is_closed {
                true => Vec::new(),
                false => self
                    .stopped_backup_problem()
                    .into_iter()
                    .chain(self.transfer_problem())
                    .chain(self.poison_job_problem())
                    .chain(self.hung_job_problem())
                    .chain(self.stall_problem())
                    .chain(self.lost_redundancy_problem())
                    .collect(),
            },
        ]
        .concat()
    }

    /// It names no tube, because not every reader of the list may see that.
    fn poison_job_problem(&self) -> Option<Problem> {
        let (job, losses) = self.member.read(|queue, now| queue.poison_job(now))?;
        let id = job.0;
        let text = format!(
            "job {id} has lost its worker {losses} times to a disconnect or its TTR, and no rule limits its retries"
        );
        let fix = format!(
            "find its tube with `beanpole tube job {id}`, and run `beanpole tube set TUBE max_failures=5`, or \
             declare that rule. If the job is only slow, also raise its TTR"
        );
        Some(ProblemKind::PoisonJob.found(text, &fix))
    }

    /// Names one interrupted transfer at a time. The status lists them all.
    fn transfer_problem(&self) -> Option<Problem> {
        let transfers = self.member.read(|queue, now| queue.transfers(now));
        let stopped = transfers.into_iter().find(|it| it.idle > TRANSFER_IDLE_MAX)?;
        let command = if stopped.is_import() { "an import" } else { "a move" };
        let text = format!(
            "{command} was interrupted, and no worker gets the jobs that it had staged: {}",
            stopped.jobs
        );
        let fix = format!(
            "repeat that command, whose source `beanpole cluster status` names. If that source no longer exists, run \
             `beanpole move --resume {}`",
            shell::word(&stopped.name)
        );
        Some(ProblemKind::Transfer.found(text, &fix))
    }

    /// The first of two voters can remove the other, which keeps the cluster and all of its jobs. In a declared cluster, the
    /// peer list decides who is a member.
    fn how_to_regain_quorum(&self, setup: Setup) -> String {
        let (roster, own) = (self.member.roster_in_force(), self.member.id());
        let can_continue_alone = roster.is_indispensable(own) && roster.is_first(own);
        match roster.partner_of(own) {
            Some(other) if can_continue_alone && !matches!(setup, Setup::Declared) => {
                format!(
                    "run `beanpole cluster remove {other}` on member {own}, which has all jobs and continues alone"
                )
            }
            _ => setup.how_to_recover().to_owned(),
        }
    }

    /// Whether this member reaches a majority of the voters. One that waits for its repair answers, but does not vote.
    fn reaches_quorum(&self, all: &BTreeMap<u64, Findings>) -> bool {
        let own = &all[&self.member.id()];
        let is_unreachable =
            |id: &u64| own.unreachable.iter().chain(&own.unresolved).any(|it| it.0 == *id);
        let waits_for_repair = |it: &Findings| {
            it.is_closed && it.problems.iter().any(|it| it.kind == ProblemKind::Damaged.name())
        };
        let is_lost = |id: &u64| is_unreachable(id) || all.get(id).is_some_and(waits_for_repair);
        let voters = self.member.voters();
        voters.iter().filter(|id| !is_lost(id)).count() > voters.len() / 2
    }
}

/// Several members may have found the same problem.
fn distinct<'a>(problems: impl Iterator<Item = &'a Problem>) -> Vec<Problem> {
    let mut seen = BTreeSet::new();
    problems.filter(|it| seen.insert(&it.text)).cloned().collect()
}

/// One problem for any number of agents. A member that serves nobody is a problem of its own, and not theirs.
fn cut_off_agents(all: &BTreeMap<u64, Findings>) -> Option<Problem> {
    let reports = || all.values().flat_map(|it| &it.cut_off_agents);
    let serving = all.iter().filter(|(_, it)| !it.is_closed);
    let cut_off = serving.filter_map(|(member, _)| {
        // An agent tells every member that it reaches, so the reports overlap.
        let about_it = reports().filter(|(id, _)| id == member).map(|(_, agents)| agents);
        Some((about_it.max_by_key(|agents| agents.count)?.to_string(), *member))
    });
    let texts: Vec<_> = grouped(cut_off)
        .map(|(agents, members)| format!("{agents} cannot reach {members}"))
        .collect();
    (!texts.is_empty()).then(|| ProblemKind::AgentCutOff.found(texts.join("; "), AGENT_FIX))
}

fn differing_settings(all: &BTreeMap<u64, Findings>) -> Vec<Problem> {
    let keys: BTreeSet<&String> = all.values().flat_map(|it| it.settings.keys()).collect();
    let problem = |key: &String| {
        let values = all.iter().filter_map(|(id, it)| Some((it.settings.get(key)?, *id)));
        let values: Vec<_> =
            grouped(values).map(|(value, members)| format!("{value} on {members}")).collect();
        let text = format!("the setting {key} differs: {}", values.join("; "));
        (values.len() > 1).then(|| ProblemKind::Settings.found(text, SETTINGS_FIX))
    };
    keys.into_iter().filter_map(problem).collect()
}

/// Each distinct value with the members that have it, such as `members 1, 2`.
fn grouped<T: Ord>(values: impl Iterator<Item = (T, u64)>) -> impl Iterator<Item = (T, String)> {
    let mut groups = BTreeMap::<T, Vec<String>>::new();
    values.for_each(|(value, member)| groups.entry(value).or_default().push(member.to_string()));
    groups.into_iter().map(|(value, members)| {
        let noun = if members.len() == 1 { "member" } else { "members" };
        (value, format!("{noun} {}", members.join(", ")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_protocol::admin::Agents;

    #[test]
    fn a_fleet_is_one_problem_and_only_for_members_that_serve() {
        let fleet = Agents::first(2, (0..900).map(|host| format!("web-{host}")));
        let cut_off = (3..=6).map(|member| (member, fleet.clone())).collect();
        let reached = Findings { cut_off_agents: cut_off, ..Findings::default() };
        let closed = Findings { is_closed: true, ..Findings::default() };
        let all = [reached.clone(), reached, Findings::default(), Findings::default(), closed];
        let problem = cut_off_agents(&(1..).zip(all).collect()).unwrap();
        assert_eq!(problem.text, "the agents web-0, web-1 and 898 more cannot reach members 3, 4");
    }
}
