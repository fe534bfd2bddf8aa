//! The *allowance*: how much of the hot share evictable jobs may use, given the memory that is really available.
//!
//! This file only decides. It reads neither the machine nor a clock.

use std::time::Duration;

/// The usual time between two readings of the available memory.
pub(super) const READING_INTERVAL: Duration = Duration::from_secs(1);

/// The allowance, and what it follows from. All sizes are bytes.
#[derive(Debug, Default)]
pub(super) struct Allowance {
    bytes: u64,
    /// The hot share of the smallest budget.
    floor: u64,
    /// The hot share.
    ceiling: u64,
    /// How often the allowance is halved because of short lives.
    halvings: u32,
    /// The most memory that jobs have had.
    peak_jobs: u64,
    last: Option<Reading>,
    is_short: bool,
}

/// The memory at one time. All sizes are bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reading {
    pub(super) at: Duration,
    /// What the process could take in addition; `None` if that is unknown.
    pub(super) available: Option<u64>,
    /// What must stay available for the rest of the process.
    pub(super) reserved: u64,
    pub(super) resident: u64,
    /// Hot jobs that could be evicted.
    pub(super) evictable: u64,
    /// Jobs that are being evicted.
    pub(super) sealed: u64,
}

/// The size of the hot jobs at which eviction begins, if they may use `allowed` bytes.
pub(super) fn eviction_threshold(allowed: u64) -> u64 {
    allowed / 8 * 7
}

impl Reading {
    fn jobs(&self) -> u64 {
        self.evictable + self.sealed
    }
}

impl Allowance {
    pub(super) fn new(floor: u64, ceiling: u64) -> Self {
        Self { bytes: ceiling, floor: floor.min(ceiling), ceiling, ..Self::default() }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn halvings(&self) -> u32 {
        self.halvings
    }

    /// Halvings beyond the floor are dropped, because they would only delay the recovery.
    pub(super) fn set_halvings(&mut self, halvings: u32) {
        let to_floor = (0..u64::BITS).find(|count| self.ceiling >> count <= self.floor);
        self.halvings = halvings.min(to_floor.unwrap_or(0));
    }

    /// The part of the hot share that jobs need and cannot have.
    pub(super) fn shortage(&self) -> u64 {
        if self.is_short { self.ceiling - self.bytes } else { 0 }
    }

    pub(super) fn is_stale(&self, now: Duration) -> bool {
        self.last.is_none_or(|last| now >= last.at + READING_INTERVAL)
    }

    /// Whether the evictable jobs grow too quickly for the next reading to wait, because clients may take the same memory.
    pub(super) fn is_outrun_by(&self, evictable: u64) -> bool {
        self.bytes < self.ceiling
            && self.last.is_some_and(|last| evictable > last.evictable + self.floor / 2)
    }

    /// Whether a new reading could change anything for jobs of this size.
    pub(super) fn matters_to(&self, jobs: u64) -> bool {
        let are_changing = self.last.is_none_or(|last| last.jobs() != jobs);
        let always_fit = jobs <= self.floor / 2;
        self.is_short || (are_changing && !always_fit)
    }

    pub(super) fn follow(&mut self, mut reading: Reading) {
        self.peak_jobs = self.peak_jobs.max(reading.jobs());
        // A reading can fail for lack of file descriptors, which does not mean that memory has become free.
        let known = self.last.and_then(|last| last.available);
        if reading.available.is_none() && known.is_some() {
            reading.available = known;
        } else {
            // Evicting what jobs already have would delay puts, and the allocator would keep the memory anyway.
            let occupied = (reading.evictable.div_ceil(7) * 8).min(self.bytes);
            self.bytes = self.target(&reading).max(occupied);
        }
        // A shortage ends later than it begins, so that the log and the status do not flap.
        self.is_short = match self.is_short {
            false => self.bytes < self.ceiling / 8 * 7 && reading.jobs() >= self.bytes / 4 * 3,
            true => self.bytes < self.ceiling && reading.jobs() >= self.bytes / 2,
        };
        self.last = Some(reading);
    }

    /// Half of what would be available without jobs. The other half is for jobs on their way in and out, for the page
    /// cache, and for other processes.
    fn target(&self, reading: &Reading) -> u64 {
        // New jobs reuse what the allocator has kept of earlier ones.
        let reusable = self.peak_jobs.min(reading.resident);
        let without_jobs = reading.available.unwrap_or(u64::MAX).saturating_add(reusable);
        let half = without_jobs.saturating_sub(reading.reserved) / 2;
        (half.min(self.ceiling) >> self.halvings).max(self.floor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_gets_half_of_what_is_available_and_half_again_for_each_short_life() {
        for (available, short_lives, allowed) in [
            (Some(10_000), 0, 800),
            (Some(448), 0, 200),
            (Some(448), 1, 100),
            (Some(10_000), 2, 200),
            (Some(10_000), u32::MAX, 20),
            (Some(0), 0, 20),
            (None, 0, 800),
            (None, 1, 400),
        ] {
            let mut allowance = Allowance::new(20, 800);
            allowance.set_halvings(short_lives);
            allowance.follow(Reading { available, reserved: 48, ..Reading::default() });
            assert_eq!(allowance.bytes(), allowed, "{available:?}, {short_lives}");
            assert_eq!(allowance.shortage(), 0, "no job needs more");
        }
    }

    #[test]
    fn the_allowance_follows_a_neighbor_but_takes_nothing_away() {
        let mut allowance = Allowance::new(20, 800);
        for (case, available, resident, evictable, allowed, shortage) in [
            ("the start", Some(800), 0, 0, 400, 0),
            ("jobs do not count against themselves", Some(600), 200, 200, 400, 0),
            ("they reach the allowance", Some(450), 350, 350, 400, 400),
            ("a reading fails", None, 350, 350, 400, 400),
            ("a neighbor takes the rest", Some(0), 350, 350, 400, 400),
            ("overshooting earns nothing", Some(0), 500, 500, 400, 400),
            ("the queue is drained", Some(0), 500, 0, 250, 0),
            ("the allocator returns memory", Some(400), 100, 0, 250, 0),
            ("jobs come back", Some(300), 200, 200, 250, 550),
            ("the neighbor leaves", Some(5000), 200, 200, 800, 0),
        ] {
            allowance.follow(Reading { available, resident, evictable, ..Reading::default() });
            assert_eq!((allowance.bytes(), allowance.shortage()), (allowed, shortage), "{case}");
        }
    }

    #[test]
    fn readings_are_rare_and_an_idle_or_small_queue_needs_none() {
        let mut allowance = Allowance::new(20, 800);
        allowance.follow(Reading { available: Some(5000), evictable: 100, ..Reading::default() });
        assert!(!allowance.is_stale(Duration::from_millis(999)));
        assert!(allowance.is_stale(Duration::from_secs(1)));
        assert_eq!([10, 100, 101].map(|jobs| allowance.matters_to(jobs)), [false, false, true]);
        allowance.follow(Reading { available: Some(0), evictable: 100, ..Reading::default() });
        assert!(allowance.matters_to(100), "the end of a shortage must be noticed");
    }
}
