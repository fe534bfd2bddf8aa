//! The sessions of the client library move to other members, and a program notices at most a pause.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use beanpole_client::{Client, ClientError, Command, NewJob, Options, PutKey, Request, TubeName};
use futures_util::future::try_join_all;

use super::clients::{roles, three};
use super::harm::{Harm, recover};
use crate::client::PATIENCE;
use crate::cluster::{Cluster, address, until};
use crate::failover;
use crate::world::{millis, sleep, timeout, within};

/// A client that has a connection to each member.
async fn connect(cluster: &Cluster) -> Result<Client> {
    let addresses = cluster.members().into_iter().map(|member| address(member).to_string());
    let client = Client::connect(addresses, Options::default())?;
    until_connected(&client).await?;
    Ok(client)
}

async fn until_connected(client: &Client) -> Result<()> {
    until("all connections", async || (!client.sessions().contains(&None)).then_some(())).await
}

/// The library has no time limits, so a lost reply would otherwise keep a scenario waiting for ever.
async fn patiently<T>(steps: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(PATIENCE, steps).await.context("the library has waited in vain")?
}

pub(super) async fn jobs_are_put_and_worked_off_once_while_each_member_fails_in_turn() -> Result<()>
{
    let cluster = three().await?;
    let (client, is_over) = (connect(&cluster).await?, Cell::new(false));
    let (put, deleted) = (RefCell::new(BTreeMap::new()), RefCell::new(BTreeMap::new()));
    let produce = async |producer: usize| {
        let session = client.session().await?;
        for job in (0..).take_while(|_| !is_over.get()) {
            let (body, began) = (format!("{producer} {job}"), millis());
            let id = session.put(0, 0, 60, body.clone()).await?;
            ensure!(millis() - began < failover::LIMIT, "a put took {} ms", millis() - began);
            put.borrow_mut().insert(body.into_bytes(), id);
            sleep(within(0..200)).await;
        }
        Ok(())
    };
    let work = async |_| {
        let session = client.session().await?;
        loop {
            match session.reserve_with_timeout(2).await? {
                None if is_over.get() => return Ok(()),
                None => {}
                Some(job) => {
                    session.delete(job.id).await?;
                    let earlier = deleted.borrow_mut().insert(job.body.to_vec(), job.id);
                    ensure!(earlier.is_none(), "{job:?} was worked off twice");
                }
            }
        }
    };
    let faults = async {
        for (harm, role) in Harm::OF_PROCESSES.into_iter().cycle().zip([0, 1, 0, 1, 0, 1]) {
            sleep(within(100..300)).await;
            let member = roles(&cluster).await?[role];
            harm.inflict(&cluster, member).await?;
            sleep(failover::LIMIT).await;
            recover(&cluster, &[member]).await?;
            until_connected(&client).await?;
        }
        is_over.set(true);
        Ok(())
    };
    let (producers, workers) = (try_join_all((0..4).map(produce)), try_join_all((0..4).map(work)));
    patiently(async { tokio::try_join!(producers, workers, faults) }).await?;
    ensure!(put == deleted, "the jobs that were put are not those that were worked off");
    Ok(())
}

pub(super) async fn a_session_keeps_its_tubes_its_jobs_and_its_wait() -> Result<()> {
    let cluster = three().await?;
    let (client, tube) = (connect(&cluster).await?, TubeName::new(b"mail")?);
    patiently(async {
        let (holder, mut jobs) = (client.session().await?, Vec::new());
        holder.use_tube(&tube).await?;
        holder.watch(&tube).await?;
        for body in ["a", "b", "c", "d"] {
            holder.put(0, 0, 60, body).await?;
            jobs.push(holder.reserve().await?.id);
        }
        let wait = holder.request(Request::Command(Command::Reserve)).await?;
        let behind = holder.request(Request::Command(Command::ListTubeUsed)).await?;
        sleep(within(0..10)).await;
        let carrier = client.sessions().iter().position(|count| *count == Some(1));
        cluster.kill(carrier.context("no member carries the session")?);
        let putter = client.session().await?;
        putter.use_tube(&tube).await?;
        let id = putter.put(0, 0, 60, "e").await?;
        ensure!(wait.await? == format!("RESERVED {id} 1\r\ne\r\n"), "the wait got another reply");
        ensure!(behind.await? == "USING mail\r\n", "the session has lost its tube");
        holder.touch(jobs[0]).await?;
        holder.release(jobs[1], 0, 0).await?;
        holder.bury(jobs[2], 0).await?;
        holder.delete(jobs[3]).await?;
        ensure!(putter.peek_ready().await?.id == jobs[1], "the release has had no effect");
        ensure!(putter.peek_buried().await?.id == jobs[2], "the bury has had no effect");
        let stolen = putter.delete(jobs[0]).await;
        ensure!(matches!(stolen, Err(ClientError::NotFound)), "a held job's delete got {stolen:?}");
        let key = PutKey::new(b"once")?;
        let job = |body: &'static str| NewJob { priority: 0, delay: 0, ttr: 1, body: body.into() };
        let once = holder.put_with_key(&key, job("once")).await?;
        ensure!(putter.put_with_key(&key, job("once")).await? == once, "a key has made two jobs");
        let other = putter.put_with_key(&key, job("twice")).await;
        ensure!(matches!(other, Err(ClientError::KeyInUse)), "another body got {other:?}");
        // The jobs of a closed session are ready at once.
        holder.close().await;
        Ok(putter.delete(jobs[0]).await?)
    })
    .await
}

pub(super) async fn a_session_outlives_all_members() -> Result<()> {
    let cluster = three().await?;
    let client = connect(&cluster).await?;
    patiently(async {
        let session = client.session().await?;
        session.put(0, 0, 60, "a").await?;
        let held = session.reserve().await?.id;
        cluster.members().into_iter().for_each(|member| cluster.kill(member));
        let restart = async {
            sleep(within(0..3_000)).await;
            recover(&cluster, &cluster.members()).await
        };
        let (id, restarted) = tokio::join!(session.put(0, 0, 60, "b"), restart);
        restarted?;
        ensure!(id? == held + 1, "the put was not applied exactly once");
        session.touch(held).await?;
        Ok(session.delete(held).await?)
    })
    .await
}
