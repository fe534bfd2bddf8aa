//! `beanpole cluster invite`.

use clap::Args;
use clap::builder::ArgPredicate;
use serde_json::json;

use crate::commands::announcement::{announce, note_missing_put};
use crate::commands::connection::{ConnectionArguments, Target, block_on};
use crate::commands::exit::{Step, say_now, setup_failed, usage};
use crate::commands::values::{read_name, read_right};
use beanpole_config::shell_word;
use beanpole_protocol::admin::{AccessReply, AccessRequest, Reply, Request};
use beanpole_protocol::parse_seconds;
use beanpole_setup::{NewInvitation, Role, SetupError};

const ADMIN_PERMISSIONS: [&str; 5] = ["admin", "put=*", "work=*", "look=*", "manage=*"];

/// The permission of a read-only operator.
const INSPECT: &str = "inspect";

/// The permission of a backup host.
const BACKUP: &str = "backup";

/// After how many seconds without a use the token of a fleet's host expires, unless `--idle` is given.
const IDLE_SECONDS_DEFAULT: u32 = 24 * 3600;

/// Print the command that makes another host a member, an agent, an operator, a monitor or a backup host
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Invite an agent instead of a member. Its token gets this name, and NAME-2 and so on for further uses
    #[arg(long, value_name = "NAME", value_parser = read_name, requires = "allow", conflicts_with = "admin")]
    agent: Option<String>,

    /// A permission of the agent (put, work, look or manage) and its tube patterns. With --admin, `look` makes the
    /// operator read-only, and limits what they see
    #[arg(long, value_name = "PERMISSION=TUBE,..", value_parser = read_right, num_args = 1..)]
    allow: Vec<String>,

    /// Invite an operator with all permissions, who uses the token with `beanpole login`
    #[arg(long, value_name = "NAME", value_parser = read_name)]
    admin: Option<String>,

    /// Invite a Prometheus host, which can read only metrics and member addresses
    #[arg(long, value_name = "NAME", value_parser = read_name, conflicts_with_all = ["agent", "admin", "allow"])]
    monitor: Option<String>,

    /// Invite a host that can take backups, but can neither read the recovery key nor change anything
    #[arg(long, value_name = "NAME", value_parser = read_name, conflicts_with_all = ["agent", "admin", "monitor", "allow"])]
    backup: Option<String>,

    /// With --admin: the operator can see tubes, jobs and the cluster's status, but change nothing
    #[arg(long)]
    read_only: bool,

    /// With --agent: any number of hosts may join, as NAME-1 and so on. Repeating the command renews the same join token
    #[arg(long, conflicts_with = "uses")]
    fleet: bool,

    /// With --fleet: a host's token expires when it has not been used for this long (default: 1d)
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    idle: Option<u32>,

    /// How long the join token is valid, at most 30d, which is the default for a fleet
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_seconds,
          default_value_if("fleet", ArgPredicate::Equals("true".into()), "30d"))]
    expires: u32,

    /// How many hosts may use it, at most 100
    #[arg(long, value_name = "N", default_value_t = 1)]
    uses: u32,
}

impl Arguments {
    pub(super) fn run(self, connection: &ConnectionArguments) -> Step {
        self.check().map_err(usage)?;
        self.invite(&connection.target()?, connection.json).map_err(setup_failed)
    }

    fn invite(self, target: &Target, is_json: bool) -> Result<(), SetupError> {
        let (role, client) = self.invited();
        let Self { fleet, idle, expires, uses, .. } = self;
        let mut invitation = NewInvitation::new(role, client.clone(), expires, uses);
        if fleet {
            invitation = invitation.for_fleet(idle.unwrap_or(IDLE_SECONDS_DEFAULT));
        }
        let token = invitation.token(block_on(target.member().ask(&invitation.request()))?)?;
        client.iter().for_each(|(_, allow)| note_missing_put(allow));
        if let Some((name, allow)) = client.filter(|_| role != Role::Monitor && (fleet || uses > 1))
        {
            warn_of_earlier_hosts(target, &name, allow);
        }
        announce(&token, (expires, (!fleet).then_some(uses)), is_json.then(|| json!({})));
        Ok(())
    }

    /// The role, and for a client, its name and permissions.
    fn invited(&self) -> (Role, Option<(String, Vec<String>)>) {
        let owned = |words: &[&str]| Vec::from_iter(words.iter().map(ToString::to_string));
        let of_admin = match self.allow.is_empty() {
            false => [self.allow.clone(), owned(&[INSPECT])].concat(),
            true if self.read_only => owned(&["look=*", INSPECT]),
            true => owned(&ADMIN_PERMISSIONS),
        };
        let (role, name, allow) = match self {
            Self { agent: Some(name), .. } => (Role::Agent, name, self.allow.clone()),
            Self { admin: Some(name), .. } => (Role::Admin, name, of_admin),
            Self { backup: Some(name), .. } => (Role::Admin, name, owned(&[BACKUP])),
            Self { monitor: Some(name), .. } => (Role::Monitor, name, owned(&["metrics"])),
            _ => return (Role::Member, None),
        };
        (role, Some((name.clone(), allow)))
    }

    /// Refuses each option that would have no effect. clap drops a `requires` if the required flag has a conflict.
    fn check(&self) -> Result<(), &'static str> {
        let (is_agent, is_admin) = (self.agent.is_some(), self.admin.is_some());
        let is_look = |it: &String| it.to_ascii_lowercase().starts_with("look=");
        let is_for_operators = |it: &String| {
            ["admin", INSPECT, BACKUP].iter().any(|word| it.eq_ignore_ascii_case(word))
        };
        let faults = [
            (
                is_agent && self.allow.iter().any(is_for_operators),
                "an agent cannot have the permission admin or inspect, nor backup: use --admin NAME or --backup NAME",
            ),
            (
                is_admin && !self.allow.iter().all(is_look),
                "an operator has all permissions, or is read-only: with --admin, --allow takes only look=TUBE,..",
            ),
            (
                !is_agent && !is_admin && !self.allow.is_empty(),
                "--allow needs --agent NAME or --admin NAME",
            ),
            (self.read_only && !is_admin, "--read-only needs --admin NAME"),
            (self.fleet && !is_agent, "--fleet needs --agent NAME"),
            (self.idle.is_some() && !self.fleet, "--idle needs --fleet"),
        ];
        faults.into_iter().find(|(is_so, _)| *is_so).map_or(Ok(()), |(_, why)| Err(why))
    }
}

/// Says so if hosts that have joined as `name` have other permissions than this invitation.
fn warn_of_earlier_hosts(target: &Target, name: &str, allow: Vec<String>) {
    let words = Vec::from_iter(allow.iter().map(|it| shell_word(it.as_ref()))).join(" ");
    let request =
        AccessRequest::SetPermissions { name: name.to_owned(), allow, all: true, is_dry_run: true };
    if let Ok(Reply::Access(AccessReply::PermissionsSet(plan))) =
        block_on(target.member().ask(&Request::Access(request)))
        && !(plan.gained.is_empty() && plan.lost.is_empty())
    {
        say_now(&format!(
            "warning: the hosts that have already joined as {name} keep their old permissions. To change them too, run \
             `beanpole token set {} --all --allow {words}`",
            shell_word(name.as_ref())
        ));
    }
}
