//! The command line of 0.2.0.

mod agent;
mod backup;
pub mod cluster;
mod demo;
pub mod health;
mod import;
mod mover;
pub mod pages;
mod top;
pub mod tube;

use std::ffi::OsString;

use clap::Parser;

use super::access::token::TokenArguments;
pub use crate::commands::error::UsageError;
pub use crate::commands::exit::EXIT_USAGE;
pub use crate::commands::server::Arguments;

pub use agent::AgentArguments;
pub use backup::{BackupArguments, BackupCommand, RestoreArguments, SalvageArguments};
use cluster::{ClusterArguments, ClusterCommand};
pub use demo::DemoArguments;
use health::HealthArguments;
pub use import::ImportArguments;
pub use mover::MoveArguments;
use pages::PagesArguments;
pub use top::TopArguments;
use tube::TubeArguments;

/// What the process has to do.
#[derive(Debug)]
pub enum Invocation {
    /// Run the server.
    Serve(Box<Arguments>),
    /// Ask a running member.
    Cluster(ClusterArguments),
    /// Look at tubes and jobs, or change them.
    Tube(TubeArguments),
    /// Start three members on this machine.
    Demo(DemoArguments),
    /// Run an agent.
    Agent(AgentArguments),
    /// Copy the jobs of a running member, or check such a copy.
    Backup(BackupArguments),
    /// Make a data directory from a backup.
    Restore(RestoreArguments),
    /// Make a data directory from a damaged one.
    Recover(SalvageArguments),
    /// Watch a server.
    Top(TopArguments),
    /// Import the jobs of beanstalkd.
    Import(ImportArguments),
    /// Move jobs to another server.
    Move(MoveArguments),
    /// Ask a running server whether it is well.
    Health(HealthArguments),
    /// Make a token for a client.
    Token(TokenArguments),
    /// Write manual pages and completions.
    Pages(PagesArguments),
    /// Print this help.
    Help(String),
}

impl Invocation {
    /// Reads the command line; the first item is the name of the program.
    ///
    /// # Errors
    ///
    /// [`UsageError`], for exit status [`EXIT_USAGE`].
    pub fn read(arguments: impl Iterator<Item = OsString>) -> Result<Self, UsageError> {
        let arguments: Vec<_> = arguments.collect();
        match arguments.get(1).and_then(|first| first.to_str()) {
            Some("cluster") => command(&arguments[1..], Self::Cluster),
            Some("tube") => command(&arguments[1..], Self::Tube),
            Some("demo") => command(&arguments[1..], Self::Demo),
            Some("agent") => command(&arguments[1..], Self::Agent).and_then(not_its_own_member),
            Some("backup") => command(&arguments[1..], Self::Backup),
            Some("restore") => command(&arguments[1..], Self::Restore),
            Some("recover") => command(&arguments[1..], Self::Recover),
            Some("top") => command(&arguments[1..], Self::Top),
            Some("import") => command(&arguments[1..], Self::Import),
            Some("move") => command(&arguments[1..], Self::Move),
            Some("health") => command(&arguments[1..], Self::Health),
            Some("token") => command(&arguments[1..], Self::Token),
            Some("pages") => command(&arguments[1..], Self::Pages),
            _ => Arguments::read(arguments.into_iter()).map(|read| Self::Serve(Box::new(read))),
        }
    }

    /// Whether the command writes jobs to new files.
    pub fn copies_jobs(&self) -> bool {
        match self {
            Self::Backup(_) | Self::Restore(_) | Self::Recover(_) | Self::Import(_) => true,
            Self::Cluster(arguments) => matches!(arguments.command, ClusterCommand::Recover(_)),
            _ => false,
        }
    }
}

/// Refuses an agent that would connect to itself.
fn not_its_own_member(invocation: Invocation) -> Result<Invocation, UsageError> {
    if let Invocation::Agent(agent) = &invocation {
        agent.converted().check_listen_address()?;
    }
    Ok(invocation)
}

/// Reads the arguments of a command; the first is its name.
fn command<T: Parser>(
    words: &[OsString],
    invocation: impl Fn(T) -> Invocation,
) -> Result<Invocation, UsageError> {
    match T::try_parse_from(words) {
        Ok(arguments) => Ok(invocation(arguments)),
        Err(error) if error.use_stderr() => Err(UsageError::of_command(&error)),
        Err(help) => Ok(Invocation::Help(help.to_string())),
    }
}
