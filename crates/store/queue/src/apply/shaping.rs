//! Deliveries from shaped tubes, and their rate limits.
//!
//! A shaped tube never hands a job directly to a waiter. The job becomes ready, and [`Queue::serve_shaped`] follows
//! each op and timer. So whatever lifts a limit needs to know nothing about the waiters that it frees.

use crate::ids::{SessionId, TubeId};
use crate::state::work::Work;
use crate::state::{Pace, Queue, Timer, Waiter};

impl Queue {
    /// Serves waiters, longest first, until only `moves_kept` of the quota is left.
    pub(super) fn serve_shaped(&mut self, moves_kept: u32, work: &mut Work) {
        while work.moves_left > moves_kept && self.serve_one_shaped(work) {}
    }

    /// As in other tubes, an op delivers its job even if bulk work has used up the quota.
    #[inline]
    pub(super) fn serve_shaped_after_op(&mut self, work: &mut Work) {
        if self.serve_one_shaped(work) {
            self.serve_shaped(0, work);
        }
    }

    /// Returns false if no waiter can be served.
    #[inline]
    fn serve_one_shaped(&mut self, work: &mut Work) -> bool {
        let Some(waiter) = self.next_shaped_waiter() else { return false };
        self.serve_within_quota(self.session_of(waiter.connection()), work);
        true
    }

    /// True if the quota has left a waiter for the next entry.
    pub(crate) fn owes_shaped_delivery(&self) -> bool {
        self.next_shaped_waiter().is_some()
    }

    #[inline]
    fn next_shaped_waiter(&self) -> Option<Waiter> {
        if self.shaped.is_idle() || !self.has_room() {
            None
        } else {
            self.longest_shaped_contender()
        }
    }

    /// The longest waiter for which a shaped tube has a job, apart from skipped ones.
    pub(super) fn longest_shaped_contender(&self) -> Option<Waiter> {
        let of_pools = self.shaped.contended_pools.iter().filter_map(|own| {
            let pool = &self.shaped.pools[own];
            let mut scopes = pool.line.candidates.lock();
            scopes.retain(|scope| self.next_in_pool(*own, scope.as_ref()).is_some());
            let firsts =
                scopes.iter().filter_map(|scope| self.first_heard_in(&pool.waiters[scope]));
            firsts.chain(self.longest_in(&pool.contended)).min_by_key(|waiter| waiter.sequence)
        });
        of_pools.chain(self.longest_in(&self.shaped.contended)).min_by_key(|waiter| waiter.sequence)
    }

    /// Counts a delivery against the tube's share and the rate limits. The job must still be unreserved.
    pub(super) fn charge_delivery(&mut self, id: TubeId, session: SessionId) {
        let Some(pool) = self.tube(id).shaping.as_ref().map(|shaping| shaping.pool) else { return };
        // A tube's dedicated workers take nothing from the others.
        if let Some(own) = pool.filter(|own| self.session(session).persisted.watched.contains(own))
        {
            let sequence = self.next_reservation();
            let tube = self.tubes.change(&id).expect("a job's tube exists");
            let pool = self.shaped.pool_mut(own);
            pool.charge(tube);
            pool.begin_run(tube, sequence, self.clock);
        }
        for id in std::iter::once(id).chain(pool.filter(|own| *own != id)) {
            let tube = self.tube(id);
            let Some(rules) = &tube.rules else { continue };
            if let Some(pace) = Pace::after_delivery(tube.pace(), rules, self.clock) {
                self.set_pace(id, Some(pace));
                self.look_at_tube(id);
            }
        }
    }

    /// Whether a limit of a tube or its pool refuses `reserve-job`.
    pub(super) fn refuses_reservation(&self, id: TubeId, is_mover: bool) -> bool {
        let tube = self.tube(id);
        let is_full =
            tube.is_full() || tube.pool().is_some_and(|own| self.shaped.pools[&own].is_full());
        let is_throttled =
            tube.is_throttled() || tube.pool().is_some_and(|own| self.tube(own).is_throttled());
        is_full || is_throttled && !is_mover
    }

    pub(super) fn fire_pace(&mut self, id: TubeId, work: &mut Work) {
        work.spend(1);
        self.set_pace(id, self.tube(id).pace().and_then(Pace::after_deadline));
        self.look_at_tube(id);
        self.drop_if_unused(id);
    }

    /// Replaces the pace of a shaped tube, and its timer. `look_at_tube` must follow.
    pub(crate) fn set_pace(&mut self, id: TubeId, pace: Option<Pace>) {
        let Some(shaping) = &mut self.tube_mut(id).shaping else { return };
        if let Some(before) = std::mem::replace(&mut shaping.persisted.pace, pace) {
            self.deadlines.remove(before.deadline(), Timer::Pace(id));
        }
        if let Some(pace) = pace {
            self.deadlines.add(pace.deadline(), Timer::Pace(id));
        }
    }
}
