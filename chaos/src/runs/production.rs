//! Runs the setup that the manual recommends: a cluster from `cluster create` with DNS names, agents and tube rules,
//! with a backlog beyond the memory budget, a 2 ms fsync, and an operator at work. The same run with a manual setup
//! has its own CA and token files.
//!
//! Faults of DNS, certificates, permissions and member identity stay hidden while the links are open, so the
//! leader is stopped during each. Other faults come as in `live`.

use std::time::Duration;

use anyhow::Result;

use super::failover::STOPS;
use super::live::{Step, perform, play};
use super::recording::record;
use super::schedule::course;
use super::stage::Stage;
use super::verdict::conclude;
use super::{Live, Mix, bed};
use crate::check::Verdict;
use crate::faults::{Kind, Plan, Target};
use beanpole_testbed::clock::now;
use beanpole_testbed::{Cluster, Random};

/// The pause before a fault.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs each fault once, and repeats them until `live.time` is over.
///
/// # Errors
///
/// The run itself failed.
pub fn production(live: &Live, failover_limit: Duration) -> Result<Verdict> {
    let mut random = Random::new(live.seed);
    let windows = course(&live.kinds, Mix::Alone, Duration::ZERO, Kind::beside, &mut random);
    let steps: Vec<Step> =
        windows.into_iter().map(|window| Step::of(window, live.members, &mut random)).collect();
    let server = bed::version(&live.program)?;
    let ended = record(&live.out, |lines| {
        perform(live, server, (&steps, random), lines, |stage, steps| {
            let end = now() + live.time;
            let repeated = steps.iter().cycle().take_while(|_| now() < end);
            steps
                .iter()
                .chain(repeated)
                .try_for_each(|step| suffer(stage, step, failover_limit))?;
            stage.stay(end.saturating_duration_since(now()));
            Ok(())
        })
    })?;
    conclude(live, ended)
}

fn suffer(stage: &mut Stage<'_, Cluster>, step: &Step, failover_limit: Duration) -> Result<()> {
    // A member that still fetches a snapshot would be a second fault.
    stage.wait_in_step()?;
    let Some(&plan) = step.plans.first().filter(|plan| plan.kind.needs_production()) else {
        return play(stage, step, false);
    };
    stage.stay(PAUSE);
    let stop = match plan.kind {
        // The rolled-back member must not vote, so there is no quorum until the leader is back.
        Kind::Rollback => {
            let restart = Plan { kind: Kind::Restart, target: Target::Leader };
            return stage.suffer(&[plan, restart], (Duration::ZERO, false), PAUSE);
        }
        // This figure is comparable between seeds.
        Kind::DnsDown => Kind::Kill,
        _ => stage.random.pick(&STOPS),
    };
    stage.fail_over(plan.kind.name(), Some(plan), stop, failover_limit)
}
