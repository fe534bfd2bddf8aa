//! Starts clusters of the program that was built with the tests.

use std::path::Path;
use std::process::Command;

use super::{Cluster, ClusterOptions, Target};

/// The default options for a cluster of the server under test.
pub(crate) fn cluster_options() -> ClusterOptions {
    ClusterOptions::of(Target::Beanpole.program().expect("the tests have built it"))
}

/// Starts a cluster with this many members, and waits until all serve.
///
/// # Panics
///
/// They do not. The message has their logs.
pub(crate) fn cluster_of(members: u8) -> Cluster {
    let options = ClusterOptions { members, ..cluster_options() };
    Cluster::start_with(options).expect("nothing special is asked for")
}

/// The command `beanpole cluster` for the member with this data directory.
pub(crate) fn cluster_command(data: &Path, arguments: &[&str]) -> Command {
    member_command("cluster", data, arguments)
}

/// The command `beanpole tube` for the member with this data directory.
pub(crate) fn tube_command(data: &Path, arguments: &[&str]) -> Command {
    member_command("tube", data, arguments)
}

fn member_command(name: &str, data: &Path, arguments: &[&str]) -> Command {
    let program = Target::Beanpole.program().expect("the tests have built it");
    let mut command = Command::new(program);
    command.arg(name).args(arguments).arg("--data-dir").arg(data);
    command
}
