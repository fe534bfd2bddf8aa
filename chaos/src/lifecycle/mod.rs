//! The whole life of a created cluster, including its loss, as its users see it.
//!
//! Each `host` is a network namespace. The `member`s, the `application`s (Laravel behind an agent), the `monitor`
//! (Prometheus) and the `operator` use only the commands of the manual. `world` sets them up, and looks at them after
//! each step. The steps are in `routine`, `mistakes` and `disasters`.
//! What happens goes into a `history`, which `checks` judge.

mod application;
mod checks;
mod credential;
mod disasters;
mod history;
mod host;
mod member;
mod mistakes;
mod monitor;
mod operator;
mod options;
mod routine;
mod world;

use std::fs;
use std::io::Write;
use std::process::Command;

use anyhow::{Context, Result};

use crate::check::Verdict;
use beanpole_testbed::clock::now;
use beanpole_testbed::{Random, php};
use options::Step::{Fleet, Mistakes, Pools, Recover, Replace, Restore, Revoke, Rotate};
use world::World;

pub(crate) use options::{Lifecycle, Step};

/// Which program this machine lacks for the run.
pub(crate) fn missing_program(has_monitor: bool) -> Option<String> {
    let lacks = |program| beanpole_testbed::run(Command::new(program).arg("--version")).err();
    let for_monitor = || ["prometheus", "curl"].into_iter().filter(|_| has_monitor).find_map(lacks);
    php::missing_library(&php::laravel_source()).or_else(for_monitor)
}

/// Takes all steps, and prints the progress and the verdict. A step that cannot be completed fails the run.
///
/// # Errors
///
/// The hosts cannot be set up.
pub(crate) fn run(options: &Lifecycle, out: &mut dyn Write) -> Result<Verdict> {
    let mut random = Random::new(options.seed);
    let mut steps = options.steps.clone();
    random.shuffle(&mut steps);
    let names: Vec<_> = steps.iter().map(Step::to_string).collect();
    writeln!(out, "seed {}: {}", options.seed, names.join(", "))?;
    let logs = options.out.display();
    let mut world = World::set_up(options, random)
        .with_context(|| format!("the set-up, with logs in {logs}"))?;
    let failure = live(&mut world, &steps, out).err();
    let findings = checks::judge(&world.into_history());
    let is_passed = failure.is_none() && findings.iter().all(|it| it.violations.is_empty());
    let mut verdict: String = findings.iter().map(ToString::to_string).collect();
    verdict.extend(failure.map(|error| format!("not completed: {error:#}\n")));
    let word = if is_passed { "passed" } else { "FAILED" };
    verdict +=
        &format!("{word}: seed {}\nlogs: {logs}\nagain: {}\n", options.seed, options.command);
    fs::write(options.out.join("verdict.txt"), &verdict)?;
    write!(out, "{verdict}")?;
    Ok(if is_passed { Verdict::Passed } else { Verdict::Failed })
}

fn live(world: &mut World, steps: &[Step], out: &mut dyn Write) -> Result<()> {
    for step in steps {
        let began = now();
        world.begin(&step.to_string())?;
        let take = match step {
            Replace => routine::replace_member,
            Fleet => routine::change_fleet,
            Revoke => routine::revoke,
            Rotate => routine::rotate,
            Pools => routine::restart_pools,
            Mistakes => mistakes::make_mistakes,
            Recover => disasters::recover,
            Restore => disasters::restore,
        };
        take(world).with_context(|| format!("the step {step}"))?;
        let taken = now() - began;
        world.inspect().with_context(|| format!("after the step {step}"))?;
        writeln!(out, "{step}: {taken:.1?}, all hosts at work after {:.1?}", now() - began)?;
    }
    world.begin("end")?;
    world.drain().context("the end")
}
