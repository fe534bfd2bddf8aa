//! What connected members say about the others: which exist, which are up, and where they are.

use std::sync::atomic::Ordering;

use beanpole_protocol::trunk::ClusterView;

use super::state::Members;
use super::trunk::Hint;

/// A larger fleet counts as this one, so that no member can make a client wait for long before it redials.
const FLEET_SIZE_MAX: u32 = 4000;

/// In each round, the fleet size falls by this part of its excess over what the members report. It must outlast an outage,
/// in which they lose their trunks, and the time in which the fleet reconnects.
const FLEET_DECAY_PART: u32 = 32;

impl Members {
    /// Adopts a member's view. An address stays known until another is named: no member names its own.
    pub(super) fn learn(&self, mut view: ClusterView) {
        self.fleet_size.fetch_max(view.trunks.min(FLEET_SIZE_MAX), Ordering::Relaxed);
        self.view.send_modify(|known| {
            let is_same_cluster = known.cluster == view.cluster;
            for member in view.members.iter_mut().filter(|it| it.ip.is_none() && is_same_cluster) {
                member.ip = known.member(member.id).and_then(|it| it.ip);
            }
            *known = view;
        });
    }

    pub(super) fn is_reported_down(&self, id: u64) -> bool {
        self.view.borrow().member(id).is_some_and(|member| !member.is_up)
    }

    /// Where others reach the member with this id.
    pub(super) fn hint(&self, id: Option<u64>) -> Option<Hint> {
        hint_in(&self.view.borrow(), id)
    }

    /// Completes when [`Self::hint`] differs from `known`.
    pub(super) async fn hint_changed(&self, id: Option<u64>, known: Option<Hint>) {
        drop(self.view.subscribe().wait_for(|view| hint_in(view, id) != known).await);
    }

    /// The most trunks that a connected member has; `None` if there is no connection.
    fn crowd(&self) -> Option<u32> {
        self.roster.lock().trunks.iter().map(|trunk| trunk.crowd.load(Ordering::Relaxed)).max()
    }

    pub(super) fn fleet_size(&self) -> u32 {
        self.fleet_size.load(Ordering::Relaxed)
    }

    /// Moves the fleet size a step down towards what the connected members report.
    pub(super) fn lower_fleet_size(&self) {
        let Some(crowd) = self.crowd() else { return };
        let step = self.fleet_size().saturating_sub(crowd).div_ceil(FLEET_DECAY_PART);
        self.fleet_size.fetch_sub(step, Ordering::Relaxed);
    }

    /// See [`Client::may_have_stale_members`](crate::Client::may_have_stale_members).
    pub(super) fn may_be_stale(&self) -> bool {
        let sessions = self.sessions();
        if matches!(self.crowd(), None | Some(0)) {
            return sessions.iter().any(|(_, sessions)| sessions.is_none());
        }
        let connected: Vec<u64> = self.roster.lock().trunks.iter().map(|trunk| trunk.id).collect();
        let view = self.view.borrow();
        sessions.len() > view.members.len()
            || view.members.iter().any(|member| member.is_up && !connected.contains(&member.id))
    }
}

fn hint_in(view: &ClusterView, id: Option<u64>) -> Option<Hint> {
    let member = view.member(id?)?;
    Some(Hint { cluster: view.cluster, member: member.id, ip: member.ip? })
}
