//! The whole command line of the program.
//!
//! [`Invocation`] and the argument types in it are exhaustive public types of 0.2.0. Commands and flags that came later
//! are added to their definitions here.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, CommandFactory, FromArgMatches};

use super::cluster::ClusterArguments;
use super::connection::{ConnectionArguments, ConnectionError, Target, tls_address};
use super::health::HealthArguments;
use super::setup::{
    AgentEnrolment, CreateArguments, InviteArguments, JoinArguments, LoginArguments,
};
use super::{
    AgentArguments, BackupArguments, ImportArguments, MoveArguments, RestoreArguments,
    SalvageArguments, TopArguments, tube,
};
use crate::access::token::{NewToken, TokenArguments};
use beanpole_config::{path_parser, read_dialled};
use beanpole_protocol::TubeName;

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
    /// The number is the process with which the agent exits.
    Agent(AgentArguments, AgentEnrolment, Option<i32>),
    Tool(Tool, Shared),
}

/// A command without a family of subcommands.
#[derive(Debug)]
pub(crate) enum Tool {
    Top {
        arguments: TopArguments,
        has_address: bool,
    },
    /// A side that is `None` is the cluster of the connection options.
    Move {
        from: Option<String>,
        to: Option<String>,
        tubes: Vec<TubeName>,
        is_dry_run: bool,
    },
    /// `has_to` is also true for `--to` without an address.
    Import {
        arguments: ImportArguments,
        has_to: bool,
    },
    Health(HealthArguments),
    Backup(BackupArguments),
    Restore(RestoreArguments),
    Recover {
        arguments: SalvageArguments,
        until: Option<u64>,
    },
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

impl Shared {
    /// The cluster that the options, the variables or the defaults name.
    pub(crate) fn target(&self) -> Result<Option<Target>, ConnectionError> {
        self.connection.target(self.config.clone(), self.data_dir.clone())
    }
}

/// The commands of [`Line`].
pub(crate) const COMMANDS: [&str; 13] = [
    "join", "login", "agent", "cluster", "tube", "token", "top", "backup", "restore", "recover",
    "import", "move", "health",
];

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
                let help = "Do not store it in the cluster, but print its line for a tokens file to stderr";
                new.arg(flag("offline", "offline", help).conflicts_with("tokens"))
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
            let parent = Arg::new("parent").long("end-with-parent").value_parser(clap::value_parser!(i32));
            AgentEnrolment::augment_args(agent).arg(parent.hide(true))
        }
        "top" => with_shared(TopArguments::command()).mut_arg("json", |json| json.requires("once")),
        "move" => with_shared(MoveArguments::command())
            .mut_arg("from", |from| from.required(false).required_unless_present("to"))
            .mut_arg("to", |to| to.required(false))
            .args([flag("dry_run", "dry-run", "Only count the jobs that would be moved"), needless_yes()]),
        "import" => import_definition(),
        "health" => with_shared(HealthArguments::command()),
        "backup" => with_shared(BackupArguments::command()),
        "restore" => RestoreArguments::command().arg(json_flag()),
        "recover" => {
            let until = Arg::new("until").long("until").value_name("INDEX").value_parser(clap::value_parser!(u64));
            let help = "Stop the replay before this log entry. From there on, keep only puts and pauses";
            SalvageArguments::command().args([until.help(help), json_flag()])
        }
        _ => return None,
    })
}

/// The connection options belong to `--to`, because `--data-dir` is the directory to create.
fn import_definition() -> Command {
    let read = |typed: &str| {
        read_dialled(tls_address(typed).unwrap_or(typed)).map(|_| typed.trim().to_owned())
    };
    let import = with_shared(ImportArguments::command())
        .mut_arg("to", |to| to.num_args(0..=1).value_parser(read))
        .arg(needless_yes());
    let of_to = |option: Arg| option.requires("to").conflicts_with("data_dir");
    let ids = ["config", "server", "profile", "token_file", "tls_ca"];
    ids.into_iter().fold(import, |import, id| import.mut_arg(id, of_to))
}

fn flag(id: &'static str, long: &'static str, help: &'static str) -> Arg {
    Arg::new(id).long(long).action(ArgAction::SetTrue).help(help)
}

fn json_flag() -> Arg {
    flag("json", "json", "Print the result as one line of JSON")
}

/// Scripts can pass `-y` to every command that changes jobs, also to those that have never had a prompt.
fn needless_yes() -> Arg {
    flag("yes", "yes", "Accepted for scripts; this command never asks for confirmation").short('y')
}

/// Rewrites `help COMMAND` as `COMMAND --help`, and moves [`Shared`] options from before a command to its end. The flags
/// of a server stay as they are.
pub(crate) fn in_order(mut words: Vec<OsString>) -> Vec<OsString> {
    let shared = with_shared(Command::new("beanpole"));
    let mut start = 0;
    while let Some(word) = words.get(start).and_then(|word| word.to_str()) {
        let (name, is_joined) = match word.split_once('=') {
            _ if word.starts_with("-b") => ("--data-dir", word != "-b"),
            Some((name, _)) => (name, true),
            None => (word, false),
        };
        let is_named =
            |it: &&Arg| it.get_long().is_some_and(|long| name.strip_prefix("--") == Some(long));
        let Some(option) = shared.get_arguments().find(is_named) else { break };
        start += if is_joined || option.get_id() == "json" { 1 } else { 2 };
    }
    match words.get(start).and_then(|word| word.to_str()) {
        Some("help") if words.len() > start + 1 => {
            words.drain(start + 1..).chain(["--help".into()]).collect()
        }
        Some("help") => words.split_off(start),
        Some(name) if COMMANDS.contains(&name) => {
            let end = words.iter().skip(start).position(|word| word == "--");
            let end = end.map_or(words.len(), |end| start + end);
            words[..end].rotate_left(start);
            words
        }
        _ => words,
    }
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
        json_flag(),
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
            ("agent", _) => {
                Self::Agent(parsed(matches)?, parsed(matches)?, matches.get_one("parent").copied())
            }
            ("restore" | "recover", _) => {
                let shared = Shared { json: matches.get_flag("json"), ..Shared::default() };
                Self::Tool(Tool::of(name, matches)?, shared)
            }
            _ => Self::Tool(Tool::of(name, matches)?, shared()?),
        })
    }
}

impl Tool {
    fn of(name: &str, matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_typed = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        Ok(match name {
            "top" => Self::Top { arguments: parsed(matches)?, has_address: is_typed("address") },
            "move" => Self::Move {
                from: matches.get_one("from").cloned(),
                to: matches.get_one("to").cloned(),
                tubes: matches.get_many("tube").into_iter().flatten().cloned().collect(),
                is_dry_run: matches.get_flag("dry_run"),
            },
            "import" => Self::Import { arguments: parsed(matches)?, has_to: is_typed("to") },
            "health" => Self::Health(parsed(matches)?),
            "backup" => Self::Backup(parsed(matches)?),
            "restore" => Self::Restore(parsed(matches)?),
            _ => Self::Recover {
                arguments: parsed(matches)?,
                until: matches.get_one("until").copied(),
            },
        })
    }
}

fn parsed<T: FromArgMatches>(matches: &ArgMatches) -> Result<T, clap::Error> {
    T::from_arg_matches(matches)
}
