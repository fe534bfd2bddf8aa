//! Measures what a queue costs while it is idle, and while each job is alone.
//!
//! Eight workers wait at the agent of a created cluster, or at `beanstalkd -b -f0`. Each job is a new connection with a
//! put at a random time, and then `reserve`, `stats-job` and `delete`. The exit status is 1 if a job is not done exactly
//! once or the leader changes, and 77 if a prerequisite is missing.

mod load;
mod queue;
mod report;
mod usage;

use std::{
    io::{self, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use beanpole_chaos::program::{Profile, released};
use clap::{Parser, value_parser};

use self::{
    load::{Load, Measurement, Workers},
    queue::Queue,
    report::Round,
};
use crate::common::{
    Fallible,
    launch::{self, Ending},
    machine,
    server::{self, ServerKind},
};

/// Not measured: a new server is still filling its reserves, and starts some threads with its first jobs.
const WARM_UP: Load = Load { rate: 50, duration: Duration::from_secs(3), seed: 0 };

/// Compares the cost of a light load on beanstalkd, the released beanpole and this build.
#[derive(Debug, Parser)]
#[command(name = "light_load")]
struct Options {
    /// Jobs per second. With 0, the queue is idle.
    #[arg(long, value_delimiter = ',', default_value = "0,10,100", value_parser = value_parser!(u32).range(..=200))]
    rates: Vec<u32>,
    /// Measurements of each server at each rate.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..))]
    rounds: u8,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u8).range(1..))]
    seconds: u8,
    /// The absolute path of the released server [default: built from its commit].
    #[arg(long)]
    released: Option<PathBuf>,
}

/// Runs the benchmark with the arguments of this process.
pub fn main() -> ExitCode {
    launch::run(compare)
}

fn compare(options: &Options, arguments: &[String]) -> Fallible<Ending> {
    if !server::is_installed(ServerKind::BeanstalkdF0) {
        return Ok(Ending::Skipped("beanstalkd is not installed".to_owned()));
    }
    let old = match released(options.released.as_deref(), Profile::OWN)? {
        Ok(old) => old,
        Err(why) => return Ok(Ending::Skipped(why)),
    };
    let kinds = [ServerKind::BeanstalkdF0, ServerKind::BeanpoleThree];
    write!(io::stdout(), "{}", machine::report_head("light_load", arguments, &kinds))?;
    let mut rounds = Vec::new();
    for round in 1..=options.rounds {
        let beanstalkd = measure("beanstalkd", None, round, options)?;
        let released = || measure("released", Some(&old), round, options);
        let current = || measure("this build", Some(launch::beanpole()), round, options);
        // The order alternates, so that a drift of the machine favors neither.
        rounds.push(match round.is_multiple_of(2) {
            true => Round { beanstalkd, current: current()?, released: released()? },
            false => Round { beanstalkd, released: released()?, current: current()? },
        });
    }
    write!(io::stdout(), "{}", report::table(&options.rates, &rounds))?;
    Ok(Ending::Passed)
}

/// Measures each rate on new servers of this beanpole, or of beanstalkd for `None`.
fn measure(
    name: &str,
    beanpole: Option<&Path>,
    round: u8,
    options: &Options,
) -> Fallible<Vec<Measurement>> {
    let mut queue = Queue::start(beanpole)?;
    let workers = Workers::start(queue.address())?;
    WARM_UP.measure(&mut queue, &workers)?;
    let duration = Duration::from_secs(options.seconds.into());
    let mut measurements = Vec::new();
    for &rate in &options.rates {
        let measured = Load { rate, duration, seed: round.into() }.measure(&mut queue, &workers)?;
        for (role, usage) in &measured.processes {
            eprintln!("round {round}  {name}  {rate} jobs/s  {role:?}: {usage}");
        }
        measurements.push(measured);
    }
    Ok(measurements)
}
