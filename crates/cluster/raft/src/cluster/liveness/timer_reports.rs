//! A member tells the others when it has no room for the jobs of timers, so that whoever leads holds them.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::cluster::rpc::messages::{self, kind};
use crate::cluster::rpc::queries::ask;
use beanpole_coordination::disk_health::DiskHealth;
use beanpole_coordination::roster::Members;
use beanpole_queue::{Level, Part};
use beanpole_system::clock::since_boot;
use beanpole_system::periodic;

/// The time between two checks, and between two reports of a shortage that lasts.
const INTERVAL: Duration = Duration::from_millis(500);

/// Reports to one other member. Runs until cancelled.
pub(super) async fn keep_reporting(cluster: &Cluster, other: (u64, &str)) {
    // An earlier process of this member may have reported a shortage.
    let mut may_be_known = true;
    loop {
        let lacks_room = cluster.store.gauges.lacks_room_for_timers();
        // A member that can no longer write its log gets no entries, so a hold would not help it.
        let takes_entries = cluster.standing().disk != DiskHealth::Full;
        let is_news = if lacks_room { takes_entries } else { may_be_known };
        if is_news && cluster.store.level() >= Level::HELD_TIMERS {
            let answer = ask(cluster, other, kind::TIMER_ROOM, messages::bytes(&lacks_room)).await;
            may_be_known = lacks_room || answer.is_none();
        }
        periodic::next(INTERVAL).await;
    }
}

impl Cluster {
    /// The members for whose sake timers are held.
    pub(crate) fn members_without_timer_room(&self) -> Members {
        let mut members = self.shortages.timer_room.lock().lacking(since_boot());
        members.retain(|member| self.address_of(*member).is_some());
        members.extend(self.store.gauges.lacks_room_for_timers().then(|| self.member()));
        members
    }

    /// The part by which the next entry holds timers, if it has to.
    pub(crate) fn timer_hold(&self) -> Option<Part> {
        let is_needed = !self.members_without_timer_room().is_empty();
        is_needed.then(|| self.replica.with_state(|state| state.queue.timer_hold()))?
    }
}
