//! Keeps the [allowance](super::allowance) of a running server up to date, and logs a shortage.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::allowance::{Allowance, Reading, eviction_threshold};

/// Returns the available memory, bytes; `None` if it is unknown.
pub(super) type Probe = Arc<dyn Fn() -> Option<u64> + Send + Sync>;

/// How much less than its budget a server can use for jobs that could be on disk instead.
pub struct Scarcity {
    /// Without one, the whole budget is always allowed.
    pub(super) probe: Option<Probe>,
    hot_limit: u64,
    allowance: Mutex<Allowance>,
    /// A copy of [`Allowance::bytes`], which each put reads.
    allowed: AtomicU64,
    evictable: AtomicU64,
}

impl Scarcity {
    pub(super) fn new(floor: u64, hot_limit: u64) -> Self {
        Self {
            probe: None,
            hot_limit,
            allowance: Mutex::new(Allowance::new(floor, hot_limit)),
            allowed: AtomicU64::new(hot_limit),
            evictable: AtomicU64::new(0),
        }
    }

    /// Halves the allowance once for each of `short_lives`, from the next reading on.
    pub fn set_short_lives(&self, short_lives: u32) {
        self.allowance.lock().set_halvings(short_lives);
    }

    /// Takes back one halving. Returns false if there was none.
    pub fn undo_halving(&self) -> bool {
        let mut allowance = self.allowance.lock();
        let halvings = allowance.halvings();
        allowance.set_halvings(halvings.saturating_sub(1));
        halvings > 0
    }

    /// Sets the memory of the hot jobs that could be evicted, bytes.
    pub fn set_evictable(&self, bytes: u64) {
        self.evictable.store(bytes, Ordering::Relaxed);
    }

    /// The part of the hot share that jobs need and cannot have, bytes.
    pub fn shortage(&self) -> u64 {
        self.allowance.lock().shortage()
    }

    /// Lowers the size at which hot jobs are evicted to what the allowance permits, bytes.
    pub fn cap(&self, hot_bytes_max: u64) -> u64 {
        self.reduced()
            .map_or(hot_bytes_max, |allowed| eviction_threshold(allowed).min(hot_bytes_max))
    }

    /// Reduces a size that follows from the budget in the same proportion as the hot share.
    pub fn scale(&self, bytes: u64) -> u64 {
        let Some(allowed) = self.reduced() else { return bytes };
        let scaled = u128::from(bytes) * u128::from(allowed) / u128::from(self.hot_limit);
        u64::try_from(scaled).unwrap_or(bytes)
    }

    /// Whether the evictable jobs and `in_transit` bytes exceed a `limit` that scarcity has reduced.
    pub(super) fn exceeds(&self, in_transit: u64, limit: u64) -> bool {
        self.reduced().is_some() && self.evictable() + in_transit > self.scale(limit)
    }

    pub(super) fn matters(&self, sealed: u64) -> bool {
        self.allowance.lock().matters_to(self.evictable() + sealed)
    }

    pub(super) fn is_stale(&self, now: Duration) -> bool {
        let allowance = self.allowance.lock();
        self.probe.is_some()
            && (allowance.is_stale(now) || allowance.is_outrun_by(self.evictable()))
    }

    pub(super) fn follow(&self, reading: Reading) {
        let mut allowance = self.allowance.lock();
        let was_short = allowance.shortage() > 0;
        allowance.follow(reading);
        self.allowed.store(allowance.bytes(), Ordering::Relaxed);
        match (was_short, allowance.shortage() > 0) {
            (false, true) => tracing::warn!(
                target: "beanpole",
                allowed = allowance.bytes(),
                share = self.hot_limit,
                available = reading.available,
                halvings_after_crashes = allowance.halvings(),
                "jobs get less memory than the budget allows, because little is free or recent starts have \
                 crashed: more of them are kept only on disk. Free or add memory on this host"
            ),
            (true, false) => {
                tracing::info!(target: "beanpole", "jobs are no longer short of memory")
            }
            _ => {}
        }
    }

    pub(super) fn evictable(&self) -> u64 {
        self.evictable.load(Ordering::Relaxed)
    }

    /// The allowance, if it is less than the hot share.
    fn reduced(&self) -> Option<u64> {
        Some(self.allowed.load(Ordering::Relaxed)).filter(|allowed| *allowed < self.hot_limit)
    }
}

impl fmt::Debug for Scarcity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.allowance.fmt(formatter)
    }
}
