//! Remembers which CA each invited host has reported to this process. Running hosts report again within seconds.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use beanpole_queue::CredentialBook;

/// By the name of the host's token. It has no more entries than the cluster has tokens.
#[derive(Default)]
pub(super) struct Followers(Mutex<BTreeMap<String, Host>>);

/// CAs by their fingerprints.
#[derive(Clone, Default)]
pub(super) struct Host {
    /// The CA that it trusts. Hosts before 0.4.0 do not report it.
    pub(super) trusts: Option<String>,
    /// The CA of the last certificate that it got here.
    pub(super) certified_by: Option<String>,
    /// It has asked for the members, as every agent does after it has reported its CA.
    pub(super) has_polled: bool,
}

impl Followers {
    pub(super) fn note(&self, book: &CredentialBook, name: &str, change: impl FnOnce(&mut Host)) {
        let mut hosts = self.0.lock();
        if !hosts.contains_key(name) {
            hosts.retain(|name, _| book.entries.contains_key(name));
        }
        if book.entries.contains_key(name) {
            change(hosts.entry(name.to_owned()).or_default());
        }
    }

    pub(super) fn host(&self, name: &str) -> Host {
        self.0.lock().get(name).cloned().unwrap_or_default()
    }

    /// The agents before 0.4.0. Only their permissions all have tubes.
    pub(super) fn old_agents(&self, book: &CredentialBook) -> Vec<String> {
        let is_agent = |name: &str| {
            book.entries
                .get(name)
                .is_some_and(|it| it.is_invited() && it.allow.split(' ').all(|it| it.contains('=')))
        };
        let hosts = self.0.lock();
        let old = hosts
            .iter()
            .filter(|(name, host)| host.has_polled && host.trusts.is_none() && is_agent(name));
        old.map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn trusting(&self, ca: &str) -> BTreeSet<String> {
        let hosts = self.0.lock();
        let trusting = hosts.iter().filter(|(_, host)| host.trusts.as_deref() == Some(ca));
        trusting.map(|(name, _)| name.clone()).collect()
    }
}
