//! Remembers which CA each invited host has reported to this process. Running hosts report again within seconds.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use beanpole_queue::CredentialBook;

/// The fingerprints of CAs, by the name of the host's token. It has no more entries than the cluster has tokens.
#[derive(Default)]
pub(super) struct Followers(Mutex<BTreeMap<String, String>>);

impl Followers {
    pub(super) fn note(&self, book: &CredentialBook, name: &str, ca: String) {
        let mut hosts = self.0.lock();
        if !hosts.contains_key(name) {
            hosts.retain(|name, _| book.entries.contains_key(name));
        }
        if book.entries.contains_key(name) {
            hosts.insert(name.to_owned(), ca);
        }
    }

    pub(super) fn trusting(&self, ca: &str) -> BTreeSet<String> {
        let hosts = self.0.lock();
        hosts.iter().filter(|(_, trusted)| *trusted == ca).map(|(name, _)| name.clone()).collect()
    }
}
