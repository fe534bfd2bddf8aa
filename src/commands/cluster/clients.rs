//! `beanpole cluster clients`.

use crate::commands::answer::{CommandError, Exchange, print, table};
use beanpole_admin::clients::{caveats, certificate_end, last_contact};
use beanpole_admin::text::{escaped, is_safe};
use beanpole_admin::{Client, RequestError};
use beanpole_protocol::admin::{ClientStatus, ClientsPage, Reply};

pub(super) async fn run(exchange: &mut Exchange<'_>) -> Result<bool, CommandError> {
    match Client(exchange.member).clients().await {
        Ok(page) => {
            print(&Reply::Clients(page.clone()), exchange.is_json, |_| text(&page), exchange.out)
                .map(|()| true)
        }
        Err(RequestError::Refused(reason)) => exchange.show(&Reply::refused(reason)),
        Err(RequestError::Unanswered(error)) => Err(error.into()),
    }
}

fn text(page: &ClientsPage) -> String {
    let row = |client: &ClientStatus| {
        let cells = [
            client.name.clone(),
            client.kind.clone(),
            client.address.clone().unwrap_or_default(),
            client.version.clone().unwrap_or_default(),
            last_contact(client),
            client.shown_connections().to_string(),
            certificate_end(client).unwrap_or_default(),
            client.allow.clone(),
        ];
        cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { escaped(&cell, is_safe) })
    };
    let head = [
        "NAME",
        "KIND",
        "ADDRESS",
        "VERSION",
        "LAST CONTACT",
        "CONNECTIONS",
        "CERTIFICATE ENDS",
        "PERMISSIONS",
    ];
    let rows = table(head, page.clients.iter().map(row));
    format!("{rows}\n\n{}", caveats(page).join("\n")).trim_end().to_owned()
}
