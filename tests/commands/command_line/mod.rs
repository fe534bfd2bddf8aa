//! The command line: flags, exit statuses, sockets and signals are those of beanstalkd. The configuration
//! file and further commands are new.

mod cluster_tests;
mod config_tests;
mod default_tests;
mod flag_tests;
mod hint_tests;
mod host_tests;
mod line_tests;
mod log_tests;
mod move_tests;
mod output_tests;
mod planted_tests;
mod process_tests;
mod socket_tests;
mod stats_format_tests;
mod top_tests;
mod tube_tests;
mod value_tests;
mod warning_tests;

use std::process::Command;

use crate::support::{Ended, Target, left_out, run_to_end};

/// Calls `check` for both servers, or only for beanpole if beanstalkd is not installed.
fn for_both(what: &str, check: impl Fn(Target)) {
    if Target::Beanstalkd.program().is_some() {
        check(Target::Beanstalkd);
    } else {
        left_out(&format!("{what}, of beanstalkd: it is not installed"));
    }
    check(Target::Beanpole);
}

/// Runs a server that must end by itself.
///
/// # Panics
///
/// It does not.
fn run(target: Target, arguments: &[&str]) -> Ended {
    let program = target.program().expect("the caller has checked that the program exists");
    let ended = run_to_end(Command::new(program).args(arguments));
    ended.unwrap_or_else(|| panic!("{} {arguments:?} does not end", target.name()))
}
