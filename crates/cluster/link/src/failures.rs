//! Counts failures to reach other members, and logs their causes at a limited rate.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::error::{DialError, RejectReason};
use beanpole_system::clock::{Clock, SystemClock};

/// The minimum time between two lines about the same member and cause. An outage can last for days.
const LINE_PAUSE_NANOS: u64 = 30_000_000_000;

/// All values of [`cause`]. Each is reported from zero, so that monitoring sees its first increase.
const CAUSES: [&str; 7] = ["dns", "refused", "timeout", "network", "tls", "secret", "wrong_peer"];

/// The failures by member and cause.
#[derive(Default)]
pub(super) struct Failures(Mutex<BTreeMap<(u64, &'static str), Tally>>);

#[derive(Default)]
struct Tally {
    total: u64,
    suppressed: u64,
    /// Boot time, nanoseconds.
    next_line_at: u64,
}

impl Failures {
    /// Member 0 is a process that is to join.
    pub(super) fn record(&self, member: u64, address: &str, error: &DialError) {
        // The founder of a restored cluster has no address in the snapshot that a new member receives first.
        if address.is_empty() {
            return;
        }
        let (cause, now) = (cause(error), SystemClock::new(None).boot_nanos());
        let due = self.0.lock().entry((member, cause)).or_default().count(now);
        if let Some(suppressed) = due {
            let peer = match member {
                0 => "the new member".to_owned(),
                _ => format!("member {member}"),
            };
            tracing::warn!(%cause, suppressed, "cannot reach {peer} at {address}: {error}");
        }
    }

    pub(super) fn by_cause(&self) -> Vec<(&'static str, u64)> {
        let tallies = self.0.lock();
        let total = |cause| {
            tallies.iter().filter(|(key, _)| key.1 == cause).map(|(_, tally)| tally.total).sum()
        };
        CAUSES.into_iter().map(|cause| (cause, total(cause))).collect()
    }
}

impl Tally {
    /// Counts a failure. If a line is due, returns how many were suppressed since the last one.
    fn count(&mut self, now: u64) -> Option<u64> {
        self.total += 1;
        if now < self.next_line_at {
            self.suppressed += 1;
            return None;
        }
        self.next_line_at = now + LINE_PAUSE_NANOS;
        Some(std::mem::take(&mut self.suppressed))
    }
}

fn cause(error: &DialError) -> &'static str {
    match error {
        DialError::Unresolved(_) => "dns",
        DialError::Refused | DialError::RefusedAtCachedAddress => "refused",
        DialError::TimedOut => "timeout",
        DialError::Closed | DialError::Io(_) => "network",
        DialError::Tls(_) | DialError::InTheClear => "tls",
        DialError::BadProof | DialError::Rejected(RejectReason::BadProof) => "secret",
        DialError::NotAMember
        | DialError::Version { .. }
        | DialError::Rejected(_)
        | DialError::WrongCluster { .. }
        | DialError::WrongMember { .. } => "wrong_peer",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_failure_is_counted_and_few_are_logged() {
        let mut tally = Tally::default();
        let lines = [0, 1, LINE_PAUSE_NANOS - 1, LINE_PAUSE_NANOS].map(|now| tally.count(now));
        assert_eq!((lines, tally.total), ([Some(0), None, None, Some(2)], 4));
    }
}
