//! Operators and scripted clients that work beside the workload during faults.
//!
//! Each has tubes of its own, so it knows the right replies. A round that loses its connection proves nothing, and
//! the next one begins with new tubes.

mod backup;
mod bulk;
mod deployments;
mod pipeliner;
mod pools;
mod quitters;
mod retry;
mod rules;
mod slow_jobs;
mod tenant;
mod time_shares;
mod tokens;
mod transfers;
mod visitors;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::mpsc::SyncSender;

use anyhow::{Context, Result};
use beanpole_chaos::history::Line;
use futures_util::future::try_join_all;
use tokio::task::{JoinHandle, spawn_local};

pub use self::backup::restore_backup;
pub use self::bulk::all_of;
pub use self::deployments::try_put;
pub use self::pools::{Pool, coalesce};
pub use self::quitters::expect_unharmed;
pub use self::retry::{fail_jobs, retry_once};
pub use self::slow_jobs::{overrun, share_workers};
pub use self::tenant::TokensFile;
pub use self::time_shares::share_time;
pub use self::tokens::{accepts, create_token, revocation};
pub use self::transfers::import;
pub use self::visitors::{Worker, web_request};
use crate::client::is_interruption;
use crate::cluster::Cluster;
use crate::plan::Plan;
use crate::world::{observer, sleep, within};

pub fn need_agent(plan: &Plan) -> bool {
    plan.has_bulk
        || plan.has_rules
        || plan.has_tokens
        || plan.has_quitters
        || plan.has_pools
        || plan.has_deployments
        || plan.has_visitors
}

pub struct Actors {
    is_over: Rc<Cell<bool>>,
    tasks: Vec<JoinHandle<Result<()>>>,
    cluster: Rc<Cluster>,
    schedule: Option<rules::Schedule>,
}

impl Actors {
    pub async fn start(
        plan: &Plan,
        cluster: &Rc<Cluster>,
        tokens_file: Option<Rc<TokensFile>>,
        lines: &SyncSender<Line>,
    ) -> Result<Self> {
        let (is_over, tasks) = Default::default();
        let mut actors = Self { is_over, tasks, cluster: Rc::clone(cluster), schedule: None };
        if plan.has_schedule {
            actors.schedule = Some(rules::Schedule::set(cluster).await?);
        }
        if plan.has_bulk {
            actors.repeat("bulk round", bulk::round);
        }
        if plan.has_rules {
            actors.repeat("rules round", rules::round);
            actors.repeat("retry round", retry::round);
        }
        if plan.has_quitters {
            let is_calm = plan.faults.is_empty() && !plan.grows;
            let round = async move |it: &Cluster, round| quitters::round(it, round, is_calm).await;
            actors.repeat("quitters round", round);
        }
        if plan.has_visitors {
            actors.repeat("visitors round", visitors::round);
        }
        if plan.has_deployments {
            actors.repeat("drain round", deployments::round);
        }
        if plan.has_transfers {
            actors.repeat("transfer round", transfers::round);
        }
        if plan.has_pipeliner {
            actors.repeat("pipelined round", pipeliner::round);
        }
        if let Some(file) = tokens_file {
            TokensFile::start_tenant_agent(cluster).await?;
            let round = async move |it: &Cluster, round| tenant::round(it, &file, round).await;
            actors.repeat("revocation round", round);
            actors.repeat("token round", tokens::round);
        }
        if plan.has_pools {
            if plan.has_tokens {
                TokensFile::start_pool_agent(cluster).await?;
            }
            actors.repeat("pool round", pools::round);
            actors.repeat("slow round", slow_jobs::round);
            let wait = async || {
                sleep(within(0..500)).await;
                anyhow::Ok(())
            };
            let round = async move |it: &Cluster, round| coalesce(it, round, wait).await;
            actors.repeat("coalescing round", round);
        }
        if plan.has_backup {
            let delay = within(1_000..plan.fault_millis);
            actors.tasks.push(spawn_local(backup::run(Rc::clone(cluster), delay, lines.clone())));
        }
        Ok(actors)
    }

    fn repeat(
        &mut self,
        name: &'static str,
        round: impl AsyncFn(&Cluster, u32) -> Result<()> + 'static,
    ) {
        let (cluster, is_over) = (Rc::clone(&self.cluster), Rc::clone(&self.is_over));
        self.tasks.push(spawn_local(async move {
            for number in (0..).take_while(|_| !is_over.get()) {
                match round(&cluster, number).await {
                    Ok(()) => observer::count(name),
                    Err(error) if is_interruption(&error) => tracing::info!("{name}: {error:#}"),
                    Err(error) => observer::report(format!("{name} {number}: {error:#}")),
                }
                sleep(within(50..600)).await;
            }
            Ok(())
        }));
    }

    /// Lets each complete its round.
    pub async fn finish(self) -> Result<()> {
        self.is_over.set(true);
        try_join_all(self.tasks).await?.into_iter().collect::<Result<()>>()?;
        match self.schedule {
            Some(schedule) => schedule.check(&self.cluster).await.context("the schedule"),
            None => Ok(()),
        }
    }
}
