//! Measures the costs of an agent, and what client libraries notice when members fail.
//!
//! The latency of an agent is compared with that of a relay that only copies bytes: the difference is the
//! agent's own work. The exit status is 1 if a library got an error or lost a job.

mod crowd;
mod latency;
mod moving;
mod relay;
mod rest;

use std::{
    io::{self, Write},
    process::ExitCode,
};

use clap::{Parser, ValueEnum};

use crate::common::{
    Fallible,
    launch::{self, Ending},
    machine,
    server::ServerKind,
};

/// Shows what an agent costs.
#[derive(Debug, Parser)]
#[command(name = "agent")]
struct Options {
    /// Only these parts.
    #[arg(long, value_delimiter = ',', default_value = "latency,rest,moving")]
    only: Vec<Part>,
    /// Rounds of the part `latency`.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Connections that rest.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=18_000))]
    idle: u32,
    /// Connections that move.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=18_000))]
    connections: u32,
    /// Freezes the leader instead of killing it.
    #[arg(long)]
    freeze: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The time that is added to a command.
    Latency,
    /// The memory of connections that do nothing.
    Rest,
    /// Many connections, and a leader that fails.
    Moving,
}

/// Runs the benchmark with the arguments of this process.
pub fn main() -> ExitCode {
    launch::run(run)
}

fn run(options: &Options, arguments: &[String]) -> Fallible<Ending> {
    let mut out = io::stdout();
    let kinds = [ServerKind::Beanpole, ServerKind::BeanpoleThree];
    write!(out, "{}", machine::report_head("agent", arguments, &kinds))?;
    for part in &options.only {
        let section = match part {
            Part::Latency => latency::run(options.rounds)?,
            Part::Rest => rest::run(options.idle)?,
            Part::Moving => moving::run(options.connections, options.freeze)?,
        };
        write!(out, "{section}")?;
        out.flush()?;
    }
    Ok(Ending::Passed)
}
