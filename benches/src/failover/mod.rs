//! Measures how long the clients of an agent wait when one of three members fails, with the last release and this build.
//!
//! Each round begins with the members of a created cluster in step. Eight connections to its agent put, reserve and
//! delete jobs, one command at a time. Then a member gets a fault. It is healed under load, and when all three are in step
//! again, every job is accounted for. The exit status is 1 if a count that must be zero is not.

mod fault;
mod options;
mod report;
mod round;

use std::{
    io::{self, Write},
    path::Path,
    process::ExitCode,
};

use beanpole_chaos::program::{Profile, released};
use beanpole_testbed::{Agent, Cluster, ClusterOptions};

use self::{
    fault::{Fault, Role},
    options::Options,
    report::{Case, Report},
    round::Outcome,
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
    let old = match released(options.released.as_deref(), Profile::OWN)? {
        Ok(old) => old,
        Err(why) => return Ok(Ending::Skipped(why)),
    };
    let mut report = Report::default();
    for fault in options.faults() {
        for role in options.roles() {
            let measure = |program| lose_again_and_again(program, fault, role, options.rounds());
            let released = measure(&old)?;
            report.add(Case { fault, role, released, current: measure(launch::beanpole())? });
        }
    }
    let head = machine::report_head("failover", arguments, &[ServerKind::BeanpoleThree]);
    write!(io::stdout(), "{head}{}", report.to_markdown())?;
    Ok(Ending::passed_if(report.all_zeros_are_zero()))
}

/// Runs all rounds of one fault and one role, with one cluster of `program`.
fn lose_again_and_again(
    program: &Path,
    fault: Fault,
    role: Role,
    rounds: u32,
) -> Fallible<Vec<Outcome>> {
    let has_cables = fault == Fault::Cut;
    let options = ClusterOptions { has_cables, is_created: true, ..cluster_options(program)? };
    let mut cluster = Cluster::try_start(options)?;
    let log = cluster.data(0).with_file_name("agent.log");
    let agent = Agent::join(program, &cluster, "app", &log)?;
    let mut outcomes = Vec::new();
    for number in 1..=rounds {
        let outcome = round::run(&mut cluster, agent.address(), (fault, role), number);
        let outcome = outcome.inspect_err(|_| eprintln!("{}", cluster.logs()))?;
        eprintln!("{}", report::progress(fault, role, number, &outcome));
        if !outcome.verdict.is_clean() {
            eprintln!("{:#?}\n{}", outcome.verdict, cluster.logs());
        }
        outcomes.push(outcome);
    }
    Ok(outcomes)
}
