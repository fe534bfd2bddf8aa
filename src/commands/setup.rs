//! The arguments of the commands that set up a secure cluster.

use std::path::PathBuf;

use clap::{Args, Parser};

use crate::access::token::{read_name, read_right};
use beanpole_config::{PORT_DEFAULT, certificate_seconds, path_parser};
use beanpole_protocol::parse_seconds;

const TOKEN_HELP: &str = "The join token from `beanpole cluster invite`, a file that contains it, or - for standard input";

#[derive(Debug, Args)]
pub(crate) struct MemberArguments {
    /// The DNS name or IP address by which other hosts reach this one
    #[arg(long, value_name = "HOST")]
    pub address: String,

    /// The base port: TLS clients use the next one, metrics the 80th after it, and members the 90th
    #[arg(long, value_name = "PORT", default_value_t = PORT_DEFAULT)]
    pub port: u16,

    /// Run the server in this process, even if the systemd unit is installed
    #[arg(long)]
    pub foreground: bool,
}

#[derive(Debug, Args)]
pub(crate) struct CreateArguments {
    #[command(flatten)]
    pub member: MemberArguments,

    /// The lifetime of certificates, which renew themselves after half of it
    #[arg(long, value_name = "TIME", default_value = "90d", value_parser = certificate_seconds)]
    pub certificate_life: u32,
}

#[derive(Debug, Parser)]
#[command(
    name = "beanpole join",
    bin_name = "beanpole join",
    about = "Make this host a member of a cluster, and start its server"
)]
pub(crate) struct JoinArguments {
    #[arg(value_name = "TOKEN", help = TOKEN_HELP)]
    pub token: String,

    #[command(flatten)]
    pub member: MemberArguments,

    /// Take the place of this member, which is removed
    #[arg(long, value_name = "ID")]
    pub replace: Option<u64>,

    /// The configuration file to write (default: that of the package, or config.toml in the data directory)
    #[arg(long, value_name = "FILE", value_parser = path_parser(), conflicts_with = "data_dir")]
    pub config: Option<PathBuf>,

    /// The data directory (default: that of the package, or ~/.local/state/beanpole/member)
    #[arg(long, short = 'b', value_name = "DIR", value_parser = path_parser())]
    pub data_dir: Option<PathBuf>,

    /// Print the result as one line of JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct InviteArguments {
    /// Invite an agent instead of a member. Its token gets this name, and NAME-2 and so on for further uses
    #[arg(long, value_name = "NAME", value_parser = read_name, requires = "allow", conflicts_with = "admin")]
    pub agent: Option<String>,

    /// A permission of the agent (put, work, look or manage) and its tube patterns
    #[arg(long, value_name = "PERMISSION=TUBE,..", value_parser = read_right, requires = "agent", num_args = 1..)]
    pub allow: Vec<String>,

    /// Invite an operator with all permissions, who uses the token with `beanpole login`
    #[arg(long, value_name = "NAME", value_parser = read_name)]
    pub admin: Option<String>,

    /// How long the join token is valid, at most 30d
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_seconds)]
    pub expires: u32,

    /// How many hosts may use it, at most 100
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub uses: u32,
}

#[derive(Debug, Parser)]
#[command(
    name = "beanpole login",
    bin_name = "beanpole login",
    about = "Save an operator's credentials, so that commands work from this host"
)]
pub(crate) struct LoginArguments {
    #[arg(value_name = "TOKEN", help = TOKEN_HELP)]
    pub token: String,

    /// The name of the profile, or a directory
    #[arg(long, value_name = "NAME", default_value = super::connection::DEFAULT_PROFILE)]
    pub profile: PathBuf,

    /// Print the result as one line of JSON
    #[arg(long)]
    pub json: bool,
}

// The flags of `beanpole agent` that are not fields of `AgentArguments`, which 0.2.0 exports.
#[derive(Debug, Default, Args)]
pub(crate) struct AgentEnrolment {
    #[arg(long, value_name = "TOKEN", help = TOKEN_HELP, conflicts_with_all = MANUAL)]
    pub join: Option<String>,

    /// Where --join saves the credentials and the members, for later starts without it (default: that of the package,
    /// or ~/.local/state/beanpole/agent)
    #[arg(long, value_name = "DIR", value_parser = path_parser(), conflicts_with_all = MANUAL)]
    pub state_dir: Option<PathBuf>,

    /// With --join, run the agent in this process, even if the systemd unit is installed
    #[arg(long, requires = "join")]
    pub foreground: bool,
}

/// The flags of an agent's manual set-up.
const MANUAL: [&str; 3] = ["members", "tls_authority", "token_file"];
