//! The arguments of `beanpole pages`.

use std::io;
use std::path::PathBuf;

use clap::Parser;

use crate::commands::{documented, pages};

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
    pages::Arguments { dir: arguments.dir.clone(), ..Default::default() }.write(&documented())
}
