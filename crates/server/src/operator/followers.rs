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

    pub(super) fn trusting(&self, ca: &str) -> BTreeSet<String> {
        let hosts = self.0.lock();
        let trusting = hosts.iter().filter(|(_, host)| host.trusts.as_deref() == Some(ca));
        trusting.map(|(name, _)| name.clone()).collect()
    }
}
