//! All hosts of a run: how they are set up, inspected after each step, and drained in the end.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};

use super::application::{Application, PERMISSIONS, RESTING_TUBE, TUBES, WORKED_TUBE};
use super::credential::Credential;
use super::history::{Event, History, Sighting};
use super::host::{Host, Provider, text};
use super::member::{First, Member};
use super::monitor::Monitor;
use super::operator::Operator;
use super::options::Lifecycle;
use crate::operations::retry;
use beanpole_testbed::Random;
use beanpole_testbed::clock::since_boot;

pub(super) const MEMBERS: usize = 3;
const APPLICATIONS: usize = 2;
/// The workers of each application host. One pool alone has enough of them to use up the failures of a job.
const WORKERS: usize = 4;
/// No `backoff`, which would hide a job that passes from one stopping worker to the next.
const RULES: [&str; 2] = ["max_failures=3", "dead_letter=failed"];
const STATES: [&str; 4] = ["ready", "reserved", "delayed", "buried"];

/// A backup on the operator's host.
pub(super) struct Backup {
    pub(super) path: String,
    /// It has all that was acknowledged before this time.
    pub(super) began: Duration,
}

pub(super) struct World {
    pub(super) applications: Vec<Application>,
    monitor: Option<Monitor>,
    /// They have been revoked, and are tried after each step.
    pub(super) revoked: Vec<Credential>,
    pub(super) members: Vec<Member>,
    pub(super) operator: Operator,
    pub(super) recovery_key: String,
    /// The newest.
    pub(super) backup: Option<Backup>,
    pub(super) random: Random,
    pub(super) history: History,
    step: String,
    // Last, because processes have to end before their files and networks are removed.
    pub(super) provider: Provider,
}

impl World {
    /// Does what the manual says for the first day.
    pub(super) fn set_up(options: &Lifecycle, random: Random) -> Result<Self> {
        let mut provider = Provider::new(&options.program, &options.out)?;
        let ((first, token), recovery_key) = Member::create(provider.host("queue")?)?;
        let invitation = first.run(&["cluster", "invite", "--admin", "alice"])?;
        let operator = Operator::log_in(provider.host("operator")?, &text(&invitation, "token")?)?;
        let mut world = Self {
            applications: Vec::new(),
            monitor: None,
            revoked: Vec::new(),
            members: Vec::new(),
            operator,
            recovery_key,
            backup: None,
            random,
            history: History::default(),
            step: "set-up".to_owned(),
            provider,
        };
        world.form_cluster((first, token), |world| world.provider.host("queue"))?;
        world.operator.run(&[&["tube", "set", TUBES], &RULES[..]].concat())?;
        if options.has_monitor {
            let token = world.operator.invite(&["--monitor", "prometheus"])?.token;
            world.monitor = Some(Monitor::start(world.provider.host("monitor")?, &token)?);
        }
        for _ in 0..APPLICATIONS {
            let host = world.provider.host("app")?;
            let token = world
                .operator
                .invite(&[&["--agent", &host.name], &PERMISSIONS[..]].concat())?
                .token;
            world.applications.push(Application::start(host, &token, WORKERS)?);
        }
        world.poison()?;
        world.back_up()?;
        world.inspect()?;
        Ok(world)
    }

    /// Makes `first` the only member, and lets hosts from `new_host` join until the cluster is complete.
    pub(super) fn form_cluster(
        &mut self,
        (first, token): First,
        mut new_host: impl FnMut(&mut Self) -> Result<Host>,
    ) -> Result<()> {
        self.members = vec![first];
        while self.members.len() < MEMBERS {
            let host = new_host(self)?;
            self.members.push(Member::join(host, &token, &[])?);
        }
        self.operator.wait_for_members(&self.addresses())
    }

    /// The DNS names of the members.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.members.iter().map(|member| member.host.address()).collect()
    }

    pub(super) fn begin(&mut self, step: &str) -> Result<()> {
        step.clone_into(&mut self.step);
        self.provider.note(step)
    }

    pub(super) fn record(&mut self, event: Event) {
        self.history.events.push((self.step.clone(), event));
    }

    pub(super) fn back_up(&mut self) -> Result<()> {
        self.backup = Some(retry(|| {
            let began = since_boot();
            let path = self.operator.host.path(&format!("backup-{}", began.as_millis()));
            self.operator.once(&["backup", "--to", &path])?;
            Ok(Backup { path, began })
        })?);
        Ok(())
    }

    /// Revokes a credential, and keeps trying it from now on.
    pub(super) fn revoke(&mut self, credential: Credential) -> Result<()> {
        self.operator.revoke(&credential.name)?;
        self.expect_refused(credential);
        Ok(())
    }

    /// Keeps trying a credential that has been revoked.
    pub(super) fn expect_refused(&mut self, credential: Credential) {
        self.record(Event::Revoked(credential.name.clone()));
        self.revoked.push(credential);
    }

    /// Records the state of all hosts, credentials and failed jobs. Fails if a host has stopped working.
    pub(super) fn inspect(&mut self) -> Result<()> {
        self.try_revoked()?;
        let members = self.addresses();
        self.operator.wait_for_members(&members)?;
        self.inspect_applications(&members)?;
        let seen = self.monitor.as_mut().map(|monitor| monitor.inspect(&members));
        self.record_sightings(seen.into_iter().collect())?;
        self.record(Event::Failed(self.operator.failed_jobs()?));
        Ok(())
    }

    /// Waits until each application works, and its agent knows the members with these addresses.
    pub(super) fn inspect_applications(&mut self, members: &[String]) -> Result<()> {
        let since = since_boot();
        let seen = self.applications.iter_mut().map(|it| it.inspect(since, members)).collect();
        self.record_sightings(seen)
    }

    pub(super) fn try_revoked(&mut self) -> Result<()> {
        let members = self.addresses();
        for place in 0..self.revoked.len() {
            let credential = &mut self.revoked[place];
            let event = Event::Tried {
                has_worked: credential.works(&members)?,
                name: credential.name.clone(),
            };
            self.record(event);
        }
        Ok(())
    }

    /// Stops the producers, and lets the workers run all jobs.
    pub(super) fn drain(&mut self) -> Result<()> {
        self.applications.iter_mut().try_for_each(Application::stop_producer)?;
        self.members[0].catch_up()?;
        self.operator.run(&["tube", "move", RESTING_TUBE, "--to", WORKED_TUBE, "--yes"])?;
        self.members[0].catch_up()?;
        // The time limit applies to each bit of progress, because the number of jobs grows with the length of the run.
        let mut left = u64::MAX;
        while left > 0 {
            left = retry(|| {
                let jobs = self.members[0].sum(WORKED_TUBE, &STATES)?;
                ensure!(jobs < left, "{jobs} jobs are left, which no worker runs");
                Ok(jobs)
            })?;
        }
        self.record(Event::Failed(self.operator.failed_jobs()?));
        self.applications.iter_mut().try_for_each(|it| it.shut_down(&mut self.history))?;
        self.history.is_drained = true;
        Ok(())
    }

    /// Ends all processes.
    pub(super) fn into_history(mut self) -> History {
        std::mem::take(&mut self.history)
    }

    /// Lets one job kill its workers until it is dead-lettered.
    fn poison(&mut self) -> Result<()> {
        self.applications[0].request("poison")?;
        let first = || {
            self.operator.failed_jobs()?.first().copied().context("the poison job does not fail")
        };
        self.history.poison = Some(retry(first)?);
        Ok(())
    }

    fn record_sightings(&mut self, sightings: Vec<Sighting>) -> Result<()> {
        let describe = |it: &Sighting| Some(format!("{}: {}", it.host, it.problem.as_ref()?));
        let problem = sightings.iter().find_map(describe);
        sightings.into_iter().for_each(|it| self.record(Event::Seen(it)));
        problem.map_or(Ok(()), |problem| Err(anyhow!(problem)))
    }
}
