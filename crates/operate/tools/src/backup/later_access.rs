//! What a host knows about tokens, beyond the backup or the data from which it makes a new cluster.
//!
//! A revocation leaves no record: it is the absence of a token from a later book. So everything depends on which of
//! the queues in a data directory are later than the source.

use std::path::Path;

use beanpole_datadir::Salvage;
use beanpole_queue::{CredentialBook, LogicalTime};
use beanpole_raft::batch;
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_tls::{KeyFiles, fingerprint};

/// Begins the names of the subdirectories with the data that a command has set aside.
const PREVIOUS: &str = "previous-";

/// The source of a new cluster.
pub(super) struct Origin {
    pub(super) cluster: u128,
    pub(super) time: LogicalTime,
    /// The fingerprint of its CA; `None` for a single server or a manual setup.
    pub(super) ca: Option<String>,
}

/// The books on a host that may be later than that of an [`Origin`].
#[derive(Debug, Default)]
pub(super) struct LaterAccess {
    /// The newest of the same cluster.
    own: Option<CredentialBook>,
    /// Those of other clusters with its CA that have run since, oldest first. A restore or a recovery has made them.
    successors: Vec<CredentialBook>,
}

impl LaterAccess {
    /// Reads the queue in the data directory `dir`, and those that were set aside there. What cannot be read is
    /// skipped, because damage is the usual reason for a restore.
    pub(super) fn read(dir: &Path, origin: &Origin) -> Self {
        let names = RealDisk.list(dir).unwrap_or_default();
        let previous = names.iter().filter(|it| it.starts_with(PREVIOUS)).map(|it| dir.join(it));
        let (mut own, mut successors) = (Vec::new(), Vec::new());
        for dir in previous.chain([dir.to_owned()]) {
            let Some((cluster, time, book)) = Salvage::credentials_in(&dir, batch) else {
                continue;
            };
            if cluster == origin.cluster {
                own.push(book);
            } else if time > origin.time && has_ca(&dir, origin.ca.as_deref()) {
                successors.push((time, book));
            }
        }
        successors.sort_by_key(|(time, _)| *time);
        Self {
            own: own.into_iter().max_by_key(|book| book.version),
            successors: successors.into_iter().map(|(_, book)| book).collect(),
        }
    }

    /// Brings the origin's book up to date.
    pub(super) fn update(&self, book: &mut CredentialBook) {
        let version = book.version;
        if let Some(own) = self.own.as_ref().filter(|it| it.version > version) {
            book.clone_from(own);
        }
        // A successor continues the version of its source. One that is behind comes from an earlier backup, and has
        // never had the tokens that it lacks.
        for successor in self.successors.iter().filter(|it| it.version > version) {
            // It adds nothing, because an earlier backup may have given it tokens that were revoked.
            let kept = book.entries.keys().filter_map(|name| successor.entries.get_key_value(name));
            book.entries = kept.map(|(name, entry)| (name.clone(), entry.clone())).collect();
            book.version = book.version.max(successor.version);
        }
    }
}

/// The fingerprints of the CA in a data directory, and of those that rotations have replaced with it.
pub(super) fn cas_in(dir: &Path) -> Vec<String> {
    let Ok(Some(files)) = KeyFiles::read(dir) else { return Vec::new() };
    std::iter::once(files.ca()).chain(files.former_cas()).map(fingerprint).collect()
}

fn has_ca(dir: &Path, ca: Option<&str>) -> bool {
    let known = cas_in(dir);
    ca.map_or(known.is_empty(), |ca| known.iter().any(|it| it == ca))
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_queue::{Credential, CredentialKind};

    /// Each letter is the name of a token.
    fn book(version: u64, names: &str) -> CredentialBook {
        let token = Credential { hash: [0; 32], allow: String::new(), kind: CredentialKind::Token };
        let entries = names.chars().map(|name| (name.to_string(), token.clone())).collect();
        CredentialBook { version, entries }
    }

    #[test]
    fn only_later_books_count_and_those_of_successors_add_nothing() {
        for (own, successor, expected) in [
            (Some(book(4, "ax")), None, book(5, "ab")),
            (Some(book(7, "ac")), None, book(7, "ac")),
            (None, Some(book(3, "a")), book(5, "ab")),
            (None, Some(book(6, "ax")), book(6, "a")),
            (Some(book(9, "ac")), Some(book(7, "bc")), book(9, "c")),
        ] {
            let mut restored = book(5, "ab");
            LaterAccess { own, successors: Vec::from_iter(successor) }.update(&mut restored);
            assert_eq!(restored, expected);
        }
    }
}
