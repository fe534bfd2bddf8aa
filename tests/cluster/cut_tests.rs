//! Partitions, in both directions and in one.

use std::time::Duration;

use beanpole_testbed::Cut;

use super::scene::{cabled, lead};
use crate::support::{Cluster, PATIENCE, alone, now};

/// A member takes a leader for dead in less time.
const DECEIVED_FOR: Duration = Duration::from_secs(1);
/// A little more than the time after which waiting clients of a silent member get no jobs.
const PASSED_OVER_AFTER: Duration = Duration::from_millis(600);

#[test]
#[ignore = "long: .ci/run long"]
fn a_member_that_had_taken_the_leader_for_dead_does_not_vote_against_it_later() {
    let _alone = alone();
    let Some(mut cluster) = cabled() else { return };
    let leader = cluster.leader();
    let [deceived, other] = [(leader + 1) % 3, (leader + 2) % 3];
    let term = |cluster: &Cluster| cluster.status(leader).map(|it| it.term);
    let before = term(&cluster);
    for (from, to) in [(leader, deceived), (deceived, leader)] {
        cluster.try_cut(from, to, Cut::Refusing).expect("a rule can be added");
    }
    std::thread::sleep(DECEIVED_FOR);
    cluster.heal();
    cluster.wait_in_step();
    assert_eq!(term(&cluster), before, "{}", cluster.logs());
    cluster.cut(leader, other);
    cluster.cut(other, leader);
    // The other member asks for votes at each tick.
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(term(&cluster), before, "{}", cluster.logs());
    cluster.heal();
    cluster.wait_in_step();
}

/// While a member is silent, its waiting clients get no jobs. When it becomes the leader, it has to end that
/// itself, because only the leader writes that a member is heard again.
#[test]
#[ignore = "long: .ci/run long"]
fn a_silent_member_that_becomes_leader_serves_its_waiting_clients() {
    let _alone = alone();
    let Some(mut cluster) = cabled() else { return };
    // The leader is killed at once, or a moment later, when the member may have got more of the log.
    for caught_up in [Duration::ZERO, Duration::from_millis(100)] {
        let leader = cluster.leader();
        let silent = cluster.follower_beside(leader);
        let third = 3 - leader - silent;
        let mut waiting = cluster.client(silent);
        waiting.expect("watch passed-over", "WATCHING 2");
        waiting.send(b"reserve\r\n").expect("the member serves");
        let mut putter = cluster.client(third);
        putter.expect("use passed-over", "USING passed-over");
        cluster.cut(leader, silent);
        cluster.cut(silent, leader);
        // The member has to be silent for this long.
        std::thread::sleep(PASSED_OVER_AFTER);
        cluster.heal();
        std::thread::sleep(caught_up);
        cluster.kill(leader);
        cluster.wait_in_step_of(2);
        lead(&mut cluster, silent);
        let put = putter.put("0 0 1000", b"x").expect("the member serves");
        let id = put.strip_prefix("INSERTED ").unwrap_or_else(|| panic!("{put}"));
        let reply = waiting.reply(Duration::from_secs(3)).unwrap_or_default();
        let reply = String::from_utf8_lossy(&reply);
        assert_eq!(reply, format!("RESERVED {id} 1\r\nx\r\n"), "{}", cluster.logs());
        waiting.expect(&format!("delete {id}"), "DELETED");
        cluster.restart(leader);
        cluster.wait_in_step();
    }
}

#[test]
#[ignore = "long: .ci/run long"]
fn the_clock_of_a_leader_that_was_deposed_is_not_followed() {
    let _alone = alone();
    let Some(mut cluster) = cabled() else { return };
    let deposed = cluster.leader();
    cluster.isolate(deposed);
    // For this long, the clock of the former leader runs without the others.
    std::thread::sleep(Duration::from_secs(5));
    let leader = cluster.leader();
    assert_ne!(leader, deposed, "{}", cluster.logs());
    let mut putter = cluster.client(leader);
    let mut reserver = cluster.client(leader);
    let began = now();
    let put = putter.put("0 2 1000", b"x").expect("the majority serves");
    let id = put.strip_prefix("INSERTED ").unwrap_or_else(|| panic!("{put}"));
    reserver.send(b"reserve\r\n").expect("the majority serves");
    cluster.heal();
    let reply = reserver.reply(PATIENCE).unwrap_or_default();
    let after = now() - began;
    assert_eq!(String::from_utf8_lossy(&reply), format!("RESERVED {id} 1\r\nx\r\n"));
    assert!(after >= Duration::from_millis(1950), "ready after {after:?}\n{}", cluster.logs());
    assert!(after <= Duration::from_secs(4), "ready after {after:?}\n{}", cluster.logs());
    cluster.wait_in_step();
}
