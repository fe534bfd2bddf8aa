//! The leased sessions whose leases have expired most recently.
//!
//! A client whose session is unknown to the cluster may repeat its unanswered commands only if the session never
//! existed, because its early opening was lost. This record tells that case from an expiry.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::LogicalTime;
use crate::log::TokenHash;

/// The most expired sessions that are recorded.
pub(crate) const EXPIRED_SESSIONS_MAX: usize = 8192;

/// A client asks only about a session that it opened more recently than this, so older expiries do not matter.
pub(crate) const EXPIRY_HORIZON: Duration = Duration::from_mins(5);

/// Expired sessions that had applied a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiredSessions {
    /// The start of each token's hash, and the time of the expiry, oldest first. A collision only ends a session that
    /// could have been opened again.
    sessions: VecDeque<([u8; 8], LogicalTime)>,
    /// Sessions that ended until this time may be missing.
    incomplete_until: Option<LogicalTime>,
}

impl ExpiredSessions {
    /// A record that begins at `now`, after sessions may have ended unrecorded.
    pub(crate) fn beginning_at(now: LogicalTime) -> Self {
        Self { sessions: VecDeque::new(), incomplete_until: Some(now) }
    }

    pub(crate) fn is_within_limit(&self) -> bool {
        self.sessions.len() <= EXPIRED_SESSIONS_MAX
    }

    pub(crate) fn add(&mut self, token: &TokenHash, now: LogicalTime) {
        if self.sessions.len() >= EXPIRED_SESSIONS_MAX {
            self.incomplete_until = self.sessions.pop_front().map(|(_, at)| at);
        }
        self.sessions.push_back((start_of(token), now));
    }

    /// False only if no session with this token has expired within [`EXPIRY_HORIZON`].
    pub(crate) fn may_contain(&self, token: &TokenHash, now: LogicalTime) -> bool {
        self.incomplete_until.is_some_and(|until| now.since(until) < EXPIRY_HORIZON)
            || self.contains(token)
    }

    pub(crate) fn contains(&self, token: &TokenHash) -> bool {
        let start = start_of(token);
        self.sessions.iter().any(|(expired, _)| *expired == start)
    }
}

fn start_of(token: &TokenHash) -> [u8; 8] {
    *token.0.first_chunk().expect("a hash is longer than its start")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(number: usize) -> TokenHash {
        let mut hash = [0; 32];
        hash[..8].copy_from_slice(&(number as u64).to_le_bytes());
        TokenHash(hash)
    }

    #[test]
    fn an_overflow_puts_all_tokens_in_doubt_until_the_horizon_has_passed() {
        let (mut expired, now) = (ExpiredSessions::default(), LogicalTime(7));
        (1..=EXPIRED_SESSIONS_MAX).for_each(|number| expired.add(&token(number), now));
        assert!(expired.may_contain(&token(1), now) && !expired.may_contain(&token(0), now));
        expired.add(&token(EXPIRED_SESSIONS_MAX + 1), now);
        assert!(expired.is_within_limit());
        assert!(expired.may_contain(&token(1), now) && expired.may_contain(&token(0), now));
        let later = now.after(EXPIRY_HORIZON);
        assert!(expired.may_contain(&token(2), later) && !expired.may_contain(&token(0), later));
    }
}
