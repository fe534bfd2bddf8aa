//! Compares the speed of beanpole with beanstalkd, with the floor (`--floor`), or with another build
//! (`--before`), under the same load.
//!
//! Each measurement has a new server. The servers take turns, in reverse order in every other round, so that
//! a ratio compares measurements of the same time. A wrong reply fails the benchmark, and so does a job that
//! is not put, reserved and deleted exactly once. The exit status is 77 if a server is not installed.

mod batch;
mod cell;
mod connection;
mod ledger;
mod load;
mod options;
mod report;
mod visit;
mod visits;

#[cfg(test)]
mod tests;

use std::{
    error::Error,
    io::{self, Write},
    net::TcpStream,
    path::Path,
    process::ExitCode,
};

use self::{
    cell::{Cell, Workload},
    ledger::Ledger,
    load::{Measure, Times},
    options::Options,
    report::Report,
};
use crate::common::{
    Fallible,
    client::Client,
    launch::{self, Ending},
    machine,
    server::{self, Server, ServerKind},
    socket::Socket,
};

/// Runs the benchmark with the arguments of this process.
pub fn main() -> ExitCode {
    launch::run(compare)
}

fn compare(options: &Options, arguments: &[String]) -> Fallible<Ending> {
    let (cells, servers) = (options.cells(), options.servers());
    if let Some(missing) = servers.iter().find(|&&kind| !server::is_installed(kind)) {
        return Ok(Ending::Skipped(format!("{} is not installed", missing.label())));
    }
    let mut contenders = Vec::new();
    for &kind in &servers {
        let before = options.before.as_deref().filter(|_| !kind.is_beanstalkd());
        contenders.extend(before.map(|program| (kind, Some(program))));
        contenders.push((kind, None));
    }
    let (mut report, mut report_before) = (Report::default(), Report::default());
    for turn in turns(&cells) {
        for round in 1..=options.rounds() {
            for &(kind, before) in &contenders {
                let program = before.unwrap_or(kind.program());
                let (report, mark) = match before {
                    Some(_) => (&mut report_before, "  (before)"),
                    None => (&mut report, ""),
                };
                for (cell, measure) in take_turn(program, kind, &turn, options.times())? {
                    eprintln!("{}{mark}", report::progress(cell, kind, round, &measure));
                    report.add(cell, kind, measure);
                }
            }
            contenders.reverse();
        }
    }
    let mut text = machine::report_head("side_by_side", arguments, &servers);
    text += &report.to_markdown(&cells, &servers);
    if options.before.is_some() {
        text += &report.cpu_against(&report_before);
    }
    write!(io::stdout(), "{text}")?;
    Ok(Ending::Passed)
}

/// Groups cells that share a server: a drain needs a put before it, which fills the tube, even if the options
/// leave that put out.
fn turns(cells: &[Cell]) -> Vec<Vec<Cell>> {
    let mut turns = Vec::new();
    for &cell in cells {
        let put = Cell { workload: Workload::Put, ..cell };
        let drain = Cell { workload: Workload::Drain, ..cell };
        match cell.workload {
            Workload::Cycle | Workload::Visits => turns.push(vec![cell]),
            Workload::Drain => turns.push(vec![put, drain]),
            Workload::Put if cells.contains(&drain) => {}
            Workload::Put => turns.push(vec![put]),
        }
    }
    turns
}

/// Runs the cells one after the other with a new server, and then checks how many jobs are left.
fn take_turn(
    program: &Path,
    kind: ServerKind,
    cells: &[Cell],
    times: Times,
) -> Fallible<Vec<(Cell, Measure)>> {
    let server = Server::start_program(program, kind, &[])?;
    let mut ledger = Ledger::default();
    let mut measures = Vec::new();
    for &cell in cells {
        let context = |error: &dyn Error| {
            format!(
                "{}, {}, {}: {error}; {}",
                kind.label(),
                cell.workload,
                cell.shape,
                server.log_tail()
            )
        };
        let measure = match cell.workload {
            Workload::Visits => visits::run(&server, cell.shape, times, &mut ledger),
            _ => load::run(&server, cell, times, &mut ledger),
        };
        let measure = measure.map_err(|error| context(&error))?;
        ledger.check_settled().map_err(|error| context(&error))?;
        measures.push((cell, measure));
    }
    if kind.is_floor() {
        // It has no queue whose jobs could be counted.
        return Ok(measures);
    }
    let body_bytes =
        cells.iter().map(|cell| cell.shape.body_bytes as u64).max().unwrap_or_default();
    server.check_kept(ledger.put_jobs() * body_bytes)?;
    let stream = Socket::over(TcpStream::connect(server.address())?, server.tls())?;
    let left = Client::over(stream)?.stat("stats", "current-jobs-ready")?;
    if left != ledger.left() {
        let label = kind.label();
        return Err(format!("{label} has {left} jobs, {} should be left", ledger.left()).into());
    }
    Ok(measures)
}
