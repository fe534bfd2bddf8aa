//! What the session of a proxy adds around its core: the clock, its member's offer, and the order among sessions.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use beanpole_protocol::trunk::{Note, ReservedStats};
use beanpole_system::clock::since_boot;

use super::core::{Ask, Topic};
use super::order::{Act, Route};
use super::reservation::Reservation;
use super::state::{Members, Proxy, SessionState, SharedSession};

impl Proxy {
    pub(super) fn new(members: &Members) -> Self {
        let (order, outage) = (Arc::clone(&members.order), Arc::clone(&members.outage));
        let changes = VecDeque::new();
        Self { outage, order, changes, end: None, reservation: None, is_new: true, peer: None }
    }
}

impl SharedSession {
    /// Waits for what the proxy's other sessions have done before, as far as `ask` could overtake it. Cancel-safe.
    pub(super) async fn wait_for_others(&self, ask: &Ask) {
        let (order, own, is_new) = {
            let state = self.state.lock();
            let Some(proxy) = state.proxy.as_ref().filter(|it| !it.outage.is_failing()) else {
                return;
            };
            (Arc::clone(&proxy.order), state.route(), proxy.is_new)
        };
        let matters = |act, route: Route| {
            let is_behind = route.is_some() && route == own;
            match act {
                // Its member can postpone a predicted change, so those who would notice wait on the same trunk too.
                Act::Change => !is_behind || ask.topic == Topic::OtherSessions,
                Act::End => !is_behind && (is_new || ask.is_read()),
            }
        };
        order.settled(matters).await;
    }

    /// Whether the session waits for a member without a limit, because its user is not kept waiting.
    pub(super) fn outlasts_outage(&self) -> bool {
        let state = self.state.lock();
        state.proxy.is_some() && state.core.is_idle_producer() && state.begins.is_none()
    }

    /// Keeps the statistics of the job that the session has just reserved.
    pub(super) fn keep_stats(&self, stats: ReservedStats) {
        let state = &mut *self.state.lock();
        if let Some(kept) = state.core.held.stats(stats.job).filter(|_| state.proxy.is_some()) {
            *kept = stats.first_yaml();
        }
        // With another command under way, they may be those of an earlier reservation.
        if state.core.awaits_nothing()
            && let Some(reservation) = state.proxy.as_mut().and_then(|it| it.reservation.as_mut())
        {
            reservation.set_stats(stats, since_boot());
        }
    }
}

impl SessionState {
    pub(super) fn fails_fast(&self) -> bool {
        self.proxy.as_ref().is_some_and(|it| it.outage.fail_after.is_some())
    }

    /// Takes on a command. A proxy's session answers it if it can.
    pub(super) fn push(&mut self, ask: Ask) {
        let Some(proxy) = &mut self.proxy else { return self.core.push(ask) };
        proxy.is_new = false;
        let is_alone = self.core.awaits_nothing();
        if !ask.topic.keeps_reservations() {
            let reserves = is_alone && ask.topic == Topic::WatchedTubes;
            proxy.reservation = reserves.then(|| Box::new(Reservation::new(since_boot())));
        }
        let stats = match (&ask.topic, &proxy.reservation) {
            (Topic::StatsJob(job), Some(reservation)) if is_alone => {
                let lease = Duration::from_millis(self.core.lease_millis().into());
                reservation.reply(*job, lease, since_boot())
            }
            _ => None,
        };
        let trunk = self.attachment.as_ref().map(|attachment| &attachment.trunk);
        let counted = match stats {
            Some(reply) => self.core.answer_stats_job(&reply),
            None => self.core.push_or_answer(ask, trunk.map(|it| it.offer()).as_deref()),
        };
        if let (Some(frame), Some(trunk)) = (counted, trunk) {
            trunk.push_lazily(&frame);
        }
    }

    /// Tells the member the address of a worker, once for each channel and before its first reserve.
    pub(super) fn introduce(&mut self) {
        if let Some(attachment) =
            self.attachment.as_mut().filter(|it| !it.is_introduced && self.core.is_worker())
        {
            attachment.is_introduced = true;
            if let Some(peer) = self.proxy.as_ref().and_then(|it| it.peer) {
                attachment.trunk.push(&Note::Peer(peer).frame(attachment.channel));
            }
        }
    }

    /// Tells the proxy's other sessions how many of this one's changes are unconfirmed.
    pub(super) fn track_changes(&mut self) {
        let route = self.route();
        let Some(proxy) = &mut self.proxy else { return };
        let count = self.core.unconfirmed();
        proxy.changes.drain(..proxy.changes.len().saturating_sub(count));
        proxy.changes.resize_with(count, || proxy.order.begin(Act::Change, route));
        if count == 0 {
            // Most sessions do nothing most of the time.
            proxy.changes.shrink_to_fit();
        }
    }

    /// Tells them that it is being closed.
    pub(super) fn track_end(&mut self) {
        let route = self.route();
        if let Some(proxy) = &mut self.proxy {
            proxy.end.get_or_insert_with(|| proxy.order.begin(Act::End, route));
        }
    }

    /// The trunk on which the session's frames leave without delay.
    fn route(&self) -> Route {
        let attachment = self.attachment.as_ref()?;
        (self.core.is_sending() && !self.awaits_room).then_some(attachment.trunk.serial)
    }
}
