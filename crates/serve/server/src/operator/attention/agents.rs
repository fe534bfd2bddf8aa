//! Which agents cannot reach a member or could not reconnect, and which would lose their last one if this member stopped.

use std::collections::{BTreeMap, BTreeSet};

use crate::context::AgentLink;
use crate::operator::state::Operator;
use beanpole_protocol::admin::{AdviceKind, Agents, Problem, ProblemKind, Reply, ShareRequest};

/// The most agents that a problem or a check names.
const NAMED_MAX: usize = 5;

impl Operator {
    /// For each member, the agents that cannot reach it. One without any trunk cannot report that, so each member also
    /// names those that it misses itself.
    pub(in crate::operator) fn cut_off_agents(&self, own: u64) -> Vec<(u64, Agents)> {
        let mut reporting = self.server.contacts.agents(|unreached| !unreached.is_empty());
        // A report about this member is out of date, since it has arrived here.
        reporting.iter_mut().for_each(|it| it.unreached.retain(|member| *member != own));
        reporting.extend(self.server.contacts.agents_without_trunk(own));
        let of_member =
            |member| (member, named(reporting.iter().filter(|it| it.unreached.contains(&member))));
        self.member
            .other_members()
            .into_iter()
            .chain([own])
            .map(of_member)
            .filter(|(_, agents)| agents.count > 0)
            .collect()
    }

    /// It names no member, so that all of them report the same problem.
    pub(super) fn expired_agents_problem(&self) -> Option<Problem> {
        let agents = named(self.server.contacts.expired_agents().iter());
        let text = || format!("{agents} cannot connect again, because of an expired certificate");
        let fix = "read in the agent's log why the renewal fails, and check its disk and its clock. If you have issued \
                   the certificate yourself, replace its file. Until then, restart neither the agent nor a member";
        (agents.count > 0).then(|| ProblemKind::Certificate.found(text(), fix))
    }

    /// The token of each trunk. None if this member could not serve them.
    pub(in crate::operator) fn connected_agents(&self) -> Agents {
        if !self.server.may_answer() {
            return Agents::default();
        }
        let tokens: Vec<_> =
            self.server.contacts.agents(|_| true).into_iter().map(|it| it.token).collect();
        Agents::first(tokens.len(), tokens.into_iter())
    }

    /// The others are asked for their agents, because a report takes 30 s. The
    /// reports tell hosts apart that share a token. Addresses cannot, since each member may see another one.
    pub(in crate::operator) async fn dependent_agents(&self) -> Agents {
        let all = self.server.contacts.agents(|_| true);
        let mut dependent = Vec::from_iter(&all);
        for (member, reply) in self.ask_others(ShareRequest::Agents).await {
            let missing = match reply {
                _ if self.drains_unlike_this_one(member) => continue,
                Some(Reply::Agents(connected)) => missing_tokens(&all, member, &connected.names),
                _ => continue,
            };
            dependent.retain(|it| it.unreached.contains(&member) || missing.contains(&it.token));
        }
        named(dependent.into_iter())
    }

    /// Such a member cannot take over the puts. If both drain, nothing is lost, and the restart is the remedy.
    fn drains_unlike_this_one(&self, member: u64) -> bool {
        let findings = self.member.known_findings().remove(&member).unwrap_or_default();
        findings.risks.contains_key(AdviceKind::Draining.name()) && !self.server.is_draining()
    }
}

/// The tokens of which `member` has fewer trunks than the reports `here` explain. Any of their hosts may be the missing one.
fn missing_tokens(here: &[AgentLink], member: u64, there: &[String]) -> BTreeSet<String> {
    let mut surplus = BTreeMap::<&String, i64>::new();
    for agent in here.iter().filter(|it| !it.unreached.contains(&member)) {
        *surplus.entry(&agent.token).or_default() += 1;
    }
    for token in there {
        *surplus.entry(token).or_default() -= 1;
    }
    surplus.into_iter().filter(|(_, count)| *count > 0).map(|(token, _)| token.clone()).collect()
}

fn named<'a>(agents: impl Iterator<Item = &'a AgentLink>) -> Agents {
    let hosts: BTreeSet<_> = agents.map(|it| (&it.token, &it.address)).collect();
    Agents::first(
        NAMED_MAX,
        hosts.into_iter().map(|(token, address)| format!("{token} at {address}")),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_does_not_hide_another_one_with_the_same_token() {
        let agent =
            |unreached| AgentLink { token: "shop".into(), address: String::new(), unreached };
        for (reported, trunks_there, expected) in [(vec![], 1, 1), (vec![], 2, 0), (vec![2], 1, 0)]
        {
            let (here, there) =
                ([agent(vec![]), agent(reported)], vec!["shop".to_owned(); trunks_there]);
            assert_eq!(missing_tokens(&here, 2, &there).len(), expected);
        }
    }
}
