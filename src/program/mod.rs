//! The `beanpole` command: reads the command line, runs the command, and returns the exit status.

mod lines;
mod serve;
mod status;
mod tools;

use std::process::ExitCode;

use self::serve::serve;
use self::status::{EXIT_FAILED, end, print};
use crate::commands::demo;
use crate::commands::line::{Line, in_order};
use crate::commands::{Arguments, EXIT_USAGE, Invocation, UsageError, help_or_error, pages};
use beanpole_planted as planted;
use beanpole_system::chain::Chain;
use beanpole_system::stderr;

/// Follows an error in the flags of a server.
const SHORT_USAGE: &str = "Usage: beanpole [OPTIONS], or beanpole COMMAND [OPTIONS]\nFor more information, try 'beanpole help'.\n";

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let status = invoke();
    stderr::finish();
    status
}

fn invoke() -> ExitCode {
    let bug = match planted::choose(std::env::var_os(planted::VARIABLE).as_deref()) {
        Ok(bug) => bug,
        Err(unknown) => return end(EXIT_USAGE, &unknown),
    };
    let words = in_order(std::env::args_os().skip(1).collect());
    let invocation = match Line::read(&words) {
        Some(Ok(line)) => return lines::run(line, bug),
        Some(Err(error)) => help_or_error(&error),
        None if words == ["help"] => Ok(Invocation::Help(Arguments::usage())),
        None => Invocation::read(std::env::args_os().take(1).chain(words)),
    };
    match invocation {
        Ok(Invocation::Serve(arguments)) => serve(&arguments, bug),
        Ok(Invocation::Demo(arguments)) => match demo::run(&arguments) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => end(EXIT_FAILED, &Chain(&error)),
        },
        Ok(Invocation::Pages(arguments)) => match pages::write(&arguments) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => end(EXIT_FAILED, &error),
        },
        Ok(Invocation::Help(text)) => {
            print(&text);
            ExitCode::SUCCESS
        }
        Ok(_) => unreachable!("`Line` reads the other commands"),
        Err(error @ UsageError::OfCommand(_)) => end(EXIT_USAGE, &error),
        Err(error) => {
            let status = end(EXIT_USAGE, &error);
            stderr::print(SHORT_USAGE);
            status
        }
    }
}
