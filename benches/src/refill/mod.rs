//! Replaces a lost member by an empty one, which has to get a large backlog from the others, and measures how
//! clients are served meanwhile.
//!
//! Each member has a control group with a memory limit; on machines without control groups, only the
//! high-water marks are checked. Paced clients work in their own tubes, at a rate that does not depend on the
//! replies. The latency of a put counts from the moment at which it was due, so that a pause counts for all
//! puts that should have come meanwhile. The phases are:
//!
//! 1. One member has lost its disk. The backlog is put through the other two as fast as possible, into the tube `default`.
//! 2. Only the paced clients work: the base line.
//! 3. A moderate producer adds to the backlog.
//! 4. `replace` adds an empty member, until all three are in step.
//!
//! Prints a Markdown section. The exit status is 1 if a promise is broken: a member exceeds its memory limit
//! or is killed for that, a job is lost, or a client gets a wrong reply. Missed aims on latency and changes
//! of leader are only reported.

mod account;
mod course;
mod judge;
mod options;
mod paced;
mod phase;

#[cfg(test)]
mod tests;

use std::{
    io::{self, Write},
    process::ExitCode,
};

use self::{course::Course, judge::Judge, options::Options};
use crate::common::{
    Fallible,
    launch::{self, Ending},
    machine,
    section::mebibytes,
    server::ServerKind,
};

/// Runs the benchmark with the arguments of this process.
pub fn main() -> ExitCode {
    launch::run(show)
}

fn show(options: &Options, arguments: &[String]) -> Fallible<Ending> {
    let mut out = io::stdout();
    write!(out, "{}", machine::report_head("refill", arguments, &[ServerKind::BeanpoleThree]))?;
    let bounds = options.bounds();
    let (memory, limit) = (mebibytes(bounds.memory_bytes), mebibytes(bounds.limit_bytes));
    writeln!(out, "- each member: budget {memory}, control group {limit}")?;
    out.flush()?;
    let heading = format!("{} jobs of {} bytes", options.jobs, options.size);
    let mut judge = Judge::new(heading);
    let mut course = Course::begin(options, &mut judge)?;
    let (phases, gone_through) = course.run(&mut judge);
    judge.phases(&phases);
    if let Err(error) = gone_through.and_then(|()| course.check(&mut judge)) {
        judge.broken.push(error.to_string());
    }
    course.report_memory(&mut judge);
    write!(out, "{}", judge.section)?;
    if !judge.broken.is_empty() {
        eprintln!("{}", course.logs());
        writeln!(out, "\n**Broken**: {}", judge.broken.join("; "))?;
    }
    Ok(Ending::passed_if(judge.broken.is_empty()))
}
