//! The process of a declared member, as `beanpole member` runs it, but without keys.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use beanpole_declared::{Declaration, DeclaredSecret, Fate, Peers};
use beanpole_server::{Machine, Server, Settings};
use beanpole_system::disk::Disk;
use beanpole_wal::{Owner, identity};
use futures_util::FutureExt;

use crate::world::Process;

pub const DATA_DIR: &str = "/data";

/// The reason of an exit after which the member has to get an empty disk.
pub const STARTS_OVER: &str = "it starts over";

pub fn declaration(list: Vec<String>) -> Declaration {
    Declaration::new(list, DeclaredSecret::new(&"bootstrap".repeat(4)).expect("it is long enough"))
}

pub async fn start(peers: &Arc<Peers>, settings: Settings, machine: Machine) -> Result<Server> {
    let memory = settings.memory_budget();
    let cluster = settings.cluster.context("a declared member has a [cluster] table")?;
    let (disk, keys) = (Arc::clone(&machine.disk), |_| std::future::ready(Ok(())).boxed());
    peers.bootstrap(&cluster.listen, (disk, Path::new(DATA_DIR)), &keys).await?;
    let builder =
        Server::builder().data_dir(DATA_DIR).listen_address(settings.listen).machine(machine);
    let builder = builder.memory(memory).segment_size_max(1 << 20).cluster(cluster);
    Ok(builder.peers(Arc::clone(peers)).bind().await?.spawn())
}

/// Ends the process of a member that was expelled.
pub async fn exit(peers: &Peers, disk: &dyn Disk, why: String) {
    let Owner { cluster, member } = owner(disk).expect("it has been running");
    Process::current().exit(match peers.fate((cluster, member), false).await {
        Some(Fate::Removed) => STARTS_OVER.to_owned(),
        other => format!("{why}: {other:?}"),
    });
}

pub fn owner(disk: &dyn Disk) -> Option<Owner> {
    Some(identity::read(disk, Path::new(DATA_DIR)).ok()??.owner)
}
