//! Holds back the leader's entries until this member can store them. [`beanpole_coordination::intake`] decides.

use std::time::Duration;

use openraft::raft::AppendEntriesRequest;

use crate::cluster::Cluster;
use crate::entry_sizes::{entry_bytes, longest_body};
use crate::types::TypeConfig;
use beanpole_coordination::intake::{Capacity, Offer};
use beanpole_datadir::Room;
use beanpole_planted::{self as planted, Bug};
use beanpole_system::clock::since_boot;
use beanpole_system::simulated::reached;

/// The least time for which entries are held. Then the link is closed, so that the leader can send a snapshot instead.
const HOLD_LIMIT: Duration = Duration::from_secs(2);

/// The pause between two checks is a quarter of the wait so far, within these limits.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

impl Cluster {
    /// Waits until this member may take `request`, which has arrived on a link that was opened when its log ended at
    /// `earlier`. Returns false if that takes too long.
    pub(super) async fn may_take(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        earlier: u64,
    ) -> bool {
        let began = since_boot();
        loop {
            let (offer, pace, now) = (self.offer_of(request, earlier), self.pace(), since_boot());
            // An empty request only looks for the end of the log, which says nothing about the entries that were held.
            let is_probe = request.entries.is_empty() && !offer.is_disk_busy;
            if is_probe
                || self.intake.lock().judge(offer, pace, now) == Capacity::Ready
                || planted::is(Bug::TakesEverything)
            {
                return true;
            }
            let waited = now.saturating_sub(began);
            if waited >= HOLD_LIMIT + pace.commit {
                reached("entries refused");
                return false;
            }
            tokio::time::sleep((waited / 4).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
    }

    fn offer_of(&self, request: &AppendEntriesRequest<TypeConfig>, earlier: u64) -> Offer {
        let (log, gauges, memory) = (&self.log, &self.store.gauges, self.replica.memory());
        let (synced, is_overfull) = (log.synced_index(), memory.is_overfull());
        let is_memory_gone = is_overfull && memory.is_nearly_gone();
        let bytes = request.entries.iter().map(entry_bytes).sum::<usize>() as u64;
        let for_puts = self.capacity_for_puts(request, bytes, is_overfull);
        // Without memory, no entry is applied, and so no checkpoint is made.
        let cannot_checkpoint =
            for_puts == Capacity::Lacking || is_memory_gone || gauges.is_outgrown();
        Offer {
            last: request.entries.last().map_or(0, |entry| entry.log_id.index),
            committed: self.committed_index().max(request.leader_commit.map_or(0, |it| it.index)),
            synced,
            is_disk_busy: log.is_saving_vote() || synced < earlier.min(log.last_index()),
            for_puts,
            is_memory_gone,
            is_cornered: cannot_checkpoint && !gauges.log_can_take(log.bytes_after(synced) + bytes),
            is_leader_silent: !self.elections.is_heard(since_boot()),
        }
    }

    fn capacity_for_puts(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        bytes: u64,
        is_overfull: bool,
    ) -> Capacity {
        let Some(longest) = request.entries.iter().filter_map(longest_body).max() else {
            return Capacity::Ready;
        };
        let bytes = bytes + self.log.bytes_after(self.replica.applied_index());
        let in_files = match self.store.gauges.room_for_entries(bytes, longest as u64) {
            Room::Owned => Capacity::Ready,
            Room::Growing => Capacity::Pending,
            Room::Missing => Capacity::Lacking,
        };
        let in_memory = match is_overfull {
            true if self.store.state.cannot_evict() => Capacity::Lacking,
            // Otherwise reserved jobs fill the memory, and only later entries can free it.
            true if self.replica.memory().sealed.used() > 0 => Capacity::Pending,
            _ => Capacity::Ready,
        };
        in_files.max(in_memory)
    }
}
