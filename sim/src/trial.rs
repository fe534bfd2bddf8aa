//! An application host that dies or falls silent while its workers hold jobs. The shared checker judges each job.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use beanpole_chaos::invariants::{Absence, Cause, Hold};
use beanpole_testbed::clock::Moment;

use crate::client::Client;
use crate::cluster::{AgentFlags, Cluster, SILENT_AGENT};
use crate::world::{Ending, millis, network, now, observer, once_in, pick, sleep, within};

/// The pause between two looks at the jobs, milliseconds.
const LOOK_INTERVAL: u64 = 500;
/// For this long, the jobs of an agent that does not return are followed. All must be free by then.
const FINAL_MILLIS: u64 = 65_000;
/// The time in which members learn that connections were closed, milliseconds.
const CLOSING_MILLIS: u64 = 3_000;
/// Longer than an agent waits for a member on behalf of a connection without jobs, milliseconds.
const LONG_SILENCE: u64 = 70_000;
/// Longer than silence takes to end a session with the default lease, milliseconds.
const LAPSE_MILLIS: u64 = 20_000;

/// What happens to the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mishap {
    Partition,
    /// Nothing reaches it, but what it sends arrives.
    Deaf,
    /// Nothing that it sends arrives.
    Mute,
    /// Its virtual machine is paused.
    Pause,
    Kill,
    PowerLoss,
    PowerLossWithLeader,
}

/// One mishap of one host.
#[derive(Clone, Copy, Debug)]
pub struct Trial {
    pub mishap: Mishap,
    /// `--lease`, seconds.
    pub lease: Option<u64>,
    /// How long a passing mishap lasts once other faults are over.
    pub millis: u64,
}

/// The host of a trial, and its workers.
pub struct SilentHost {
    trial: Trial,
    /// Either one for each job, or one for all.
    workers: Vec<Client>,
    jobs: Vec<(u64, Hold)>,
    began: Moment,
    earlier_resets: u64,
    /// The member that has lost power with it.
    lost_member: Option<usize>,
}

impl Mishap {
    /// The host returns from these.
    pub const PASSING: [Self; 4] = [Self::Partition, Self::Deaf, Self::Mute, Self::Pause];
    pub const FINAL: [Self; 3] = [Self::Kill, Self::PowerLoss, Self::PowerLossWithLeader];

    fn is_passing(self) -> bool {
        Self::PASSING.contains(&self)
    }
}

impl Trial {
    pub fn draw(mishaps: &[Mishap]) -> Self {
        let lease = once_in(5).then(|| pick(&[3, 10, 20]));
        Self { mishap: pick(mishaps), lease, millis: pick(&[2_000, 25_000, 55_000, LONG_SILENCE]) }
    }

    /// Runs it while there is no other fault.
    pub async fn run(self, cluster: &Cluster) -> Result<()> {
        let mut host = SilentHost::start(cluster, self).await?;
        sleep(within(0..3_000)).await;
        host.strike(cluster).await?;
        host.judge(cluster, None).await
    }
}

impl SilentHost {
    /// Starts the agent, and reserves jobs with and without `overrun`, whose TTRs end before, during and after the mishap.
    pub async fn start(cluster: &Cluster, trial: Trial) -> Result<Self> {
        let flags = AgentFlags { lease: trial.lease, ..AgentFlags::DEFAULT };
        cluster.start_agent_with(SILENT_AGENT, flags, std::future::pending()).await?;
        let tube = format!("ops.held.{}", millis());
        cluster.set_rules(&format!("{tube}.true"), &["overrun=1h"]).await?;
        let longest = if trial.mishap.is_passing() { 3_000 } else { 50 };
        let kinds = [(longest, false), (within(18..25), false), (pick(&[2, 20]), true)];
        let (mut workers, mut jobs) = (Vec::new(), Vec::new());
        for _ in 0..pick(&[1, kinds.len()]) {
            workers.push(cluster.client(SILENT_AGENT).await?);
        }
        for (index, (ttr, has_overrun)) in kinds.into_iter().enumerate() {
            let worker = worker_of(&mut workers, index);
            worker.expect(&format!("use {tube}.{has_overrun}"), "USING").await?;
            let (id, asked) = (worker.put(&format!("0 0 {ttr}"), "x").await?, now());
            worker.expect(&format!("reserve-job {id}"), "RESERVED").await?;
            let (ttr, reserved) = (Duration::from_secs(ttr), asked..now());
            jobs.push((id, Hold { ttr, has_overrun, reserved, held_at: asked, lost_by: None }));
        }
        Ok(Self {
            trial,
            workers,
            jobs,
            began: now(),
            earlier_resets: network::resets(),
            lost_member: None,
        })
    }

    /// Begins the mishap.
    pub async fn strike(&mut self, cluster: &Cluster) -> Result<()> {
        let mishap = self.trial.mishap;
        if mishap == Mishap::PowerLossWithLeader {
            self.lost_member = Some(cluster.leader().await?);
        }
        tracing::info!("{:?} begins", self.trial);
        self.began = now();
        self.lost_member.inspect(|it| cluster.end(*it, Ending::PowerLoss));
        match mishap {
            Mishap::Kill => cluster.kill(SILENT_AGENT),
            Mishap::PowerLoss | Mishap::PowerLossWithLeader => {
                cluster.end(SILENT_AGENT, Ending::PowerLoss);
            }
            _ => set_silent(cluster, mishap, true),
        }
        Ok(())
    }

    /// Follows the jobs to the end of the mishap, lets the workers finish them if they can, and removes the host.
    /// `faults_ended` is the end of other faults, if there were any since the start.
    pub async fn judge(mut self, cluster: &Cluster, faults_ended: Option<Moment>) -> Result<()> {
        let Trial { mishap, lease, millis } = self.trial;
        let mut witness = cluster.client(self.any_running(cluster)).await?;
        let end = now().after(Duration::from_millis(match mishap.is_passing() {
            true => millis,
            false => FINAL_MILLIS,
        }));
        while now() < end {
            self.look(&mut witness).await?;
            sleep(LOOK_INTERVAL).await;
        }
        let ended = mishap.is_passing().then(now);
        if mishap.is_passing() {
            set_silent(cluster, mishap, false);
            self.finish_jobs().await;
        }
        let cause = match mishap {
            Mishap::Kill => Cause::Kill,
            _ => Cause::Silence,
        };
        let lease = lease.map(Duration::from_secs);
        let (began, was_reset) = (self.began, network::resets() > self.earlier_resets);
        let absence = Absence { cause, lease, was_reset, began, ended, faults_ended };
        for (id, hold) in &self.jobs {
            if let Some(violation) = hold.violation(&absence) {
                bail!("job {id} after {mishap:?}: {violation}; {hold:?}, {absence:?}");
            }
        }
        self.count_cases(&absence);
        self.remove(cluster).await
    }

    fn any_running(&self, cluster: &Cluster) -> usize {
        pick(&self.lost_member.map_or_else(|| cluster.members(), |it| cluster.others(it)))
    }

    /// No other worker watches these tubes, so a job that was lost stays ready.
    async fn look(&mut self, witness: &mut Client) -> Result<()> {
        for (id, hold) in self.jobs.iter_mut().filter(|(_, hold)| hold.lost_by.is_none()) {
            let asked = now();
            let state = witness.stats(&format!("stats-job {id}"), &["state"]).await?;
            match state.as_deref() {
                Some("reserved") => hold.held_at = asked,
                Some("ready") => hold.lost_by = Some(now()),
                _ => bail!("job {id} of a silent worker is {state:?}"),
            }
        }
        Ok(())
    }

    /// Anyone can delete a ready job, so only a `touch` proves that the worker still has it.
    async fn finish_jobs(&mut self) {
        for (index, (id, hold)) in self.jobs.iter_mut().enumerate() {
            let (worker, asked) = (worker_of(&mut self.workers, index), now());
            let finished = async {
                worker.expect(&format!("touch {id}"), "TOUCHED").await?;
                worker.expect(&format!("delete {id}"), "DELETED").await
            };
            match finished.await {
                Ok(()) => hold.held_at = asked,
                Err(error) => {
                    tracing::info!("job {id} cannot be finished: {error:#}");
                    hold.lost_by.get_or_insert_with(now);
                }
            }
        }
    }

    /// Counts the cases whose outcome the rule has decided.
    fn count_cases(&self, absence: &Absence) {
        let [(_, longest), _, (_, overdue)] = &self.jobs[..] else { return };
        let held = longest.held_at.since(self.began).as_millis() as u64;
        let is_lost = longest.lost_by.is_some();
        let case = match self.trial.mishap {
            Mishap::Kill => "job of a killed agent freed",
            _ if absence.was_reset => return,
            _ if absence.lease.is_some() && is_lost => "job of a silent agent freed by --lease",
            _ if absence.lease.is_some() || held < LAPSE_MILLIS => return,
            Mishap::Partition | Mishap::Deaf | Mishap::Mute => "job finished after a partition",
            Mishap::Pause => "job finished after a pause of its host",
            Mishap::PowerLoss => "job kept after its host lost power",
            Mishap::PowerLossWithLeader => "job kept after its host and the leader lost power",
        };
        observer::count(case);
        if held >= LONG_SILENCE && !is_lost {
            observer::count("job finished after over a minute of silence");
        }
        if overdue.lost_by.is_some() && held >= LAPSE_MILLIS {
            observer::count("overdue job of a silent agent freed");
        }
    }

    async fn remove(self, cluster: &Cluster) -> Result<()> {
        drop(self.workers);
        if let Some(member) = self.lost_member {
            cluster.spawn(member);
            cluster.until_all_serve().await?;
        }
        sleep(CLOSING_MILLIS).await;
        ensure!(cluster.is_running(SILENT_AGENT) == self.trial.mishap.is_passing());
        cluster.kill(SILENT_AGENT);
        Ok(())
    }
}

fn worker_of(workers: &mut [Client], job: usize) -> &mut Client {
    &mut workers[job % workers.len()]
}

fn set_silent(cluster: &Cluster, mishap: Mishap, is_on: bool) {
    let is_meant = |from, to| {
        from == SILENT_AGENT && mishap != Mishap::Deaf
            || to == SILENT_AGENT && mishap != Mishap::Mute
    };
    network::change(is_meant, |way| way.is_unplugged = is_on);
    cluster.set_frozen(SILENT_AGENT, is_on && mishap == Mishap::Pause);
}
