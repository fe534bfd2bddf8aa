//! `beanpole bench`.

use std::num::NonZeroU32;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, value_parser};

use super::connection::tls_address;
use super::exit::{EXIT_NOBODY, Step, end, failed, print, say_now, succeed_if, usage};
use super::interrupt::{IS_STOPPED, stop_on_signal};
use super::values::{read_tube, seconds_up_to};
use beanpole_config::{read_dialled, read_size};
use beanpole_protocol::TubeName;
use beanpole_system::open_files;
use beanpole_tools::bench::{self, BenchError, Pace, Plan};

/// Measure a queue under load, and check that it loses no job
#[derive(Debug, Args)]
#[command(
    after_help = "Puts, reserves and deletes numbered jobs in a tube of its own, and also works with beanstalkd. To \
         rehearse a failover, kill a member while it runs. Ctrl-C ends the load early, and deletes the remaining jobs. \
         The exit status is 1 if a job was lost or repeated."
)]
pub(super) struct Arguments {
    /// The address of an agent or a single server: HOST:PORT or unix:PATH
    #[arg(value_name = "HOST:PORT", default_value = "127.0.0.1:11300", value_parser = read_address)]
    address: String,

    /// Jobs per second, or `max`, which slows down the other clients of the queue
    #[arg(long, value_name = "JOBS", default_value = "50", value_parser = read_pace)]
    rate: Pace,

    /// How long to put jobs, from 1s to 1d
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = seconds_up_to::<86_400>)]
    seconds: u64,

    /// The number of producers, from 1 to 256. As many workers connect too
    #[arg(long, value_name = "COUNT", default_value = "4", value_parser = value_parser!(u16).range(1..=256))]
    connections: u16,

    /// The size of a job, at least 32 bytes
    #[arg(long, value_name = "BYTES", default_value = "1K", value_parser = read_size)]
    size: u64,

    /// A tube that has neither jobs nor workers
    #[arg(long, value_name = "TUBE", default_value = "beanpole-bench", value_parser = read_tube)]
    tube: TubeName,

    /// Print the result as one line of JSON, and the progress on standard error
    #[arg(long)]
    json: bool,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        let plan = Plan {
            address: self.address,
            tube: self.tube,
            pace: self.rate,
            duration: Duration::from_secs(self.seconds),
            connections: self.connections.into(),
            size_bytes: usize::try_from(self.size).unwrap_or(usize::MAX),
        };
        open_files::raise_limit();
        stop_on_signal("stopping after the last jobs. A second Ctrl-C leaves them in the tube")?;
        let show = |line: &str| if self.json { say_now(line) } else { print(&format!("{line}\n")) };
        let report = bench::run(&plan, &IS_STOPPED, &show).map_err(|error| fail(&error))?;
        match self.json {
            true => print(&format!("{}\n", serde_json::json!(report))),
            false => print(&format!("\n{report}\n")),
        }
        let status = report.error.as_ref().map(fail);
        succeed_if(!report.has_faults())?;
        status.map_or(Ok(()), Err)
    }
}

fn fail(error: &BenchError) -> ExitCode {
    match error {
        BenchError::Invalid(_) => usage(error),
        BenchError::Unreachable(..) => end(EXIT_NOBODY, error),
        _ => failed(error),
    }
}

fn read_address(typed: &str) -> Result<String, &'static str> {
    if tls_address(typed).is_some() {
        return Err("this command does not use TLS: pass the address of an agent");
    }
    if typed.starts_with("unix:") { Ok(typed.to_owned()) } else { read_dialled(typed) }
}

fn read_pace(typed: &str) -> Result<Pace, &'static str> {
    if typed == "max" {
        return Ok(Pace::Max);
    }
    let rate = typed.strip_suffix("/s").unwrap_or(typed).parse::<NonZeroU32>();
    rate.map(Pace::PerSecond)
        .map_err(|_| "expected a whole number of jobs per second, at least 1, or `max`")
}
