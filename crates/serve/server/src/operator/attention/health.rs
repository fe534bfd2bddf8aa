//! The problems of a member's disk, files and quorum.

use std::time::Duration;

use crate::operator::state::Operator;
use beanpole_coordination::disk_health::DiskHealth;
use beanpole_coordination::rollbacks::explanation;
use beanpole_coordination::versions::FLOOR_FIX;
use beanpole_protocol::admin::{Problem, ProblemKind};
use beanpole_raft::MemberHealth;

const FULL_FIX: &str =
    "free disk space outside of its data directory, enlarge the volume, or let workers finish jobs";
const BLOCKED_FIX: &str = "free disk space outside of its data directory, or enlarge the volume. Deleting jobs does not help while its log is blocked";
const INODES_FIX: &str = "delete files outside of its data directory. `df -i` shows the inodes";
const SHARED_FIX: &str =
    "move the copy of its data directory to another volume, or free disk space";
const SNAPSHOT_FIX: &str =
    "free disk space, or empty its data directory and replace it while the others have a quorum";
const SLOW_FIX: &str =
    "check the disk for errors and other load, or move the data directory to a faster one";
const QUORUM_FIX: &str =
    "check that most members are running and can reach each other, and that their disks work";
const LINK_FIX: &str = "both are running, so check the network between them for lost packets, a wrong MTU and firewall rules";
const CHECKPOINT_FIX: &str =
    "check the free space, the permissions of its data directory, and the kernel log";

/// A timer that has waited this long is a problem.
const LATENESS_MAX: Duration = Duration::from_secs(60);

impl Operator {
    pub(super) fn health_problems(&self, member: u64) -> Vec<Problem> {
        let health = self.member.health();
        let mut problems = Vec::from_iter(self.disk_problem(member, &health));
        if let mib @ 1.. = self.server.facts.storage.unclaimed_bytes() >> 20 {
            let text = format!(
                "{mib} MiB of the files of member {member} are holes or shared with a copy, and there is too little space to allocate them, so a full disk would stop its workers"
            );
            problems.push(ProblemKind::DiskFull.found(text, SHARED_FIX));
        }
        problems.extend(late_timers(&health));
        problems.extend(health.damage);
        for (why, effect) in [
            (health.checkpoint_obstacle, "a checkpoint, so its log keeps growing"),
            (health.run_failure, "a run file, so its memory fills up"),
            (health.compaction_failure, "a compacted run file, so its disk fills up"),
        ] {
            let text = why.map(|why| format!("member {member} cannot write {effect}: {why}"));
            problems.extend(text.map(|text| ProblemKind::Checkpoint.found(text, CHECKPOINT_FIX)));
        }
        problems.extend(health.half_connected_leader.map(|leader| {
            let text = format!("member {member} hears member {leader}, which leads, but entries or commands do not pass between them");
            ProblemKind::Unreachable.found(text, LINK_FIX)
        }));
        if health.lacks_quorum {
            let text = format!("member {member} has no quorum, so it serves no clients");
            problems.push(ProblemKind::NoQuorum.found(text, QUORUM_FIX));
        }
        problems
            .extend(health.floor_obstacle.map(|text| ProblemKind::TooOld.found(text, FLOOR_FIX)));
        problems.extend(health.rolled_back.into_iter().map(|other| {
            ProblemKind::RolledBack.found(explanation(other), &self.setup.how_to_replace(other))
        }));
        problems
    }

    fn disk_problem(&self, member: u64, health: &MemberHealth) -> Option<Problem> {
        if let Some(why) = &health.snapshot_shortage {
            let text = format!("member {member} cannot catch up: {why}");
            return Some(ProblemKind::DiskFull.found(text, SNAPSHOT_FIX));
        }
        let (storage, is_blocked) = (&self.server.facts.storage, health.disk == DiskHealth::Full);
        if storage.lacks_inodes() {
            let text = format!(
                "the disk of member {member} has free space but no free inodes, so it refuses puts when its files are full"
            );
            return Some(ProblemKind::DiskFull.found(text, INODES_FIX));
        }
        if is_blocked || !storage.has_room() || storage.keeps_running_out() {
            let text = format!("the disk of member {member} is full, so it refuses puts");
            return Some(
                ProblemKind::DiskFull.found(text, if is_blocked { BLOCKED_FIX } else { FULL_FIX }),
            );
        }
        let why = match health.disk {
            DiskHealth::Well => {
                format!(
                    "an fsync has taken {} ms on average recently",
                    health.slow_sync?.as_millis()
                )
            }
            _ => "an fsync is stalled".to_owned(),
        };
        let text = format!("the disk of member {member} is slow: {why}");
        Some(ProblemKind::DiskSlow.found(text, SLOW_FIX))
    }
}

fn late_timers(health: &MemberHealth) -> Option<Problem> {
    let mut text =
        "delayed jobs, expiries or scheduled runs are more than a minute late".to_owned();
    let members = Vec::from_iter(health.without_timer_room.iter().map(|id| format!("member {id}")));
    let fix = match members.is_empty() {
        true => {
            "wait for it to catch up. If that takes minutes, check the memory and the disks, and add workers"
        }
        false => {
            text += &format!(
                ", because their jobs fit neither in the memory nor on the disk of {}",
                members.join(" and ")
            );
            FULL_FIX
        }
    };
    (health.timer_lateness >= LATENESS_MAX).then(|| ProblemKind::LateTimers.found(text, fix))
}
