//! Tests a server with a hundred times more jobs than memory: fills it, kills it, starts it with the same
//! memory limit, and takes out all jobs.
//!
//! Each kind has a new server, and prints a Markdown section. Missed aims are reported. The exit status is 1
//! if a promise is broken: a job is lost, doubled, early or out of order, or the server exceeds its limit or
//! is killed for that.

mod base;
mod buried;
mod deletes;
mod options;
mod report;
mod steady;
mod tubes;
mod whole;

use std::{
    io::{self, Write},
    process::ExitCode,
};

use clap::ValueEnum;

use self::options::{Kind, Options};
use crate::{
    bulk::jobs::Variety,
    common::{
        Fallible,
        launch::{self, Ending},
        machine,
        member::Member,
        section::{Section, mebibytes},
        server::ServerKind,
    },
};

/// Runs the benchmark with the arguments of this process.
pub fn main() -> ExitCode {
    launch::run(show_all)
}

/// Runs all kinds.
fn show_all(options: &Options, arguments: &[String]) -> Fallible<Ending> {
    let mut out = io::stdout();
    write!(out, "{}", machine::report_head("backlog", arguments, &[ServerKind::BeanpoleB]))?;
    let bounds = options.bounds();
    let (memory, limit) = (mebibytes(bounds.memory_bytes), mebibytes(bounds.limit_bytes));
    writeln!(out, "- budget {memory}, control group {limit}")?;
    let mut all_held = true;
    for &kind in &options.kind {
        let (section, broken) = show(options, kind)?;
        write!(out, "{section}")?;
        if !broken.is_empty() {
            all_held = false;
            writeln!(out, "\n**Broken**: {}", broken.join("; "))?;
        }
        out.flush()?;
    }
    Ok(Ending::passed_if(all_held))
}

/// Runs one kind. Returns its figures and the broken promises.
fn show(options: &Options, kind: Kind) -> Fallible<(Section, Vec<String>)> {
    let name = kind.to_possible_value().map_or_else(String::new, |name| name.get_name().to_owned());
    eprintln!("{name}");
    let heading = match kind {
        Kind::Steady => format!("{name}: {} cycles of {} bytes", options.cycles, options.size),
        _ => format!("{name}: {} jobs of {} bytes", options.jobs, options.size),
    };
    let (mut section, mut broken) = (Section::new(heading), Vec::new());
    let mut member = Member::start(options.bounds())?;
    let shown = match kind {
        Kind::Fifo => whole::run(options, Variety::Plain, &mut member, &mut section),
        Kind::Priorities => whole::run(options, Variety::Priorities, &mut member, &mut section),
        Kind::Delays => {
            let variety = Variety::Delays(options.delay_seconds());
            whole::run(options, variety, &mut member, &mut section)
        }
        Kind::Recovery => whole::run_recovery(options, &mut member, &mut section),
        Kind::Buried => buried::run(options, &mut member, &mut section),
        Kind::Tubes => tubes::run(options, &mut member, &mut section),
        Kind::Deletes => deletes::run(options, &mut member, &mut section),
        Kind::Steady => steady::run(options, &mut member, &mut section, &mut broken),
    };
    if let Err(error) = shown {
        eprintln!("{name}: {error}; {}", member.post_mortem());
        broken.push(error.to_string());
    }
    member.report_memory(&mut section, &mut broken);
    Ok((section, broken))
}
