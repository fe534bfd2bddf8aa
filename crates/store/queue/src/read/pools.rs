//! The statistics of pools, and why a tube does not deliver.

use beanpole_protocol::TubeName;

use super::commands::TubeStats;
use crate::ids::{LogicalTime, TubeId};
use crate::state::{Queue, Tube};

/// The most scopes that the statistics of one tube examine. Waiters with other scopes count as its workers.
const COUNTED_SCOPES_MAX: usize = 16;

/// Why a tube delivers no job at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    /// What holds it back.
    pub rule: HoldRule,
    /// Whether that is set on its pool.
    pub is_of_pool: bool,
}

/// What can hold a tube back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldRule {
    /// A pause.
    Pause,
    /// The rule `max_reserved`.
    MaxReserved,
    /// The rule `rate`.
    Rate,
}

impl HoldRule {
    /// Its name for operators.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pause => "pause",
            Self::MaxReserved => "max_reserved",
            Self::Rate => "rate",
        }
    }
}

impl Queue {
    /// The pool of a tube. A pool's own tube names itself.
    pub fn pool_of(&self, id: TubeId) -> Option<&TubeName> {
        Some(&self.tube(self.tube(id).pool()?).persisted.name)
    }

    /// Like [`Self::pool_of`], by the tube's name.
    pub fn pool_of_name(&self, name: &TubeName) -> Option<&TubeName> {
        self.pool_of(*self.tube_ids.get(name)?)
    }

    /// How many sessions watch a tube through its pool, and how many of them wait. Only waiters are known to lack
    /// the permission.
    pub(super) fn pool_workers(&self, id: TubeId, tube: &Tube) -> (u64, u64) {
        let Some(own) = tube.pool().filter(|own| *own != id) else { return (0, 0) };
        let scopes = self.shaped.pools[&own].waiters.iter().take(COUNTED_SCOPES_MAX);
        let forbidden = scopes.filter(|(scope, _)| {
            scope.as_ref().is_some_and(|it| !it.permits(&tube.persisted.name))
        });
        let forbidden: u64 = forbidden.map(|(_, waiters)| waiters.len() as u64).sum();
        let own = self.tube(own);
        (own.watching - forbidden, self.count_waiters(own).saturating_sub(forbidden))
    }

    /// The number of other tubes in the pool whose own tube this is.
    pub fn pool_size(&self, id: TubeId) -> Option<u64> {
        self.shaped.pools.get(&id).map(|pool| pool.tubes - 1)
    }

    /// The sum of [`Self::pool_size`] over all pools.
    pub fn pooled_tube_count(&self) -> u64 {
        self.shaped.pools.keys().filter_map(|id| self.pool_size(*id)).sum()
    }

    /// The statistics of a pool's own tube, with the jobs of all its tubes.
    pub fn pool_stats(&self, id: TubeId, now: LogicalTime) -> Option<TubeStats> {
        let pool = self.shaped.pools.get(&id)?;
        let next = pool.line.first().and_then(|next| self.head_ready_since(next, self.tube(next)));
        Some(TubeStats {
            current_jobs_urgent: pool.jobs.urgent,
            current_jobs_ready: pool.jobs.ready,
            current_jobs_reserved: pool.jobs.reserved,
            current_jobs_delayed: pool.jobs.delayed,
            current_jobs_buried: pool.jobs.buried,
            total_jobs: pool.persisted.total_jobs,
            cmd_delete: pool.persisted.deletes,
            head_wait: next.map(|since| now.since(since)),
            bytes: self.known_bytes(pool.jobs.bytes),
            ..self.stats_of_tube(id, now)
        })
    }

    /// Why a tube would not deliver a ready job now. A pause is named before a limit.
    pub fn hold(&self, id: TubeId) -> Option<Hold> {
        let tube = self.tube(id);
        let own = tube.pool().map(|own| self.tube(own));
        let is_pool_full = tube.pool().is_some_and(|own| self.shaped.pools[&own].is_full());
        let causes = [
            (HoldRule::Pause, tube.is_paused(), own.is_some_and(Tube::is_paused)),
            (HoldRule::Rate, tube.is_throttled(), own.is_some_and(Tube::is_throttled)),
            (HoldRule::MaxReserved, tube.is_full(), is_pool_full),
        ];
        let (rule, by_tube, _) =
            causes.into_iter().find(|(_, by_tube, by_pool)| *by_tube || *by_pool)?;
        Some(Hold { rule, is_of_pool: !by_tube && tube.pool() != Some(id) })
    }
}
