//! Measures how many round trips in a row a lone client waits for, with the same delay on every link.
//!
//! The agent runs beside the client. The exit status is 1 for a wrong reply, and 77 if a prerequisite is missing.

use std::{
    io::{self, Write},
    net::SocketAddr,
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use beanpole_chaos::program::{Profile, released};
use beanpole_testbed::{Client, can_worsen};
use clap::Parser;
use tempfile::TempDir;

use crate::common::{
    Fallible, clock,
    launch::{self, Ending},
    machine,
    remote::RemoteQueue,
    server::{self, ServerKind},
    spread::Spread,
};

const TABLE_HEAD: &str = "
Round trips in a row: median [least-most].

| server | put | web request | Laravel job | idle Laravel round | Symfony job |
|---|---|---|---|---|---|
";

const QUEUES: [&str; 3] = ["mail.high", "mail.mid", "mail.low"];

/// Compares a remote beanstalkd with the released beanpole and this build, each through its agent.
#[derive(Debug, Parser)]
#[command(name = "round_trips")]
struct Options {
    /// Milliseconds of a round trip.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u8).range(1..=40))]
    round_trip_ms: u8,
    /// Repetitions of each habit.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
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
    let old = match can_worsen().map(|()| released(options.released.as_deref(), Profile::OWN)) {
        Ok(old) => old?,
        Err(why) => Err(why),
    };
    let old = match old {
        Ok(old) => old,
        Err(why) => return Ok(Ending::Skipped(why)),
    };
    let kinds = [ServerKind::BeanstalkdF0, ServerKind::BeanpoleThree];
    write!(io::stdout(), "{}{TABLE_HEAD}", machine::report_head("round_trips", arguments, &kinds))?;
    let round_trip = Duration::from_millis(options.round_trip_ms.into());
    let new = Some(launch::beanpole());
    for (name, program) in [("beanstalkd", None), ("released", Some(&*old)), ("this build", new)] {
        let dir = TempDir::new_in(server::bench_dir()?)?;
        let queue = RemoteQueue::start(program, round_trip, (dir.path(), dir.path()))?;
        let waits = measure(queue.address(), options.rounds, round_trip)?;
        writeln!(io::stdout(), "| {name} | {} |", waits.map(|it| format!("{it:.1}")).join(" | "))?;
    }
    Ok(Ending::Passed)
}

fn measure(address: SocketAddr, rounds: u8, round_trip: Duration) -> Fallible<[Spread; 5]> {
    let (mut producer, mut laravel, mut symfony) =
        (Client::to(address)?, Client::to(address)?, Client::to(address)?);
    producer.expect("use mail.symfony", "USING mail.symfony");
    let mut watched = "default";
    laravel_round(&mut laravel, &mut watched);
    symfony.expect("watch mail.symfony", "WATCHING 2");
    symfony.expect("ignore default", "WATCHING 1");
    symfony.expect("reserve-with-timeout 0", "TIMED_OUT");
    let repeat = |habit: &mut dyn FnMut()| {
        let mut once = || {
            let started = clock::now();
            habit();
            (clock::now() - started).div_duration_f64(round_trip)
        };
        Spread::of((0..rounds).map(|_| once()).collect::<Vec<_>>().into_iter())
    };
    Ok([
        repeat(&mut || put(&mut producer)),
        repeat(&mut || {
            let mut client = Client::to(address).expect("it listens");
            client.expect("use mail.low", "USING mail.low");
            put(&mut client);
        }),
        repeat(&mut || assert!(laravel_round(&mut laravel, &mut watched), "a job is missing")),
        repeat(&mut || assert!(!laravel_round(&mut laravel, &mut watched), "a job is surplus")),
        repeat(&mut || symfony_job(&mut symfony)),
    ])
}

fn put(client: &mut Client) {
    client.expect_prefix("put 0 0 600 1\r\nx", "INSERTED ");
}

/// One round of `queue:work` with three queues and pheanstalk 5. Returns whether it has processed a job.
fn laravel_round(worker: &mut Client, watched: &mut &'static str) -> bool {
    QUEUES.into_iter().any(|queue| {
        worker.expect(&format!("watch {queue}"), "WATCHING 2");
        worker.expect_prefix("list-tubes-watched", "OK ");
        worker.expect(&format!("ignore {}", std::mem::replace(watched, queue)), "WATCHING 1");
        let reply = worker.expect_prefix("reserve-with-timeout 0", "");
        let Some(id) = reply.split(' ').nth(1) else { return false };
        worker.expect_prefix(&format!("stats-job {id}"), "OK ");
        worker.expect(&format!("delete {id}"), "DELETED");
        true
    })
}

/// One job of `messenger:consume` with pheanstalk 5, which repeats `watch` and `use`.
fn symfony_job(worker: &mut Client) {
    worker.expect("watch mail.symfony", "WATCHING 1");
    let reply = worker.expect_prefix("reserve-with-timeout 0", "RESERVED ");
    let id = reply.split(' ').nth(1).expect("it has an id");
    worker.expect_prefix(&format!("stats-job {id}"), "OK ");
    worker.expect("use mail.symfony", "USING mail.symfony");
    worker.expect(&format!("delete {id}"), "DELETED");
}
