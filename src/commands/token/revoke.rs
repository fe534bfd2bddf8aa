//! `beanpole token revoke`.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use tokio::time::timeout;

use crate::commands::answer::{CommandError, Exchange, print};
use beanpole_admin::Client;
use beanpole_admin::clients::last_contact;
use beanpole_admin::table::{shown, span};
use beanpole_protocol::admin::{
    AccessReply, AccessRequest, ClientStatus, ClientsPage, Reply, Request, Revocation,
};

/// How long it may take to find out who uses the token.
const USE_LIMIT: Duration = Duration::from_secs(2);

/// `token set` says the same when it demotes an administrator.
pub(super) const CLOSED_FLEETS_NOTE: &str =
    " (no host can join: invite them again, and update their launch templates)";
pub(super) const REMAINING_NOTE: &str = " (from the same operator or invitation)";
pub(super) const FORMER_ADMIN_ADVICE: &str = "an administrator may have added members or copied the cluster's keys: check \
    `beanpole cluster status`, and run `beanpole cluster rotate`, after which fleets need new join tokens";

/// Revoke a token with its certificate and its open invitations, or an invitation, on all members
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Its name in `token list`
    #[arg(value_name = "NAME")]
    name: String,

    /// Revoke all hosts that were invited as NAME, such as a fleet, and their invitation
    #[arg(long)]
    all: bool,
}

impl Arguments {
    pub(super) async fn run(self, exchange: &mut Exchange<'_>) -> Result<bool, CommandError> {
        let (Self { name, all }, member) = (self, exchange.member);
        // This must not hold up an urgent revocation.
        let seen = timeout(USE_LIMIT, Client(member).clients()).await.ok().and_then(Result::ok);
        let request = AccessRequest::Retire { name: name.clone(), all };
        let report = match member.ask(&Request::Access(request)).await? {
            Reply::Access(AccessReply::Revoked(report)) => report,
            reply => return exchange.show(&reply),
        };
        let mut json = json!(report);
        (json["reply"], json["text"]) = ("done".into(), format!("revoked {name}").into());
        let mut seen = seen.unwrap_or_default();
        seen.clients.retain(|it| report.revoked.contains(&it.name));
        json["clients"] = json!(seen.clients);
        let text = |_: &_| shown(&Reply::Done { text: described(&name, &report) + &uses(&seen) });
        print(&json, exchange.is_json, text, exchange.out).map(|()| true)
    }
}

/// Says whether the revoked tokens were in use, in lines that each follow a newline.
fn uses(seen: &ClientsPage) -> String {
    let line = |it: &ClientStatus| match &it.address {
        Some(address) if it.connections > 0 => {
            format!("\n{} was in use at {address}: its connections are being closed", it.name)
        }
        Some(address) => format!("\n{} was last used {} at {address}", it.name, last_contact(it)),
        None if seen.unanswered.is_empty() => {
            format!("\n{} was not used in the last {}", it.name, span(seen.observed_seconds))
        }
        None => format!("\n{} was not in use at the members that answered", it.name),
    };
    seen.clients.iter().map(line).collect()
}

fn described(name: &str, report: &Revocation) -> String {
    let behind: Vec<_> = report.members_behind.iter().map(|id| format!("member {id}")).collect();
    let besides =
        |names: &[String]| names.iter().filter(|it| *it != name).cloned().collect::<Vec<_>>();
    let lists = [
        ("also revoked", besides(&report.revoked), ""),
        ("cancelled invitations", besides(&report.cancelled), ""),
        ("fleets without an invitation", report.closed_fleets.clone(), CLOSED_FLEETS_NOTE),
        ("still valid", report.remaining.clone(), REMAINING_NOTE),
        (
            "still open",
            report.open.clone(),
            " (a revoked client that knows one of these invitations can join again: revoke it to prevent that)",
        ),
        ("not yet on", behind, " (revoked operators can still read there until it has caught up)"),
    ];
    let mut lines = vec![format!("revoked {name}")];
    for (title, names, note) in lists.into_iter().filter(|(_, names, _)| !names.is_empty()) {
        lines.push(format!("{title}: {}{note}", names.join(", ")));
    }
    if report.left_out > 0 {
        lines.push(format!(
            "{} more names are left out: see `beanpole token list`",
            report.left_out
        ));
    }
    if report.members_joined > 0 {
        lines.push(format!(
            "members that joined by these invitations, and stay: {} (see `beanpole cluster status`)",
            report.members_joined
        ));
    }
    if report.was_admin {
        lines.push(FORMER_ADMIN_ADVICE.to_owned());
    }
    lines.join("\n")
}
