//! Why a command line is refused.

use beanpole_config::PathError;

/// Why a command line is refused. The texts are those of beanstalkd where it has one.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub(super) enum UsageError {
    /// There is no such flag.
    #[error("unknown flag: {0}")]
    UnknownFlag(String),
    /// An argument that is not a flag.
    #[error("unknown argument: {0}")]
    UnknownArgument(String),
    /// The value of the last flag is missing.
    #[error("flag requires an argument: {0}")]
    MissingValue(String),
    /// A value is not one of the possible ones.
    #[error("invalid value for {flag}: {value}")]
    InvalidValue {
        /// The flag.
        flag: String,
        /// What was given.
        value: String,
    },
    /// The parser of a flag refuses its value.
    #[error("invalid value for {flag}: {value}: {why}")]
    Refused {
        /// The flag.
        flag: String,
        /// What was given.
        value: String,
        /// What is wrong.
        why: String,
    },
    /// A number or size cannot be read.
    #[error("invalid size: {0}")]
    InvalidSize(String),
    /// A number is too large.
    #[error("invalid size: {value}: the maximum is {most}")]
    TooLarge {
        /// What was given.
        value: String,
        /// The largest number that is possible.
        most: u64,
    },
    /// A path is probably a mistake.
    #[error("invalid {flag} {value:?}: {why}")]
    Path {
        /// The flag.
        flag: String,
        /// What was given.
        value: String,
        /// What is wrong, and what was probably meant.
        why: PathError,
    },
}

/// Shortens clap's error to three lines: what is wrong, with clap's tip, then the usage, and where the help is.
pub(super) fn of_command(error: &clap::Error) -> String {
    let text = error.to_string();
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
    let usage = usage.map(|line| format!("{line}\n")).unwrap_or_default();
    format!("{cause}\n{usage}For more information, try '--help'.")
}
