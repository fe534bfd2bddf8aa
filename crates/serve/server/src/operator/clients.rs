//! Lists the agents, operators and monitors of all members.

use std::collections::BTreeMap;

use super::state::Operator;
use beanpole_protocol::admin::{
    ClientKey, ClientStatus, ClientsPage, MESSAGE_BYTES_MAX, Reply, ShareRequest,
};

/// The most clients in a page.
const CLIENTS_MAX: usize = 300;

/// An upper estimate of a client's JSON without its name and permissions, bytes.
const CLIENT_BYTES: usize = 384;

impl Operator {
    pub(super) async fn clients(&self, after: Option<ClientKey>) -> ClientsPage {
        let answers = self.ask_others(ShareRequest::Clients { after: after.clone() }).await;
        let mut page = self.own_clients(after);
        for answer in answers {
            match answer {
                (_, Some(Reply::Clients(other))) => merge(&mut page, other),
                (member, _) => page.unanswered.push(member),
            }
        }
        page
    }

    /// The hosts that this member has seen, and each token without an address.
    pub(super) fn own_clients(&self, after: Option<ClientKey>) -> ClientsPage {
        let after = after.unwrap_or_default();
        let mut clients = self.server.contacts.list(&after, CLIENTS_MAX + 1, self.wall_seconds());
        let tokens = self.names().map(|names| names.tokens_after(&after.0, CLIENTS_MAX + 1));
        clients.extend(tokens.iter().flatten().map(|access| access.status()));
        clients.sort_by_cached_key(ClientStatus::key);
        let observed_seconds = self.server.uptime().as_secs();
        let mut page = ClientsPage { clients, observed_seconds, ..ClientsPage::default() };
        cut(&mut page);
        page
    }
}

fn merge(page: &mut ClientsPage, other: ClientsPage) {
    // Beyond the end of either page, sums would be incomplete.
    let end = [&*page, &other]
        .into_iter()
        .filter(|it| it.has_more)
        .filter_map(|it| it.clients.last())
        .map(ClientStatus::key)
        .min();
    let mut all = BTreeMap::<ClientKey, ClientStatus>::new();
    for client in page.clients.drain(..).chain(other.clients) {
        all.entry(client.key()).and_modify(|known| add(known, &client)).or_insert(client);
    }
    page.clients = all
        .into_values()
        .take_while(|it| end.as_ref().is_none_or(|end| it.key() <= *end))
        .collect();
    page.has_more = end.is_some();
    page.observed_seconds = page.observed_seconds.min(other.observed_seconds);
    cut(page);
}

fn add(client: &mut ClientStatus, other: &ClientStatus) {
    let staleness = |it: &ClientStatus| (it.last_contact_seconds, it.version.is_none());
    if staleness(other) < staleness(client) {
        (client.last_contact_seconds, client.version) =
            (other.last_contact_seconds, other.version.clone());
    }
    if other.kind == "agent" {
        client.kind.clone_from(&other.kind);
    }
    client.connections += other.connections;
    client.sessions += other.sessions;
    client.certificate_seconds_left =
        client.certificate_seconds_left.max(other.certificate_seconds_left);
}

/// Shortens a page so that it fits into a message.
fn cut(page: &mut ClientsPage) {
    let mut bytes = CLIENT_BYTES;
    let fitting = page.clients.iter().take(CLIENTS_MAX).take_while(|it| {
        bytes += CLIENT_BYTES + it.name.len() + it.allow.len();
        bytes < MESSAGE_BYTES_MAX as usize
    });
    let length = fitting.count();
    page.has_more |= length < page.clients.len();
    page.clients.truncate(length);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The page of a member that has one connection from every `step`th of 2,000 hosts.
    fn page_of(step: usize, after: &ClientKey) -> ClientsPage {
        let mut page = ClientsPage::default();
        for number in (0..2000).step_by(step) {
            let (name, allow) = (format!("{number:04}"), "x".repeat(number));
            let client = ClientStatus { name, allow, connections: 1, ..ClientStatus::default() };
            page.clients.extend(Some(client).filter(|it| it.key() > *after));
        }
        cut(&mut page);
        page
    }

    #[test]
    fn pages_of_several_members_count_each_connection_once() {
        let mut all: Vec<ClientStatus> = Vec::new();
        loop {
            let after = all.last().map(ClientStatus::key).unwrap_or_default();
            let mut page = page_of(5, &after);
            [1, 2].into_iter().for_each(|step| merge(&mut page, page_of(step, &after)));
            assert!(serde_json::to_vec(&page).unwrap().len() < MESSAGE_BYTES_MAX as usize);
            all.extend(page.clients);
            if !page.has_more {
                break;
            }
        }
        let expected =
            (0..2000).map(|number| 1 + u64::from(number % 2 == 0) + u64::from(number % 5 == 0));
        assert!(all.iter().map(|it| it.connections).eq(expected));
    }
}
