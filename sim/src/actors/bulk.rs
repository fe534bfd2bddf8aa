//! An operator who buries, moves, clears, copies and kicks jobs, and checks the result each time.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use anyhow::{Result, bail, ensure};
use beanpole_protocol::admin::{
    JobChange, JobChangeRequest, JobSelection, JobState, Reply, Request,
};

use crate::client::{Client, id_in};
use crate::cluster::{AGENT, Cluster};
use crate::world::{pick, sleep, within};

const JOBS: u64 = 12;
/// The body of the jobs that are cleared.
const OBSOLETE: &str = "obsolete";

/// By id: `TUBE STATE`, or `None` for a deleted job.
type Jobs = BTreeMap<u64, Option<String>>;

pub(super) async fn round(cluster: &Cluster, round: u32) -> Result<()> {
    let [inbox, tube, copies] = ["in", "work", "copy"].map(|name| format!("ops.{round}.{name}"));
    let mut client = cluster.client(AGENT).await?;
    client.expect(&format!("use {inbox}"), "USING").await?;
    let body = |number: u64| if number.is_multiple_of(3) { "required" } else { OBSOLETE };
    let puts: Vec<_> = (0..JOBS).map(|it| format!("put {it} 0 60 8\r\n{}", body(it))).collect();
    client.send(&puts.join("\r\n")).await?;
    let (mut jobs, mut obsolete) = (Jobs::new(), Vec::new());
    for number in 0..JOBS {
        let id = id_in(&client.reply().await?, "INSERTED")?;
        jobs.insert(id, Some(format!("{tube} buried")));
        obsolete.extend((body(number) == OBSOLETE).then_some(id));
    }
    change(cluster, all_of(&inbox), JobChange::Bury).await?;
    change(cluster, all_of(&inbox), JobChange::MoveTo(tube.clone())).await?;
    compare(&mut client, &jobs, "move").await?;

    // Exactly the jobs that a client kicks meanwhile must survive.
    let states = vec![JobState::Buried];
    let selection = JobSelection { states, contains: Some(OBSOLETE.to_owned()), ..all_of(&tube) };
    let kicks = async {
        for id in obsolete {
            let is_kicked = client.ask(&format!("kick-job {id}")).await? == "KICKED";
            jobs.insert(id, is_kicked.then(|| format!("{tube} ready")));
        }
        Ok(())
    };
    let clear = async {
        sleep(within(0..20)).await;
        change(cluster, selection, JobChange::Delete).await
    };
    tokio::try_join!(kicks, clear)?;
    compare(&mut client, &jobs, "clear --state buried").await?;

    copy(cluster, &mut client, (&tube, &copies), jobs.values().flatten().count()).await?;
    change(cluster, all_of(&tube), JobChange::Kick).await?;
    jobs.values_mut().flatten().for_each(|job| *job = format!("{tube} ready"));
    compare(&mut client, &jobs, "kick").await?;
    change(cluster, all_of(&format!("ops.{round}.*")), JobChange::Delete).await?;
    jobs.values_mut().for_each(|job| *job = None);
    compare(&mut client, &jobs, "clear").await
}

/// Jobs per step of a command: few, so that faults fall between steps.
const STEP: u32 = 5;

pub fn all_of(tubes: &str) -> JobSelection {
    JobSelection { tubes: tubes.to_owned(), ..JobSelection::default() }
}

/// Runs an idempotent command to its end.
pub async fn change(cluster: &Cluster, selection: JobSelection, change: JobChange) -> Result<()> {
    let mut step = JobChangeRequest {
        limit: NonZeroU32::new(STEP),
        ..JobChangeRequest::new(selection, change)
    };
    loop {
        match cluster.order_at(&cluster.members(), Request::ChangeJobs(step.clone())).await? {
            Reply::JobsChanged(changed) if changed.next.is_none() => return Ok(()),
            Reply::JobsChanged(changed) => step.after = changed.next,
            other => bail!("{step:?} got {other:?}"),
        }
    }
}

/// A copy cannot be repeated. One that fails may miss jobs, but must not copy any twice.
async fn copy(
    cluster: &Cluster,
    client: &mut Client,
    (from, to): (&str, &str),
    jobs: usize,
) -> Result<()> {
    let change = JobChange::CopyTo(to.to_owned());
    let step = JobChangeRequest::new(all_of(from), change);
    let reply = cluster.ask(pick(&cluster.members()), Request::ChangeJobs(step)).await;
    let is_complete = matches!(reply, Some(Reply::JobsChanged(it)) if it.next.is_none());
    let keys = ["current-jobs-ready", "current-jobs-buried"];
    let counts = client.stats(&format!("stats-tube {to}"), &keys).await?.unwrap_or_default();
    let copied: usize = counts.split(' ').filter_map(|count| count.parse::<usize>().ok()).sum();
    ensure!(copied == jobs || !is_complete && copied < jobs, "{copied} copies of {jobs} jobs");
    Ok(())
}

async fn compare(client: &mut Client, jobs: &Jobs, command: &str) -> Result<()> {
    for (id, expected) in jobs {
        let found = client.stats(&format!("stats-job {id}"), &["tube", "state"]).await?;
        ensure!(found == *expected, "after `{command}`, job {id} is {found:?}, not {expected:?}");
    }
    Ok(())
}
