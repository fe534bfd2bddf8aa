//! A worker behind an agent, which loses its permission for the tube that it waits on.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use beanpole_server::access::shown_hash;
use tempfile::NamedTempFile;
use tokio::time::timeout;

use crate::cluster::{AGENT, Cluster, POOL_AGENT, TENANT_AGENT};
use crate::world::{sleep, within};

const POOL_CREDENTIALS: &str = "pooled 89abcdef0123456789abcdef01234567";
const CREDENTIALS: &str = "payer 0123456789abcdef0123456789abcdef";

/// The tokens file of all members. It is a real file, because they do not read it through their `Disk`.
pub struct TokensFile(NamedTempFile);

impl TokensFile {
    pub fn new() -> Result<Self> {
        let file = Self(NamedTempFile::new()?);
        file.allow("ops.idle")?;
        Ok(file)
    }

    pub fn path(&self) -> PathBuf {
        self.0.path().to_owned()
    }

    /// Starts the agent whose permissions [`Self::allow`] changes.
    pub async fn start_tenant_agent(cluster: &Cluster) -> Result<()> {
        cluster.start_agent(TENANT_AGENT, Some(CREDENTIALS)).await
    }

    /// Starts the agent that may work only on `ops.pool.*`.
    pub async fn start_pool_agent(cluster: &Cluster) -> Result<()> {
        cluster.start_agent(POOL_AGENT, Some(POOL_CREDENTIALS)).await
    }

    /// All other clients get narrow permissions too, so that their ops carry patterns.
    pub fn allow(&self, tubes: &str) -> Result<()> {
        let own = "default,tube-*,ops.*";
        let [hash, pool_hash] = [CREDENTIALS, POOL_CREDENTIALS]
            .map(|it| shown_hash(it.split_once(' ').map_or("", |(_, token)| token)));
        let text = format!(
            "anonymous: put={own} work={own} manage={own} look=*\npayer: {hash} work={tubes}\n\
             pooled: {pool_hash} work=ops.pool.* look=*\n"
        );
        Ok(std::fs::write(self.0.path(), text)?)
    }
}

pub(super) async fn round(cluster: &Cluster, file: &TokensFile, round: u32) -> Result<()> {
    let tube = format!("ops.pay.{round}");
    file.allow(&format!("ops.idle,{tube}"))?;
    cluster.reload_tokens()?;
    let mut producer = cluster.client(AGENT).await?;
    producer.expect(&format!("use {tube}"), "USING").await?;
    let mut worker = cluster.client(TENANT_AGENT).await?;
    worker.expect(&format!("watch {tube}"), "WATCHING").await?;
    worker.send("reserve").await?;
    sleep(within(0..500)).await;
    file.allow("ops.idle")?;
    cluster.reload_tokens()?;
    sleep(within(0..100)).await;
    let id = producer.put("0 0 60", "secret").await?;
    if let Ok(Ok(id)) = timeout(Duration::from_secs(1), worker.reserved()).await {
        bail!("a worker got job {id}, which was put after it had lost its permission");
    }
    producer.ask(&format!("delete {id}")).await.map(drop)
}
