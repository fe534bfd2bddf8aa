//! A member that was stopped for some seconds catches up from the log. With a snapshot, its clients would
//! lose their connections.

use std::time::Duration;

use super::scene::{Keepers, under_load};
use crate::support::{Load, Work, alone, cluster_of};

const AWAY: Duration = Duration::from_secs(5);
/// The least number of writes that the member must have missed.
const WRITES_MISSED: u64 = 500;
/// Parts of the log lines of the leader and the member about a snapshot.
const OF_SNAPSHOTS: [&str; 2] = ["sending a snapshot", "receiving a snapshot"];

#[test]
#[ignore = "long: .ci/run long"]
fn a_follower_that_was_stopped_for_five_seconds_needs_no_snapshot() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let away = cluster.follower_beside(leader);
    let others: Vec<usize> = (0..3).filter(|&member| member != away).collect();
    let keepers = Keepers::at(&cluster, &others);
    let mut load = Load::on(cluster.addresses_without(away));
    load.work = Work::PassOn { depth: 8 };
    under_load(&mut cluster, &load, |cluster, traffic| {
        let before = traffic.writes();
        cluster.freeze(away);
        // The member has to be stopped for this long.
        std::thread::sleep(AWAY);
        let missed = traffic.writes() - before;
        assert!(missed > WRITES_MISSED, "only {missed} writes while it was away");
        cluster.thaw(away);
        cluster.wait_in_step();
    });
    keepers.check(&cluster, away);
    for member in 0..3 {
        let log = cluster.log(member);
        let said = OF_SNAPSHOTS.iter().find(|line| log.contains(*line));
        assert_eq!(said, None, "{}", cluster.logs());
    }
}
