//! Creates, drops and pauses tubes.

use beanpole_protocol::{Reply, TubeName};

use crate::ids::TubeId;
use crate::level::Level;
use crate::state::work::Work;
use crate::state::{PatternPauses, Pause, PersistedTube, Queue, Timer, Tube};

impl Queue {
    /// The pauses that new tubes get.
    pub fn pattern_pauses(&self) -> &PatternPauses {
        &self.pattern_pauses
    }

    pub(crate) fn tube(&self, id: TubeId) -> &Tube {
        self.tubes.get(&id).expect("a tube that is referred to exists")
    }

    pub(crate) fn tube_mut(&mut self, id: TubeId) -> &mut Tube {
        self.tubes.change(&id).expect("a tube that is referred to exists")
    }

    /// The tube with this name, which is created if necessary. `None` if the tube limit prevents
    /// that.
    pub(crate) fn tube_named(&mut self, name: &TubeName) -> Option<TubeId> {
        if let Some(id) = self.tube_ids.get(name) {
            return Some(*id);
        }
        self.has_room_for_tube().then(|| self.create_tube(name))
    }

    /// Like [`Self::tube_named`], even at the tube limit.
    pub(super) fn tube_beyond_limit(&mut self, name: &TubeName) -> TubeId {
        self.tube_ids.get(name).copied().unwrap_or_else(|| self.create_tube(name))
    }

    pub(super) fn create_tube(&mut self, name: &TubeName) -> TubeId {
        let id = TubeId(self.next.tube);
        self.next.tube += 1;
        let tube = Tube::new(PersistedTube::new(name.clone(), self.tube_order.len() as u64));
        self.tables.add_name(&tube);
        assert!(self.tubes.insert(id, tube), "{id:?} is not new");
        self.tube_ids.insert(name.clone(), id);
        self.tube_order.push(id);
        if !self.rule_book.is_empty() || self.rollout.is_some() {
            self.take_rules(id);
        }
        if let Some(pause) = self.pattern_pauses.of(name, self.clock) {
            self.set_pause(id, pause);
        }
        id
    }

    /// Drops a tube if it is unused. Its counters and a client's pause are lost with it.
    pub(crate) fn drop_if_unused(&mut self, id: TubeId) {
        if id == TubeId::DEFAULT || !self.tube(id).is_unused(id) {
            return;
        }
        let mut tube = self.tubes.remove(&id).expect("it was just looked at");
        self.shaped.remove(&mut self.contended, id, &mut tube);
        self.tables.shaped_tubes -= u64::from(tube.shaping.is_some());
        self.tables.remove_name(&tube);
        if let Some(pause) = tube.persisted.pause {
            self.deadlines.remove(pause.until, Timer::Pause(id));
        }
        if let Some(at) = tube.expires_at {
            self.deadlines.remove(at, Timer::Age(id));
        }
        self.tube_ids.remove(&tube.persisted.name);
        let place = usize::try_from(tube.persisted.place).expect("a place in a list fits");
        self.tube_order.swap_remove(place);
        if let Some(moved) = self.tube_order.get(place).copied() {
            self.tube_mut(moved).persisted.place = tube.persisted.place;
        }
        self.times.keep_name(id, tube.persisted.name);
    }

    pub(super) fn pause_tube(&mut self, name: &TubeName, delay: u32, work: &mut Work) -> Reply {
        let Some(id) = self.tube_ids.get(name).copied() else {
            return Reply::NotFound;
        };
        self.tube_mut(id).persisted.pauses += 1;
        let earlier = self.tube(id).persisted.pause;
        let of_pattern = || Some(self.pattern_pauses.of(name, self.clock)?.until);
        let operator_until = earlier.and_then(|pause| pause.operator_until.or_else(of_pattern));
        let until = self.after_seconds(delay);
        let pause = match earlier.zip(operator_until) {
            Some((earlier, end)) if end > until => Pause { until: end, ..earlier },
            _ => Pause { until, length: delay, operator_until },
        };
        self.replace_pause(id, pause, work);
        Reply::Paused
    }

    /// Pauses a tube for an operator, replacing any existing pause. 0 seconds ends the pause.
    pub(super) fn pause_for_operator(&mut self, id: TubeId, seconds: u32, work: &mut Work) {
        let until = self.after_seconds(seconds);
        let operator_until = (self.level >= Level::OPERATOR_PAUSES).then_some(until);
        self.replace_pause(id, Pause { until, length: seconds, operator_until }, work);
    }

    /// Marks the pauses that operators set before level 3 as theirs. They are recognized by their
    /// tube, which no client has ever paused.
    pub(super) fn adopt_operator_pauses(&mut self) {
        let paused = self.tubes.iter().filter(|(_, it)| it.is_paused() && it.persisted.pauses == 0);
        for id in paused.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some(pause) = &mut self.tube_mut(id).persisted.pause {
                pause.operator_until = Some(pause.until);
            }
        }
    }

    fn set_pause(&mut self, id: TubeId, pause: Pause) {
        if let Some(earlier) = self.tube_mut(id).persisted.pause.replace(pause) {
            self.deadlines.remove(earlier.until, Timer::Pause(id));
        }
        self.deadlines.add(pause.until, Timer::Pause(id));
        self.look_at_tube(id);
    }

    fn replace_pause(&mut self, id: TubeId, pause: Pause, work: &mut Work) {
        self.set_pause(id, pause);
        if pause.length == 0 {
            self.end_pause(id, 0, work);
        }
    }

    /// Delivers the tube's ready jobs to its waiters, as far as the limits allow, and then ends the
    /// pause.
    ///
    /// It stops early when only `moves_kept` of the quota is left. The tube then stays paused, so
    /// that no new `reserve` overtakes the waiters before the next entry.
    pub(super) fn end_pause(&mut self, id: TubeId, moves_kept: u32, work: &mut Work) {
        while self.has_room()
            && self.tube(id).shaping.is_none()
            && !self.tube(id).is_full()
            && let Some(waiter) = self.first_waiter(id)
            && let Some(job) = self.first_ready(id)
        {
            if work.moves_left <= moves_kept {
                return;
            }
            work.spend(1);
            self.hand_over(job, waiter, work);
        }
        let ended = self.tube_mut(id).persisted.pause.take().expect("a pause that ends was there");
        self.deadlines.remove(ended.until, Timer::Pause(id));
        self.look_at_tube(id);
        self.drop_if_unused(id);
    }
}
