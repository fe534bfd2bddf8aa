//! A rolling upgrade under load. The members run the released version, and change to the current one, as the
//! documentation says. One of them goes back once before the upgrade is complete.
//!
//! Between two changes, a member of each version leads for a while, and there is one random fault. So each
//! version has to understand all messages of the other.
//!
//! An agent of each version serves a third of the clients from start to end, so both meet old, mixed and new
//! clusters. Another agent is upgraded halfway. An operator runs bulk commands and backups, and the failover is
//! measured in each state. Tubes must keep their rules when the level rises.
//!
//! If the released version has created the cluster, it has also made a profile, with which both versions administer
//! the cluster in each state. At the end, that profile invites a new host.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};

use crate::check::Verdict;
use crate::faults::{Kind, Plan, Target, UP_WITHIN};
use crate::history::{Fault, FaultState, Line};
use crate::operations::{Admin, expect_kept_rules, set_kept_rules};
use beanpole_testbed::{Agent, Cluster, Random, run};

use super::agents::cli;
use super::failover::terminate;
use super::live::{Step, perform, play};
use super::recording::record;
use super::schedule::course;
use super::stage::Stage;
use super::verdict::conclude;
use super::{Live, Mix, bed};

/// The number of members.
const MEMBERS: usize = 3;
/// An agent is upgraded after the change with this index, when the cluster has both versions.
const AGENT_CHANGE: usize = 1;
/// The exit status of a server that refuses its data directory.
const REFUSED: i32 = 10;
/// The pause before a failover, in which a restarted member opens its links.
const SETTLE: Duration = Duration::from_secs(1);

/// The version of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Build {
    Released,
    Current,
}

/// A member changes its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Change {
    member: usize,
    to: Build,
}

/// Both programs, and the version of each member.
struct Fleet {
    released: PathBuf,
    current: PathBuf,
    members: [Build; MEMBERS],
    /// The level of the cluster while a member has the released version.
    released_level: u32,
    /// The operator with a profile, if the cluster is a created one.
    admin: Option<Admin>,
    failover_limit: Duration,
}

/// Starts a cluster of `live.program`, and upgrades its members to the program in `live.setup`.
///
/// # Errors
///
/// The run itself failed, or a member does not serve after its upgrade.
pub fn upgrade(live: &Live, failover_limit: Duration) -> Result<Verdict> {
    let current = live.newest_program();
    let mut random = Random::new(live.seed);
    let changes = changes(&mut random);
    // One fault for each state with both versions.
    let windows = course(&live.kinds, Mix::Alone, Duration::ZERO, Kind::beside, &mut random);
    let windows = windows.into_iter().take(changes.len() - 1);
    let steps: Vec<Step> =
        windows.map(|window| Step::of(window, live.members, &mut random)).collect();
    let server = format!("{}, then {}", bed::version(&live.program)?, bed::version(current)?);
    let ended = record(&live.out, |lines| {
        perform(live, server, (&steps, random), lines, |stage, steps| {
            let mut fleet = Fleet::of(&stage.subject, live, failover_limit)?;
            fleet.walk(stage, &changes, steps, live.time / changes.len() as u32)
        })
    })?;
    conclude(live, ended)
}

/// The order of the changes. All members get the current version, and one of the first two goes back once
/// before the last member follows.
fn changes(random: &mut Random) -> Vec<Change> {
    let mut order: Vec<usize> = (0..MEMBERS).collect();
    random.shuffle(&mut order);
    let returns = random.pick(&order[..MEMBERS - 1]);
    let to = |to| move |member| Change { member, to };
    let last = order.split_off(MEMBERS - 1);
    let first = order.into_iter().map(to(Build::Current));
    let back = [Build::Released, Build::Current].map(|build| to(build)(returns));
    first.chain(back).chain(last.into_iter().map(to(Build::Current))).collect()
}

impl Fleet {
    /// Takes over a cluster in which all members have the released version.
    fn of(cluster: &Cluster, live: &Live, failover_limit: Duration) -> Result<Self> {
        let log_in = || Admin::log_in(cluster, &live.program);
        Ok(Self {
            released: live.program.clone(),
            current: live.newest_program().to_owned(),
            members: [Build::Released; MEMBERS],
            released_level: highest_level(cluster).context("no member reports its level")?,
            admin: cluster.is_created().then(log_in).transpose()?,
            failover_limit,
        })
    }

    /// Makes all changes, with a pause after each.
    fn walk(
        &mut self,
        stage: &mut Stage<'_, Cluster>,
        changes: &[Change],
        steps: &[Step],
        stays: Duration,
    ) -> Result<()> {
        let mut steps = steps.iter();
        self.administer()?;
        let mut client = stage.agents.operator_client()?;
        set_kept_rules(&mut cli(&self.released, &stage.subject), &mut client)?;
        self.measure_failovers(stage, "old cluster")?;
        // One for each mixed state.
        let mut failovers = [Kind::Kill, Kind::Freeze]
            .into_iter()
            .flat_map(|stop| [(Build::Released, stop), (Build::Current, stop)]);
        for (place, change) in changes.iter().enumerate() {
            self.make(stage, *change)?;
            if place == AGENT_CHANGE {
                self.upgrade_agent(stage)?;
            }
            self.administer()?;
            let failover = failovers.next();
            let mut leaders = self.one_of_each();
            // The member that leads last is the one that is stopped.
            leaders.sort_by_key(|&it| failover.is_some_and(|(build, _)| self.members[it] == build));
            for &leader in &leaders {
                lead(stage, leader, stays / leaders.len() as u32)?;
            }
            let is_mixed = leaders.len() > 1;
            if let Some((build, stop)) = failover {
                let age = if build == Build::Released { "old" } else { "new" };
                stage.fail_over(
                    &format!("mixed cluster, {age} leader"),
                    None,
                    stop,
                    self.failover_limit,
                )?;
            }
            if is_mixed && let Some(step) = steps.next() {
                play(stage, step, false)?;
            }
            let has_risen = highest_level(&stage.subject) > Some(self.released_level);
            ensure!(!(is_mixed && has_risen), "the level has risen while a member is older");
        }
        self.judge_level(stage)?;
        expect_kept_rules(&mut cli(&self.current, &stage.subject), &mut client)?;
        self.administer()?;
        self.measure_failovers(stage, "new cluster")?;
        self.add_host(stage)
    }

    /// Uses the profile with both versions.
    fn administer(&mut self) -> Result<()> {
        let Some(admin) = &mut self.admin else { return Ok(()) };
        [&self.released, &self.current].into_iter().try_for_each(|program| {
            let administered = admin.administer(program);
            administered.with_context(|| format!("{} with the profile", program.display()))
        })
    }

    /// Restarts the first agent as the current version, on the same files. A restart closes connections, which Q16
    /// forbids, so its clients use the second agent meanwhile.
    fn upgrade_agent(&self, stage: &mut Stage<'_, Cluster>) -> Result<()> {
        let mut addresses: Vec<_> = stage.agents.workload.iter().map(Agent::address).collect();
        let [old_address, second, ..] = addresses[..] else { return Ok(()) };
        addresses[0] = second;
        redirect(stage, &addresses, old_address, |clients| clients == 0)?;
        let agent = &mut stage.agents.workload[0];
        agent.restart_as(&self.current).map_err(|why| anyhow!(why))?;
        addresses[0] = agent.address();
        redirect(stage, &addresses, addresses[0], |clients| clients > 0)
    }

    /// Invites a fourth member to a created cluster. Every agent of the workload must find it.
    fn add_host(&self, stage: &mut Stage<'_, Cluster>) -> Result<()> {
        let Some(admin) = &self.admin else { return Ok(()) };
        let token = admin.invite_member(&self.current)?;
        let joined = stage.subject.join_new_host(&self.current, &token);
        let member = joined.map_err(|why| anyhow!("a new host does not join: {why}"))?;
        stage.wait_in_step()?;
        let address = format!("{}:", stage.subject.host(member));
        let is_found = |agent: &Agent| {
            let is_update = |line: &str| line.contains("the members have changed");
            agent.log().lines().any(|line| is_update(line) && line.contains(&address))
        };
        let found =
            stage.subject.wait_until("the agents to find the new member", UP_WITHIN, |_| {
                stage.agents.workload.iter().all(is_found)
            });
        found.map_err(|why| anyhow!(why))
    }

    fn measure_failovers(&self, stage: &mut Stage<'_, Cluster>, situation: &str) -> Result<()> {
        [Kind::Kill, Kind::Freeze].into_iter().try_for_each(|stop| {
            stage.stay(SETTLE);
            stage.fail_over(situation, None, stop, self.failover_limit)
        })
    }

    /// A member of each version in the cluster.
    fn one_of_each(&self) -> Vec<usize> {
        let one = |build| self.members.iter().position(|member| *member == build);
        [Build::Released, Build::Current].into_iter().filter_map(one).collect()
    }

    fn make(&mut self, stage: &mut Stage<'_, Cluster>, change: Change) -> Result<()> {
        let Change { member, to } = change;
        let (name, program) = match to {
            Build::Released => ("downgrade", &self.released),
            Build::Current => ("upgrade", &self.current),
        };
        let can_stop =
            |it: &mut Cluster| run(&mut it.command(member, &["cluster", "check"])).is_ok();
        let waited = stage.subject.wait_until("a member that can be stopped", UP_WITHIN, can_stop);
        waited.map_err(|why| anyhow!(why))?;
        self.members[member] = to;
        as_fault(stage, name, member, |cluster| replace(cluster, member, program))
    }

    /// After the upgrade, a member can still go back. Once it is finished, the level rises, and the released version
    /// must refuse the data directory.
    fn judge_level(&self, stage: &mut Stage<'_, Cluster>) -> Result<()> {
        let undone = stage.random.index(MEMBERS);
        as_fault(stage, "downgrade", undone, |cluster| {
            [&self.released, &self.current].iter().try_for_each(|it| {
                terminate(cluster, undone).and_then(|()| start(cluster, undone, it))
            })
        })?;
        let finish = |cluster: &mut Cluster| {
            let mut command = std::process::Command::new(&self.current);
            beanpole_testbed::run(
                command.args(["cluster", "finish-upgrade", "-b"]).arg(cluster.data(0)),
            )
            .is_ok()
        };
        stage
            .subject
            .wait_until("the upgrade to be finished", UP_WITHIN, finish)
            .map_err(|why| anyhow!(why))?;
        let has_risen = |cluster: &mut Cluster| {
            (0..MEMBERS).all(|member| level(cluster, member) > Some(self.released_level))
        };
        let risen = stage.subject.wait_until("the level to rise", UP_WITHIN, has_risen);
        risen.map_err(|why| anyhow!(why))?;
        let member = stage.random.index(MEMBERS);
        as_fault(stage, "downgrade", member, |cluster| {
            terminate(cluster, member)?;
            cluster.set_program(member, &self.released);
            cluster.spawn(member);
            let ended = cluster.wait_for_end(member, UP_WITHIN);
            let code = ended.and_then(|status| status.code());
            ensure!(code == Some(REFUSED), "the released build goes on, or ends with {ended:?}");
            start(cluster, member, &self.current)
        })
    }
}

/// Changes a member. The history records that as a fault with this name.
fn as_fault(
    stage: &mut Stage<'_, Cluster>,
    name: &str,
    member: usize,
    change: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    let target = format!("member {member}");
    let what = format!("{name} of {target}");
    stage.watch.fault_begins(&what);
    let began = stage.clock.now();
    let changed = change(&mut stage.subject);
    stage.watch.fault_ends(&what, if changed.is_ok() { "done" } else { "not done" });
    stage.write(Line::Fault(Fault {
        name: name.to_owned(),
        target,
        members: vec![u32::try_from(member).expect("a cluster has few members")],
        began,
        healed: Some(stage.clock.now()),
        state: FaultState::Installed,
        note: "SIGTERM, and a start as another build".to_owned(),
    }))?;
    changed.context(what)
}

/// Sets the addresses of the workload, and waits until the number of clients at `watched` is right.
fn redirect(
    stage: &mut Stage<'_, Cluster>,
    addresses: &[SocketAddr],
    watched: SocketAddr,
    is_right: impl Fn(usize) -> bool,
) -> Result<()> {
    let workload = stage.workload.as_ref().context("the clients have stopped")?;
    workload.set_addresses(addresses.to_vec());
    let have_moved = |_: &mut Cluster| is_right(workload.clients_at(watched));
    let moved = stage.subject.wait_until("clients to change their agent", UP_WITHIN, have_moved);
    moved.map_err(|why| anyhow!(why))
}

/// The level of the cluster, according to a member. `None` if it does not answer.
fn level(cluster: &Cluster, member: usize) -> Option<u32> {
    cluster.status(member).ok()?.level
}

/// A member that is starting reports too low a level.
fn highest_level(cluster: &Cluster) -> Option<u32> {
    (0..MEMBERS).filter_map(|member| level(cluster, member)).max()
}

/// Stops a member, starts it with another program, and waits until all members are in step.
fn replace(cluster: &mut Cluster, member: usize, program: &Path) -> Result<()> {
    terminate(cluster, member)?;
    start(cluster, member, program)
}

/// Starts a member with this program, and waits until all members are in step.
fn start(cluster: &mut Cluster, member: usize, program: &Path) -> Result<()> {
    cluster.set_program(member, program);
    cluster.spawn(member);
    let in_step = cluster.wait_until("all in step", UP_WITHIN, |it| it.in_step(MEMBERS));
    in_step.map_err(|why| anyhow!("{why}\n{}", cluster.logs()))
}

/// Makes a member the leader for a while.
fn lead(stage: &mut Stage<'_, Cluster>, member: usize, lasts: Duration) -> Result<()> {
    if stage.subject.leader_now() == Some(member) {
        stage.stay(lasts);
        return Ok(());
    }
    let plan = Plan { kind: Kind::Transfer, target: Target::One(member) };
    stage.suffer(&[plan], (Duration::ZERO, false), lasts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_are_changed_at_last_and_one_goes_back_while_another_has_not_changed() {
        for seed in 0..50 {
            let mut members = [Build::Released; MEMBERS];
            let mut back = 0;
            let changes = changes(&mut Random::new(seed));
            for (place, Change { member, to }) in changes.iter().enumerate() {
                assert_ne!(members[*member], *to, "seed {seed}: {changes:?}");
                members[*member] = *to;
                back += u32::from(*to == Build::Released);
                let is_last = place + 1 == changes.len();
                assert_eq!(
                    members == [Build::Current; MEMBERS],
                    is_last,
                    "seed {seed}: {changes:?}"
                );
            }
            assert_eq!(back, 1, "seed {seed}: {changes:?}");
        }
    }
}
