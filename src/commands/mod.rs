//! The command line.
//!
//! If the first argument is the name of a command, such as `cluster`, the others belong to that command.
//! Otherwise all are flags of the server (`server`), which are read as beanstalkd reads them. `cluster` and `health`
//! also run their command: they send a request to a server, and return or print its answer.

mod agent;
mod backup;
pub mod cluster;
pub(crate) mod connection;
pub(crate) mod demo;
mod error;
pub mod health;
mod import;
pub(crate) mod line;
mod mover;
pub mod pages;
mod seconds;
mod server;
pub(crate) mod setup;
mod top;
pub mod tube;

use std::ffi::OsString;

use clap::Parser;

use crate::access::token::TokenArguments;

pub use agent::AgentArguments;
pub use backup::{BackupArguments, BackupCommand, RestoreArguments, SalvageArguments};
use cluster::{ClusterArguments, ClusterCommand};
pub use demo::DemoArguments;
pub use error::UsageError;
use health::HealthArguments;
pub use import::ImportArguments;
pub use mover::MoveArguments;
use pages::PagesArguments;
pub use server::Arguments;
pub use top::TopArguments;
use tube::TubeArguments;

/// beanstalkd's exit code for a bad flag.
pub const EXIT_USAGE: u8 = 5;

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
pub(crate) fn not_its_own_member(invocation: Invocation) -> Result<Invocation, UsageError> {
    match &invocation {
        Invocation::Agent(agent) if agent.members.contains(&agent.listen) => {
            let listen = &agent.listen;
            Err(UsageError::OfCommand(format!(
                "the agent's listen address {listen} is one of --members: choose another --listen"
            )))
        }
        _ => Ok(invocation),
    }
}

/// Reads the arguments of a command; the first is its name.
fn command<T: Parser>(
    words: &[OsString],
    invocation: impl Fn(T) -> Invocation,
) -> Result<Invocation, UsageError> {
    T::try_parse_from(words).map(invocation).or_else(|error| help_or_error(&error))
}

/// Separates a request for help from a usage error: clap returns both as errors.
pub(crate) fn help_or_error(error: &clap::Error) -> Result<Invocation, UsageError> {
    let text = error.to_string();
    if !error.use_stderr() {
        return Ok(Invocation::Help(text));
    }
    // Three lines: what is wrong, with clap's tip, then the usage, and where the help is.
    let is_cause =
        |line: &&str| !line.starts_with("Usage: ") && !line.starts_with("For more information");
    let cause = match text.strip_prefix("error: ") {
        Some(text) => {
            let lines =
                text.lines().take_while(is_cause).map(str::trim).filter(|line| !line.is_empty());
            lines.collect::<Vec<_>>().join(" ").replace(" tip: ", "; ")
        }
        // clap answers a missing subcommand with the whole help.
        None => "a command is required".to_owned(),
    };
    let usage = text.lines().find(|line| line.starts_with("Usage: "));
    let lines =
        [cause.as_str()].into_iter().chain(usage).chain(["For more information, try '--help'."]);
    Err(UsageError::OfCommand(lines.collect::<Vec<_>>().join("\n")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Invocation, UsageError> {
        Invocation::read(line.split(' ').map(OsString::from))
    }

    #[test]
    fn a_command_is_known_by_the_first_word_only() {
        assert!(matches!(read("beanpole demo"), Ok(Invocation::Demo(_))));
        assert!(matches!(read("beanpole -V"), Ok(Invocation::Serve(_))));
        assert_eq!(
            read("beanpole -V demo").expect_err("no server has such an argument"),
            UsageError::UnknownArgument("demo".into())
        );
    }

    #[test]
    fn the_commands_of_a_cluster_are_read_with_their_values() {
        let cases = [
            ("init", ClusterCommand::Init { addresses: vec![] }),
            ("init a:1 b:2", ClusterCommand::Init { addresses: vec!["a:1".into(), "b:2".into()] }),
            ("status", ClusterCommand::Status),
            ("add a:1", ClusterCommand::Add { address: "a:1".into() }),
            ("remove 3", ClusterCommand::Remove { member: 3 }),
            ("replace 3 a:1", ClusterCommand::Replace { member: 3, address: "a:1".into() }),
            ("transfer", ClusterCommand::Transfer { to: None }),
            ("transfer 2", ClusterCommand::Transfer { to: Some(2) }),
            ("check", ClusterCommand::Check),
        ];
        for (line, expected) in cases {
            let read = read(&format!("beanpole cluster {line} --json --data-dir /srv/x"));
            let Ok(Invocation::Cluster(arguments)) = read else { panic!("{line}: {read:?}") };
            assert_eq!(arguments.command, expected, "{line}");
            assert!(arguments.json);
            assert_eq!(arguments.data_dir.as_deref(), Some("/srv/x".as_ref()));
        }
    }

    #[test]
    fn a_bad_command_says_how_it_is_used() {
        for line in ["cluster", "cluster sing", "cluster remove x", "cluster add", "demo --tune"] {
            let error = read(&format!("beanpole {line}")).expect_err(line).to_string();
            assert!(error.contains("Usage: beanpole ") || error.contains("--help"), "{error}");
        }
        let error = read("beanpole cluster status --data-dir a --config b").expect_err("both");
        assert!(error.to_string().contains("cannot be used with"), "{error}");
    }

    #[test]
    fn an_agent_needs_members_and_listens_where_a_server_does() {
        let Ok(Invocation::Agent(agent)) = read("beanpole agent --members a:1,b:2") else {
            panic!()
        };
        assert_eq!(agent.members, ["a:1", "b:2"]);
        assert_eq!((agent.listen.as_str(), agent.lease), ("127.0.0.1:11300", 10));
        for lease in ["60", "+60", "60s", "1m"] {
            let read = read(&format!("beanpole agent --members a:1 --lease {lease}"));
            assert!(matches!(read, Ok(Invocation::Agent(agent)) if agent.lease == 60), "{lease}");
        }
        for (wrong, words) in [
            ("agent", "--members"),
            ("agent --members a:1 --lease 0", "from 1s to 60s"),
            ("agent --members a:1 --lease 61", "from 1s to 60s"),
            ("agent --members a:1,127.0.0.1:99999", "a number from 0 to 65535"),
            ("agent --members a:1,", "expected HOST:PORT"),
            ("agent --members a", "expected HOST:PORT"),
            ("agent --members a:1 --listen 11300", "expected HOST:PORT"),
            ("agent --members a:1,127.0.0.1:11300", "choose another --listen"),
        ] {
            let error = read(&format!("beanpole {wrong}")).expect_err(wrong).to_string();
            assert!(error.contains(words), "{wrong}: {error}");
        }
    }

    #[test]
    fn numbers_addresses_and_paths_of_the_commands_are_checked_at_once() {
        for (wrong, words) in [
            ("cluster limits --held 999999999999999999", "1000000000000000"),
            ("cluster add somewhere", "expected HOST:PORT"),
            ("cluster init a:1 b:0", "cannot connect to port 0"),
            ("cluster replace 3 a:65536", "a number from 0 to 65535"),
            ("cluster status -b ~/q", "only a shell expands ~"),
            ("cluster status --config '/etc/q'", "its quotes"),
            ("demo --dir $HOME/q", "only a shell"),
        ] {
            let error = read(&format!("beanpole {wrong}")).expect_err(wrong).to_string();
            assert!(error.contains(words), "{wrong}: {error}");
        }
        assert!(read("beanpole cluster limits --held 1000000000000000").is_ok());
    }

    #[test]
    fn help_of_a_command_is_no_error() {
        let Ok(Invocation::Help(text)) = read("beanpole cluster --help") else { panic!() };
        assert!(text.contains("transfer") && text.contains("Usage: beanpole cluster"), "{text}");
    }
}
