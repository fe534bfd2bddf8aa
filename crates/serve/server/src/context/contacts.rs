//! Remembers which tokens are used at this member, from which hosts, and what agents report.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::polls::Polls;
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
pub(crate) struct Contacts {
    hosts: Mutex<BTreeMap<ClientKey, Arc<Mutex<Host>>>>,
    next_number: AtomicU64,
}

/// An agent, as one of its connections shows it.
pub(crate) struct AgentLink {
    pub(crate) token: String,
    pub(crate) address: String,
    /// The members that it has reported as unreachable.
    pub(crate) unreached: Vec<u64>,
}

#[derive(Default)]
struct Host {
    access: Option<Arc<Access>>,
    has_trunk: bool,
    /// The members that each open trunk has reported as unreachable. A report ends with its trunk, which is closed
    /// after a few seconds of silence, so a host that is switched off leaves none behind.
    trunks: BTreeMap<u64, Vec<u64>>,
    /// The open trunks whose agents have reported that their certificates have expired.
    expired_trunks: BTreeSet<u64>,
    polls: Polls,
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
    number: u64,
    sessions: u64,
}

impl Contacts {
    /// Registers a connection. `access` is `None` if the server has no tokens.
    pub(crate) fn open(&self, access: Option<Arc<Access>>, stream: &Stream) -> Contact {
        let address =
            stream.peer().parse().map(|it: SocketAddr| it.ip().to_canonical().to_string());
        let address = address.ok().or_else(|| stream.is_local_socket().then(|| "unix".to_owned()));
        let name = access.as_ref().map_or(ANONYMOUS, |it| it.name()).to_owned();
        // A connection that was reset has lost its address, and must not be listed as another host.
        let host = if address.is_some() { self.host((name, address)) } else { Arc::default() };
        {
            let mut host = host.lock();
            // It may have been downgraded to a release that reports none.
            if host.connections == 0 {
                host.version = None;
            }
            (host.access, host.connections) = (access, host.connections + 1);
            host.certified_until = stream.peer_expiry().or(host.certified_until);
        }
        Contact { host, number: self.next_number.fetch_add(1, Ordering::Relaxed), sessions: 0 }
    }

    /// The open trunks whose report is wanted.
    pub(crate) fn agents(&self, is_wanted: fn(&[u64]) -> bool) -> Vec<AgentLink> {
        let mut agents = Vec::new();
        for (key, host) in &*self.hosts.lock() {
            let link = |unreached: &Vec<u64>| AgentLink::new(key, unreached.clone());
            agents.extend(host.lock().trunks.values().filter(|it| is_wanted(it)).map(link));
        }
        agents
    }

    /// The connected agents that could not connect again, because their certificates have expired.
    pub(crate) fn expired_agents(&self) -> Vec<AgentLink> {
        let hosts = self.hosts.lock();
        let expired = hosts.iter().filter(|(_, host)| !host.lock().expired_trunks.is_empty());
        expired.map(|(key, _)| AgentLink::new(key, Vec::new())).collect()
    }

    /// Notes that the holder of `token` has asked for the members. A trunk from any address counts as its own, because
    /// the two ports may see different ones.
    pub(crate) fn note_poll(&self, token: &str, contact: &Contact, is_serving: bool) {
        let hosts = self.hosts.lock();
        let first: ClientKey = (token.to_owned(), None);
        let mut holders = hosts.range(first..).take_while(|((name, _), _)| name == token);
        let is_connected = holders.any(|(_, host)| !host.lock().trunks.is_empty());
        let mut host = contact.host.lock();
        // Consoles and monitors ask too, and need no trunk.
        let is_agent = host.access.as_ref().is_some_and(|it| it.status().kind == "client");
        match is_serving && is_agent && !is_connected {
            true => host.polls.add(since_boot()),
            false => host.polls = Polls::default(),
        }
    }

    /// The agents that reach only the member port of this member, whose id is `own`.
    pub(crate) fn agents_without_trunk(&self, own: u64) -> Vec<AgentLink> {
        let (hosts, now) = (self.hosts.lock(), since_boot());
        let cut_off = hosts.iter().filter(|(_, host)| host.lock().polls.is_cut_off(now));
        cut_off.map(|(key, _)| AgentLink::new(key, vec![own])).collect()
    }

    fn host(&self, key: ClientKey) -> Arc<Mutex<Host>> {
        let mut hosts = self.hosts.lock();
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
        let (mut hosts, now) = (self.hosts.lock(), since_boot());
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

impl AgentLink {
    fn new((token, address): &ClientKey, unreached: Vec<u64>) -> Self {
        Self { token: token.clone(), address: address.clone().unwrap_or_default(), unreached }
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
        host.trunks.entry(self.number).or_default();
        host.polls = Polls::default();
    }

    /// Replaces the trunk's report of the members that its agent cannot reach.
    pub(crate) fn set_unreached(&self, members: Vec<u64>) {
        self.host.lock().trunks.insert(self.number, members);
    }

    /// Replaces the trunk's report of whether its agent's certificate has expired.
    pub(crate) fn set_expired(&self, has_expired: bool) {
        let trunks = &mut self.host.lock().expired_trunks;
        match has_expired {
            true => trunks.insert(self.number),
            false => trunks.remove(&self.number),
        };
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
        host.trunks.remove(&self.number);
        host.expired_trunks.remove(&self.number);
        host.sessions -= self.sessions;
        host.left_at = since_boot();
    }
}
