//! Deterministic simulation of whole clusters: the real server, agent and client code on simulated machines.
//!
//! `world` replaces sockets, disks, clocks, threads and random numbers, and `cluster` runs members in it. A seed
//! chooses a `plan`, whose `run` has `faults`, `failover` checks, the workload and the checks of `beanpole_chaos`,
//! `actors` for the other features, a `trial` of the holding rule, and the `liveness` phase. `scenarios` are scripts for
//! known cases. `single` judges one run, and `batch` many.

#[cfg(not(beanpole_sim))]
compile_error!("build the simulation with sim/run, which sets its compiler flags");

mod actors;
mod batch;
mod client;
mod cluster;
mod declared;
mod failover;
mod faults;
mod liveness;
mod plan;
mod run;
mod scenarios;
mod single;
mod trial;
mod world;

use std::ops::RangeInclusive;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::Parser;

use self::single::Outcome;

/// Simulates a beanpole cluster under faults. A seed and a commit repeat a run exactly.
#[derive(Parser)]
#[command(name = "sim/run")]
struct Arguments {
    /// A seed, or FIRST..LAST for a batch on all cores
    #[arg(value_parser = seeds)]
    seeds: RangeInclusive<u64>,
    /// Run this scenario instead of random faults, or `all` of them
    #[arg(long, value_name = "NAME")]
    scenario: Option<String>,
    /// End the random faults with some that never heal. Such a seed has a light load, and no actors
    #[arg(long, conflicts_with = "scenario")]
    liveness: bool,
    /// Plant this bug, or `all` in turn. A batch of random seeds then passes if one of them catches it
    #[arg(long, value_name = "NAME")]
    bug: Option<String>,
    /// Run each seed of a batch twice, and compare the traces
    #[arg(long, conflicts_with_all = ["scenario", "bug"])]
    twice: bool,
    /// Print the log of all processes of a single run, from this level on
    #[arg(long, value_name = "LEVEL")]
    log: Option<tracing::Level>,
    /// Print the outcome for a batch
    #[arg(long, hide = true)]
    json: bool,
}

fn seeds(text: &str) -> Result<RangeInclusive<u64>> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    let seeds = first.parse()?..=last.parse()?;
    ensure!(!seeds.is_empty(), "the first seed is greater than the last");
    Ok(seeds)
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let bug = arguments.bug.as_deref().filter(|bug| *bug != "all");
    beanpole_planted::choose(bug.map(AsRef::as_ref))?;
    let mut scenarios = scenarios::all();
    if let Some(name) = arguments.scenario.as_deref().filter(|name| *name != "all") {
        let names: Vec<&str> = scenarios.iter().map(|scenario| scenario.name).collect();
        scenarios.retain(|scenario| scenario.name == name);
        scenarios.first().with_context(|| format!("the scenarios are:\n{}", names.join("\n")))?;
    }
    let is_all =
        [&arguments.bug, &arguments.scenario].iter().any(|it| it.as_deref() == Some("all"));
    let seeds = arguments.seeds.clone();
    let is_passed = if seeds.start() == seeds.end() && !is_all && !arguments.twice {
        single(&arguments, arguments.scenario.as_ref().map(|_| &scenarios[0]))?
    } else if arguments.scenario.is_some() {
        batch::scenarios(&scenarios, &seeds, bug)
    } else if arguments.bug.is_some() {
        batch::planted(&seeds, bug)
    } else {
        batch::seeds(seeds, arguments.liveness, arguments.twice)
    };
    Ok(if is_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn single(arguments: &Arguments, scenario: Option<&scenarios::Scenario>) -> Result<bool> {
    let (seed, is_json) = (*arguments.seeds.start(), arguments.json);
    let typed: Vec<String> = std::env::args().skip(1).collect();
    let command = format!("sim/run {}", typed.join(" "));
    arguments.log.into_iter().for_each(single::show_log);
    let again = command.clone();
    std::panic::set_hook(Box::new(move |panic| {
        let (machine, millis) = (world::Process::current_machine(), world::millis());
        let trace = std::backtrace::Backtrace::capture();
        print(
            &Outcome::failed(format!("at {millis} ms: machine {machine} {panic}\n{trace}")),
            &again,
            is_json,
        );
        std::process::exit(1);
    }));
    let outcome = match scenario {
        Some(scenario) => single::scenario(scenario, seed),
        None => single::seed(seed, arguments.liveness, command.clone(), !is_json)?,
    };
    print(&outcome, &command, is_json);
    Ok(outcome.problems.is_empty())
}

fn print(outcome: &Outcome, command: &str, is_json: bool) {
    if is_json {
        return println!(
            "{}",
            serde_json::to_string(outcome).expect("it has only strings and numbers")
        );
    }
    let Outcome { problems, trace, simulated_millis, commands, counts } = outcome;
    counts.iter().for_each(|(path, count)| println!("{count:>10}  {path}"));
    problems.iter().for_each(|problem| println!("{problem}"));
    match problems.is_empty() {
        true => println!("passed: {simulated_millis} ms, {commands} commands, trace {trace:016x}"),
        false => println!("FAILED: {command}"),
    }
}
