//! The limits on tubes, watches, reserved jobs and sessions. They are replicated state, so a change
//! goes through the log.

use crate::cluster::Cluster;
use crate::cluster::refusal::Refusal;
use beanpole_protocol::admin::LimitsMemory;
use beanpole_queue::{KEYS_BYTES_MAX, Limits, LimitsChange, Part, table_bytes_max};
use beanpole_system::memory::{Memory, tables_advice};

/// How `limits` compare with this member's memory budget.
pub(super) fn memory_for(limits: Limits, memory: &Memory) -> LimitsMemory {
    let bytes_max = table_bytes_max(&limits);
    // Idempotency keys are not covered by the limits, and have a fixed bound of their own.
    let enough = Memory::budget_for_tables(bytes_max + KEYS_BYTES_MAX, memory.has_cold());
    let room = memory.tables_limit().saturating_sub(KEYS_BYTES_MAX);
    LimitsMemory { bytes_max, room, enough }
}

impl Cluster {
    /// The limits in the applied state, and how much of them is used.
    pub(super) fn limits(&self) -> (Limits, Limits) {
        self.replica.with_state(|state| (state.queue.limits(), state.queue.limits_used()))
    }

    /// On the leader, changes the limits that `change` sets, and waits until that is applied.
    pub(super) async fn set_limits(&self, change: LimitsChange) -> Result<(), Refusal> {
        if let Some(limit) = change.too_large() {
            return Err(Refusal::LimitTooLarge(limit));
        }
        self.propose_until(Part::Limits { change }, "changing the limits", || {
            let (limits, _) = self.limits();
            change.of(limits) == limits
        })
        .await?;
        let LimitsChange { tubes, watches, reserved_jobs: held, sessions } = change;
        tracing::info!(target: "beanpole", tubes, watches, held, sessions, "limits changed");
        self.warn_of_limits();
        Ok(())
    }

    /// Logs a warning if an operator has set limits that do not fit into the memory of this member. The
    /// defaults are the same for every budget, so they are no sign of a mistake.
    pub(crate) fn warn_of_limits(&self) {
        let (limits, _) = self.limits();
        let LimitsMemory { bytes_max, room, enough } = memory_for(limits, self.replica.memory());
        if bytes_max > room && limits != Limits::default() {
            tracing::warn!(
                target: "beanpole",
                bytes_max,
                room,
                "the limits on tubes, watches, reserved jobs and sessions (`beanpole cluster \
                 limits`) exceed the memory budget: {}",
                tables_advice(bytes_max, room, enough)
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_queue::LIMIT_MAX;

    #[test]
    fn a_limit_above_the_largest_counts_as_the_largest() {
        let all =
            |limit| Limits { tubes: limit, watches: limit, reserved_jobs: limit, sessions: limit };
        for memory in [Memory::new(192 << 20, true), Memory::new(192 << 20, false)] {
            let largest = memory_for(all(LIMIT_MAX), &memory);
            assert_eq!(memory_for(all(u64::MAX), &memory), largest);
            assert!(largest.enough > largest.bytes_max, "{largest:?}");
        }
        let change = |limit| LimitsChange { reserved_jobs: Some(limit), ..Default::default() };
        assert_eq!(change(LIMIT_MAX).too_large(), None);
        assert_eq!(change(LIMIT_MAX + 1).too_large(), Some(LIMIT_MAX + 1));
    }

    #[test]
    fn the_default_limits_do_not_fit_a_small_budget() {
        let small = memory_for(Limits::default(), &Memory::new(192 << 20, true));
        assert!(small.bytes_max > small.room, "{small:?}");
        let enough = memory_for(Limits::default(), &Memory::new(small.enough, true));
        assert!(enough.bytes_max <= enough.room, "{enough:?}");
        let percent = small.room / (small.bytes_max / 100);
        let part = |count| count / 100 * percent;
        let Limits { tubes, watches, reserved_jobs, sessions } = Limits::default();
        let fewer = Limits {
            tubes: part(tubes),
            watches: part(watches),
            reserved_jobs: part(reserved_jobs),
            sessions: part(sessions),
        };
        let fewer = memory_for(fewer, &Memory::new(192 << 20, true));
        assert!(fewer.bytes_max <= fewer.room, "{fewer:?}");
    }
}
