//! `beanpole bench`: a load of numbered jobs, and an account of what became of each.
//!
//! `preflight` checks the tube. Then `clients` put, reserve and delete jobs as the `plan` says, and `audit` looks up those that
//! do not arrive. All of them report to the `ledger` and the `meter`, which do no I/O.
//!
//! Each connection has a thread, because tokio's timers would add up to a millisecond to every latency.

mod audit;
mod body;
mod clients;
mod error;
mod ledger;
mod meter;
mod plan;
mod preflight;
mod report;
mod run;
mod session;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Scope};
use std::time::Duration;

pub use self::error::BenchError;
pub use self::plan::{Pace, Plan};
pub use self::report::Report;
use self::run::{POLL_INTERVAL, Run};
use self::session::Session;

/// Runs the load until its time is over or `is_interrupted` is set, and removes its jobs. `show` gets a line each second.
///
/// # Errors
///
/// The load could not begin. A later error is part of the report.
pub fn run(
    plan: &Plan,
    is_interrupted: &AtomicBool,
    show: &dyn Fn(&str),
) -> Result<Report, BenchError> {
    plan.check()?;
    let (auditor, earlier_deletes) = preflight::check(plan)?;
    let connect =
        || (0..plan.connections).map(|_| Session::open(plan)).collect::<Result<Vec<_>, _>>();
    let (producers, workers) = (connect()?, connect()?);
    show(&report::heading(plan));
    let run = &Run::begin(plan, earlier_deletes);
    thread::scope(|scope| {
        spawn(scope, run, move || audit::audit(run, auditor));
        for session in workers {
            spawn(scope, run, move || clients::work(run, session));
        }
        for session in producers {
            spawn(scope, run, move || clients::produce(run, session));
        }
        show_progress(run, is_interrupted, show);
    });
    let mut report = run.report();
    if report.counts.lost > 0 && report.error.is_none() {
        report.error = preflight::explain_losses(plan);
    }
    Ok(report)
}

fn spawn<'scope>(
    scope: &'scope Scope<'scope, '_>,
    run: &Run<'_>,
    work: impl FnOnce() + Send + 'scope,
) {
    if let Err(error) = thread::Builder::new().spawn_scoped(scope, work) {
        run.fail(BenchError::Thread(error));
    }
}

fn show_progress(run: &Run<'_>, is_interrupted: &AtomicBool, show: &dyn Fn(&str)) {
    let mut next_line = Duration::from_secs(1);
    let mut is_loading = true;
    while is_loading {
        thread::sleep(next_line.saturating_sub(run.now()).min(POLL_INTERVAL));
        if is_interrupted.load(Ordering::Relaxed) {
            run.end_load();
        }
        is_loading = run.is_loading();
        let now = run.now();
        if now >= next_line {
            let interval = run.state().meter.take_interval(now);
            show(&report::line(now, &interval));
            next_line = Duration::from_secs(now.as_secs() + 1);
        }
    }
}
