//! `beanpole cluster invite`.

use clap::Args;
use serde_json::json;

use crate::commands::connection::{ConnectionArguments, Target, block_on};
use crate::commands::exit::{Step, print, say_now, setup_failed};
use crate::commands::values::{read_name, read_right};
use beanpole_config::shell_word;
use beanpole_protocol::admin::Reply;
use beanpole_protocol::{format_seconds, parse_seconds};
use beanpole_setup::{JoinToken, NewInvitation, Role, SetupError};

const ADMIN_PERMISSIONS: [&str; 5] = ["admin", "put=*", "work=*", "look=*", "manage=*"];

/// Print the command that makes another host a member, an agent, an operator or a monitor
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Invite an agent instead of a member. Its token gets this name, and NAME-2 and so on for further uses
    #[arg(long, value_name = "NAME", value_parser = read_name, requires = "allow", conflicts_with = "admin")]
    agent: Option<String>,

    /// A permission of the agent (put, work, look or manage) and its tube patterns
    #[arg(long, value_name = "PERMISSION=TUBE,..", value_parser = read_right, requires = "agent", num_args = 1..)]
    allow: Vec<String>,

    /// Invite an operator with all permissions, who uses the token with `beanpole login`
    #[arg(long, value_name = "NAME", value_parser = read_name)]
    admin: Option<String>,

    /// Invite a Prometheus host, which can read only metrics and member addresses
    #[arg(long, value_name = "NAME", value_parser = read_name, conflicts_with_all = ["agent", "admin", "allow"])]
    monitor: Option<String>,

    /// How long the join token is valid, at most 30d
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_seconds)]
    expires: u32,

    /// How many hosts may use it, at most 100
    #[arg(long, value_name = "N", default_value_t = 1)]
    uses: u32,
}

impl Arguments {
    pub(super) fn run(self, connection: &ConnectionArguments) -> Step {
        if let Some(name) = self.monitor {
            let (target, terms) = (connection.target()?, (self.expires, self.uses));
            return invite_monitor(name, terms, &target, connection.json).map_err(setup_failed);
        }
        self.invite(&connection.target()?, connection.json).map_err(setup_failed)
    }

    fn invite(self, target: &Target, is_json: bool) -> Result<(), SetupError> {
        let Self { agent, allow, admin, expires, uses, .. } = self;
        if allow.iter().any(|permission| permission.eq_ignore_ascii_case("admin")) {
            return Err(SetupError::Invalid(
                "an agent cannot have the permission admin: use --admin NAME".to_owned(),
            ));
        }
        let (role, client) = match (agent, admin) {
            (Some(name), _) => (Role::Agent, Some((name, allow))),
            (None, Some(name)) => {
                (Role::Admin, Some((name, ADMIN_PERMISSIONS.map(str::to_owned).to_vec())))
            }
            (None, None) => (Role::Member, None),
        };
        let invitation = NewInvitation::new(role, client, expires, uses);
        let token = invitation.token(block_on(target.member().ask(&invitation.request()))?)?;
        announce(&token, role, (expires, uses), is_json);
        Ok(())
    }
}

fn invite_monitor(
    name: String,
    (seconds, uses): (u32, u32),
    target: &Target,
    is_json: bool,
) -> Result<(), SetupError> {
    let client = Some((name, vec!["metrics".to_owned()]));
    let invitation = NewInvitation::new(Role::Agent, client, seconds, uses).for_monitor();
    let reply = match block_on(target.member().ask(&invitation.request()))? {
        // The words of 0.3.0, which has no such permission.
        Reply::Refused { reason, .. } if reason.contains("invalid permission `metrics`") => {
            Reply::refused("a monitor needs members of version 0.4.0 or later: upgrade all of them")
        }
        reply => reply,
    };
    announce(&invitation.token(reply)?, Role::Agent, (seconds, uses), is_json);
    Ok(())
}

/// Prints the command for the invited hosts. Only that goes to stdout, so that it can be saved as a token file.
pub(super) fn announce(token: &JoinToken, role: Role, (seconds, uses): (u32, u32), is_json: bool) {
    let address = if role == Role::Member { " --address HOST" } else { "" };
    let command = format!("{} {}{address}", token.command(), shell_word(token.reveal().as_ref()));
    if is_json {
        let (name, token) = (token.name(), token.reveal());
        let json = json!({"name": name, "token": token, "command": command, "seconds": seconds, "uses": uses});
        return print(&format!("{json}\n"));
    }
    let hosts =
        if uses == 1 { "the new host".to_owned() } else { format!("up to {uses} new hosts") };
    let own = if role == Role::Member { ", with its own name or IP address as HOST" } else { "" };
    say_now(&format!(
        "Run this on {hosts} within {}{own}. Keep the token secret.",
        format_seconds(seconds)
    ));
    print(&format!("{command}\n"));
}
