//! The command line, and the commands.
//!
//! If the first argument is the name of a [`Command`], the others belong to that command. Otherwise all are flags of
//! the server (`server`), which are read as beanstalkd reads them.
//!
//! Each command has a file with its `Arguments`, their `run`, and the exit statuses of its errors. The doc comments
//! of `Arguments` are its help, and `help` has its examples. A command with many subcommands has a directory of such files.

mod agent;
mod announcement;
mod answer;
mod backup;
mod bench;
mod cluster;
mod conflicts;
mod connection;
mod console;
mod declared;
mod default_target;
mod demo;
mod error;
mod exit;
mod following;
mod health;
mod help;
mod hints;
mod image;
mod import;
mod interrupt;
mod join;
mod login;
mod member;
mod monitor;
mod mover;
mod new_cluster;
mod new_member;
mod order;
mod pages;
mod pasting;
mod point;
mod preflight;
#[cfg(test)]
mod printed_tests;
mod recover;
mod replaced_profile;
mod reread;
mod restore;
mod server;
#[cfg(test)]
mod tests;
mod token;
mod top;
mod tube;
mod values;
mod without_root;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{ArgMatches, CommandFactory, FromArgMatches, Subcommand};

use self::exit::{Step, failed, finish_output, print, usage};
use beanpole_planted::{self as planted, Bug};
use beanpole_setup::hide_secret_arguments;
use beanpole_system::stderr;

/// All commands. A hidden one gets neither a manual page nor completions.
#[derive(Debug, Subcommand)]
enum Command {
    Join(join::Arguments),
    Member(member::Arguments),
    Login(login::Arguments),
    Point(point::Arguments),
    Agent(agent::Arguments),
    Cluster(cluster::Arguments),
    Tube(tube::Arguments),
    Token(token::Arguments),
    Top(top::Arguments),
    Console(console::Arguments),
    Monitor(monitor::Arguments),
    Backup(backup::Arguments),
    Restore(restore::Arguments),
    Recover(recover::Arguments),
    Import(import::Arguments),
    Move(mover::Arguments),
    Health(health::Arguments),
    Bench(bench::Arguments),
    Demo(demo::Arguments),
    #[command(hide = true)]
    Pages(pages::Arguments),
    #[command(hide = true)]
    Adopt(image::adopt::Arguments),
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    crate::signals::keep_exit_statuses();
    let ended = invoke().and_then(|()| finish_output());
    stderr::finish();
    ended.err().unwrap_or(ExitCode::SUCCESS)
}

/// The server's flags and the commands in one definition, for the manual pages and the completions.
fn documented() -> clap::Command {
    let tree = Command::tree();
    let commands = tree.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
    server::Arguments::command().subcommands(commands)
}

fn invoke() -> Step {
    let bug = planted::choose(std::env::var_os(planted::VARIABLE).as_deref()).map_err(usage)?;
    let words = image::without_program(std::env::args_os().skip(1).collect())?;
    let words = order::in_order(words, &Command::tree());
    // The body of a job must stay as it is, whatever it looks like.
    if words.first().is_none_or(|command| command != "tube") {
        hide_secret_arguments().map_err(|error| {
            failed(format!(
                "cannot take the secret out of the process list: {error}. Pass a file that contains it, or - for \
                 standard input"
            ))
        })?;
    }
    let help = match Command::read(&words) {
        Some(Ok((command, typed))) => {
            pasting::define_commands(Command::tree);
            pasting::remember_connection(&typed);
            return command.run(bug);
        }
        Some(Err(error)) if error.use_stderr() => {
            return Err(usage(error::of_command(&hints::with_hint(error, &words))));
        }
        Some(Err(help)) => help.to_string(),
        None if words == ["help"] => server::Arguments::usage(),
        None => return server::run(words, bug),
    };
    print(&help);
    Ok(())
}

impl Command {
    fn tree() -> clap::Command {
        help::with_examples(Self::augment_subcommands(clap::Command::new("beanpole")), "")
    }

    /// Parses the arguments of the process, without its name. `None` if they do not begin with a command.
    fn read(words: &[OsString]) -> Option<Result<(Self, ArgMatches), clap::Error>> {
        words.first()?.to_str().is_some_and(Self::has_subcommand).then(|| {
            let line = ["beanpole".into()].into_iter().chain(words.iter().cloned());
            let mut tree = Self::tree();
            let matches = tree.try_get_matches_from_mut(line)?;
            conflicts::check(&mut tree, &matches)?;
            Ok((Self::from_arg_matches(&matches)?, matches))
        })
    }

    fn run(self, bug: Option<Bug>) -> Step {
        match self {
            Self::Join(it) => it.run(bug),
            Self::Member(it) => it.run(),
            Self::Login(it) => it.run(),
            Self::Point(it) => it.run(),
            Self::Agent(it) => it.run(),
            Self::Cluster(it) => it.run(bug),
            Self::Tube(it) => it.run(),
            Self::Token(it) => it.run(),
            Self::Top(it) => it.run(),
            Self::Console(it) => it.run(),
            Self::Monitor(it) => it.run(),
            Self::Backup(it) => it.run(),
            Self::Restore(it) => it.run(bug),
            Self::Recover(it) => it.run(),
            Self::Import(it) => it.run(),
            Self::Move(it) => it.run(),
            Self::Health(it) => it.run(),
            Self::Bench(it) => it.run(),
            Self::Demo(it) => it.run(),
            Self::Pages(it) => it.run(documented()),
            Self::Adopt(it) => it.run(),
        }
    }
}
