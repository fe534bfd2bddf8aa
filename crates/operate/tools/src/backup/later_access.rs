//! What a host knows about tokens, beyond the backup or the data from which it makes a new cluster.
//!
//! A revocation leaves no record: it is the absence of a token from a later book. So everything depends on which of
//! the queues in a data directory are later than the source. The versions of two books say that only until they
//! diverge, so a new cluster saves its first book, which later shows what that cluster has changed.

use std::io;
use std::path::Path;

use beanpole_datadir::{Salvage, codec};
use beanpole_queue::{CredentialBook, LogicalTime};
use beanpole_raft::batch;
use beanpole_system::disk::{Disk, RealDisk, read_small_file, replace_file};
use beanpole_tls::{KeyFiles, fingerprint};

/// Begins the names of the subdirectories with the data that a command has set aside.
const PREVIOUS: &str = "previous-";

/// The file with the first book of a cluster that was restored or recovered in this data directory.
pub(super) const FIRST_BOOK: &str = "first-tokens";

/// The longest first book that is read, bytes. It is far more than a full book needs.
const FIRST_BOOK_BYTES_MAX: u64 = 64 << 20;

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
    successors: Vec<Successor>,
}

#[derive(Debug)]
struct Successor {
    /// Only the member that was restored or recovered has it. Its version is that of the source.
    first: Option<CredentialBook>,
    last: CredentialBook,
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
                successors.push((time, Successor { first: read_first_book(&dir), last: book }));
            }
        }
        successors.sort_by_key(|(time, _)| *time);
        Self {
            own: own.into_iter().max_by_key(|book| book.version),
            successors: successors.into_iter().map(|(_, successor)| successor).collect(),
        }
    }

    /// Brings the origin's book up to date. Returns the first book of the new cluster. That also has the entries which
    /// successors have revoked, so that those revocations outlive the data that was set aside.
    pub(super) fn update(&self, book: &mut CredentialBook) -> CredentialBook {
        let version = book.version;
        if let Some(own) = self.own.as_ref().filter(|it| it.version > version) {
            book.clone_from(own);
        }
        let mut first = book.clone();
        for Successor { first: start, last } in &self.successors {
            match start.as_ref().filter(|it| it.version <= first.version) {
                // It has never had the newer tokens, so only its own changes count.
                Some(start) => repeat_changes(book, start, last),
                // It comes from a later source, or its source is unknown.
                None if last.version > version => {
                    // It adds nothing, because an earlier backup may have given it tokens that were revoked.
                    let kept = book.entries.keys().filter_map(|it| last.entries.get_key_value(it));
                    book.entries = kept.map(|(name, it)| (name.clone(), it.clone())).collect();
                }
                None => {}
            }
            book.version = book.version.max(last.version);
        }
        first.entries.extend(book.entries.clone());
        first
    }
}

/// Saves the first book of the new cluster in the data directory `dir`. It is durable on return.
pub(super) fn save_first_book(dir: &Path, book: &CredentialBook) -> io::Result<()> {
    replace_file(&RealDisk, dir, FIRST_BOOK, &codec::bytes(book))
}

fn read_first_book(dir: &Path) -> Option<CredentialBook> {
    let file = read_small_file(&dir.join(FIRST_BOOK), FIRST_BOOK_BYTES_MAX).ok()?;
    codec::decode(FIRST_BOOK, &file.bytes).ok()
}

/// Repeats in `book` the revocations, changes of permissions and uses of invitations that have led from `first` to `last`.
fn repeat_changes(book: &mut CredentialBook, first: &CredentialBook, last: &CredentialBook) {
    book.entries.retain(|name, entry| {
        // A name may have been used again for another secret.
        let [before, after] =
            [first, last].map(|it| it.entries.get(name).filter(|it| it.hash == entry.hash));
        let (Some(before), Some(after)) = (before, after) else { return before.is_none() };
        if after.allow != before.allow {
            entry.allow.clone_from(&after.allow);
        }
        if after.kind != before.kind {
            entry.merge_uses(after);
        }
        true
    });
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
    use beanpole_queue::{Credential, CredentialKind, InvitationRecord};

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
            let successors = Vec::from_iter(successor.map(|last| Successor { first: None, last }));
            LaterAccess { own, successors }.update(&mut restored);
            assert_eq!(restored, expected);
        }
    }

    #[test]
    fn a_successor_revokes_what_it_has_had_whatever_its_version() {
        for (first, last, expected) in [
            (book(2, "a"), book(3, ""), book(5, "b")),
            (book(2, "a"), book(9, "ax"), book(9, "ab")),
            (book(5, "ab"), book(5, "b"), book(5, "b")),
            (book(6, "a"), book(6, "a"), book(6, "a")),
        ] {
            let mut restored = book(5, "ab");
            let successors = vec![Successor { first: Some(first), last }];
            let saved = LaterAccess { own: None, successors }.update(&mut restored);
            assert_eq!((restored, saved), (expected, book(5, "ab")));
        }
    }

    #[test]
    fn the_uses_of_an_invitation_in_both_books_count() {
        let used = |hosts: &[u8]| {
            let claims = hosts.iter().map(|host| [*host; 32]).collect();
            let mut book = book(1, "a");
            book.entries.get_mut("a").unwrap().kind =
                CredentialKind::IssuedInvitation(InvitationRecord { claims, ..Default::default() });
            book
        };
        let mut restored = used(&[1, 3]);
        repeat_changes(&mut restored, &used(&[1]), &used(&[1, 2]));
        assert_eq!(restored, used(&[1, 2, 3]));
    }
}
