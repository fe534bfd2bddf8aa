//! A leader hands over if the others would serve better without it.

use crate::cluster::Cluster;
use beanpole_coordination::disk_health::DiskHealth;
use beanpole_system::clock::since_boot;
use beanpole_system::simulated::reached;

impl Cluster {
    /// Begins a transfer if there is a reason and a successor, and returns whether it has.
    pub(super) async fn give_way_if_due(&self) -> bool {
        let (to, reason) = if let Some(to) = self.successor_with_faster_disk() {
            // This member cannot save its next vote, and applies nothing until it has, so it sends its agents away.
            self.lease.set_overtaken(true);
            self.host.lease_changed();
            (to, "this member's disk is stalled")
        } else if let Some(to) = self.successor_with_space() {
            (to, "this member's disk is full")
        } else if let Some(to) = self.successor_of_neglected() {
            (to, "commands or leases do not pass between this member and the others")
        } else {
            return false;
        };
        reached("leader gave way");
        tracing::error!(target: "beanpole", to, "{reason}: transferring leadership");
        self.raft.trigger().transfer_leader(to).await.ok();
        true
    }

    /// The others must have synced more than this member. Otherwise their disks are no faster.
    fn successor_with_faster_disk(&self) -> Option<u64> {
        let synced = self.log.synced_index();
        let is_outrun = self.standing().disk >= DiskHealth::Slow
            && (self.committed_index() > synced || self.furthest_of_other_quorum(synced).is_some());
        is_outrun.then(|| Some(self.furthest_follower()?.0))?
    }

    /// A leader cannot refuse the puts that the others admit, so it would outgrow its files.
    fn successor_with_space(&self) -> Option<u64> {
        if self.store.gauges.has_room() {
            return None;
        }
        let has_space = |it: &u64| self.shortages.space_reports.lock().has_space(*it, since_boot());
        let others = self.roster().all_voters().into_iter().filter(|it| *it != self.member());
        others.filter(|it| self.is_in_step(*it) && has_space(it)).max_by_key(|it| self.matched(*it))
    }

    /// If the members that complain are a quorum, the one with the longest log.
    fn successor_of_neglected(&self) -> Option<u64> {
        let members = self.complaints.lock().members(since_boot());
        let roster =
            (!members.is_empty()).then(|| self.roster()).filter(|it| it.is_quorum(&members))?;
        (&members & &roster.all_voters()).into_iter().max_by_key(|it| self.matched(*it))
    }
}
