//! `beanpole token revoke`.

use std::io::stdout;

use clap::Args;
use serde_json::json;

use crate::commands::answer::{CommandError, answered, print, show};
use crate::commands::connection::{ConnectionArguments, block_on};
use crate::commands::exit::Step;
use beanpole_admin::table::shown;
use beanpole_admin::{AtMember, is_unsupported};
use beanpole_protocol::admin::{AccessReply, AccessRequest, Reply, Request, Revocation};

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
    pub(super) fn run(self, connection: &ConnectionArguments) -> Step {
        let member = connection.target()?.member();
        answered(block_on(self.revoke(&member, connection.json)))
    }

    async fn revoke(self, member: &AtMember, is_json: bool) -> Result<bool, CommandError> {
        let Self { name, all } = self;
        let request = AccessRequest::Retire { name: name.clone(), all };
        let reply = match member.ask(&Request::Access(request)).await? {
            Reply::Access(AccessReply::Revoked(report)) => {
                let mut json = json!(report);
                (json["reply"], json["text"]) = ("done".into(), format!("revoked {name}").into());
                let text = |_: &_| shown(&Reply::Done { text: described(&name, &report) });
                return print(&json, is_json, text, &mut stdout()).map(|()| true);
            }
            reply if !all && is_unsupported(&reply) => {
                member.ask(&Request::Access(AccessRequest::Revoke { name })).await?
            }
            reply => reply,
        };
        show(&reply, is_json, shown, &mut stdout())
    }
}

fn described(name: &str, report: &Revocation) -> String {
    let behind: Vec<_> = report.members_behind.iter().map(|id| format!("member {id}")).collect();
    let besides =
        |names: &[String]| names.iter().filter(|it| *it != name).cloned().collect::<Vec<_>>();
    let lists = [
        ("also revoked", besides(&report.revoked), ""),
        ("cancelled invitations", besides(&report.cancelled), ""),
        (
            "fleets without an invitation",
            report.closed_fleets.clone(),
            " (no host can join: invite them again, and update their launch templates)",
        ),
        ("still valid", report.remaining.clone(), " (from the same operator or invitation)"),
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
        lines.push(
            "an administrator may have added members or copied the cluster's keys: check `beanpole cluster status`, \
             and run `beanpole cluster rotate`".to_owned(),
        );
    }
    lines.join("\n")
}
