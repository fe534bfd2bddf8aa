//! Runs one seed or one scenario in this process, and judges it.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc::{Receiver, sync_channel};

use anyhow::Result;
use beanpole_chaos::history::{self, History, Line};
use beanpole_chaos::{check, invariants};
use serde::{Deserialize, Serialize};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

use crate::scenarios::Scenario;
use crate::world::{self, OUTSIDE, Process, observer};

/// The most lines of a history that wait to be collected, and the interval of collecting them, milliseconds.
const LINES_MAX: usize = 4_096;
const COLLECT_INTERVAL: u64 = 100;

/// Where a failed seed leaves its history and its report.
const OUT_DIR: &str = "sim/target/failed";

#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Outcome {
    pub problems: Vec<String>,
    /// A hash of all network traffic, applied entries, and crashed disks, with their times.
    pub trace: u64,
    pub simulated_millis: u64,
    pub commands: usize,
    pub counts: BTreeMap<String, u64>,
}

impl Outcome {
    pub fn failed(problem: String) -> Self {
        Self { problems: vec![problem], ..Self::default() }
    }

    fn of_world(ended: Result<()>) -> Self {
        let mut problems = observer::problems();
        problems.extend(ended.err().map(|error| format!("at {}: {error:#}", world::now())));
        let (trace, counts) = (observer::trace_hash(), observer::counts());
        Self { problems, trace, simulated_millis: world::millis(), commands: 0, counts }
    }
}

/// Prints the log of all processes to stderr, with the simulated time.
pub fn show_log(level: tracing::Level) {
    struct Stamp;
    impl FormatTime for Stamp {
        fn format_time(&self, out: &mut Writer<'_>) -> std::fmt::Result {
            write!(out, "{:7.3}", world::millis() as f64 / 1e3)?;
            match Process::current_machine() {
                OUTSIDE => write!(out, " --"),
                machine => write!(out, " m{machine}"),
            }
        }
    }
    let format = tracing_subscriber::fmt().with_timer(Stamp).with_max_level(level);
    format.with_writer(std::io::stderr).init();
}

pub fn scenario(scenario: &Scenario, seed: u64) -> Outcome {
    world::run(seed, async { Outcome::of_world((scenario.run)().await) })
}

/// With `has_report`, a failure leaves a history and a report.
pub fn seed(seed: u64, has_liveness: bool, command: String, has_report: bool) -> Result<Outcome> {
    let (sender, receiver) = sync_channel(LINES_MAX);
    let mut lines = Vec::new();
    let mut outcome = world::run(seed, async {
        let ended = tokio::select! {
            biased;
            ended = crate::run::run(seed, has_liveness, command, sender) => ended,
            () = collect(&receiver, &mut lines) => unreachable!("it collects for ever"),
        };
        Outcome::of_world(ended)
    });
    lines.extend(receiver.try_iter());
    let history = History::of(if has_report { lines.clone() } else { std::mem::take(&mut lines) })?;
    outcome.commands = history.records.len();
    // The checks would take an unfinished run for one that has lost its jobs.
    if history.phases.iter().any(|phase| phase.name == history::PhaseName::Over) {
        for (invariant, finding) in invariants::judge(&history) {
            let first = finding.violations.first();
            outcome.problems.extend(first.map(|it| format!("{}: {}", invariant.name, it.what)));
        }
    }
    if has_report && !outcome.problems.is_empty() {
        report(lines, &Path::new(OUT_DIR).join(seed.to_string()))?;
    }
    Ok(outcome)
}

async fn collect(receiver: &Receiver<Line>, lines: &mut Vec<Line>) {
    loop {
        world::sleep(COLLECT_INTERVAL).await;
        lines.extend(receiver.try_iter());
    }
}

fn report(lines: Vec<Line>, dir: &Path) -> Result<()> {
    let (sender, receiver) = std::sync::mpsc::channel();
    for line in lines {
        sender.send(line)?;
    }
    drop(sender);
    std::fs::create_dir_all(dir)?;
    let path = dir.join("history.jsonl");
    history::write(&path, receiver)?;
    check::check(&path, Some(dir), &mut std::io::stdout()).map(drop)
}
