//! Runs many seeds, each in a process of its own, because statics and task ids would outlive a run.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};
use std::process::{Command, Stdio};
use std::thread;

use beanpole_planted::Bug;
use beanpole_testbed::clock;
use parking_lot::Mutex;

use crate::scenarios::{self, Scenario};
use crate::single::Outcome;

/// A batch of at least this many seeds must take every path of [`COVERAGE`].
const COVERAGE_SEEDS_MIN: usize = 200;

const COVERAGE: [&str; 48] = [
    "backup restored",
    "bulk round",
    "checkpoint written",
    "coalescing round",
    "crash between two disk writes",
    "damaged file refused",
    "drain round",
    "early reply",
    "failover in time",
    "forbidden job withheld",
    "job finished after a partition",
    "job finished after a pause of its host",
    "job finished after over a minute of silence",
    "job kept after its host and the leader lost power",
    "job kept after its host lost power",
    "job of a killed agent freed",
    "job of a silent agent freed by --lease",
    "jobs evicted",
    "joint configuration",
    "link timed out",
    "log waited for disk space",
    "log write overtook an earlier one",
    "lookup failed",
    "member replaced",
    "op deferred",
    "overdue job of a silent agent freed",
    "pipelined round",
    "pool round",
    "prediction confirmed",
    "put failed fast",
    "put of a worker outlasted --fail-after",
    "quitters round",
    "rate limit reached",
    "reserve held for the next entry",
    "restart without a quorum",
    "retry round",
    "revocation round",
    "revoked token denied",
    "rules round",
    "run files compacted",
    "session moved",
    "session opened with its commands",
    "slow round",
    "snapshot installed",
    "time shared evenly",
    "torn log tail",
    "transfer round",
    "visitors round",
];

/// The same for seeds with the liveness phase.
const LIVENESS_COVERAGE: [&str; 1] = ["jobs finished with a full member in the quorum"];

/// Memory is not simulated, and a flipped bit rarely hits a body in a run file.
const LEFT_OUT: [Bug; 2] = [Bug::MemoryUnbounded, Bug::RunCrcIgnored];

/// A scenario must catch these, because random seeds allow what they do, or rarely provoke it.
const SCRIPTED: [Bug; 18] = [
    Bug::FarMemberPrompt,
    Bug::RepairForgetsLog,
    Bug::DrainEndsEarly,
    Bug::SentPutRefused,
    Bug::FormsWithoutAll,
    Bug::DeadAtOnce,
    Bug::DeposedSelects,
    Bug::NoPreVote,
    Bug::OpeningUnfenced,
    Bug::OutageCounts,
    Bug::OverrunLostInFailover,
    Bug::PaceForgotten,
    Bug::RescopeIgnored,
    Bug::ServesWithoutQuorum,
    Bug::ShareIgnoresWeight,
    Bug::SilenceIsDeath,
    Bug::UnreceivedCounts,
    Bug::AckOutOfOrder,
];

/// A run that takes longer in real time hangs, seconds.
const RUN_LIMIT: &str = "300";

/// Runs `sim/run ARGUMENTS` in a child process.
fn child(arguments: &str) -> Outcome {
    // The program may be rebuilt while a batch runs.
    let program = format!("/proc/{}/exe", std::process::id());
    let mut command = Command::new("timeout");
    command.args([RUN_LIMIT, &program, "--json"]).args(arguments.split(' ')).stdin(Stdio::null());
    match command.output() {
        Ok(output) => serde_json::from_slice(&output.stdout).unwrap_or_else(|_| {
            Outcome::failed(format!(
                "{}: {}",
                output.status,
                String::from_utf8_lossy(&output.stderr)
            ))
        }),
        Err(error) => Outcome::failed(format!("cannot start a process: {error}")),
    }
}

/// Calls `work` for each item on all cores, until it breaks.
fn parallel<T>(items: impl Iterator<Item = T> + Send, work: impl Fn(T) -> ControlFlow<()> + Sync) {
    let items = Mutex::new(Some(items));
    let next = || items.lock().as_mut()?.next();
    let drain = || {
        while let Some(item) = next() {
            if work(item).is_break() {
                *items.lock() = None;
            }
        }
    };
    let cores = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..cores).for_each(|_| drop(scope.spawn(drain))));
}

#[derive(Default)]
struct Totals {
    runs: usize,
    failed: usize,
    simulated_millis: u64,
    commands: usize,
    counts: BTreeMap<String, u64>,
}

fn run_all(runs: impl Iterator<Item = String> + Send, is_twice: bool) -> Totals {
    let (totals, began) = (Mutex::new(Totals::default()), clock::now());
    parallel(runs, |arguments| {
        let mut outcome = child(&arguments);
        if is_twice && child(&arguments).trace != outcome.trace {
            outcome.problems.push("a second run had another trace".to_owned());
        }
        let mut totals = totals.lock();
        if let Some(problem) = outcome.problems.first() {
            println!("FAILED: sim/run {arguments}\n  {problem}");
            totals.failed += 1;
        }
        totals.runs += 1;
        totals.simulated_millis += outcome.simulated_millis;
        totals.commands += outcome.commands;
        for (path, count) in outcome.counts {
            *totals.counts.entry(path).or_default() += count;
        }
        ControlFlow::Continue(())
    });
    let (totals, seconds) = (totals.into_inner(), (clock::now() - began).as_secs_f64());
    println!(
        "{} of {} runs passed{} in {seconds:.0} s ({:.0} an hour): {} simulated seconds, {} commands",
        totals.runs - totals.failed,
        totals.runs,
        if is_twice { ", each twice with the same trace," } else { "" },
        totals.runs as f64 * 3_600.0 / seconds,
        totals.simulated_millis / 1_000,
        totals.commands,
    );
    totals
}

pub fn seeds(seeds: RangeInclusive<u64>, has_liveness: bool, is_twice: bool) -> bool {
    let (flag, coverage) =
        if has_liveness { (" --liveness", &LIVENESS_COVERAGE[..]) } else { ("", &COVERAGE[..]) };
    let totals = run_all(seeds.map(|seed| format!("{seed}{flag}")), is_twice);
    totals.counts.iter().for_each(|(path, count)| println!("{count:>10}  {path}"));
    let missed: Vec<_> =
        coverage.iter().copied().filter(|it| !totals.counts.contains_key(*it)).collect();
    if !missed.is_empty() {
        println!("never reached: {}", missed.join(", "));
    }
    totals.failed == 0 && (missed.is_empty() || totals.runs < COVERAGE_SEEDS_MIN)
}

pub fn scenarios(scenarios: &[Scenario], seeds: &RangeInclusive<u64>, bug: Option<&str>) -> bool {
    let bug = bug.map(|bug| format!(" --bug {bug}")).unwrap_or_default();
    let runs = scenarios.iter().flat_map(|scenario| {
        let bug = &bug;
        seeds.clone().map(move |seed| format!("{seed} --scenario {}{bug}", scenario.name))
    });
    run_all(runs, false).failed == 0
}

/// Bugs that show only beside faults that do not heal.
const LASTING: [Bug; 3] = [Bug::FixedPatience, Bug::HeartbeatsSuffice, Bug::TakesEverything];

/// Runs seeds with each planted bug until one fails.
pub fn planted(seeds: &RangeInclusive<u64>, only: Option<&str>) -> bool {
    let is_wanted = |bug: &Bug| only.map_or(!LEFT_OUT.contains(bug), |only| only == bug.name());
    let mut is_each_caught = true;
    for bug in Bug::ALL.into_iter().filter(is_wanted) {
        let (name, caught) = (bug.name(), Mutex::new(BTreeMap::new()));
        let scripts: Vec<String> = match SCRIPTED.contains(&bug) {
            true => scenarios::all().iter().map(|it| format!(" --scenario {}", it.name)).collect(),
            false if LASTING.contains(&bug) => vec![" --liveness".to_owned()],
            false => vec![String::new()],
        };
        let runs = seeds.clone().flat_map(|seed| scripts.iter().map(move |script| (seed, script)));
        parallel(runs, |(seed, script)| {
            let problem =
                child(&format!("{seed}{script} --bug {name}")).problems.into_iter().next();
            let Some(problem) = problem else { return ControlFlow::Continue(()) };
            caught.lock().insert((seed, script), problem);
            ControlFlow::Break(())
        });
        let first = caught.into_inner().pop_first();
        is_each_caught &= first.is_some();
        match first {
            Some(((seed, script), problem)) => {
                println!("{name}: seed {seed}{script}: {:.120}", problem.replace('\n', " "))
            }
            None => println!("{name}: NOT CAUGHT"),
        }
    }
    is_each_caught
}
