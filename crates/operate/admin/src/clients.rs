//! Lists and describes the agents, operators and monitors of a cluster.

use beanpole_protocol::admin::{ClientStatus, ClientsPage};

use crate::client::{Client, Transport};
use crate::table::span;

/// The most pages that are read. Each has at least 50 clients.
const PAGES_MAX: usize = 1000;

impl<T: Transport> Client<T> {
    /// All clients. A token is listed without an address only if no member has seen it.
    pub async fn clients(&self) -> Result<ClientsPage, T::Error> {
        let mut all = self.clients_after(None).await?;
        for _ in 1..PAGES_MAX {
            let Some(last) = all.clients.last().filter(|_| all.has_more) else { break };
            let page = self.clients_after(Some(last.key())).await?;
            all.clients.extend(page.clients);
            all.unanswered.extend(page.unanswered);
            all.has_more = page.has_more;
        }
        all.unanswered.sort_unstable();
        all.unanswered.dedup();
        all.clients.reverse();
        all.clients.dedup_by(|unseen, seen| unseen.address.is_none() && unseen.name == seen.name);
        all.clients.reverse();
        Ok(all)
    }
}

/// When a client was last connected.
pub fn last_contact(client: &ClientStatus) -> String {
    match client.last_contact_seconds {
        _ if client.connections > 0 => "connected".to_owned(),
        Some(seconds) => format!("{} ago", span(seconds)),
        None => "not seen".to_owned(),
    }
}

/// When its certificate ends, if it has shown one.
pub fn certificate_end(client: &ClientStatus) -> Option<String> {
    let text = |left| if left == 0 { "expired".to_owned() } else { format!("in {}", span(left)) };
    client.certificate_seconds_left.map(text)
}

/// What the list may lack.
pub fn caveats(page: &ClientsPage) -> Vec<String> {
    let unanswered = page
        .unanswered
        .iter()
        .map(|id| format!("Member {id} did not answer, so its connections and its renewals of certificates are missing."));
    let unseen = page.clients.iter().any(|it| it.address.is_none()).then(|| {
        format!(
            "\"Not seen\" covers the last {}, because a member forgets contacts when it restarts.",
            span(page.observed_seconds)
        )
    });
    unanswered.chain(unseen).collect()
}
