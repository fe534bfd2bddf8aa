//! `beanpole backup`, `restore`, `recover` and `cluster recover`.

mod archive_tests;
mod backup_tests;
mod gap_tests;
mod inconsistency_tests;
mod load;
mod recover_tests;
mod retention_tests;
mod salvage_tests;
mod upload_tests;

use std::path::Path;
use std::process::Command;

use crate::support::{Ended, Target, run_to_end};

/// Runs a command of beanpole to its end.
fn run(arguments: &[&str], dirs: &[(&str, &Path)]) -> Ended {
    let mut command = Command::new(Target::Beanpole.program().expect("the tests have built it"));
    command.args(arguments);
    for (flag, dir) in dirs {
        command.arg(flag).arg(dir);
    }
    run_to_end(&mut command).expect("it ends")
}

/// The same for a command that must succeed.
fn run_well(arguments: &[&str], dirs: &[(&str, &Path)]) -> String {
    let ended = run(arguments, dirs);
    assert_eq!(ended.code, Some(0), "{arguments:?}: {ended:?}");
    ended.stderr
}
