//! Measures how long clients wait when one of three members fails.
//!
//! Each round begins with three members in step. Eight connections to two of them put, reserve and delete
//! jobs, one command at a time. Then the third member gets a fault. The gap is the longest time without an
//! acknowledged write. The member is healed under load, and when all three are in step again, every job is
//! accounted for. The exit status is 1 if a count that must be zero is not.

mod fault;
mod options;
mod report;
mod round;

use std::{
    io::{self, Write},
    process::ExitCode,
};

use beanpole_testbed::{Cluster, ClusterOptions};

use self::{
    fault::{Fault, Role},
    options::Options,
    report::Report,
};
use crate::common::{
    Fallible,
    launch::{self, Ending},
    machine,
    server::{ServerKind, cluster_options},
};

/// Runs the benchmark with the arguments of this process.
pub fn main() -> ExitCode {
    launch::run(run)
}

fn run(options: &Options, arguments: &[String]) -> Fallible<Ending> {
    let mut report = Report::default();
    for fault in options.faults() {
        for role in options.roles() {
            if let Err(why) = lose_again_and_again(fault, role, options, &mut report) {
                eprintln!("failover: {fault} of the {role}: {why}");
                report.give_up(fault, role, why);
            }
        }
    }
    let head = machine::report_head("failover", arguments, &[ServerKind::BeanpoleThree]);
    write!(io::stdout(), "{head}{}", report.to_markdown())?;
    Ok(Ending::passed_if(report.all_zeros_are_zero()))
}

/// Runs all rounds of one fault and one role, with one cluster.
fn lose_again_and_again(
    fault: Fault,
    role: Role,
    options: &Options,
    report: &mut Report,
) -> Result<(), String> {
    let defaults = cluster_options(launch::beanpole()).map_err(|error| error.to_string())?;
    let (has_cables, has_tls) = (fault == Fault::Cut, options.tls);
    let mut cluster = Cluster::try_start(ClusterOptions { has_cables, has_tls, ..defaults })?;
    for number in 1..=options.rounds() {
        let outcome = round::run(&mut cluster, fault, role, number);
        let outcome = outcome.inspect_err(|_| eprintln!("{}", cluster.logs()))?;
        eprintln!("{}", report::progress(fault, role, number, &outcome));
        if !outcome.verdict.is_clean() {
            eprintln!("{:#?}\n{}", outcome.verdict, cluster.logs());
        }
        report.add(fault, role, outcome);
    }
    Ok(())
}
