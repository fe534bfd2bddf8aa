//! Measures what a Prometheus that reads all metrics every second costs busy clients, with many connections and
//! tubes.
//!
//! Windows with and without scrapes take turns, so that a ratio compares measurements of the same time.

use std::time::Duration;

use super::{
    busy::{Reader, middle, window},
    idle, limits, tubes,
};
use crate::common::{
    Fallible,
    section::{Section, mebibytes},
    server::ServerKind,
};

const ROUNDS: usize = 7;
const PROMETHEUS: Reader =
    Reader { paths: &["/metrics", "/metrics/tubes"], interval: Duration::from_secs(1) };
/// The server's budget for memory.
const MEMORY: &str = "512M";

/// Compares the speed of busy clients with and without scrapes.
///
/// # Errors
///
/// A server fails, or a reply is wrong.
pub(crate) fn run(connections: u32, tubes: u32) -> Fallible<Section> {
    let flags = ["--metrics", "0", "--memory", MEMORY];
    let server = limits::start_for_many(ServerKind::BeanpoleB, connections, &flags)?;
    tubes::make(&server, tubes)?;
    let idle =
        (0..connections).map(|_| idle::open(server.address())).collect::<Result<Vec<_>, _>>()?;
    let mut section = Section::new(format!("{tubes} tubes, {connections} connections, scrapes"));
    let (mut rates, mut p99s, mut scrapes) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let (without, with) = (window(&server, None)?, window(&server, Some(PROMETHEUS))?);
        rates.push(with.cycles_per_second / without.cycles_per_second);
        p99s.push(with.p99 / without.p99);
        section.figure(
            "cycles/s, without / with; p99 of a command, us",
            format!(
                "{:.0} / {:.0}; {:.0} / {:.0}",
                without.cycles_per_second, with.cycles_per_second, without.p99, with.p99
            ),
        );
        scrapes.extend(with.scrapes);
    }
    drop(idle);
    section.figure("rate, with / without", middle(&mut rates));
    section.figure("p99, with / without", middle(&mut p99s));
    let longest = scrapes.iter().max().copied().unwrap_or_default();
    section.figure("scrapes, and the longest", format!("{}, {longest:.0?}", scrapes.len()));
    section.figure("memory, of a budget of 512 MiB", mebibytes(server.resident_bytes()?));
    Ok(section)
}
