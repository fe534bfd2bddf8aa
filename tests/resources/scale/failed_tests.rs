//! A large number of failed jobs fits the memory budget, is shown quickly, and is retried in linear time.

use std::io::Write;
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::CPU_MIN;
use super::measure::{self, Cost, STEP_LIMIT};
use super::scenario::{fill, has_jobs};
use crate::monitoring::console::{Visitor, flags, start};
use crate::support::{Client, ServerOptions, alone, now, number_from_environment, tube_command};

const BUDGET_MIB: u64 = 192;
const PAGE_MAX: Duration = Duration::from_secs(1);
const TUBES: u64 = 20;

/// Four times the jobs may take this many times the CPU time: 4 is linear, and 16 quadratic. A job in memory costs
/// several times less than one on disk, so the ratio is too high unless most jobs of the smaller run are on disk too.
/// That is why it is not a tenth, and why `BEANPOLE_JOBS` should not be much below its default.
const RATIO_MAX: f64 = 8.0;

/// The jobs that each worker holds when it disconnects.
const HELD: u64 = 500;

#[test]
#[ignore = "release: failed"]
fn failed_jobs_are_shown_at_once_and_retried_in_linear_time_within_the_budget() {
    let _alone = alone();
    let jobs: u64 = number_from_environment("BEANPOLE_JOBS").unwrap_or(1_000_000);
    let [small, large] = [jobs / 4, jobs].map(fail_and_retry);
    let ratio = large.cpu.div_duration_f64(small.cpu.max(CPU_MIN));
    assert!(ratio <= RATIO_MAX, "four times the jobs take {ratio:.1} times the CPU time");
}

/// Returns the cost of the retry.
fn fail_and_retry(jobs: u64) -> Cost {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let data = scratch.path().join("data");
    let flags = [flags(scratch.path()), vec![format!("--memory={BUDGET_MIB}M")]].concat();
    let (mut server, port) =
        start(ServerOptions { flags, data: Some(data.clone()), ..Default::default() });
    tube(&data, &["set", "t*", "max_failures=1", "dead_letter=failed"]);
    let mut client = server.connect();
    fill(&mut client, jobs, TUBES);
    for first in (0..jobs).step_by(HELD as usize) {
        crash(server.connect(), HELD.min(jobs - first));
    }
    let deadline = now() + STEP_LIMIT;
    while !has_jobs(&mut client, "stats-tube failed", "ready", jobs) {
        assert!(now() < deadline, "not all jobs have failed");
        thread::sleep(Duration::from_millis(20));
    }

    let visitor = Visitor::new(port);
    let load = |address: &str| {
        let began = now();
        let page = visitor.get(address).body;
        assert_eq!(page.matches("name=\"job\"").count() as u64, 100, "{page}");
        now() - began
    };
    let page =
        load("/failed").max(load("/failed?tube=failed&origin=t7&reason=worker-disconnected"));

    let began = now();
    let cost = measure::server(&mut server, || {
        let output = tube(&data, &["retry", "*", "--yes"]);
        assert!(output.ends_with(&format!("jobs retried: {jobs}\n")), "{output}");
    });
    let (elapsed, peak) = (now() - began, cost.peak_bytes.div_ceil(1 << 20));
    // The output of `eprintln!` is hidden if the test passes.
    writeln!(
        std::io::stderr(),
        "\n| {jobs} failed jobs | page {page:.2?} | retry {elapsed:.1?}, CPU {:.1?} | longest wait {:.0?} | \
         peak {peak} of {BUDGET_MIB} MiB |",
        cost.cpu,
        cost.longest_wait.unwrap_or_default(),
    )
    .expect("stderr is open");
    assert!(has_jobs(&mut client, "stats-tube t0", "ready", jobs.div_ceil(TUBES)));
    assert!(visitor.get("/failed").body.contains("No job is buried or in a dead-letter tube."));
    assert!(page <= PAGE_MAX && peak <= BUDGET_MIB, "{page:?}, {peak} MiB");
    cost
}

/// A worker reserves jobs and disconnects.
fn crash(mut worker: Client, jobs: u64) {
    let watches: String = (0..TUBES).map(|tube| format!("watch t{tube}\r\n")).collect();
    let reserves = "reserve\r\n".repeat(jobs as usize);
    worker.send((watches + &reserves).as_bytes()).expect("the server reads");
    for number in 0..TUBES + jobs {
        let reply = worker.reply(STEP_LIMIT).expect("the server answers");
        assert_eq!(reply.starts_with(b"RESERVED"), number >= TUBES);
    }
}

fn tube(data: &Path, arguments: &[&str]) -> String {
    measure::command(&mut tube_command(data, arguments), 0).1
}
