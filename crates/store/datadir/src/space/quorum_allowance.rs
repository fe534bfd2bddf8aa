//! The disk space that this member's puts may take at the other members.

use std::time::Duration;

use parking_lot::Mutex;

use beanpole_system::clock::since_boot;

/// The allowance is raised at most this often, which is about as often as the other members measure their space.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(90);

/// Puts get this part of the reported space, because the report lacks the latest ones, and those at other members.
const REPORTED_PART: u64 = 2;

/// A refusal counts as recent for this long.
const REFUSAL_LIFE: Duration = Duration::from_millis(500);

/// It is unlimited unless every quorum has a member whose disk is nearly full.
#[derive(Default)]
pub struct QuorumAllowance(Mutex<Option<Limit>>);

/// All times are boot times.
#[derive(Default)]
struct Limit {
    bytes: u64,
    renewable_at: Duration,
    ends_at: Duration,
    refused_at: Option<Duration>,
}

impl QuorumAllowance {
    /// Sets the space that a quorum has left for the time `life`, or lifts the limit.
    pub fn set(&self, left_bytes: Option<u64>, life: Duration) {
        let (mut limit, now) = (self.0.lock(), since_boot());
        let Some(left_bytes) = left_bytes else { return *limit = None };
        let (limit, bytes) = (limit.get_or_insert_default(), left_bytes / REPORTED_PART);
        if now >= limit.renewable_at || bytes < limit.bytes {
            (limit.bytes, limit.renewable_at) = (bytes, now + RENEWAL_INTERVAL);
        }
        limit.ends_at = now + life;
    }

    /// Whether it has just refused a put.
    pub fn has_refused(&self) -> bool {
        let refused_at = self.0.lock().as_ref().and_then(|limit| limit.refused_at);
        refused_at.is_some_and(|at| since_boot() < at + REFUSAL_LIFE)
    }

    /// Whether it has no space left.
    pub fn is_used_up(&self) -> bool {
        let limit = self.0.lock();
        limit.as_ref().is_some_and(|it| since_boot() < it.ends_at && it.bytes == 0)
    }

    /// Takes `bytes` for a put. Returns false if there is too little.
    pub(crate) fn take(&self, bytes: u64) -> bool {
        let mut limit = self.0.lock();
        limit.take_if(|limit| since_boot() >= limit.ends_at);
        let Some(limit) = limit.as_mut() else { return true };
        let is_there = limit.bytes >= bytes;
        match is_there {
            true => limit.bytes -= bytes,
            false => limit.refused_at = Some(since_boot()),
        }
        is_there
    }
}
