//! Which agents cannot reach a member, and which would lose their last one if this member stopped.

use std::collections::BTreeSet;

use super::state::Operator;
use crate::context::AgentLink;
use beanpole_protocol::admin::{Agents, Reply, ShareRequest};
use beanpole_queue::Level;

/// Below this level, a member may be too old to name its agents, so that only their reports count.
const ALL_TELL: Level = Level(6);

/// The most agents that a problem or a check names.
const NAMED_MAX: usize = 5;

impl Operator {
    /// For each other member, the agents that have reported that they cannot reach it.
    pub(super) fn cut_off_agents(&self) -> Vec<(u64, Agents)> {
        let reporting = self.server.contacts.agents(|unreached| !unreached.is_empty());
        let of_member =
            |member| (member, named(reporting.iter().filter(|it| it.unreached.contains(&member))));
        self.member
            .other_members()
            .into_iter()
            .map(of_member)
            .filter(|(_, agents)| agents.count > 0)
            .collect()
    }

    /// None if this member could not serve them.
    pub(super) fn connected_agents(&self) -> Agents {
        if !self.server.may_answer() {
            return Agents::default();
        }
        let tokens: BTreeSet<_> =
            self.server.contacts.agents(|_| true).into_iter().map(|it| it.token).collect();
        Agents::first(tokens.len(), tokens.into_iter())
    }

    /// The others are asked for their agents, because a report takes 30 s, and agents before 0.6.0 send none. The
    /// reports tell hosts apart that share a token. Addresses cannot, since each member may see another one.
    pub(super) async fn dependent_agents(&self) -> Agents {
        let mut agents = self.server.contacts.agents(|_| true);
        for (member, reply) in self.ask_others(ShareRequest::Agents).await {
            let tokens: Option<BTreeSet<String>> = match reply {
                Some(Reply::Agents(connected)) => Some(connected.names.into_iter().collect()),
                _ if self.member.level() < ALL_TELL && self.is_up(member) => None,
                _ => continue,
            };
            let is_absent =
                |it: &AgentLink| tokens.as_ref().is_some_and(|all| !all.contains(&it.token));
            agents.retain(|it| it.unreached.contains(&member) || is_absent(it));
        }
        named(agents.iter())
    }
}

fn named<'a>(agents: impl Iterator<Item = &'a AgentLink>) -> Agents {
    let hosts: BTreeSet<_> = agents.map(|it| (&it.token, &it.address)).collect();
    Agents::first(
        NAMED_MAX,
        hosts.into_iter().map(|(token, address)| format!("{token} at {address}")),
    )
}
