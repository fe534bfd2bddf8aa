//! Refuses settings with which a server would panic, hang or lose jobs.

use std::ops::RangeInclusive;

use tokio::runtime::{Handle, RuntimeFlavor};

use super::error::BuildError;
use crate::address::{port_of, read_dialled};
use crate::limits::{self, TooShort};
use crate::options::{Address, ClusterConfig};
use crate::settings::Settings;
use beanpole_raft::{SyncPolicy, Timing};
use beanpole_system::memory::Memory;

/// The largest number that a configuration file can hold. Sums of larger ones could overflow.
const NUMBER_MAX: u64 = i64::MAX.cast_unsigned();

pub(super) fn runtime() -> Result<(), BuildError> {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::CurrentThread) => Ok(()),
        _ => Err(BuildError::NeedsCurrentThreadRuntime),
    }
}

/// Parses HOST:PORT or unix:PATH.
pub(super) fn client_address(text: &str) -> Result<Address, BuildError> {
    match text.strip_prefix("unix:") {
        Some("") => Err(invalid("listen", text, "the path is empty")),
        Some(path) => Ok(Address::Unix(path.into())),
        None => {
            let port = port_of(text).map_err(|why| invalid("listen", text, why))?;
            let (host, _) = text.rsplit_once(':').expect("an address with a port has a colon");
            Ok(Address::Tcp { host: host.trim_matches(['[', ']']).to_owned(), port })
        }
    }
}

pub(super) fn settings(settings: &Settings) -> Result<(), BuildError> {
    match &settings.data_dir {
        Some(dir) if dir.as_os_str().is_empty() => {
            return Err(invalid("data_dir", "", "the path is empty"));
        }
        None if settings.must_exist => return Err(needs("must_exist", "data_dir")),
        None if settings.cluster.is_some() => return Err(needs("cluster", "data_dir")),
        _ => {}
    }
    if settings.peers.is_some() && settings.cluster.is_none() {
        return Err(needs("peers", "cluster"));
    }
    if settings.cluster.is_some() && settings.sync != SyncPolicy::Always {
        return Err(needs("cluster", "SyncPolicy::Always"));
    }
    if let Some(address) = settings.tls.as_ref().and_then(|tls| tls.listen.as_deref()) {
        port_of(address).map_err(|why| invalid("tls.listen", address, why))?;
    }
    numbers(settings)?;
    settings.cluster.as_ref().map_or(Ok(()), cluster)
}

fn numbers(settings: &Settings) -> Result<(), BuildError> {
    let memory = settings.memory_budget();
    for (setting, value, least) in settings.floors() {
        within(setting, value.into(), least..=NUMBER_MAX)?;
    }
    if let Some(bytes @ 1..) = settings.finished_memory {
        within("finished_memory", bytes.into(), Memory::finished_range(memory))?;
    }
    if let SyncPolicy::Every(interval) = settings.sync {
        within("sync (milliseconds)", interval.as_millis(), 1..=NUMBER_MAX)?;
    }
    within("job_size_max", settings.job_size_max.into(), 0..=limits::job_size_most(memory))
}

fn cluster(cluster: &ClusterConfig) -> Result<(), BuildError> {
    let ClusterConfig { listen, address, client_address, .. } = cluster;
    port_of(listen).map_err(|why| invalid("cluster.listen", listen, why))?;
    for (setting, address) in
        [("cluster.address", address), ("cluster.client_address", client_address)]
    {
        let Some(address) = address else { continue };
        read_dialled(address).map_err(|why| invalid(setting, address, why))?;
    }
    if address.is_none() && limits::is_wildcard(listen) {
        return Err(needs("a wildcard in cluster.listen", "cluster.address"));
    }
    timing(&cluster.timing)
}

fn timing(timing: &Timing) -> Result<(), BuildError> {
    for (setting, time) in [
        ("cluster.heartbeat_ms", timing.heartbeat),
        ("cluster.election_min_ms", timing.election_min),
        ("cluster.election_max_ms", timing.election_max),
        ("cluster.dead_after_ms", timing.dead_after),
        ("cluster.lease_ms", timing.lease),
        ("cluster.silent_after_ms", timing.silent_after),
    ] {
        within(setting, time.as_millis(), limits::TIME_MS)?;
    }
    if let Some(TooShort { key, value, of, least }) = limits::too_short(timing) {
        let why = format!("it must exceed {of} ({} ms)", least.as_millis());
        return Err(invalid(key, value.as_millis(), why));
    }
    if limits::releases_too_early(timing) {
        let least = timing.lease_seen_from_outside().as_millis();
        let why =
            format!("with silent_release, it must exceed the lease and a margin ({least} ms)");
        return Err(invalid("cluster.dead_after_ms", timing.dead_after.as_millis(), why));
    }
    Ok(())
}

fn within(
    setting: &'static str,
    value: u128,
    range: RangeInclusive<u64>,
) -> Result<(), BuildError> {
    if u64::try_from(value).is_ok_and(|value| range.contains(&value)) {
        return Ok(());
    }
    let (least, most) = range.into_inner();
    Err(BuildError::OutOfRange { setting, value, least, most })
}

fn invalid(setting: &'static str, value: impl ToString, why: impl ToString) -> BuildError {
    BuildError::Invalid { setting, value: value.to_string(), why: why.to_string() }
}

fn needs(setting: &'static str, other: &'static str) -> BuildError {
    BuildError::Needs { setting, other }
}
