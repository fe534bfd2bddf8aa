//! `beanpole pages`: writes the manual pages and the completions for shells, for packages.
//!
//! Both are made from the definitions of the flags, so that they cannot differ from the program.

use std::io;
use std::path::PathBuf;

use clap::{Command, CommandFactory, Parser};
use clap_complete::Shell;

use super::line::{COMMANDS, definition};
use super::{Arguments, DemoArguments};

/// `beanpole pages ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole pages",
    bin_name = "beanpole pages",
    about = "Write the manual pages and the completions for bash, fish and zsh into a directory"
)]
pub struct PagesArguments {
    /// The directory, which must exist
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
}

/// Writes all files into the directory, over those of the same names.
///
/// # Errors
///
/// The first file that cannot be written.
pub fn write(arguments: &PagesArguments) -> io::Result<()> {
    let dir = &arguments.dir;
    let named = |error: io::Error| {
        io::Error::new(error.kind(), format!("cannot write to {}: {error}", dir.display()))
    };
    clap_mangen::generate_to(program(), dir).map_err(named)?;
    for shell in [Shell::Bash, Shell::Fish, Shell::Zsh] {
        clap_complete::generate_to(shell, &mut program(), "beanpole", dir).map_err(named)?;
    }
    Ok(())
}

/// The server's flags, and the commands, whose arguments [`Invocation`](super::Invocation) reads apart.
fn program() -> Command {
    let commands = COMMANDS.into_iter().filter_map(|name| Some(definition(name)?.name(name)));
    let demo = DemoArguments::command().name("demo");
    Arguments::command().after_help(None).subcommands(commands).subcommand(demo)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_of_the_help_has_a_manual_page() {
        let dir = tempfile::tempdir().expect("a directory");
        write(&PagesArguments { dir: dir.path().to_owned() }).expect("all files");
        let missing = write(&PagesArguments { dir: dir.path().join("missing") });
        assert!(missing.is_err_and(|error| error.to_string().contains("/missing: ")));
        let help = Arguments::usage();
        let named = help.lines().filter_map(|line| line.strip_prefix("  beanpole "));
        let commands: Vec<_> = named.filter_map(|line| line.split(' ').next()).collect();
        assert!(commands.len() >= 5, "{help}");
        for command in commands {
            assert!(dir.path().join(format!("beanpole-{command}.1")).exists(), "{command}");
        }
    }
}
