//! Measures the jobs per second of real Laravel and Symfony workers, with round trips of 1 ms and disk writes of 2 ms.
//!
//! The applications are those of `tests/clients/frameworks`. They reach three members through an agent, with TLS and
//! a token, or beanstalkd directly. Each measurement has new servers and a backlog of jobs that do no work.
//! The exit status is 1 if a worker exits or a job runs twice, and 77 if a prerequisite is missing.

mod application;
mod workers;

use std::{
    io::{self, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use beanpole_chaos::program::{Profile, released};
use beanpole_testbed::{SlowVolume, can_worsen};
use clap::Parser;
use tempfile::TempDir;

use self::{
    application::{Application, Framework},
    workers::Speed,
};
use crate::common::{
    Fallible,
    launch::{self, Ending},
    machine,
    remote::RemoteQueue,
    server::{self, ServerKind},
    spread::Spread,
};

/// The duration of a write on network block storage.
const WRITE_TIME: Duration = Duration::from_millis(2);

/// The time of a round trip between availability zones.
const ROUND_TRIP: Duration = Duration::from_millis(1);

const TABLE_HEAD: &str = "
Jobs per second, and the ratios of each round: median [least-most]. The last two columns have one median for each server:
the CPU time of the servers and the agent, and how busy the whole machine is.

| framework | workers | beanstalkd -b -f0 | released | this build | / beanstalkd | / released | CPU µs per job | busy % |
|---|---|---|---|---|---|---|---|---|
";

/// Compares Laravel and Symfony workers on beanstalkd, the released beanpole and this build.
#[derive(Debug, Parser)]
#[command(name = "frameworks")]
struct Options {
    /// Only these frameworks.
    #[arg(long, value_delimiter = ',', default_value = "laravel,symfony")]
    only: Vec<Framework>,
    /// Numbers of workers.
    #[arg(long, value_delimiter = ',', default_value = "1,16", value_parser = clap::value_parser!(u8).range(1..))]
    workers: Vec<u8>,
    /// Measurements of each server.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=60))]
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
    if let Some(missing) = options.only.iter().find(|framework| !framework.is_installed()) {
        return Ok(Ending::Skipped(format!("{missing:?} is not installed")));
    }
    if let Err(why) = SlowVolume::mount(WRITE_TIME).and_then(|_| can_worsen()) {
        return Ok(Ending::Skipped(why));
    }
    let old = match released(options.released.as_deref(), Profile::OWN)? {
        Ok(old) => old,
        Err(why) => return Ok(Ending::Skipped(why)),
    };
    let kinds = [ServerKind::BeanstalkdF0, ServerKind::BeanpoleThree];
    write!(io::stdout(), "{}{TABLE_HEAD}", machine::report_head("frameworks", arguments, &kinds))?;
    for &framework in &options.only {
        for &workers in &options.workers {
            let mut rounds = Vec::new();
            for round in 1..=options.rounds {
                let rate = |beanpole| measure(beanpole, framework, workers, options.seconds);
                let rates = [rate(None)?, rate(Some(&old))?, rate(Some(launch::beanpole()))?];
                eprintln!(
                    "round {round}  {framework:?} x {workers}  {:.0?}",
                    rates.map(|it| it.rate)
                );
                rounds.push(rates);
            }
            writeln!(io::stdout(), "| {framework:?} | {workers} | {} |", figures(&rounds))?;
        }
    }
    Ok(Ending::Passed)
}

/// Jobs per second with this beanpole, or with beanstalkd for `None`.
fn measure(
    beanpole: Option<&Path>,
    framework: Framework,
    workers: u8,
    seconds: u8,
) -> Fallible<Speed> {
    let dir = TempDir::new_in(server::bench_dir()?)?;
    let disk = SlowVolume::mount(WRITE_TIME)?;
    let queue = RemoteQueue::start(beanpole, ROUND_TRIP, (dir.path(), disk.path()))?;
    let application = Application::install(framework, dir.path().join("app"), queue.address())?;
    workers::rate(&application, &queue, workers, Duration::from_secs(seconds.into()))
}

fn figures(rounds: &[[Speed; 3]]) -> String {
    let rate = |server: usize| Spread::of(rounds.iter().map(|rates| rates[server].rate));
    let ratio =
        |other: usize| Spread::of(rounds.iter().map(|rates| rates[2].rate / rates[other].rate));
    let medians = |figure: fn(&Speed) -> f64| {
        let median = |server: usize| Spread::of(rounds.iter().map(|it| figure(&it[server]))).median;
        format!("{:.0}, {:.0}, {:.0}", median(0), median(1), median(2))
    };
    let (cpu, busy) = (medians(|it| it.cpu_micros), medians(|it| it.busy_percent));
    let rates = format!("{:.0} | {:.0} | {:.0}", rate(0), rate(1), rate(2));
    format!("{rates} | {:.2} | {:.2} | {cpu} | {busy}", ratio(0), ratio(1))
}
