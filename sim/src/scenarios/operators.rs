//! Operators' commands during a change of leader.

use anyhow::{Result, ensure};
use beanpole_protocol::admin::{JobChange, JobChangeRequest, Reply, Request};

use super::clients::{put, roles, three};
use crate::actors::{AGENT, all_of, fail_jobs, retry_once};
use crate::cluster::until;
use crate::world::{network, observer, sleep, within};

/// More than one step of a bulk command takes.
const RETRIED_JOBS: usize = 1_300;

/// The old leader lacks the job, so it has nothing to change, and no entry of its own would tell it that it is deposed.
pub(super) async fn a_deposed_leader_does_not_report_a_bulk_command_as_done() -> Result<()> {
    let cluster = three().await?;
    let [deposed, other, _] = roles(&cluster).await?;
    network::change(|from, to| from == deposed || to == deposed, |way| way.is_cut = true);
    cluster.set_frozen(deposed, true);
    let id = put(&cluster, other, "late", "0 0 60").await?;
    cluster.set_frozen(deposed, false);
    let clear = JobChangeRequest {
        selection: all_of("late"),
        change: JobChange::Delete,
        after: None,
        limit: None,
    };
    let reply = cluster.ask(deposed, Request::ChangeJobs(clear)).await;
    ensure!(
        matches!(reply, Some(Reply::Refused { .. })),
        "job {id} still exists, but the reply is {reply:?}"
    );
    Ok(())
}

pub(super) async fn a_retry_survives_a_failover_between_its_steps() -> Result<()> {
    let cluster = three().await?;
    cluster.start_agent(AGENT, None).await?;
    let failed = fail_jobs(&cluster, 0, RETRIED_JOBS).await?;
    let [leader, ..] = roles(&cluster).await?;
    let mut watcher = cluster.client(leader).await?;
    let failover = async {
        let has_begun = async || {
            for _ in 0..1_000 {
                let ready = watcher
                    .stats("stats-tube ops.crash.0.0", &["current-jobs-ready"])
                    .await
                    .ok()?;
                if ready.is_some_and(|it| it != "0") {
                    return Some(());
                }
                sleep(1).await;
            }
            None
        };
        until("the first step", has_begun).await?;
        sleep(within(0..3)).await;
        cluster.kill(leader);
        observer::count("failover during a retry");
        Ok(())
    };
    tokio::try_join!(retry_once(&cluster, &failed), failover).map(drop)
}
