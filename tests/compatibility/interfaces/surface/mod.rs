//! Compares the flags, JSON, metrics and HTTP routes of this build with those recorded from each release.
//!
//! Each test describes one interface as a set of lines. A build may add lines, but must keep every line in
//! `released/VERSION/`. To record a release, run these tests with `BEANPOLE_PROGRAM` set to its binary and
//! `BEANPOLE_RECORD` to its version.

mod flag_tests;
mod help;
mod metric_tests;
mod output_tests;
mod route_tests;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use crate::support::{Client, Ended, Target, run_to_end};

type Surface = BTreeSet<String>;

/// Checks that `surface` has every line that a release recorded under `name`.
fn compare(name: &str, surface: &Surface) {
    let releases =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compatibility/interfaces/released");
    let file = format!("{name}.txt");
    if let Some(version) = env::var_os("BEANPOLE_RECORD") {
        let text: String = surface.iter().map(|line| format!("{line}\n")).collect();
        fs::create_dir_all(releases.join(&version)).expect("the checkout is writable");
        fs::write(releases.join(version).join(&file), text).expect("the checkout is writable");
    }
    for release in fs::read_dir(releases).expect("releases are recorded") {
        let path = release.expect("the folder is readable").path().join(&file);
        let released = fs::read_to_string(&path).expect("each release has each file");
        let missing: Vec<_> = released.lines().filter(|line| !surface.contains(*line)).collect();
        assert!(missing.is_empty(), "this build lacks lines of {}: {missing:#?}", path.display());
    }
}

fn run(arguments: &str) -> Ended {
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    run_to_end(command.args(arguments.split(' '))).expect("the command ends")
}

/// Puts two jobs into `mail`, and reserves the first.
fn work(mut client: Client) -> Client {
    let put = "put 0 0 600 4\r\ntext";
    for command in ["use mail", "watch mail", put, put] {
        client.ask(command).expect("a reply");
    }
    assert_eq!(client.ask("reserve").expect("a reply"), "RESERVED 1 4\r\ntext");
    client
}
