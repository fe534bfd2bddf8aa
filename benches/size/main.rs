//! Tests one server with 10,000 idle connections, with 100,000 tubes, with both while metrics are read, with the
//! console open, and with 1,000,000 delayed jobs.
//!
//! `cargo bench --bench size [-- --only idle,tubes,scrapes,console,delays]`. Each part has new servers, and prints a
//! Markdown section with its figures and aims. The bench `side_by_side` measures the speed under load.

#[path = "../common/mod.rs"]
#[expect(dead_code, reason = "other benches need more of it")]
mod common;

mod busy;
mod console;
mod consumers;
mod delays;
mod idle;
mod limits;
mod scrapes;
mod tubes;

use std::{
    env,
    error::Error,
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use clap::{Parser, ValueEnum};
use common::{
    machine,
    server::{self, ServerKind},
};

/// The exit status that test drivers treat as "skipped".
const EXIT_LEFT_OUT: u8 = 77;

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

fn main() -> ExitCode {
    let mut arguments: Vec<String> = env::args().collect();
    // `cargo test --all-targets` also runs benches, but only `cargo bench` adds this argument.
    let Some(place) = arguments.iter().position(|argument| argument == "--bench") else {
        eprintln!("size: only under `cargo bench`");
        return ExitCode::SUCCESS;
    };
    arguments.remove(place);
    let options = Options::parse_from(&arguments);
    if !server::is_installed(options.server) {
        eprintln!("size: left out, {} is not installed", options.server.program());
        return ExitCode::from(EXIT_LEFT_OUT);
    }
    match run(&options, &arguments[1..]) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("size: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options, arguments: &[String]) -> Result<(), Box<dyn Error>> {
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
    Ok(())
}
