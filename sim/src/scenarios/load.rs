//! Clients that pass jobs to each other during a fault. Each acknowledged job must be delivered and deleted once.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;

use crate::client::{Client, id_in, is_interruption};
use crate::cluster::{Cluster, until};
use crate::failover;
use crate::world::{millis, sleep, within};

const CLIENTS: usize = 4;
/// The most commands that a client sends at once.
const DEPTH_MAX: u64 = 8;
/// The jobs that are finished before the fault, and after it.
const JOBS_AROUND: usize = 20;
/// For this long, clients do not rest, so that the fault begins while commands are under way, milliseconds.
const RUSH: u64 = 40;

pub(super) struct Load<'a> {
    /// The members or agents, which the clients share out. The first one must serve at the end.
    pub at: &'a [usize],
    /// The clients of these may lose their connections. All others must get no error.
    pub lossy: &'a [usize],
    /// The longest time that those others may wait for their puts or deletes, milliseconds.
    pub pause_max: u64,
    /// The longest time for which a client holds its jobs, milliseconds. Less costs more CPU time.
    pub rest_max: u64,
}

#[derive(Default)]
struct Ledger {
    is_over: Cell<bool>,
    bodies: Cell<u64>,
    /// No client rests in this span of time.
    rush: Cell<(u64, u64)>,
    /// The id of each body, from the first reply that named it.
    ids: RefCell<BTreeMap<Vec<u8>, u64>>,
    inserted: RefCell<BTreeSet<u64>>,
    /// A delete was sent for these, so they may be gone although it got no reply.
    finished: RefCell<BTreeSet<u64>>,
    deleted: RefCell<BTreeSet<u64>>,
}

impl<'a> Load<'a> {
    pub(super) fn on(at: &'a [usize]) -> Self {
        Self { at, lossy: &[], pause_max: failover::LIMIT, rest_max: 250 }
    }

    /// Runs the clients before, during and after `fault`, and then accounts for each job.
    pub(super) async fn around(
        &self,
        cluster: &Cluster,
        fault: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let ledger = Ledger::default();
        let machines = self.at.iter().cycle().take(CLIENTS);
        let clients = try_join_all(machines.map(|it| self.work_at(cluster, *it, &ledger)));
        let course = async {
            ledger.until_progress().await?;
            // A rest that has already begun is over by then.
            let begin = millis() + self.rest_max;
            ledger.rush.set((begin, begin + RUSH));
            sleep(self.rest_max + within(RUSH / 4..RUSH)).await;
            fault.await?;
            ledger.until_progress().await?;
            ledger.is_over.set(true);
            Ok(())
        };
        tokio::try_join!(clients, course)?;
        // The jobs of lost connections come back after two seconds.
        let timeout = if self.lossy.is_empty() { 0 } else { 4 };
        let mut collector = connect(cluster, self.at[0]).await?;
        loop {
            collector.send(&format!("reserve-with-timeout {timeout}")).await?;
            let (line, body) = collector.reply_with_body().await?;
            if line == "TIMED_OUT" {
                break;
            }
            let id = ledger.deliver(&line, body)?;
            ledger.delete(&mut collector, &[id]).await?;
        }
        let lost = &ledger.inserted.take() - &ledger.finished.take();
        ensure!(lost.is_empty(), "the jobs {lost:?} were acknowledged, and are lost");
        Ok(())
    }

    async fn work_at(&self, cluster: &Cluster, machine: usize, ledger: &Ledger) -> Result<()> {
        let is_lossy = self.lossy.contains(&machine);
        let work = async || {
            let mut client = connect(cluster, machine).await?;
            while !ledger.is_over.get() {
                let pause = ledger.pass_on(&mut client, self.rest_max).await?;
                ensure!(is_lossy || pause < self.pause_max, "a write took {pause} ms");
            }
            Ok(())
        };
        loop {
            match work().await {
                Err(error) if is_lossy && is_interruption(&error) => sleep(50).await,
                ended => return ended.with_context(|| format!("a client of machine {machine}")),
            }
        }
    }
}

impl Ledger {
    async fn until_progress(&self) -> Result<()> {
        let wanted = self.deleted.borrow().len() + JOBS_AROUND;
        until("finished jobs", async || (self.deleted.borrow().len() >= wanted).then_some(())).await
    }

    /// Puts some jobs, and reserves and deletes as many. Returns the longer of its waits for the writes.
    async fn pass_on(&self, client: &mut Client, rest_max: u64) -> Result<u64> {
        let next_body = |_| self.bodies.replace(self.bodies.get() + 1).to_string();
        let bodies = Vec::from_iter((0..within(1..DEPTH_MAX + 1)).map(next_body));
        let puts = bodies.iter().map(|body| format!("put 0 0 1000 {}\r\n{body}", body.len()));
        let began = millis();
        client.send(&Vec::from_iter(puts).join("\r\n")).await?;
        for body in &bodies {
            let id = id_in(&client.reply().await?, "INSERTED")?;
            ensure!(self.inserted.borrow_mut().insert(id), "two puts have got the id {id}");
            self.identify(id, body.clone().into_bytes())?;
        }
        let pause = millis() - began;
        client.send(&vec!["reserve"; bodies.len()].join("\r\n")).await?;
        let mut ids = Vec::new();
        for _ in &bodies {
            let (line, body) = client.reply_with_body().await?;
            ids.push(self.deliver(&line, body)?);
        }
        let ((begin, end), rest) = (self.rush.get(), within(0..rest_max));
        sleep(if millis() < end { rest.min(begin.saturating_sub(millis())) } else { rest }).await;
        let began = millis();
        self.delete(client, &ids).await?;
        Ok(pause.max(millis() - began))
    }

    fn identify(&self, id: u64, body: Vec<u8>) -> Result<()> {
        let first = *self.ids.borrow_mut().entry(body).or_insert(id);
        ensure!(first == id, "one put has made the jobs {first} and {id}");
        Ok(())
    }

    fn deliver(&self, line: &str, body: Vec<u8>) -> Result<u64> {
        let id = id_in(line, "RESERVED")?;
        ensure!(!self.deleted.borrow().contains(&id), "job {id} is back after its delete");
        self.identify(id, body)?;
        Ok(id)
    }

    /// If a job was also given to another client, one of the two deletes fails.
    async fn delete(&self, client: &mut Client, ids: &[u64]) -> Result<()> {
        self.finished.borrow_mut().extend(ids);
        let deletes = Vec::from_iter(ids.iter().map(|id| format!("delete {id}")));
        client.send(&deletes.join("\r\n")).await?;
        for id in ids {
            let reply = client.reply().await?;
            ensure!(reply == "DELETED", "the holder of job {id} got {reply} for its delete");
            self.deleted.borrow_mut().insert(*id);
        }
        Ok(())
    }
}

async fn connect(cluster: &Cluster, machine: usize) -> Result<Client> {
    let mut client = cluster.client(machine).await?;
    client.enter("load").await?;
    Ok(client)
}
