//! A member whose state differs from that of the others ends itself. If it is unclear which one is wrong, no
//! member does.

use std::time::Duration;

use super::forgery::change_priority;
use super::scene::{lead, under_load};
use crate::support::{Cluster, Load, PATIENCE, alone, cluster_of};

/// The priorities of two jobs. With these, all members but the odd one choose the first job.
const FIRST: u32 = 4_000_000_001;
const SECOND: u32 = 4_000_000_002;
/// The priority of the first job in the odd member.
const LAST: u32 = 4_000_000_003;
const EXPELLED: i32 = 78;
const EXPULSION: &str = "this member's state differs from that of two others, which agree";
const REPORT: &str = "the members' states have diverged";
/// Within this time, members have compared their states twice.
const COMPARED_AFTER: Duration = Duration::from_millis(2500);

/// A cluster in which some members have a different state. They notice that when a client [`reserve`]s a job.
fn with_odd_ones(members: u8, odd: &[usize]) -> Cluster {
    let mut cluster = cluster_of(members);
    let right = (0..usize::from(members)).find(|member| !odd.contains(member));
    let right = right.expect("not all are odd");
    // The leader must not change while the entries are changed.
    lead(&mut cluster, right);
    let mut client = cluster.client(right);
    client.expect("use odd", "USING odd");
    for priority in [FIRST, SECOND] {
        let put = client.put(&format!("{priority} 0 1000"), b"x").expect("the member serves");
        assert!(put.starts_with("INSERTED "), "{put}");
    }
    for &odd in odd {
        cluster.wait_in_step();
        assert_eq!(cluster.terminate(odd).code(), Some(0));
        change_priority(&cluster.data(odd), FIRST, LAST);
        cluster.restart(odd);
    }
    cluster.wait_in_step();
    cluster
}

/// Reserves a job at a member with the right state, which makes the difference visible.
fn reserve(cluster: &Cluster, member: usize) {
    let mut client = cluster.client(member);
    client.expect("watch odd", "WATCHING 2");
    client.expect("reserve", "RESERVED 1 1\r\nx");
    client.expect("delete 1", "DELETED");
    client.expect("reserve", "RESERVED 2 1\r\nx");
    client.expect("delete 2", "DELETED");
}

/// Checks that the odd member ends with the status of an expelled one, and that clients of the others do not
/// notice.
fn expect_expulsion(odd: usize, leader: usize) {
    let _alone = alone();
    let mut cluster = with_odd_ones(3, &[odd]);
    lead(&mut cluster, leader);
    let load = Load::on(cluster.addresses_without(odd));
    under_load(&mut cluster, &load, |cluster, _| {
        reserve(cluster, (odd + 1) % 3);
        let ended = cluster.wait_for_end(odd, PATIENCE);
        let code = ended.unwrap_or_else(|| panic!("it goes on; {}", cluster.logs())).code();
        assert_eq!(code, Some(EXPELLED), "{}", cluster.logs());
        assert!(cluster.log(odd).contains(EXPULSION), "{}", cluster.logs());
    });
    for other in (0..3).filter(|&other| other != odd) {
        assert!(cluster.is_running(other), "{}", cluster.logs());
        assert!(!cluster.log(other).contains(EXPULSION), "{}", cluster.logs());
    }
}

#[test]
#[ignore = "release: long"]
fn a_follower_whose_state_differs_ends_itself() {
    expect_expulsion(2, 0);
}

#[test]
#[ignore = "release: long"]
fn a_leader_whose_state_differs_ends_itself() {
    expect_expulsion(1, 1);
}

#[test]
#[ignore = "release: long"]
fn of_five_members_the_two_that_differ_alike_leave() {
    let _alone = alone();
    let odd = [3, 4];
    let mut cluster = with_odd_ones(5, &odd);
    lead(&mut cluster, 0);
    reserve(&cluster, 1);
    for odd in odd {
        let ended = cluster.wait_for_end(odd, PATIENCE);
        assert_eq!(ended.and_then(|it| it.code()), Some(EXPELLED), "{}", cluster.logs());
    }
    // What is waited for is time: whoever wanted to leave would have left.
    std::thread::sleep(COMPARED_AFTER);
    for member in 0..3 {
        assert!(cluster.is_running(member), "{}", cluster.logs());
        let put = cluster.client(member).put("0 0 1000", b"y").expect("the member serves");
        assert!(put.starts_with("INSERTED "), "{put}");
    }
}

#[test]
#[ignore = "release: long"]
fn if_two_members_differ_both_stay_and_report_it() {
    let _alone = alone();
    let odd = 2;
    let mut cluster = with_odd_ones(3, &[odd]);
    let (leader, lost) = (0, 1);
    lead(&mut cluster, leader);
    cluster.kill(lost);
    cluster.wait_in_step_of(2);
    reserve(&cluster, leader);
    cluster.wait_for("a report", PATIENCE, |it| it.log(leader).contains(REPORT));
    // What is waited for is time: whoever wanted to leave would have left.
    std::thread::sleep(COMPARED_AFTER);
    for member in [leader, odd] {
        assert!(cluster.is_running(member), "{}", cluster.logs());
        let put = cluster.client(member).put("0 0 1000", b"y").expect("the member serves");
        assert!(put.starts_with("INSERTED "), "{put}");
    }
    // When the third member is back, it agrees with the leader, so the other one is wrong.
    cluster.restart(lost);
    let ended = cluster.wait_for_end(odd, PATIENCE);
    assert_eq!(ended.and_then(|it| it.code()), Some(EXPELLED), "{}", cluster.logs());
    assert!(cluster.is_running(leader) && cluster.is_running(lost), "{}", cluster.logs());
}
