//! The run of a seed: clients work before, during and after faults, and at last all jobs are taken out.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use anyhow::{Context, Result, bail, ensure};
use beanpole_chaos::history::{self, Fault, FaultState, Head, Line, Phase, PhaseName};
use beanpole_chaos::workload::{self, Backlog, FILL_PARTS, Workload, WorkloadOptions, tube_names};
use beanpole_protocol::admin::{Reply, Request};
use beanpole_testbed::MemberSample;
use futures_util::future::{join_all, try_join_all};
use tokio::task::spawn_local;

use crate::actors::{self, Actors};
use crate::client::{Outside, PATIENCE};
use crate::cluster::{AGENT, AgentFlags, Cluster, address};
use crate::failover;
use crate::faults::Kind;
use crate::liveness;
use crate::plan::Plan;
use crate::trial::SilentHost;
use crate::world::{self, Ending, now, observer, once_in, pick, sleep, within};

/// The time before the first fault, milliseconds.
const WARM: u64 = 1_000;
/// The time after the last one: Q14 allows 5 s for the recovery, and judges at least one more.
const HEALED: u64 = 6_300;
/// The time before clients use an agent, because no lease ends soon after a start. A whole minute, for schedules.
const AGENT_DELAY: u64 = 60_000;
/// The time between two samples of a member.
const SAMPLE_INTERVAL: u64 = 500;
const TUBES: usize = 3;

struct Run {
    plan: Plan,
    cluster: Rc<Cluster>,
    lines: SyncSender<Line>,
}

/// Runs the seed of the world, and sends its history to `lines`.
pub async fn run(
    seed: u64,
    has_liveness: bool,
    command: String,
    lines: SyncSender<Line>,
) -> Result<()> {
    let mut plan = if has_liveness { Plan::draw_with_liveness() } else { Plan::draw() };
    tracing::info!("{plan:?}");
    // Servers start until the end of the run, and each reads this file.
    let tokens = plan.has_tokens.then(actors::TokensFile::new).transpose()?.map(Rc::new);
    plan.setup.tokens_file = tokens.as_deref().map(actors::TokensFile::path);
    lines.send(Line::Head(Head {
        format: history::FORMAT,
        seed,
        command,
        server: "simulated".to_owned(),
        members: plan.setup.members as u32,
        has_agent: plan.via_agent,
        has_keys: plan.has_keys,
        fails_fast: plan.fails_fast,
        // Actors and probes have jobs that are not in the history.
        has_operator: true,
        ..Head::default()
    }))?;
    let voters = if plan.grows { 1 } else { plan.setup.members };
    let cluster = Cluster::start(plan.setup.clone(), voters).await?;
    if plan.via_agent {
        sleep(AGENT_DELAY).await;
    }
    let run = Rc::new(Run { plan, cluster, lines });
    let sample = |member| spawn_local(Rc::clone(&run).sample(member));
    let samplers: Vec<_> = run.cluster.members().into_iter().map(sample).collect();
    if run.plan.via_agent || has_liveness || actors::need_agent(&run.plan) {
        let flags = if run.plan.fails_fast { AgentFlags::DEFAULT } else { AgentFlags::PATIENT };
        run.cluster.start_agent_with(AGENT, flags, std::future::pending()).await?;
    }
    let mut silent_host = match run.plan.early_trial {
        Some(trial) => Some(SilentHost::start(&run.cluster, trial).await?),
        None => None,
    };
    let (workload, clients) = run.start_clients(seed).await;
    let actors = Actors::start(&run.plan, &run.cluster, tokens.clone(), &run.lines).await?;
    run.enter(PhaseName::Warm)?;
    sleep(WARM).await;
    run.enter(PhaseName::Faults)?;
    let strike = async {
        let Some(host) = &mut silent_host else { return Ok(()) };
        sleep(within(0..run.plan.fault_millis)).await;
        host.strike(&run.cluster).await
    };
    tokio::try_join!(biased; run.break_things(), strike)?;
    let faults_ended = now();
    run.enter(PhaseName::Healed)?;
    actors.finish().await?;
    sleep(HEALED).await;
    workload.stop();
    clients.await?;
    if let Some(host) = silent_host {
        host.judge(&run.cluster, Some(faults_ended)).await?;
    }
    run.end().await?;
    samplers.iter().for_each(tokio::task::JoinHandle::abort);
    if let Some(trial) = run.plan.late_trial {
        trial.run(&run.cluster).await?;
    }
    if run.plan.has_pools && once_in(2) {
        actors::share_time(&run.cluster, pick(&[1, 2]), async || Ok(())).await?;
    }
    run.cluster.expect_first_level().await
}

impl Run {
    fn addresses(&self) -> Vec<SocketAddr> {
        match self.plan.via_agent {
            true => vec![address(AGENT)],
            false => self.cluster.members().into_iter().map(address).collect(),
        }
    }

    fn enter(&self, name: PhaseName) -> Result<()> {
        tracing::info!("phase {name:?}");
        Ok(self.lines.send(Line::Phase(Phase { name, at: now() }))?)
    }

    async fn start_clients(&self, seed: u64) -> (Workload, tokio::task::JoinHandle<Vec<()>>) {
        let (tubes, members) = (tube_names(TUBES), self.plan.setup.members);
        let backlog =
            Backlog { tube: (0, tubes[0].clone()), jobs: self.plan.backlog, bytes: 900, seed };
        let first = [address(0)];
        let fill =
            |part| workload::fill_part(Arc::new(Outside), &backlog, part, &first, &self.lines);
        join_all((0..FILL_PARTS).map(fill)).await;
        let options = WorkloadOptions {
            clients: 2 * members as u32 + within(5..9) as u32,
            tubes,
            members_behind: self.plan.via_agent.then_some(members as u8),
            has_keys: self.plan.has_keys,
            commands_per_second_max: self.plan.commands_per_second,
            backlog_max: 60,
            ..WorkloadOptions::on(self.addresses(), seed)
        };
        let (workload, clients) = Workload::on(Arc::new(Outside), options, self.lines.clone());
        let clients: Vec<_> = clients.into_iter().map(spawn_local).collect();
        (
            workload,
            spawn_local(async { try_join_all(clients).await.expect("a panic ends the run") }),
        )
    }

    async fn sample(self: Rc<Self>, member: usize) {
        loop {
            let status = self.cluster.status(member).await.unwrap_or_default();
            let is_member = status.this_member > 0;
            let sample = MemberSample {
                member: member as u32,
                at: now(),
                is_running: self.cluster.is_running(member),
                id: is_member.then_some(status.this_member),
                leader: status.leader,
                term: is_member.then_some(status.term),
                // The observer compares the digests of all entries.
                ..MemberSample::default()
            };
            drop(self.lines.send(Line::Sample(sample)));
            sleep(SAMPLE_INTERVAL).await;
        }
    }

    async fn break_things(self: &Rc<Self>) -> Result<()> {
        let end = world::millis() + self.plan.fault_millis;
        if self.plan.grows {
            self.grow().await?;
        }
        if self.plan.faults.is_empty() {
            sleep(self.plan.fault_millis).await;
        }
        while world::millis() < end {
            let first = pick(&self.plan.faults);
            self.window(first, self.any_second(first)).await?;
            sleep(pick(&[0, 50, 300, 1_000])).await;
        }
        if self.plan.has_liveness {
            let began = now();
            liveness::run(&self.cluster).await?;
            self.recover().await?;
            self.record("Sickness", &self.cluster.members(), began)?;
        }
        Ok(())
    }

    fn any_second(&self, first: Kind) -> Option<Kind> {
        let is_of_dns = matches!(first, Kind::Dns(_));
        let second = if is_of_dns && once_in(2) {
            Kind::Down(Ending::Kill)
        } else {
            pick(&self.plan.faults)
        };
        let is_wanted = is_of_dns || first == Kind::Replace || once_in(2);
        // A second crash would move the damaged file, or tear the log behind the damage.
        let may_follow =
            !matches!(first, Kind::Flip(_) | Kind::Terminate) && !second.must_be_first();
        (is_wanted && may_follow && second != first).then_some(second)
    }

    /// One or two overlapping faults, and the recovery from them.
    async fn window(self: &Rc<Self>, first: Kind, second: Option<Kind>) -> Result<()> {
        let (began, leader) = (now(), self.cluster.leader_now().await);
        let is_in_step = failover::is_in_step(&self.cluster, leader).await;
        let lasts = || match first {
            Kind::Dns(_) | Kind::FullDisk => within(2_000..4_000),
            _ => within(20..pick(&[200, 1_000, 4_000])),
        };
        let is_alone = |kind: Kind| {
            [Some(first), second]
                .iter()
                .flatten()
                .all(|it| *it == kind || matches!(it, Kind::Dns(_)))
        };
        let targets = |kind: Kind| (kind, kind.targets(&self.cluster, leader), lasts());
        let faults: Vec<_> = [first].into_iter().chain(second).map(targets).collect();
        let delay = Cell::new(0);
        let suffer = async |(kind, targets, lasts): &(Kind, Vec<usize>, u64)| {
            sleep(delay.replace(within(1..*lasts))).await;
            tracing::info!("fault {kind:?} of {targets:?} for {lasts} ms");
            let is_judged = is_in_step && is_alone(*kind) && *lasts > failover::LIMIT;
            let waiter = match is_judged && *kind == Kind::Freeze {
                true => failover::waiter(&self.cluster, targets[0]).await.ok(),
                false => None,
            };
            let check = async {
                match kind {
                    Kind::FullDisk => drop(spawn_local(Rc::clone(self).burst())),
                    Kind::Down(_) | Kind::Freeze | Kind::Isolate if is_judged => {
                        failover::check(&self.cluster, targets, waiter).await;
                    }
                    _ => {}
                }
            };
            tokio::join!(biased; kind.suffer(&self.cluster, targets, *lasts), check).0?;
            tracing::info!("fault {kind:?} is over");
            targets.iter().for_each(|member| self.revive(*member));
            anyhow::Ok(())
        };
        let suffered = try_join_all(faults.iter().map(suffer)).await;
        self.recover()
            .await
            .and(suffered.map(drop))
            .with_context(|| format!("after {faults:?}"))?;
        if observer::counts().contains_key("job set aside") {
            self.delete_jobs_set_aside().await?;
        }
        faults
            .iter()
            .try_for_each(|(kind, targets, _)| self.record(&format!("{kind:?}"), targets, began))
    }

    /// A single server buries a job whose body is damaged. Its operator deletes that job, as the manual says.
    async fn delete_jobs_set_aside(&self) -> Result<()> {
        let Some(Reply::Problems { problems }) = self.cluster.ask(0, Request::Problems).await
        else {
            bail!("the server does not list its problems");
        };
        for text in problems.iter().map(|it| &it.text).filter(|it| it.contains("set aside")) {
            let id = text.split(" job ").nth(1).and_then(|it| it.split(' ').next()?.parse().ok());
            let id = id.with_context(|| format!("no job id in {text:?}"))?;
            let is_answered =
                workload::delete_on(Arc::new(Outside), address(0), id, &self.lines).await;
            ensure!(is_answered, "the delete of job {id} got no reply");
        }
        Ok(())
    }

    /// Puts more than the log has room for. Jobs that another member has accepted reach a full disk all the same.
    async fn burst(self: Rc<Self>) {
        let backlog = Backlog {
            tube: (0, tube_names(1).remove(0)),
            jobs: 24,
            bytes: 40_000,
            seed: within(0..1_000),
        };
        let addresses: Vec<_> = self.cluster.members().into_iter().map(address).collect();
        let fill =
            |part| workload::fill_part(Arc::new(Outside), &backlog, part, &addresses, &self.lines);
        join_all((0..FILL_PARTS).map(fill)).await;
    }

    fn revive(&self, member: usize) {
        self.cluster.forget_entries_if_down(member);
        self.cluster.spawn(member);
    }

    async fn recover(&self) -> Result<()> {
        self.cluster.members().into_iter().for_each(|member| self.revive(member));
        self.cluster.until_all_serve().await?;
        self.cluster.hosts.iter().for_each(|host| host.may_exit.set(false));
        Ok(())
    }

    /// Waits for a joint configuration at the first member, for at most this many looks.
    async fn until_joint(&self, looks: u64) {
        for _ in 0..looks {
            if self.cluster.status(0).await.is_some_and(|status| status.is_joint) {
                return observer::count("joint configuration");
            }
            sleep(2).await;
        }
    }

    /// Adds the other members, while one that has joined may be restarted.
    async fn grow(&self) -> Result<()> {
        let cluster = &self.cluster;
        for member in cluster.others(0) {
            cluster.spawn(member);
            let voters: Vec<usize> = (0..member).collect();
            let request = Request::Add { address: cluster.member_address(member) };
            let restart = async {
                self.until_joint(within(1..300)).await;
                if once_in(2) {
                    let target = within(0..member as u64 + 1) as usize;
                    cluster.kill(target);
                    cluster.spawn(target);
                }
            };
            tokio::join!(cluster.order_at(&voters, request), restart).0?;
        }
        self.recover().await?;
        self.record("Grow", &cluster.members(), Default::default())
    }

    fn record(
        &self,
        name: &str,
        members: &[usize],
        began: beanpole_testbed::clock::Moment,
    ) -> Result<()> {
        Ok(self.lines.send(Line::Fault(Fault {
            name: name.to_owned(),
            target: format!("{members:?}"),
            members: members.iter().map(|member| *member as u32).collect(),
            began,
            healed: Some(now()),
            state: FaultState::Installed,
            note: String::new(),
        }))?)
    }

    async fn end(&self) -> Result<()> {
        self.enter(PhaseName::Quiet)?;
        sleep(1_200).await;
        let (members, tubes) = (self.cluster.members(), tube_names(TUBES));
        let addresses: Vec<SocketAddr> = members.iter().copied().map(address).collect();
        workload::look_on(Arc::new(Outside), &addresses, &tubes, &self.lines).await?;
        self.enter(PhaseName::Drain)?;
        workload::drain_on(Arc::new(Outside), &addresses, &tubes, &self.lines, PATIENCE).await?;
        self.enter(PhaseName::Over)?;
        // The leader holds the close of the last connection for a second.
        sleep(1_200).await;
        for member in members {
            self.cluster.check_exit(member);
            let Some(Reply::Memory(memory)) = self.cluster.ask(member, Request::Memory).await
            else {
                bail!("member {member} does not answer at the end");
            };
            let share = memory.shares.iter().find(|share| share.name == "commands under way");
            ensure!(
                share.is_some_and(|it| it.used == 0),
                "member {member} keeps {share:?} at rest"
            );
        }
        Ok(())
    }
}
