//! The whole command line of `beanpole tube`.
//!
//! [`TubeArguments`] and [`TubeCommand`] are exhaustive public types of 0.2.0, so later commands and flags are added here.

use clap::builder::ArgPredicate;
use clap::{Arg, ArgAction, ArgMatches, Args, CommandFactory, FromArgMatches};

use super::arguments::{ChosenJobs, TubeArguments, TubeCommand};
use super::failed::{FailedArguments, RetryArguments};
use super::member::Flags;

/// A parsed command line.
#[derive(Debug)]
pub(crate) struct CommandLine {
    pub(super) json: bool,
    pub(super) command: Command,
    pub(super) flags: Flags,
}

#[derive(Debug)]
pub(super) enum Command {
    /// A command of 0.2.0. `inherit` is the flag of `set`.
    Released {
        command: TubeCommand,
        inherit: bool,
    },
    Failed(FailedArguments),
    Retry(RetryArguments),
}

impl CommandLine {
    /// The definition of all commands and flags.
    pub(crate) fn definition() -> clap::Command {
        let inherit = Arg::new("inherit")
            .long("inherit")
            .action(ArgAction::SetTrue)
            .help("Also copy the rules that these tubes would get from a less specific pattern");
        let optional = |rules: Arg| rules.required(false).required_unless_present("inherit");
        let tube = TubeArguments::command()
            .mut_subcommand("set", |set| set.arg(inherit).mut_arg("rules", optional))
            .subcommand(
                FailedArguments::augment_args(clap::Command::new("failed"))
                    .about(FailedArguments::ABOUT),
            )
            .subcommand(
                RetryArguments::augment_args(clap::Command::new("retry"))
                    .about(RetryArguments::ABOUT),
            );
        let all_with_ids = |tubes: Arg| {
            tubes.required(false).required_unless_present("ids").default_value_if(
                "ids",
                ArgPredicate::IsPresent,
                "*",
            )
        };
        // In place, because `mut_subcommand` would change their order in the help.
        tube.mut_subcommands(|own| match own.get_name() {
            "list" => own.arg(after_flag()),
            "jobs" => own
                .args([filter("contains"), filter("ids"), after_flag()])
                .mut_arg("tubes", all_with_ids),
            "search" => own.args([filter("ids"), after_flag()]),
            "failed" => own.args(
                [filter("contains"), filter("ids"), after_flag()]
                    .map(|it| it.conflicts_with("summary")),
            ),
            "clear" | "kick" | "bury" | "move" | "copy" | "retry" => {
                let dry_run = Arg::new("dry_run").long("dry-run").action(ArgAction::SetTrue);
                own.arg(dry_run.help("Only count the jobs that would be changed"))
            }
            _ => own,
        })
    }

    pub(crate) fn from_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let command = match matches.subcommand() {
            Some(("failed", own)) => Command::Failed(FailedArguments::from_arg_matches(own)?),
            Some(("retry", own)) => Command::Retry(RetryArguments::from_arg_matches(own)?),
            other => Command::Released {
                command: TubeCommand::from_arg_matches(matches)?,
                inherit: other.is_some_and(|(name, own)| name == "set" && own.get_flag("inherit")),
            },
        };
        let own = matches.subcommand().map_or(matches, |(_, own)| own);
        let text = |id| own.try_get_one::<String>(id).ok().flatten().cloned();
        let flags = Flags {
            ids: own.try_get_many("ids").ok().flatten().into_iter().flatten().copied().collect(),
            contains: text("contains"),
            after: text("after"),
            is_dry_run: own.try_get_one("dry_run").ok().flatten() == Some(&true),
        };
        Ok(Self { json: matches.get_flag("json"), command, flags })
    }
}

/// A filter of the commands that change jobs, for one that lists them.
fn filter(id: &str) -> Arg {
    let chosen = ChosenJobs::augment_args(clap::Command::new("chosen"));
    let filter = chosen.get_arguments().find(|it| it.get_id() == id);
    filter.expect("it is a field of `ChosenJobs`").clone()
}

fn after_flag() -> Arg {
    let help = "Continue a listing that was cut at --limit, from its `next` value";
    Arg::new("after").long("after").value_name("CURSOR").allow_hyphen_values(true).help(help)
}

impl From<&TubeArguments> for CommandLine {
    fn from(arguments: &TubeArguments) -> Self {
        let TubeArguments { json, command, .. } = arguments;
        let command = Command::Released { command: command.clone(), inherit: false };
        Self { json: *json, command, flags: Flags::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<CommandLine, clap::Error> {
        let matches =
            CommandLine::definition().try_get_matches_from(format!("tube {line}").split(' '))?;
        CommandLine::from_matches(&matches)
    }

    #[test]
    fn incomplete_commands_are_usage_errors() {
        for line in ["set a", "retry", "retry a --rate 0", "failed --reason bad", "show --inherit"]
        {
            assert!(read(line).is_err_and(|error| error.use_stderr()), "{line}");
        }
        for line in ["set a --inherit", "retry --id 1 --rate 5", "failed --summary --json -b dir"] {
            read(line).expect(line);
        }
    }

    #[test]
    fn the_help_of_set_lists_every_rule() {
        let help = read("set --help").expect_err("it is the help").to_string();
        let error =
            beanpole_protocol::known_key("?").expect_err("there is no such rule").to_string();
        for key in error.split_once("expected ").expect("it lists the keys").1.split(", ") {
            assert!(help.contains(&format!("{key}=")), "{key}");
        }
    }
}
