//! Opens and closes sessions, and tracks the tubes that they use and watch.

use std::sync::Arc;

use beanpole_protocol::{MOVER_TUBE, Reply, TubeName};

use super::tube_rules::EndedBy;
use crate::ids::{SessionId, TubeId};
use crate::level::Level;
use crate::log::Turn;
use crate::ops::peer::Peer;
use crate::state::work::Work;
use crate::state::{
    BlockedBy, Continuation, Lease, Member, PersistedSession, Queue, Session, Tube,
};

impl Queue {
    pub(crate) fn session(&self, id: SessionId) -> &Session {
        self.sessions.get(&id).expect("a session that is referred to exists")
    }

    pub(crate) fn session_mut(&mut self, id: SessionId) -> &mut Session {
        self.sessions.change(&id).expect("a session that is referred to exists")
    }

    /// The tube that a connection uses, or `default` if its session is not open yet.
    pub(crate) fn used_tube(&self, connection: SessionId) -> &Tube {
        let session = self.sessions.get(&self.session_of(connection));
        self.tube(session.map_or(TubeId::DEFAULT, |session| session.persisted.used))
    }

    /// Opens a session: an ordinary one at its connection's first op, or a leased one.
    pub(super) fn open_session(&mut self, id: SessionId, lease: Option<Box<Lease>>) {
        let persisted = PersistedSession {
            used: TubeId::DEFAULT,
            watched: vec![TubeId::DEFAULT],
            turn: Turn(0),
            blocked_by: BlockedBy::Nothing,
            producer: false,
            worker: false,
            closing: false,
            lease,
        };
        let connection = persisted.connection_of(id).expect("a new session has a connection");
        self.member_mut(connection.member).add(&persisted);
        let tube = self.tube_mut(TubeId::DEFAULT);
        tube.using += 1;
        tube.watching += 1;
        self.totals.connections += 1;
        assert!(self.sessions.insert(id, Session::new(persisted)), "{id:?} is not new");
    }

    /// The member that serves the session's connection. The session must be attached.
    fn home_mut(&mut self, id: SessionId) -> &mut Member {
        let connection = self.connection_of(id).expect("an op's session has a connection");
        self.member_mut(connection.member)
    }

    pub(super) fn mark_producer(&mut self, id: SessionId) {
        if !self.session(id).persisted.producer {
            self.session_mut(id).persisted.producer = true;
            self.home_mut(id).producers += 1;
        }
    }

    pub(super) fn mark_worker(&mut self, id: SessionId) {
        if !self.session(id).persisted.worker {
            self.session_mut(id).persisted.worker = true;
            self.home_mut(id).workers += 1;
        }
    }

    /// Records the identity of a session's worker. The session may not exist, because the previous
    /// op may have been refused.
    pub(super) fn identify(&mut self, id: SessionId, peer: &Peer) {
        if self.sessions.contains(&id) {
            // A leased session is identified again at each member that it moves to.
            self.reindex_waiter(id, |queue| {
                queue.peers.remove(&id);
                queue.peers.insert(id, Arc::new(peer.clone()));
            });
        }
    }

    pub(super) fn use_tube(&mut self, id: SessionId, name: &TubeName) -> Reply {
        let Some(tube) = self.tube_named(name) else {
            return Reply::OutOfMemory;
        };
        self.tube_mut(tube).using += 1;
        let left = std::mem::replace(&mut self.session_mut(id).persisted.used, tube);
        self.tube_mut(left).using -= 1;
        self.drop_if_unused(left);
        Reply::Using(name.clone())
    }

    pub(super) fn watch(&mut self, id: SessionId, name: &TubeName) -> Reply {
        let there = self.tube_ids.get(name).copied();
        let watched = &self.session(id).persisted.watched;
        if there.is_some_and(|tube| watched.contains(&tube)) {
            return self.watching(id);
        }
        // A full server must still be emptied. This adds one tube, and at most one watch per session.
        let is_exempt = self.level >= Level::DELIVERY_RULES && name.as_str() == MOVER_TUBE;
        if !is_exempt && !self.has_room_for_watch(there) {
            return Reply::OutOfMemory;
        }
        let tube = self.tube_named(name).or_else(|| is_exempt.then(|| self.create_tube(name)));
        let Some(tube) = tube else {
            return Reply::OutOfMemory;
        };
        self.session_mut(id).persisted.watched.push(tube);
        self.tube_mut(tube).watching += 1;
        self.watches += u64::from(tube != TubeId::DEFAULT);
        self.watching(id)
    }

    pub(super) fn ignore(&mut self, id: SessionId, name: &TubeName) -> Reply {
        let watched = &self.session(id).persisted.watched;
        let tube = self.tube_ids.get(name);
        let Some(place) = watched.iter().position(|watched| Some(watched) == tube) else {
            return self.watching(id);
        };
        if watched.len() == 1 {
            return Reply::NotIgnored;
        }
        let tube = self.session_mut(id).persisted.watched.swap_remove(place);
        self.let_watched_go(tube);
        self.watching(id)
    }

    fn let_watched_go(&mut self, tube: TubeId) {
        self.tube_mut(tube).watching -= 1;
        self.watches -= u64::from(tube != TubeId::DEFAULT);
        self.drop_if_unused(tube);
    }

    fn watching(&self, id: SessionId) -> Reply {
        Reply::Watching(self.session(id).persisted.watched.len() as u64)
    }

    pub(super) fn stop_waiting(&mut self, id: SessionId, work: &mut Work) {
        if self.sessions.contains(&id) && self.end_wait(id) {
            work.outcomes.push((id, Reply::TimedOut.into()));
        }
    }

    /// Closes a session. A kick that it started runs to completion, but gets no reply.
    pub(super) fn close(&mut self, id: SessionId, ended_by: EndedBy, work: &mut Work) {
        if self.sessions.get(&id).is_none_or(|session| session.persisted.closing) {
            return;
        }
        let ended_by = if self.is_mover(id) { EndedBy::Server } else { ended_by };
        self.begin_end(id);
        if !self.release_reserved(id, ended_by, work) {
            self.add_continuation(match ended_by {
                EndedBy::Client => Continuation::LeaveSession { session: id },
                EndedBy::Server => Continuation::EndSession { session: id },
            });
        }
    }

    /// Marks a session as closing, and releases everything but its reserved jobs. Returns the
    /// number of tubes that it watched.
    pub(super) fn begin_end(&mut self, id: SessionId) -> u32 {
        self.end_wait(id);
        if let Some(connection) = self.address(id) {
            let session = self.sessions.get(&id).expect("a closing session exists");
            let member = self.members.change(&connection.member).expect("its member is known");
            member.remove(&session.persisted);
        }
        self.forget_lease(id);
        let persisted = &mut self.session_mut(id).persisted;
        persisted.closing = true;
        persisted.blocked_by = BlockedBy::Nothing;
        let used = std::mem::replace(&mut persisted.used, TubeId::DEFAULT);
        let mut watched = std::mem::take(&mut persisted.watched);
        let watched_count = u32::try_from(watched.len()).unwrap_or(u32::MAX);
        // `list-tubes` reveals the order in which tubes are dropped, so this follows beanstalkd:
        // swap-remove the first watched tube until none is left, then release the used tube.
        while !watched.is_empty() {
            let tube = watched.swap_remove(0);
            self.let_watched_go(tube);
        }
        self.tube_mut(used).using -= 1;
        self.drop_if_unused(used);
        watched_count
    }

    /// Releases the jobs of a closing session until the quota is used up. When none is left, it
    /// removes the session and returns true.
    pub(super) fn release_reserved(
        &mut self,
        id: SessionId,
        ended_by: EndedBy,
        work: &mut Work,
    ) -> bool {
        while !self.session(id).reserved.is_empty() {
            if work.is_used_up() {
                return false;
            }
            work.spend(1);
            let job = self.next_to_release(id);
            self.return_job(job, ended_by, work);
        }
        self.forget_release_order(id);
        self.sessions.remove(&id);
        self.peers.remove(&id);
        true
    }
}
