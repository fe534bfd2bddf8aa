//! What the ledger knows of leased sessions.

use std::time::Duration;

use beanpole_protocol::Reply;
use beanpole_protocol::trunk::LEASE_MILLIS_UNSET;

use super::Ledger;
use crate::*;

const LEASE_UNSET: Duration = Duration::from_millis(LEASE_MILLIS_UNSET as u64);

pub(super) struct KnownLease {
    lease: Duration,
    /// The greatest number applied.
    pub(super) last: u64,
}

/// A leased session in the ledger's own words.
fn leased(token: TokenHash) -> SessionId {
    let incarnation = Incarnation(u64::from(token.0[0]));
    SessionId { member: MemberId(u64::MAX), incarnation, connection: ConnectionNumber(0) }
}

impl Ledger {
    /// The cluster was away until now: leases that ran at `left` begin anew.
    pub(super) fn come_back(&mut self, left: LogicalTime) {
        for holder in self.jobs.values_mut().filter_map(|known| known.holder.as_mut()) {
            let lease = self.leased.get(&holder.session).map(|it| it.lease);
            if let (Some(lease), Some(free_at)) = (lease, holder.free_at)
                && free_at > left
            {
                holder.free_at = Some(self.now.after(lease));
            }
        }
    }

    /// Whose the ops of a connection are.
    pub(super) fn who(&self, connection: SessionId) -> SessionId {
        self.attached.get(&connection).copied().unwrap_or(connection)
    }

    /// The leased session of a connection keeps what it holds at least as long as its lease. If its user has
    /// chosen none, it keeps each job until the TTR.
    pub(super) fn detach(&mut self, connection: SessionId) {
        let Some(id) = self.attached.remove(&connection) else { return };
        let lease = self.leased[&id].lease;
        if lease == LEASE_UNSET && self.has_holding_rule {
            return;
        }
        let free_at = self.now.after(lease);
        let held = self.jobs.values_mut().filter_map(|known| known.holder.as_mut());
        for holder in held.filter(|holder| holder.session == id) {
            holder.free_at = Some(free_at);
        }
    }

    /// The client's process has ended, so its jobs are free after about its lease.
    pub(super) fn disconnect(&mut self, connection: SessionId) {
        let known = self.attached.get(&connection).and_then(|id| self.leased.get_mut(id));
        if let Some(known) = known.filter(|known| known.lease == LEASE_UNSET) {
            known.lease = Duration::from_secs(LEASE_UNSET.as_secs());
        }
        self.detach(connection);
    }

    pub(super) fn attach(&mut self, connection: SessionId, op: &Op, outcome: &Outcome) {
        let Action::Attach { token, lease_millis, .. } = op.action else {
            panic!("{outcome:?} is no answer to {:?}", op.action)
        };
        let id = leased(token);
        self.detach(connection);
        match outcome {
            Outcome::Attached(attachment) if attachment.is_resumed => {
                self.resumed += 1;
                assert_eq!(attachment.last, self.leased[&id].last);
                let is_known = self.blocked_by.contains(&id) || attachment.waiting.is_none();
                assert!(is_known, "{id:?} waits, and nobody knows for what");
                if attachment.waiting.is_none() {
                    self.blocked_by.remove(&id);
                }
            }
            Outcome::Attached(_) => {
                self.lose(id);
                self.leased.insert(id, KnownLease { lease: Duration::ZERO, last: 0 });
            }
            // A connection that has a session of its own is refused.
            Outcome::Reply(Reply::NotFound) => return,
            Outcome::Reply(Reply::OutOfMemory) => return self.refused += 1,
            _ => panic!("{outcome:?} is no answer to {:?}", op.action),
        }
        let known = self.leased.get_mut(&id).expect("it is known by now");
        known.lease = Duration::from_millis(u64::from(lease_millis));
        self.attached.retain(|_, attached| *attached != id);
        self.attached.insert(connection, id);
        let held = self.jobs.values_mut().filter_map(|known| known.holder.as_mut());
        held.filter(|holder| holder.session == id).for_each(|holder| holder.free_at = None);
    }

    /// A leased session is there no more, which must not have happened before its lease was over.
    fn lose(&mut self, id: SessionId) {
        self.blocked_by.remove(&id);
        let now = self.now;
        for known in self.jobs.values_mut() {
            let holder = known.holder.take_if(|holder| holder.session == id);
            let early = holder.filter(|holder| holder.holds_at(now));
            assert!(early.is_none(), "{id:?} is lost before its time");
        }
    }

    /// Whether an op is applied as far as its number goes.
    pub(super) fn is_in_place(&mut self, connection: SessionId, op: &Op) -> bool {
        let Some(numbered) = op.numbered else { return !self.attached.contains_key(&connection) };
        let id = self.attached.get(&connection);
        id.is_some_and(|id| numbered.number > self.leased[id].last)
    }
}
