//! `beanpole pages`: writes the manual pages and the completions for shells, for packages.
//!
//! Both are made from the definitions of the flags, so that they cannot differ from the program.

use std::io;
use std::path::PathBuf;

use clap::{Args, Command};
use clap_complete::Shell;

use super::exit::{Step, failed};

/// Write the manual pages and the completions for bash, fish and zsh into a directory
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The directory, which must exist
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

impl Arguments {
    pub(super) fn run(self, program: Command) -> Step {
        self.write(&program).map_err(failed)
    }

    /// Writes all files for `program` into the directory, over those of the same names.
    fn write(&self, program: &Command) -> io::Result<()> {
        let dir = &self.dir;
        let named = |error: io::Error| {
            io::Error::new(error.kind(), format!("cannot write to {}: {error}", dir.display()))
        };
        clap_mangen::generate_to(program.clone(), dir).map_err(named)?;
        for shell in [Shell::Bash, Shell::Fish, Shell::Zsh] {
            clap_complete::generate_to(shell, &mut program.clone(), "beanpole", dir)
                .map_err(named)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{documented, server};

    #[test]
    fn every_command_of_the_help_has_a_manual_page() {
        let dir = tempfile::tempdir().expect("a directory");
        Arguments { dir: dir.path().to_owned() }.write(&documented()).expect("all files");
        let missing = Arguments { dir: dir.path().join("missing") }.write(&documented());
        assert!(missing.is_err_and(|error| error.to_string().contains("/missing: ")));
        let help = server::Arguments::usage();
        let named = help.lines().filter_map(|line| line.strip_prefix("  beanpole "));
        let commands: Vec<_> = named.filter_map(|line| line.split(' ').next()).collect();
        assert!(commands.len() >= 5, "{help}");
        for command in commands {
            assert!(dir.path().join(format!("beanpole-{command}.1")).exists(), "{command}");
        }
    }
}
