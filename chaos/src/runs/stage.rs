//! Leads a run through its phases: clients work without faults, with faults and after them, then rest, and at
//! last all jobs are taken out.

use std::net::SocketAddr;
use std::sync::mpsc::SyncSender;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::faults::{self, FaultError, Installed, Plan};
use crate::history::{Fault, FaultState, Line, Phase, PhaseName};
use crate::operations::{Actor, TakenBackup};
use crate::workload::{self, Backlog, Workload};
use beanpole_testbed::MemberSample;
use beanpole_testbed::clock::{Clock, Moment, now};
use beanpole_testbed::{Cluster, Random};

use super::agents::Agents;
use super::recording::stop;
use super::stock::all_tubes;
use super::watch::Watch;

/// How long clients rest before the statistics of members are read.
const REST: Duration = Duration::from_millis(1_200);
/// How long it may take to take out all jobs. There are ten thousand, each needs two syncs, and a busy
/// machine does a hundred syncs each second.
const DRAIN_LIMIT: Duration = Duration::from_secs(300);
/// The pause before a fault is tried again if the members were not ready for it.
const SECOND_CHANCE_AFTER: Duration = Duration::from_secs(3);
/// How often the progress is updated.
const SHOW_INTERVAL: Duration = Duration::from_millis(200);

/// The length of the phases without faults.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    /// How long clients work before the first fault, and after the last one was healed.
    warm: Duration,
    healed: Duration,
    /// How many clients take out the jobs.
    drain_clients: usize,
}

impl Pace {
    pub(super) const FULL: Self =
        Self { warm: Duration::from_secs(5), healed: Duration::from_secs(20), drain_clients: 1 };
    /// Just long enough for the checks of these phases to apply.
    pub(super) const BRIEF: Self =
        Self { warm: Duration::from_secs(3), healed: Duration::from_secs(8), drain_clients: 8 };
}

/// The servers under test.
pub(super) trait Subject {
    /// The client addresses of the members, by index.
    fn addresses(&self) -> Vec<SocketAddr>;

    /// The state of the members.
    fn samples(&self, clock: Clock) -> Vec<MemberSample>;
}

/// The servers under test, with their clients.
pub(super) struct Stage<'a, S> {
    pub(super) subject: S,
    pub(super) clock: Clock,
    pub(super) lines: &'a SyncSender<Line>,
    pub(super) random: Random,
    pub(super) agents: Agents,
    /// The operator, if one is at work.
    pub(super) operator: Option<Actor<Vec<TakenBackup>>>,
    /// The clients. `None` after they are stopped.
    pub(super) workload: Option<Workload>,
    /// Jobs that can be put again during faults.
    pub(super) backlog: Option<Backlog>,
    pub(super) watch: Watch,
}

/// A fault in effect.
pub(super) struct Active {
    plan: Plan,
    began: Moment,
    pub(super) installed: Installed,
}

impl<S: Subject> Stage<'_, S> {
    /// Goes through all phases of a run. `break_things` is the one with faults.
    pub(super) fn walk(
        &mut self,
        pace: Pace,
        break_things: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        self.enter(PhaseName::Warm)?;
        self.stay(pace.warm);
        self.enter(PhaseName::Faults)?;
        if let Err(why) = break_things(self) {
            // Clients must not go on after the members have ended.
            drop(self.stop_clients());
            return Err(why);
        }
        self.enter(PhaseName::Healed)?;
        self.stay(pace.healed);
        self.stop_clients()?;
        self.enter(PhaseName::Quiet)?;
        self.stay(REST);
        let (addresses, tubes) = (self.agents.routes_to(self.subject.addresses()), all_tubes());
        workload::look(&addresses, &tubes, self.clock, self.lines)?;
        self.look()?;
        self.enter(PhaseName::Drain)?;
        let (clock, lines) = (self.clock, self.lines);
        let drain = || workload::drain(&addresses, &tubes, clock, lines, DRAIN_LIMIT).map(drop);
        thread::scope(|scope| {
            let clients: Vec<_> = (0..pace.drain_clients).map(|_| scope.spawn(drain)).collect();
            clients
                .into_iter()
                .try_for_each(|client| client.join().expect("a drain does not panic"))
        })?;
        self.look()?;
        self.enter(PhaseName::Over)
    }

    /// Begins the next phase.
    fn enter(&mut self, name: PhaseName) -> Result<()> {
        self.watch.enter(name);
        self.write(Line::Phase(Phase { name, at: self.clock.now() }))
    }

    /// Waits, and shows the progress meanwhile.
    pub(super) fn stay(&mut self, time: Duration) {
        let end = now() + time;
        loop {
            self.watch.show(self.workload.as_ref());
            let left = end.saturating_duration_since(now());
            if left.is_zero() {
                return;
            }
            thread::sleep(left.min(SHOW_INTERVAL));
        }
    }

    /// Stops all clients after their current commands.
    fn stop_clients(&mut self) -> Result<()> {
        self.workload.take().map_or(Ok(()), stop)
    }

    /// Records the state of the members.
    fn look(&self) -> Result<()> {
        let mut samples = self.subject.samples(self.clock).into_iter();
        samples.try_for_each(|sample| self.write(Line::Sample(sample)))
    }

    pub(super) fn write(&self, line: Line) -> Result<()> {
        self.lines.send(line).context("the history cannot be written any more")
    }
}

impl Stage<'_, Cluster> {
    /// Installs faults one after the other, waits, and heals them, the last one first. With `has_bursts`, the
    /// backlog is put after the first fault.
    pub(super) fn suffer(
        &mut self,
        plans: &[Plan],
        (apart, has_burst): (Duration, bool),
        lasts: Duration,
    ) -> Result<()> {
        let mut active = Vec::new();
        for plan in plans {
            if !active.is_empty() {
                if has_burst {
                    self.put_backlog();
                }
                self.stay(apart);
            }
            let is_first = active.is_empty();
            match self.install(*plan, is_first) {
                Ok(installed) => active.extend(installed),
                Err(why) => {
                    // The run has failed, but the history still needs the faults.
                    drop(self.heal(active));
                    return Err(why);
                }
            }
        }
        self.stay(if active.is_empty() { Duration::ZERO } else { lasts });
        self.heal(active)
    }

    /// Installs a fault. If it is not the first, earlier ones may prevent it, and it does not count as skipped.
    pub(super) fn install(&mut self, plan: Plan, is_first: bool) -> Result<Option<Active>> {
        self.watch.fault_begins(&plan.to_string());
        let mut began = self.clock.now();
        let mut result = faults::install(&plan, &mut self.subject, &mut self.random);
        if is_first && matches!(result, Err(FaultError::Hindered(_))) {
            // The member may have no run files left, because clients have taken the jobs, or may not serve yet.
            self.put_backlog();
            self.stay(SECOND_CHANCE_AFTER);
            began = self.clock.now();
            result = faults::install(&plan, &mut self.subject, &mut self.random);
        }
        match result {
            Ok(installed) => Ok(Some(Active { plan, began, installed })),
            Err(FaultError::Hindered(why)) if !is_first => {
                self.watch.fault_ends(&plan.to_string(), &format!("not there, {why}"));
                Ok(None)
            }
            Err(error) => {
                self.watch.fault_ends(&plan.to_string(), "not there");
                let state = match error {
                    FaultError::Missing(_) | FaultError::Hindered(_) => FaultState::Skipped,
                    _ => FaultState::Indeterminate,
                };
                if state == FaultState::Indeterminate {
                    faults::recover(&mut self.subject).context("nothing works any more")?;
                }
                let healed = Some(self.clock.now());
                let members = self.all_members();
                self.tell(plan, members, (began, healed), state, error.to_string())?;
                Ok(None)
            }
        }
    }

    /// Puts the backlog again. Refused puts are in the history, too.
    fn put_backlog(&self) {
        if let Some(backlog) = &self.backlog {
            let addresses = self.agents.routes_to(self.subject.addresses());
            workload::fill(backlog, &addresses, self.clock, self.lines);
        }
    }

    /// Heals all faults, and records them even if that fails.
    pub(super) fn heal(&mut self, active: Vec<Active>) -> Result<()> {
        let (told, mut faults): (Vec<_>, Vec<Installed>) =
            active.into_iter().map(|it| ((it.plan, it.began), it.installed)).unzip();
        let healed = faults::heal_all(&mut faults, &mut self.subject);
        // An agent keeps its address, and has known the addresses of all members since its start.
        if let (Some(workload), []) = (&self.workload, &self.agents.workload[..]) {
            workload.set_addresses(self.subject.addresses());
        }
        let at = self.clock.now();
        let names: Vec<String> = told.iter().map(|(plan, _)| plan.to_string()).collect();
        for ((plan, began), fault) in told.into_iter().zip(faults) {
            self.watch.fault_ends(&plan.to_string(), "healed");
            let Installed { members, note, audits, .. } = fault;
            audits.into_iter().try_for_each(|audit| self.write(Line::Audit(audit)))?;
            self.tell(plan, members, (began, Some(at)), FaultState::Installed, note)?;
        }
        healed.with_context(|| format!("{} does not heal", names.join(" and ")))
    }

    pub(super) fn tell(
        &self,
        plan: Plan,
        members: Vec<u32>,
        (began, healed): (Moment, Option<Moment>),
        state: FaultState,
        note: String,
    ) -> Result<()> {
        let (name, target) = (plan.kind.name().to_owned(), plan.target.to_string());
        self.write(Line::Fault(Fault { name, target, members, began, healed, state, note }))
    }

    fn all_members(&self) -> Vec<u32> {
        (0..).take(self.subject.member_count()).collect()
    }
}

impl Subject for Cluster {
    fn addresses(&self) -> Vec<SocketAddr> {
        (0..self.member_count()).map(|member| self.address(member)).collect()
    }

    fn samples(&self, clock: Clock) -> Vec<MemberSample> {
        (0..self.member_count()).map(|member| self.sample(member, clock.now())).collect()
    }
}
