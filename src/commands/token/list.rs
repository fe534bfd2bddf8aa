//! `beanpole token list`.

use serde_json::json;

use crate::commands::answer::{self, CommandError, Exchange, print};
use crate::commands::exit::say_now;
use beanpole_admin::Client;
use beanpole_admin::clients::{caveats, last_contact};
use beanpole_admin::table::span;
use beanpole_protocol::admin::{
    AccessReply, AccessRequest, ClientStatus, ClientsPage, Reply, Request, TokenStatus,
};

pub(super) async fn run(exchange: &mut Exchange<'_>) -> Result<bool, CommandError> {
    let member = exchange.member;
    let is_stale = Client(member).may_be_stale().await;
    let mut all: Vec<TokenStatus> = Vec::new();
    loop {
        let after = all.last().map(|token| token.name.clone());
        match member.ask(&Request::Access(AccessRequest::Tokens { after })).await? {
            Reply::Access(AccessReply::Tokens { tokens }) if tokens.is_empty() => break,
            Reply::Access(AccessReply::Tokens { tokens }) => all.extend(tokens),
            other => return exchange.show(&other),
        }
    }
    if is_stale {
        say_now(
            "This member has no quorum or is catching up: the list may be out of date, and an unconfirmed revocation can be undone.",
        );
    }
    let answer = Client(member).clients().await;
    let is_complete = answer.as_ref().is_ok_and(|it| it.unanswered.is_empty());
    let (mut seen, mut json) = (answer.unwrap_or_default(), json!({"tokens": all}));
    seen.clients
        .retain(|client| all.binary_search_by_key(&&client.name, |token| &token.name).is_ok());
    for (at, token) in all.iter().enumerate() {
        let seconds = latest_use(&seen, &token.name).and_then(|it| it.last_contact_seconds);
        // A script must not take a token for unused because a member has not answered.
        if is_complete || seconds == Some(0) {
            json["tokens"][at]["last_contact_seconds"] = json!(seconds);
        }
    }
    let text = |_: &_| {
        format!("{}\n\n{}", table(&all, &seen), caveats(&seen).join("\n")).trim_end().to_owned()
    };
    print(&json, exchange.is_json, text, exchange.out).map(|()| true)
}

fn latest_use<'a>(seen: &'a ClientsPage, name: &str) -> Option<&'a ClientStatus> {
    seen.clients
        .iter()
        .filter(|it| it.name == name)
        .min_by_key(|it| (it.connections == 0, it.last_contact_seconds))
}

fn table(tokens: &[TokenStatus], seen: &ClientsPage) -> String {
    let row = |token: &TokenStatus| {
        let expires = match token.seconds_left {
            None => "never".to_owned(),
            // A token works until it is removed.
            Some(0) if token.kind == "token" => "soon if unused".to_owned(),
            Some(0) => "expired".to_owned(),
            Some(seconds) => {
                let unless = if token.kind == "token" { " if unused" } else { "" };
                format!("in {}{unless}", span(seconds))
            }
        };
        let uses = token.uses_left.map_or("-".to_owned(), |uses| uses.to_string());
        let issuers =
            if token.issuers.is_empty() { "-".to_owned() } else { token.issuers.join(", ") };
        let contact = latest_use(seen, &token.name).map_or_else(|| "-".to_owned(), last_contact);
        [
            token.name.clone(),
            token.kind.clone(),
            expires,
            uses,
            issuers,
            contact,
            token.allow.clone(),
        ]
    };
    let head = ["NAME", "KIND", "EXPIRES", "USES LEFT", "ISSUED BY", "LAST CONTACT", "PERMISSIONS"];
    answer::table(head, tokens.iter().map(row))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overdue_token_is_not_shown_as_expired() {
        let token = json!({"name": "web-1", "kind": "token", "allow": "", "seconds_left": 0});
        assert!(
            table(&[serde_json::from_value(token).unwrap()], &ClientsPage::default())
                .contains("soon if unused")
        );
    }
}
