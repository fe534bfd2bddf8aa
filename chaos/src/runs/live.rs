//! Runs a cluster under faults, from its start to the verdict.

use std::fs;
use std::net::SocketAddr;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};

use crate::check::Verdict;
use crate::faults::{self, Kind, Plan, Target};
use crate::history::{self, Fault, FaultState, Head, Line};
use crate::operations::Actor;
use crate::workload::{self, Workload, WorkloadOptions};
use beanpole_testbed::clock::Clock;
use beanpole_testbed::{Agent, Cluster, Random};

use super::agents::Agents;
use super::bed;
use super::recording::record;
use super::sampler::{Leaders, Sampler};
use super::schedule::{Window, course};
use super::stage::{Pace, Stage, Subject};
use super::stock::tubes;
use super::verdict::conclude;
use super::watch::Watch;
use super::{Live, Mix, Setup, Via};

/// How long each of the 64 partitions lasts, and the pause after it.
const PATTERN_LASTS: Duration = Duration::from_secs(3);
const PATTERN_PAUSE: Duration = Duration::from_secs(2);

/// Faults that are in effect together.
pub(super) struct Step {
    pause: Duration,
    pub(super) plans: Vec<Plan>,
    apart: Duration,
    lasts: Duration,
}

impl Step {
    /// Chooses the targets of the faults in a cluster with this many members.
    pub(super) fn of(window: Window<Kind>, members: u8, random: &mut Random) -> Self {
        let Window { pause, kinds, apart, lasts } = window;
        let plans = kinds.into_iter().map(|kind| plan(kind, members, random)).collect();
        Self { pause, plans, apart, lasts }
    }
}

/// Runs a cluster under a series of faults.
///
/// # Errors
///
/// The run itself failed. The part of its history that was written is kept.
pub fn live(live: &Live) -> Result<Verdict> {
    let ended = observe(live)?;
    conclude(live, ended)
}

/// Runs a cluster under a series of faults, and records the history. The inner result is that of the run,
/// without its verdict.
pub(super) fn observe(live: &Live) -> Result<Result<()>> {
    let mut random = Random::new(live.seed);
    let (growth, kinds): (Vec<Kind>, Vec<Kind>) =
        live.kinds.iter().partition(|kind| **kind == Kind::Grow);
    // The cluster grows once, before the faults that need three members.
    let growth = course(&growth, Mix::Alone, Duration::ZERO, Kind::beside, &mut random);
    let others = course(&kinds, live.mix, live.time, Kind::beside, &mut random);
    let windows = growth.into_iter().chain(others);
    let steps: Vec<Step> =
        windows.map(|window| Step::of(window, live.members, &mut random)).collect();
    record(&live.out, |lines| run(live, &steps, random, lines))
}

/// Runs a cluster with three members under all 64 partitions of the six directions between them.
///
/// # Errors
///
/// The same as for [`live`].
pub fn patterns(live: &Live) -> Result<Verdict> {
    let live = Live { kinds: vec![Kind::CutPattern], ..live.clone() };
    let step = |plan| Step {
        pause: PATTERN_PAUSE,
        plans: vec![plan],
        apart: Duration::ZERO,
        lasts: PATTERN_LASTS,
    };
    let steps: Vec<Step> = faults::patterns().into_iter().map(step).collect();
    let random = Random::new(live.seed);
    let ended = record(&live.out, |lines| run(&live, &steps, random, lines))?;
    conclude(&live, ended)
}

/// Chooses the target of a fault in a cluster with this many members.
fn plan(kind: Kind, members: u8, random: &mut Random) -> Plan {
    match members {
        1 => Plan { kind, target: Target::One(0) },
        _ => Plan::any_of(kind, random),
    }
}

fn run(live: &Live, steps: &[Step], random: Random, lines: &SyncSender<Line>) -> Result<()> {
    let server = bed::version(&live.program)?;
    perform(live, server, (steps, random), lines, |stage, steps| {
        if steps.is_empty() {
            // Without faults, clients work for the same time.
            stage.stay(live.time);
        }
        steps.iter().try_for_each(|step| play(stage, step, live.has_bursts))
    })
}

/// Starts the members and the clients. `break_things` is the middle part of the run. It gets those of `steps`
/// that this machine can have.
pub(super) fn perform(
    live: &Live,
    server: String,
    (steps, random): (&[Step], Random),
    lines: &SyncSender<Line>,
    break_things: impl FnOnce(&mut Stage<'_, Cluster>, &[Step]) -> Result<()>,
) -> Result<()> {
    let clock = Clock::start();
    let options = bed::options(live);
    lines.send(Line::Head(head(live, server, options.memory_limit)))?;
    let steps = leave_out(steps, clock, lines)?;
    let cluster = Cluster::try_start(options).map_err(|why| anyhow!(why))?;
    let agents = Agents::start(live, &cluster)?;
    let addresses = agents.routes_to(cluster.addresses());
    let [worked, resting] = live.stock.backlogs(live.seed);
    for backlog in [&worked, &resting] {
        let filled = workload::fill(backlog, &addresses, clock, lines);
        // A member may refuse some of the jobs. Then fewer of them are in run files.
        ensure!(filled > 0, "no job is taken before anything is broken");
    }
    let operator = agents.start_operator(live, &cluster, clock, lines)?;
    let tenant = agents.start_tenant(live, &cluster, clock, lines);
    let options = workload_options(live, addresses, &agents.workload);
    let workload = Workload::start(options, clock, lines.clone());
    let leaders = Leaders::default();
    let sampler = Sampler::start(cluster.watch(), clock, lines.clone(), leaders.clone());
    let watch = Watch::new(clock, leaders);
    let workload = Some(workload);
    let mut stage = Stage {
        subject: cluster,
        clock,
        lines,
        random,
        agents,
        operator,
        workload,
        backlog: Some(worked),
        watch,
    };
    let pace = if live.setup == Setup::Plain { Pace::FULL } else { Pace::BRIEF };
    let mut backups = None;
    let result = stage.walk(pace, |stage| {
        break_things(stage, &steps)?;
        backups =
            stage.operator.take().map(Actor::finish).transpose().context("the operator failed")?;
        tenant.map_or(Ok(()), Actor::finish).context("the client with narrow permissions failed")
    });
    drop(sampler);
    // The logs help to find the cause of a violation.
    for member in 0..stage.subject.member_count() {
        fs::write(live.out.join(format!("member-{member}.log")), stage.subject.log(member))?;
    }
    drop(stage);
    result?;
    backups.into_iter().flatten().try_for_each(|it| it.verify(live.newest_program(), lines))
}

fn head(live: &Live, server: String, memory_limit: Option<u64>) -> Head {
    Head {
        format: history::FORMAT,
        seed: live.seed,
        command: live.command.clone(),
        server,
        members: live.members.into(),
        has_agent: live.via == Via::Agent,
        fails_fast: live.via == Via::Agent,
        has_keys: true,
        has_operator: live.setup != Setup::Plain,
        has_tokens: live.setup.checks_when_applied(),
        memory_budget: Some(bed::MEMORY_BUDGET),
        memory_limit,
    }
}

fn workload_options(live: &Live, members: Vec<SocketAddr>, agents: &[Agent]) -> WorkloadOptions {
    let options = WorkloadOptions {
        tubes: tubes(),
        backlog_max: live.stock.tube_jobs_max,
        ..WorkloadOptions::on(members, live.seed)
    };
    if agents.is_empty() {
        return options;
    }
    let addresses = agents.iter().map(Agent::address).collect();
    WorkloadOptions { addresses, members_behind: Some(live.members), ..options }
}

/// Installs the faults of a step, and heals them.
pub(super) fn play(stage: &mut Stage<'_, Cluster>, step: &Step, has_bursts: bool) -> Result<()> {
    stage.stay(step.pause);
    stage.suffer(&step.plans, (step.apart, has_bursts), step.lasts)
}

/// Records the faults that this machine cannot have, and returns the steps without them.
fn leave_out(steps: &[Step], clock: Clock, lines: &SyncSender<Line>) -> Result<Vec<Step>> {
    let mut known: Vec<(Kind, Result<(), String>)> = Vec::new();
    let mut left = Vec::new();
    for step in steps {
        let mut plans = Vec::new();
        for plan in &step.plans {
            if !known.iter().any(|(kind, _)| *kind == plan.kind) {
                let can = faults::probe(plan.kind);
                if let Err(why) = &can {
                    lines.send(Line::Fault(skipped(*plan, why, clock)))?;
                }
                known.push((plan.kind, can));
            }
            let can = known.iter().find(|(kind, _)| *kind == plan.kind);
            plans.extend(can.is_some_and(|(_, can)| can.is_ok()).then_some(*plan));
        }
        left.push(Step { pause: step.pause, plans, apart: step.apart, lasts: step.lasts });
    }
    Ok(left)
}

fn skipped(plan: Plan, why: &str, clock: Clock) -> Fault {
    Fault {
        name: plan.kind.name().to_owned(),
        target: plan.target.to_string(),
        members: Vec::new(),
        began: clock.now(),
        healed: Some(clock.now()),
        state: FaultState::Skipped,
        note: why.to_owned(),
    }
}
