//! Expires the tokens of fleets that no host uses any more.
//!
//! Each member reports the tokens that are used at it, a few times per idle limit. A token expires when a member
//! has seen it overdue for a while with a quorum, so that hosts can come back after an outage or a restore.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::credentials::{RECORDS_PER_LIMIT, idle_of};
use crate::operator::state::Operator;
use beanpole_protocol::admin::{AccessRequest, Request};
use beanpole_queue::CredentialBook;
use beanpole_system::periodic;

const ROUND: Duration = Duration::from_secs(1);

/// For how many rounds a token must be overdue, unless its idle limit is shorter.
const GRACE_ROUNDS: u64 = 600;

/// The most names of each kind in one request.
const NAMES_MAX: usize = 256;

/// What a member has seen of the tokens of fleets.
#[derive(Default)]
struct Observations(BTreeMap<String, Observation>);

#[derive(Clone, Copy, Default)]
struct Observation {
    /// When it was last used here, in seconds of logical time.
    used_at: Option<u64>,
    rounds_overdue: u64,
}

impl Operator {
    /// Never completes, unless the server has no tokens.
    pub(crate) async fn watch_fleets(self: Arc<Self>) {
        let Some(names) = self.names() else { return };
        let mut seen = Observations::default();
        loop {
            periodic::next(ROUND).await;
            let Some(book) = names.book().filter(|_| self.server.may_answer()) else {
                seen.0.values_mut().for_each(|it| it.rounds_overdue = 0);
                self.serving_seconds.store(0, Ordering::Relaxed);
                continue;
            };
            self.serving_seconds.fetch_add(ROUND.as_secs(), Ordering::Relaxed);
            let now = self.logical_seconds();
            if let Some(request) = seen.round(&book, now, |name| names.take_use(name)) {
                // If it fails, the next round asks again.
                drop(self.member.ask_leader(&Request::Access(request), true).await);
            }
        }
    }
}

impl Observations {
    /// What to tell the leader, if anything.
    fn round(
        &mut self,
        book: &CredentialBook,
        now: u64,
        is_used: impl Fn(&str) -> bool,
    ) -> Option<AccessRequest> {
        self.0.retain(|name, _| book.entries.contains_key(name));
        let (mut used, mut unused) = (Vec::new(), Vec::new());
        for (name, entry) in &book.entries {
            let Some((idle, limit)) = idle_of(entry, now) else { continue };
            let seen = self.0.entry(name.clone()).or_default();
            seen.used_at = is_used(name).then_some(now).or(seen.used_at);
            let is_unrecorded = seen.used_at.is_some_and(|at| now.saturating_sub(at) < idle);
            seen.rounds_overdue = if idle > limit { seen.rounds_overdue + 1 } else { 0 };
            if is_unrecorded && idle > limit / RECORDS_PER_LIMIT {
                used.push(name.clone());
            } else if seen.rounds_overdue > limit.min(GRACE_ROUNDS) {
                unused.push(name.clone());
            }
        }
        used.truncate(NAMES_MAX);
        unused.truncate(NAMES_MAX);
        (used.len() + unused.len() > 0).then_some(AccessRequest::NoteUse { used, unused })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_queue::{Credential, CredentialKind, TokenRecord};

    #[test]
    fn hosts_get_time_to_come_back_after_a_long_outage() {
        let record = TokenRecord { idle_seconds: Some(3600), ..TokenRecord::default() };
        let kind = CredentialKind::IssuedToken(record);
        let token = Credential { hash: [0; 32], allow: String::new(), kind };
        let entries = ["back", "gone"].map(|name| (name.to_owned(), token.clone())).into();
        let (book, mut seen) = (CredentialBook { version: 1, entries }, Observations::default());
        assert_eq!(seen.round(&book, 10, |_| false), None);
        for round in 0..GRACE_ROUNDS {
            assert_eq!(seen.round(&book, 100_000 + round, |_| false), None);
        }
        let (used, unused) = (vec!["back".to_owned()], vec!["gone".to_owned()]);
        let told = seen.round(&book, 200_000, |name| name == "back");
        assert_eq!(told, Some(AccessRequest::NoteUse { used, unused }));
    }
}
