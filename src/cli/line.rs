//! The whole command line of the program.
//!
//! [`Invocation`] and the argument types in it are exhaustive public types of 0.2.0. Commands and flags that came later
//! are added to their definitions here.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, CommandFactory, FromArgMatches};

use super::cluster::ClusterArguments;
use super::connection::ConnectionArguments;
use super::setup::{
    AgentEnrolment, CreateArguments, InviteArguments, JoinArguments, LoginArguments,
};
use super::{AgentArguments, tube};
use crate::access::token::{NewToken, TokenArguments};
use crate::config::path_parser;

/// A command that is not among those of [`Invocation`](super::Invocation), or has more flags.
#[derive(Debug)]
pub(crate) enum Line {
    Create(CreateArguments, Shared),
    Invite(InviteArguments, Shared),
    Cluster(ClusterArguments, Shared),
    Tube(tube::CommandLine, Shared),
    Token(TokenLine, Shared),
    Join(JoinArguments),
    Login(LoginArguments),
    Agent(AgentArguments, AgentEnrolment),
}

#[derive(Debug)]
pub(crate) enum TokenLine {
    /// `file` is a tokens file, and `is_offline` asks for the line for one.
    New {
        token: NewToken,
        file: Option<PathBuf>,
        is_offline: bool,
    },
    List,
    Revoke {
        name: String,
    },
}

/// The options of all commands that talk to a cluster.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    pub(crate) config: Option<PathBuf>,
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) connection: ConnectionArguments,
    pub(crate) json: bool,
}

/// The definition of a command of [`Line`].
pub(crate) fn definition(name: &str) -> Option<Command> {
    Some(match name {
        "cluster" => with_shared(ClusterArguments::command()).subcommands([
            CreateArguments::augment_args(Command::new("create"))
                .about("Create a cluster with TLS and tokens, start its first member, and print the next command"),
            InviteArguments::augment_args(Command::new("invite"))
                .about("Print the command that makes another host a member, an agent or an operator"),
        ]),
        "tube" => with_shared(tube::CommandLine::definition()),
        "token" => with_shared(TokenArguments::command())
            .mut_subcommand("new", |new| {
                let offline = Arg::new("offline").long("offline").action(ArgAction::SetTrue).conflicts_with("tokens");
                new.arg(offline.help("Do not store it in the cluster, but print its line for a tokens file to stderr"))
            })
            .subcommands([
                Command::new("list").about("List the tokens and invitations that the cluster stores"),
                Command::new("revoke")
                    .about("Revoke a token or an invitation on all members, and close its connections")
                    .arg(Arg::new("name").value_name("NAME").required(true).help("Its name in `token list`")),
            ]),
        "join" => JoinArguments::command(),
        "login" => LoginArguments::command(),
        "agent" => {
            let agent = AgentArguments::command().mut_arg("members", |members| members.required(false));
            AgentEnrolment::augment_args(agent)
        }
        _ => return None,
    })
}

/// Adds those of the [`Shared`] options that a command lacks.
fn with_shared(command: Command) -> Command {
    let path =
        |id, long, name| Arg::new(id).long(long).value_name(name).value_parser(path_parser());
    let local = [
        path("config", "config", "FILE")
            .conflicts_with("data_dir")
            .help("The member's configuration file"),
        path("data_dir", "data-dir", "DIR")
            .short('b')
            .help("The member's data directory (default: BEANPOLE_DATA_DIR)"),
        Arg::new("json")
            .long("json")
            .action(ArgAction::SetTrue)
            .help("Print the result as one line of JSON"),
    ];
    let is_new = |new: &Arg| command.get_arguments().all(|it| it.get_id() != new.get_id());
    let missing: Vec<Arg> = local.into_iter().filter(is_new).map(|it| it.global(true)).collect();
    ConnectionArguments::augment_args(command.args(missing))
}

impl Line {
    /// Parses the arguments of the process, without its name. `None` if they are for another command.
    pub(crate) fn read(words: &[OsString]) -> Option<Result<Self, clap::Error>> {
        let name = words.first()?.to_str()?;
        Some(definition(name)?.try_get_matches_from(words).and_then(|it| Self::of(name, &it)))
    }

    fn of(name: &str, matches: &ArgMatches) -> Result<Self, clap::Error> {
        let shared = || {
            let path = |name| matches.get_one::<PathBuf>(name).cloned();
            ConnectionArguments::from_arg_matches(matches).map(|connection| Shared {
                config: path("config"),
                data_dir: path("data_dir"),
                connection,
                json: matches.get_flag("json"),
            })
        };
        Ok(match (name, matches.subcommand()) {
            ("cluster", Some(("create", own))) => Self::Create(parsed(own)?, shared()?),
            ("cluster", Some(("invite", own))) => Self::Invite(parsed(own)?, shared()?),
            ("cluster", _) => Self::Cluster(parsed(matches)?, shared()?),
            ("tube", _) => Self::Tube(tube::CommandLine::from_matches(matches)?, shared()?),
            ("token", Some(("new", own))) => {
                let (file, is_offline) = (own.get_one("tokens").cloned(), own.get_flag("offline"));
                Self::Token(TokenLine::New { token: parsed(own)?, file, is_offline }, shared()?)
            }
            ("token", Some(("revoke", own))) => Self::Token(
                TokenLine::Revoke { name: own.get_one("name").cloned().unwrap_or_default() },
                shared()?,
            ),
            ("token", _) => Self::Token(TokenLine::List, shared()?),
            ("join", _) => Self::Join(parsed(matches)?),
            ("login", _) => Self::Login(parsed(matches)?),
            _ => Self::Agent(parsed(matches)?, parsed(matches)?),
        })
    }
}

fn parsed<T: FromArgMatches>(matches: &ArgMatches) -> Result<T, clap::Error> {
    T::from_arg_matches(matches)
}
