//! Remembers which tokens are used at this member, and from which hosts.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::access::{ANONYMOUS, Access};
use beanpole_protocol::admin::{ClientKey, ClientStatus};
use beanpole_system::clock::since_boot;
use beanpole_tls::Stream;

/// The most hosts. When there are more, the older half of those without a connection is forgotten.
const HOSTS_MAX: usize = 8192;

/// The longest version, characters.
const VERSION_MAX: usize = 32;

/// A host that has been gone for this long is not listed if its token is used elsewhere, as it is after a pod was replaced.
const REPLACED_AFTER: Duration = Duration::from_hours(1);

#[derive(Default)]
pub(crate) struct Contacts(Mutex<BTreeMap<ClientKey, Arc<Mutex<Host>>>>);

#[derive(Default)]
struct Host {
    access: Option<Arc<Access>>,
    has_trunk: bool,
    version: Option<String>,
    connections: u64,
    sessions: u64,
    /// When its last connection ended, since the boot of the machine.
    left_at: Duration,
    /// A Unix time, seconds.
    certified_until: Option<u64>,
}

/// Counts one connection until it is dropped.
pub(crate) struct Contact {
    host: Arc<Mutex<Host>>,
    sessions: u64,
}

impl Contacts {
    /// Registers a connection. `access` is `None` if the server has no tokens.
    pub(crate) fn open(&self, access: Option<Arc<Access>>, stream: &Stream) -> Contact {
        let address =
            stream.peer().parse().map(|it: SocketAddr| it.ip().to_canonical().to_string());
        let unknown = if stream.is_local_socket() { "unix" } else { "unknown" };
        let name = access.as_ref().map_or(ANONYMOUS, |it| it.name()).to_owned();
        let host = self.host((name, Some(address.unwrap_or_else(|_| unknown.to_owned()))));
        {
            let mut host = host.lock();
            // It may have been downgraded to a release that reports none.
            if host.connections == 0 {
                host.version = None;
            }
            (host.access, host.connections) = (access, host.connections + 1);
            host.certified_until = stream.peer_expiry().or(host.certified_until);
        }
        Contact { host, sessions: 0 }
    }

    fn host(&self, key: ClientKey) -> Arc<Mutex<Host>> {
        let mut hosts = self.0.lock();
        if hosts.len() >= HOSTS_MAX && !hosts.contains_key(&key) {
            let mut times: Vec<_> =
                hosts.values().filter_map(|it| it.lock().gone_since()).collect();
            times.sort_unstable();
            let Some(median) = times.get(times.len() / 2) else { return Arc::default() };
            hosts.retain(|_, host| host.lock().gone_since().is_none_or(|since| since > *median));
        }
        Arc::clone(hosts.entry(key).or_default())
    }

    /// Up to `count` hosts that follow `after`. `unix` is the current Unix time, seconds.
    pub(crate) fn list(&self, after: &ClientKey, count: usize, unix: u64) -> Vec<ClientStatus> {
        let (mut hosts, now) = (self.0.lock(), since_boot());
        let mut latest: BTreeMap<String, Duration> = BTreeMap::new();
        for ((name, _), host) in &*hosts {
            let at = latest.entry(name.clone()).or_default();
            *at = host.lock().gone_since().unwrap_or(now).max(*at);
        }
        hosts.retain(|(name, _), host| {
            let host = host.lock();
            let is_revoked = || host.access.as_ref().is_some_and(|it| it.is_revoked());
            host.gone_since()
                .is_none_or(|since| since + REPLACED_AFTER > latest[name] && !is_revoked())
        });
        let listed = hosts.range(after..).filter(|(key, _)| *key != after).take(count);
        listed.map(|(key, host)| host.lock().status(key, now, unix)).collect()
    }
}

impl Host {
    fn gone_since(&self) -> Option<Duration> {
        (self.connections == 0).then_some(self.left_at)
    }

    fn status(&self, key: &ClientKey, now: Duration, unix: u64) -> ClientStatus {
        let mut status = self.access.as_ref().map(|it| it.status()).unwrap_or_default();
        if self.has_trunk {
            "agent".clone_into(&mut status.kind);
        }
        (status.name, status.address) = key.clone();
        (status.version, status.connections, status.sessions) =
            (self.version.clone(), self.connections, self.sessions);
        status.last_contact_seconds =
            Some(now.saturating_sub(self.gone_since().unwrap_or(now)).as_secs());
        status.certificate_seconds_left = self.certified_until.map(|end| end.saturating_sub(unix));
        status
    }
}

impl Contact {
    pub(crate) fn set_version(&self, version: &str) {
        self.host.lock().version =
            Some(version.chars().filter(char::is_ascii_graphic).take(VERSION_MAX).collect());
    }

    /// Notes that the connection is a trunk with this many channels.
    pub(crate) fn set_sessions(&mut self, sessions: usize) {
        let mut host = self.host.lock();
        host.sessions -= std::mem::replace(&mut self.sessions, sessions as u64);
        (host.sessions, host.has_trunk) = (host.sessions + self.sessions, true);
    }

    /// Notes a renewal. The host's open connections keep showing the previous certificate.
    pub(crate) fn set_certified_until(&self, unix: u64) {
        self.host.lock().certified_until = Some(unix);
    }
}

impl Drop for Contact {
    fn drop(&mut self) {
        let mut host = self.host.lock();
        host.connections -= 1;
        host.sessions -= self.sessions;
        host.left_at = since_boot();
    }
}
