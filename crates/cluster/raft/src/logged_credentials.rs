//! The tokens as of the end of this member's log.
//!
//! The applied state is not enough to authenticate with. A member that restarts without a quorum applies nothing, and
//! its checkpoint can be days old. So the changes in unapplied entries count as soon as they are in the log, and stop
//! counting if a new leader truncates them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::types::{Entry, Payload};
use beanpole_queue::{CredentialBook, CredentialsChange, Part};

type Listener = Box<dyn Fn(&Arc<CredentialBook>) + Send>;

/// Its lock is taken after those of the state and the log.
#[derive(Default)]
pub(super) struct LoggedCredentials(Mutex<State>);

#[derive(Default)]
struct State {
    applied: Arc<CredentialBook>,
    /// The changes in unapplied entries, by index. The log bounds them.
    changes: BTreeMap<u64, Vec<CredentialsChange>>,
    /// The entries from before the start that are neither applied nor read.
    unread: Range<u64>,
    /// `applied` with `changes`; `None` while entries are unread.
    logged: Option<Arc<CredentialBook>>,
    listener: Option<Listener>,
}

impl LoggedCredentials {
    /// Begins with the book of the checkpoint, and the entries that follow it. `listener` gets each new book.
    pub(super) fn start(&self, book: &Arc<CredentialBook>, unread: Range<u64>, listener: Listener) {
        let (applied, listener) = (Arc::clone(book), Some(listener));
        let mut state = self.0.lock();
        *state = State { applied, unread, listener, ..State::default() };
        state.derive();
    }

    /// The entries that [`Self::read`] still needs.
    pub(super) fn unread(&self) -> Range<u64> {
        self.0.lock().unread.clone()
    }

    /// Takes an entry from before the start, if it is the first unread one.
    pub(super) fn read(&self, entry: &Entry) {
        let mut state = self.0.lock();
        if state.unread.clone().next() == Some(entry.log_id.index) {
            state.unread.start += 1;
            state.add(entry.log_id.index, changes_in(entry));
            state.derive();
        }
    }

    pub(super) fn appended(&self, entry: &Entry) {
        let changes = changes_in(entry);
        if changes.is_empty() {
            return;
        }
        let mut state = self.0.lock();
        if let Some(logged) = state.logged.clone() {
            state.publish(changed(logged, changes.iter()));
        }
        state.add(entry.log_id.index, changes);
    }

    /// The entries from `first` on were removed.
    pub(super) fn truncated(&self, first: u64) {
        let mut state = self.0.lock();
        state.unread.end = state.unread.end.min(first);
        state.changes.split_off(&first);
        state.derive();
    }

    /// The entry `index` was applied, with this result.
    pub(super) fn applied(&self, index: u64, book: &Arc<CredentialBook>) {
        let mut state = self.0.lock();
        state.advance(index, book);
        if state.logged.is_none() {
            state.derive();
        }
    }

    /// A snapshot up to `index` has replaced the state, with entries that were never in this log.
    pub(super) fn installed(&self, index: u64, book: &Arc<CredentialBook>) {
        let mut state = self.0.lock();
        state.advance(index, book);
        state.derive();
    }
}

impl State {
    fn add(&mut self, index: u64, changes: Vec<CredentialsChange>) {
        if !changes.is_empty() {
            self.changes.insert(index, changes);
        }
    }

    fn advance(&mut self, index: u64, book: &Arc<CredentialBook>) {
        self.applied = Arc::clone(book);
        self.unread.start = self.unread.start.max(index + 1);
        while let Some(first) = self.changes.first_entry().filter(|it| *it.key() <= index) {
            first.remove();
        }
    }

    fn derive(&mut self) {
        if self.unread.is_empty() {
            self.publish(changed(Arc::clone(&self.applied), self.changes.values().flatten()));
        }
    }

    fn publish(&mut self, book: Arc<CredentialBook>) {
        self.listener.iter().for_each(|listener| listener(&book));
        self.logged = Some(book);
    }
}

fn changed<'a>(
    mut book: Arc<CredentialBook>,
    changes: impl Iterator<Item = &'a CredentialsChange>,
) -> Arc<CredentialBook> {
    changes.for_each(|change| Arc::make_mut(&mut book).apply(change));
    book
}

fn changes_in(entry: &Entry) -> Vec<CredentialsChange> {
    let Payload::Normal(command) = &entry.payload else { return Vec::new() };
    let changes = command.batch().parts.iter().filter_map(|part| match part {
        Part::Credentials(change) => Some(change.clone()),
        _ => None,
    });
    changes.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::log_id;
    use crate::types::Command;
    use beanpole_queue::{Batch, Credential, CredentialKind, LogicalTime};
    use beanpole_wal::wal::EntryId;

    /// An entry that creates `+NAME` or revokes `-NAME`.
    fn entry(index: u64, version: u64, word: &str) -> Entry {
        let token = Credential { hash: [0; 32], allow: String::new(), kind: CredentialKind::Token };
        let entries = vec![(word[1..].to_owned(), word.starts_with('+').then_some(token))];
        let parts = vec![Part::Credentials(CredentialsChange { version, entries })];
        let payload = Payload::Normal(Command::new(Batch { now: LogicalTime(0), parts }));
        Entry { log_id: log_id(EntryId { index, ..EntryId::default() }), payload }
    }

    /// Also returns a function for the names that were last published.
    fn started(unread: Range<u64>) -> (LoggedCredentials, impl Fn() -> Option<String>) {
        let (logged, names) = (LoggedCredentials::default(), Arc::new(Mutex::new(None)));
        let heard = Arc::clone(&names);
        let listener = move |book: &Arc<CredentialBook>| {
            *heard.lock() = Some(book.entries.keys().cloned().collect::<String>());
        };
        logged.start(&Arc::default(), unread, Box::new(listener));
        (logged, move || names.lock().clone())
    }

    #[test]
    fn nothing_is_known_until_the_old_entries_are_read() {
        let (logged, names) = started(1..3);
        logged.appended(&entry(3, 2, "+b"));
        logged.read(&entry(1, 0, "+a"));
        assert_eq!(names(), None);
        logged.read(&entry(2, 1, "-a"));
        assert_eq!(names().unwrap(), "b");
    }

    #[test]
    fn an_uncommitted_revocation_holds_until_it_is_truncated() {
        let (logged, names) = started(1..1);
        logged.appended(&entry(1, 0, "+a"));
        logged.appended(&entry(2, 1, "-a"));
        // A late repetition has no effect when it is applied, so it has none here.
        logged.appended(&entry(3, 0, "+a"));
        logged.applied(1, &changed(Arc::default(), changes_in(&entry(1, 0, "+a")).iter()));
        assert_eq!(names().unwrap(), "");
        logged.truncated(2);
        assert_eq!(names().unwrap(), "a");
        logged.installed(9, &Arc::default());
        assert_eq!(names().unwrap(), "");
    }
}
