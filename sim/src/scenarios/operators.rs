//! Operators' commands during a change of leader.

use anyhow::{Result, ensure};
use beanpole_protocol::admin::{JobChange, JobChangeRequest, Reply, Request};

use super::clients::{put, roles, three};
use crate::actors::{all_of, fail_jobs, retry_once};
use crate::cluster::{AGENT, until};
use crate::world::{observer, sleep, within};

/// More than one step of a bulk command takes.
const RETRIED_JOBS: usize = 1_300;

/// A leader with a stalled disk hands over, but cannot store the new vote, so it briefly still counts as the leader. It
/// lacks the job, so it has nothing to change, and no entry of its own would tell it that it is deposed.
pub(super) async fn a_deposed_leader_does_not_report_a_bulk_command_as_done() -> Result<()> {
    let cluster = three().await?;
    let [deposed, other, _] = roles(&cluster).await?;
    let mut client = cluster.client(other).await?;
    cluster.hosts[deposed].machine.state.lock().is_disk_hung = true;
    client.put("0 0 60", "stalls the disk").await?;
    let id = cluster.id(deposed).await?;
    while cluster.status(other).await.and_then(|it| it.leader).is_none_or(|it| it == id) {
        sleep(2).await;
    }
    let id = put(&cluster, other, "late", "0 0 60").await?;
    let clear = JobChangeRequest {
        selection: all_of("late"),
        change: JobChange::Delete,
        is_first: false,
        after: None,
        limit: None,
        operator: None,
    };
    let reply = cluster.ask(deposed, Request::ChangeJobs(clear)).await;
    let is_done = matches!(reply, Some(Reply::JobsChanged(_)));
    let exists = client.stats(&format!("stats-job {id}"), &["state"]).await?.is_some();
    ensure!(!(is_done && exists), "job {id} still exists, but the reply is {reply:?}");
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
