//! An application host whose agent fails fast and is drained, while each job of its workers dispatches the next one.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use tokio::sync::oneshot;

use crate::client::{Client, id_in};
use crate::cluster::{AGENT, AgentFlags, Cluster, DRAINED_AGENT, until};
use crate::world::{millis, observer, pick, sleep, within};

/// The smallest `--fail-after`, which many faults outlast, milliseconds.
const FAIL_AFTER: u64 = 1_000;

/// How long the sessions of an agent that has exited in an outage may stay, seconds.
const LINGER_MAX: u64 = 180;

struct Host<'a> {
    cluster: &'a Cluster,
    chain_tube: String,
    web_tube: String,
    fails_fast: bool,
    signalled_at: Cell<u64>,
    started: RefCell<BTreeSet<u64>>,
}

/// The first word of the reply to each put, by its body.
type Puts = BTreeMap<String, String>;

/// Each started job is finished, none starts twice or during the drain, and a refused put never appears.
pub(super) async fn round(cluster: &Cluster, round: u32) -> Result<()> {
    let host = Host {
        cluster,
        chain_tube: format!("ops.chain.{round}"),
        web_tube: format!("ops.web.{round}"),
        fails_fast: pick(&[true, true, true, false]),
        signalled_at: Cell::new(u64::MAX),
        started: RefCell::default(),
    };
    let mut auditor = cluster.client(AGENT).await?;
    auditor.expect(&format!("use {}", host.chain_tube), "USING").await?;
    auditor.put("0 0 600", "first").await?;
    auditor.expect(&format!("use {}", host.web_tube), "USING").await?;
    let (signal, signalled) = oneshot::channel();
    let fail_after = host.fails_fast.then(|| Duration::from_millis(FAIL_AFTER));
    let drain = async { signalled.await.unwrap_or_default() };
    let flags = AgentFlags { fail_after, ..AgentFlags::DEFAULT };
    cluster.start_agent_with(DRAINED_AGENT, flags, drain).await?;
    let stop = async {
        sleep(within(500..7_000)).await;
        host.signalled_at.set(millis());
        ensure!(signal.send(()).is_ok());
        until("the drain to end", async || (!cluster.is_running(DRAINED_AGENT)).then_some(())).await
    };
    let (puts, blocking, polling, stopped) = tokio::join!(biased; host.produce(), host.work("reserve"), host.work("reserve-with-timeout 1"), stop);
    stopped.and(blocking).and(polling)?;
    host.until_sessions_have_ended(&mut auditor).await?;
    audit(&mut auditor, puts?).await
}

impl Host<'_> {
    async fn produce(&self) -> Result<Puts> {
        let (mut client, mut puts) = (self.cluster.client(DRAINED_AGENT).await?, Puts::new());
        client.expect(&format!("use {}", self.web_tube), "USING").await?;
        loop {
            let body = puts.len().to_string();
            let Ok(reply) = try_put(&mut client, &body).await else {
                return self.expect_drain().map(|()| puts);
            };
            if self.fails_fast && reply == "DRAINING" {
                observer::count("put failed fast");
            }
            puts.insert(body, reply);
            sleep(within(0..500)).await;
        }
    }

    /// Works until the agent closes the connection between two jobs.
    async fn work(&self, reserve: &str) -> Result<()> {
        let mut client = self.cluster.client(DRAINED_AGENT).await?;
        let tube = &self.chain_tube;
        for command in [format!("use {tube}"), format!("watch {tube}"), "ignore default".to_owned()]
        {
            let Ok(_) = client.ask(&command).await else { return self.expect_drain() };
        }
        loop {
            let asked_at = millis();
            let Ok(reply) = client.ask(reserve).await else { return self.expect_drain() };
            if reply == "TIMED_OUT" && reserve != "reserve" {
                continue;
            }
            let job = id_in(&reply, "RESERVED")?;
            ensure!(
                asked_at <= self.signalled_at.get(),
                "job {job} was handed out during the drain"
            );
            ensure!(self.started.borrow_mut().insert(job), "job {job} has started twice");
            // Here, a lost connection is no mere interruption of the round.
            self.run(&mut client, job)
                .await
                .map_err(|error| anyhow!("job {job} has failed: {error:#}"))?;
        }
    }

    fn expect_drain(&self) -> Result<()> {
        ensure!(millis() >= self.signalled_at.get(), "a connection has failed before the drain");
        Ok(())
    }

    async fn run(&self, client: &mut Client, job: u64) -> Result<()> {
        sleep(within(0..pick(&[300, 1_000, 4_000]))).await;
        let began = millis();
        let reply = try_put(client, "next").await?;
        ensure!(reply == "INSERTED" || reply == "OUT_OF_MEMORY", "its put got {reply}");
        if self.fails_fast && millis() - began > FAIL_AFTER {
            observer::count("put of a worker outlasted --fail-after");
        }
        client.expect(&format!("delete {job}"), "DELETED").await
    }

    /// Q9 would count them as connections.
    async fn until_sessions_have_ended(&self, auditor: &mut Client) -> Result<()> {
        let stats = format!("stats-tube {}", self.chain_tube);
        for _ in 0..LINGER_MAX {
            let users = auditor.stats(&stats, &["current-using", "current-watching"]).await?;
            if users.is_none_or(|it| it == "0 0") {
                return Ok(());
            }
            sleep(1_000).await;
        }
        bail!("the sessions of an agent outlive it")
    }
}

/// The first word of the reply. It fails only with the connection.
pub async fn try_put(client: &mut Client, body: &str) -> Result<String> {
    match client.put("0 0 600", body).await {
        Ok(_) => Ok("INSERTED".to_owned()),
        Err(error) => match error.root_cause().to_string() {
            word if ["DRAINING", "INTERNAL_ERROR", "OUT_OF_MEMORY"].contains(&word.as_str()) => {
                Ok(word)
            }
            _ => Err(error),
        },
    }
}

/// Compares the jobs of the auditor's tube with the replies to their puts, and deletes them.
async fn audit(auditor: &mut Client, puts: Puts) -> Result<()> {
    let mut jobs = Vec::new();
    loop {
        auditor.send("peek-ready").await?;
        let (line, body) = auditor.reply_with_body().await?;
        if line == "NOT_FOUND" {
            break;
        }
        auditor.expect(&format!("delete {}", id_in(&line, "FOUND")?), "DELETED").await?;
        jobs.push(String::from_utf8(body)?);
    }
    for (body, reply) in puts {
        match (reply.as_str(), jobs.iter().filter(|it| **it == body).count()) {
            ("INSERTED", 1) | ("INTERNAL_ERROR", 0 | 1) | ("DRAINING" | "OUT_OF_MEMORY", 0) => {}
            (_, count) => bail!("put {body} got {reply}, and has {count} jobs"),
        }
    }
    Ok(())
}
