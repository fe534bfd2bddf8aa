//! `beanpole token set`.

use std::io::{IsTerminal, stdin};

use clap::Args;
use serde_json::json;

use super::revoke::{CLOSED_FLEETS_NOTE, FORMER_ADMIN_ADVICE, REMAINING_NOTE};
use crate::commands::announcement::note_missing_put;
use crate::commands::answer::{CommandError, Exchange, print};
use crate::commands::exit::{say, say_now};
use crate::commands::values::{is_yes, read_right};
use beanpole_admin::AtMember;
use beanpole_admin::table::shown;
use beanpole_protocol::admin::{AccessReply, AccessRequest, PermissionsReport, Reply, Request};

const OPEN_NOTE: &str = " (these invitations keep their permissions, and a client that knows one can join again: revoke \
    it to prevent that)";

/// The most plans that `--add` asks for.
const PLANS_MAX: usize = 100;

/// Change the permissions of a host, an operator or a fleet, without a restart
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The name of a token in `token list`, or of a fleet
    #[arg(value_name = "NAME")]
    name: String,

    /// All permissions that it shall have: put, work, look or manage with tube patterns, or admin. An operator with only
    /// `look` is read-only
    #[arg(long, value_name = "PERMISSION=TUBE,..", required_unless_present = "add", value_parser = read_right, num_args = 1..)]
    allow: Vec<String>,

    /// Give it these permissions, and keep those that it has
    #[arg(long, value_name = "PERMISSION=TUBE,..", conflicts_with_all = ["allow", "all"], value_parser = read_right,
          num_args = 1..)]
    add: Vec<String>,

    /// Also change the other hosts that were invited as NAME, and their invitation
    #[arg(long)]
    all: bool,

    /// Show what would change, and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Do not ask at a terminal before removing a permission
    #[arg(long, short)]
    yes: bool,
}

impl Arguments {
    pub(super) async fn run(mut self, exchange: &mut Exchange<'_>) -> Result<bool, CommandError> {
        let member = exchange.member;
        if !self.add.is_empty()
            && let Err(refusal) = self.keep_permissions(member).await?
        {
            return exchange.show(&refusal);
        }
        // It is easy to mistake --allow for an addition.
        if !self.dry_run
            && !self.yes
            && stdin().is_terminal()
            && let Ok(plan) = self.ask(member, true).await?
            && !plan.lost.is_empty()
        {
            say_now(&self.described(&plan, true));
            say("Continue? [y/N] ");
            if !is_yes(&mut stdin().lock()) {
                return exchange.show(&Reply::refused("not confirmed: nothing was changed"));
            }
        }
        match self.ask(member, self.dry_run).await? {
            Ok(report) => {
                note_missing_put(&self.allow);
                let mut json = json!(report);
                json["dry_run"] = self.dry_run.into();
                let text =
                    |_: &_| shown(&Reply::Done { text: self.described(&report, self.dry_run) });
                print(&json, exchange.is_json, text, exchange.out).map(|()| true)
            }
            Err(refusal) => exchange.show(&refusal),
        }
    }

    /// Completes `--add` to all permissions. A plan names only the first that would be lost, so that takes several.
    async fn keep_permissions(
        &mut self,
        member: &AtMember,
    ) -> Result<Result<(), Reply>, CommandError> {
        self.allow = std::mem::take(&mut self.add);
        for _ in 0..PLANS_MAX {
            match self.ask(member, true).await? {
                Ok(plan) if plan.lost.is_empty() => return Ok(Ok(())),
                Ok(plan) => self.allow.extend(plan.lost),
                Err(refusal) => return Ok(Err(refusal)),
            }
        }
        Ok(Err(Reply::refused(
            "it has too many permissions for --add: name all of them with --allow",
        )))
    }

    async fn ask(
        &self,
        member: &AtMember,
        is_dry_run: bool,
    ) -> Result<Result<PermissionsReport, Reply>, CommandError> {
        let (name, allow, all) = (self.name.clone(), self.allow.clone(), self.all);
        let request = AccessRequest::SetPermissions { name, allow, all, is_dry_run };
        Ok(match member.ask(&Request::Access(request)).await? {
            Reply::Access(AccessReply::PermissionsSet(report)) => Ok(report),
            reply => Err(reply),
        })
    }

    fn described(&self, report: &PermissionsReport, is_plan: bool) -> String {
        let (name, allow) = (&self.name, &report.allow);
        let mut lines = vec![match (report.changed_count, is_plan) {
            (0, _) => format!("{name} already has the permissions {allow}"),
            (_, true) => format!("{name} would have the permissions {allow}"),
            (_, false) => format!("{name} now has the permissions {allow}"),
        }];
        if report.changed.iter().any(|it| it != name) {
            lines.push(format!(
                "tokens and invitations: {}",
                listed(&report.changed, report.changed_count, ", ")
            ));
        }
        let lists = [
            ("added", &report.gained, ""),
            ("removed", &report.lost, ""),
            ("cancelled invitations", &report.cancelled, ""),
            ("fleets without an invitation", &report.closed_fleets, CLOSED_FLEETS_NOTE),
            ("still valid", &report.remaining, REMAINING_NOTE),
            ("still open", &report.open, OPEN_NOTE),
        ];
        lines.extend(
            lists
                .iter()
                .filter(|(_, it, _)| !it.is_empty())
                .map(|(title, it, note)| format!("{title}: {}{note}", it.join(" "))),
        );
        if report.lost.iter().any(|it| it.contains('=')) {
            let closes = if is_plan { "would close" } else { "closes" };
            lines.push(format!(
"This {closes} its direct client connections. Behind an agent, it {closes} those that watch a tube without the permission `work`."));
            if report.closed_count > 0 {
                let workers = listed(&report.closed, report.closed_count, "\n  ");
                lines.push(format!(
                    "These workers are affected, and their jobs become ready again:\n  {workers}"
                ));
            }
        }
        if report.gained.iter().any(|it| it.starts_with("work=")) {
            lines.push("Workers that were refused a tube, including `default`, get its jobs only after they have reconnected.".to_owned());
        }
        if report.others_count > 0 {
            lines.push(format!("Other hosts that were invited as {name} keep their permissions: pass --all to change them too."));
        }
        lines.extend(report.was_admin.then(|| FORMER_ADMIN_ADVICE.to_owned()));
        lines.join("\n")
    }
}

/// The `first` of `count` items.
fn listed(first: &[String], count: u64, separator: &str) -> String {
    match count.saturating_sub(first.len() as u64) {
        0 => first.join(separator),
        more => format!("{}{separator}and {more} more", first.join(separator)),
    }
}
