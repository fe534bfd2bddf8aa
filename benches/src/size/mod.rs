//! Tests one server with 10,000 idle connections, with 100,000 tubes, with both while metrics are read, with the
//! console open, and with 1,000,000 delayed jobs.
//!
//! Each part has new servers, and prints a Markdown section with its figures and aims. The bench
//! `side_by_side` measures the speed under load.

mod busy;
mod console;
mod consumers;
mod delays;
mod idle;
mod limits;
mod scrapes;
mod tubes;

use std::{
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use clap::{Parser, ValueEnum};

use crate::common::{
    Fallible,
    launch::{self, Ending},
    machine,
    server::{self, ServerKind},
};

/// Shows how one server copes with many connections, tubes and delayed jobs.
#[derive(Debug, Parser)]
#[command(name = "size")]
struct Options {
    /// The server to look at.
    #[arg(long, default_value = "beanpole-b")]
    server: ServerKind,
    /// Only these parts.
    #[arg(long, value_delimiter = ',', default_value = "idle,tubes,scrapes,console,delays")]
    only: Vec<Part>,
    /// Another build of beanpole, for the part `console`.
    #[arg(long)]
    before: Option<PathBuf>,
    /// Idle connections.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=25_000))]
    connections: u32,
    /// Tubes that exist, each with one job in it.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1_000..=10_000_000))]
    tubes: u32,
    /// Delayed jobs.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    jobs: u32,
    /// Seconds over which the delayed jobs are put, the first deadline after them.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=100))]
    put_seconds: u32,
    /// Seconds over which their deadlines are spread.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=3600))]
    due_seconds: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Idle,
    Tubes,
    Scrapes,
    Console,
    Delays,
}

/// Runs the benchmark with the arguments of this process.
pub fn main() -> ExitCode {
    launch::run(run)
}

fn run(options: &Options, arguments: &[String]) -> Fallible<Ending> {
    if !server::is_installed(options.server) {
        return Ok(Ending::Skipped(format!("{} is not installed", options.server.label())));
    }
    let mut out = io::stdout();
    write!(out, "{}", machine::report_head("size", arguments, &[options.server]))?;
    for part in &options.only {
        let section = match part {
            Part::Idle => idle::run(options.server, options.connections)?,
            Part::Tubes => tubes::run(options.server, options.tubes)?,
            Part::Scrapes => scrapes::run(options.connections, options.tubes)?,
            Part::Console => console::run(options.tubes, options.before.as_deref())?,
            Part::Delays => {
                let spread = delays::Spread {
                    jobs: options.jobs,
                    put_seconds: options.put_seconds,
                    due_seconds: options.due_seconds,
                };
                delays::run(options.server, spread)?
            }
        };
        write!(out, "{section}")?;
        out.flush()?;
    }
    Ok(Ending::Passed)
}
