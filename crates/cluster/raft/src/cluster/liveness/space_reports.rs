//! A member whose disk is nearly full tells the others, so that they admit only what a quorum can take.
//! One that cannot store the next entries asks for a checkpoint that it can.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::cluster::rpc::messages::{self, SpaceAnswer, SpaceReport, kind};
use crate::cluster::rpc::queries::ask;
use beanpole_coordination::disk_health::DiskHealth;
use beanpole_coordination::quorum_space::REPORT_LIFE;
use beanpole_datadir::LeanRequest;
use beanpole_system::clock::since_boot;
use beanpole_system::periodic;

/// Less space for puts than this is reported, bytes. They cannot use that much within [`CHECK_INTERVAL`].
const LOW_BYTES: u64 = 256 << 20;
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The least time between two requests for an empty entry, or for a lean checkpoint.
const ENTRY_INTERVAL: Duration = Duration::from_secs(1);

/// Reports to one other member. Runs until cancelled.
pub(super) async fn keep_reporting(cluster: &Cluster, other: (u64, &str)) {
    let gauges = &cluster.store.gauges;
    let (mut next_entry_at, mut next_request_at) = (Duration::ZERO, Duration::ZERO);
    loop {
        // Only a checkpoint frees the log. The leader writes its own empty entries.
        if gauges.wants_entry() && !cluster.leads() && since_boot() >= next_entry_at {
            next_entry_at = since_boot() + ENTRY_INTERVAL;
            drop(tokio::time::timeout(REPORT_LIFE / 2, cluster.ask_for_entry()).await);
        }
        let is_stranded = || {
            cluster.standing().disk == DiskHealth::Full
                || cluster.store.state.snapshot_shortage().is_some()
        };
        if since_boot() >= next_request_at && is_stranded() {
            next_request_at = since_boot() + ENTRY_INTERVAL;
            let request =
                LeanRequest { last: cluster.log.last_index(), file_bytes: gauges.spare_bytes() };
            ask(cluster, other, kind::LEAN_CHECKPOINT, messages::bytes(&request)).await;
        }
        let Some(left_bytes) = gauges.left_bytes().filter(|it| *it < LOW_BYTES) else {
            periodic::next(CHECK_INTERVAL).await;
            continue;
        };
        let report = messages::bytes(&SpaceReport { left_bytes });
        let answer = ask(cluster, other, kind::SPACE, report).await;
        if let Some(Ok(SpaceAnswer { has_refused: true })) = answer.as_deref().map(messages::read) {
            gauges.note_refusal();
        }
        periodic::next(REPORT_INTERVAL).await;
    }
}

impl Cluster {
    pub(in crate::cluster) fn answer_space_report(
        &self,
        sender: u64,
        report: SpaceReport,
    ) -> SpaceAnswer {
        let mut reports = self.shortages.space_reports.lock();
        let (own, now) = (self.member(), since_boot());
        reports.note(sender, report.left_bytes, now);
        let voters = self.roster_in_force().voters;
        let left_bytes = voters.iter().filter_map(|it| reports.left_at_quorum(it, own, now)).min();
        let allowance = self.store.gauges.quorum_allowance();
        allowance.set(left_bytes, REPORT_LIFE);
        SpaceAnswer { has_refused: allowance.has_refused() }
    }
}
