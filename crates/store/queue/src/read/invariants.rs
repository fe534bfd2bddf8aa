//! Checks the invariants of the whole state.
//!
//! A restore must accept the persisted state, and must derive the same indexes and counts from it
//! as the live ones. The invariants are therefore written only once, in `checkpoint::restore`.

use std::fmt::Debug;

use crate::state::{ColdInMemory, Job, Queue};

impl Queue {
    /// Checks the whole state. It copies every job, so it is only for tests and checks.
    ///
    /// # Panics
    ///
    /// If the state is inconsistent.
    pub fn check_invariants(&self) {
        let mut derived = match Self::restore(self.records(), Box::new(ColdInMemory::default())) {
            Ok(derived) => derived,
            Err(error) => panic!("the state contradicts itself: {error}"),
        };
        // The copy has all bodies in memory, so its byte counts are recomputed from the original.
        derived.evict_jobs(self.cold.all().into_iter().map(|(id, _)| id).collect());
        if !self.are_bytes_known {
            // Only the hot part of the tubes' bytes can be checked.
            for (id, tube) in self.tubes.iter() {
                derived.add_cold_bytes(*id, tube.cold.bytes - derived.tube(*id).cold.bytes);
            }
        }
        let sum = |bytes: fn(&Job) -> u64| self.jobs.iter().map(|(_, job)| bytes(job)).sum();
        derived.job_counts.hot_bytes = sum(Job::hot_bytes);
        derived.job_counts.loose_bytes = sum(Job::loose_bytes);
        derived.job_counts.spare_bytes = sum(Job::spare_bytes);
        for ((id, kept), (_, derived)) in self.members.iter().zip(derived.members.iter()) {
            assert_same(id, kept, derived);
        }
        for ((id, kept), (_, derived)) in self.sessions.iter().zip(derived.sessions.iter()) {
            assert_same(id, kept, derived);
        }
        for ((id, kept), (_, derived)) in self.tubes.iter().zip(derived.tubes.iter()) {
            assert_same(id, kept, derived);
        }
        assert_same(&"list of tubes", &self.tube_order, &derived.tube_order);
        assert_same(&"names of tubes", &self.tube_ids, &derived.tube_ids);
        assert_same(&"deadlines", &self.deadlines, &derived.deadlines);
        assert_same(&"counts of jobs", &self.job_counts, &derived.job_counts);
        assert_same(&"tubes with hot jobs", &self.hot_tubes, &derived.hot_tubes);
        assert_same(&"used of the limits", &self.limits_used(), &derived.limits_used());
        assert_same(&"counts of tables", &self.tables, &derived.tables);
        assert_same(&"order of keys", &self.key_order, &derived.key_order);
        assert_same(&"contended tubes", &self.contended, &derived.contended);
        assert_same(&"shaped tubes", &self.shaped, &derived.shaped);
        if self.failure_counts.is_exact() {
            assert_same(&"counts of failed jobs", &self.failure_counts, &derived.failure_counts);
        }
        assert_same(&"size of transfers", &self.transfers.bytes(), &derived.transfers.bytes());
        assert_same(&"serving", &self.serving, &derived.serving);
    }
}

fn assert_same<T: PartialEq + Debug>(what: &impl Debug, kept: &T, derived: &T) {
    assert!(kept == derived, "{what:?}: is {kept:?}, but a restore derives {derived:?}");
}
