//! Opens and closes pools, assigns tubes to them, and chooses the tube that delivers next.
//!
//! A pool is named after its *own tube*, which workers watch. It exists for as long as a rule names it.

use std::collections::{BTreeMap, BTreeSet};

use beanpole_protocol::admin::TRASH_PREFIX;
use beanpole_protocol::{Share, TubeName, TubeRules};

use crate::ids::TubeId;
use crate::level::Level;
use crate::ops::work_scope::WorkScope;
use crate::state::{Order, PersistedPool, Place, Pool, Queue, Sharing};

impl Queue {
    /// Opens the pools that rules name, even at the tube limit. Those in `saved` continue from there.
    pub(crate) fn open_pools(&mut self, saved: &BTreeMap<TubeId, PersistedPool>) {
        for name in self.pool_names() {
            let own = self.tube_beyond_limit(&name);
            if self.shaped.pools.contains_key(&own) {
                continue;
            }
            let mut pool = Pool::new(saved.get(&own).copied().unwrap_or_default());
            for waiter in &self.tube(own).waiters {
                let scope = self.scope_of(self.session_of(waiter.connection()));
                pool.add_waiter(scope, *waiter);
            }
            self.shaped.pools.insert(own, pool);
            self.take_rules(own);
        }
    }

    /// Closes the pools that no rule names any more. The rollout has removed all their tubes but their own.
    pub(super) fn close_pools(&mut self) {
        let names = self.pool_names();
        let pools = self.shaped.pools.keys().copied();
        let unnamed: Vec<_> =
            pools.filter(|own| !names.contains(&self.tube(*own).persisted.name)).collect();
        for own in unnamed {
            let tube = self.tubes.change(&own).expect("a pool keeps its own tube");
            self.shaped.remove(&mut self.contended, own, tube);
            self.shaped.pools.remove(&own);
            self.take_rules(own);
            self.drop_if_unused(own);
        }
    }

    /// Reorders all pools for the new level. Jobs that are reserved already are not charged.
    pub(super) fn begin_sharing_time(&mut self) {
        for own in self.shaped.pools.keys().copied().collect::<Vec<_>>() {
            self.follow_share(own);
        }
    }

    fn pool_names(&self) -> BTreeSet<TubeName> {
        self.rules_in_use().filter_map(TubeRules::pool).cloned().collect()
    }

    /// Moves a tube to the pool and the indexes that its rules call for. `look_at_tube` must follow.
    pub(super) fn reshape(&mut self, id: TubeId) {
        let pool = self.pool_for(id);
        let tube = self.tubes.change(&id).expect("a tube that is referred to exists");
        let is_shaped = pool.is_some() || tube.rules.as_ref().is_some_and(|it| it.rate().is_some());
        let was_shaped = tube.shaping.is_some();
        if (pool, is_shaped) == (tube.pool(), was_shaped) {
            return;
        }
        self.shaped.remove(&mut self.contended, id, tube);
        tube.shaping = is_shaped.then(|| tube.shaping.take().unwrap_or_default());
        self.tables.shaped_tubes += u64::from(is_shaped);
        self.tables.shaped_tubes -= u64::from(was_shaped);
        if let Some(own) = pool {
            self.shaped.join(own, tube);
        }
    }

    /// Reorders the line if this is a pool's own tube, and what it shares has changed.
    pub(super) fn follow_share(&mut self, own: TubeId) {
        let share = self.tube(own).rules.as_ref().and_then(|rules| rules.share());
        let sharing = match (share, self.level >= Level::TIME_SHARES) {
            (Some(Share::Deliveries), _) | (None, false) => Sharing::Deliveries,
            (Some(Share::Workers), false) => Sharing::Load,
            (_, true) => Sharing::Time,
        };
        let Some(pool) = self.shaped.pools.get_mut(&own) else { return };
        if std::mem::replace(&mut pool.sharing, sharing) == sharing {
            return;
        }
        let line = self.shaped.pools[&own].line.tubes();
        let moves = |id: &TubeId| self.level >= Level::TIME_SHARES || self.tube(*id).reserved > 0;
        for id in line.filter(moves).collect::<Vec<_>>() {
            self.look_at_tube(id);
        }
    }

    /// Pools do not nest, and never deliver deleted jobs from the trash.
    fn pool_for(&self, id: TubeId) -> Option<TubeId> {
        if self.shaped.pools.contains_key(&id) {
            return Some(id);
        }
        let tube = self.tube(id);
        let own = *self.tube_ids.get(tube.rules.as_ref()?.pool()?)?;
        let is_trash = tube.persisted.name.as_str().starts_with(TRASH_PREFIX);
        (!is_trash && self.shaped.pools.contains_key(&own)).then_some(own)
    }

    /// The job that a tube would deliver to a session that watches it. `scope` is only called for a pool.
    pub(super) fn offer(&self, id: TubeId, scope: impl Fn() -> Option<WorkScope>) -> Option<Place> {
        let tube = self.tube(id);
        match tube.pool() {
            Some(own) if !self.shaped.pools[&own].is_open() => None,
            Some(own) if own == id => {
                self.expect_first_ready(self.next_in_pool(own, scope().as_ref())?)
            }
            _ if tube.hands_out() => tube.first(Order::Ready),
            _ => None,
        }
    }

    /// The tube whose turn it is. A member has checked the permission for the own tube, as for any watched one.
    pub(super) fn next_in_pool(&self, own: TubeId, scope: Option<&WorkScope>) -> Option<TubeId> {
        let line = &self.shaped.pools[&own].line;
        let Some(scope) = scope else { return line.first() };
        line.first_within(scope, |id| id == own || scope.permits(&self.tube(id).persisted.name))
    }
}
