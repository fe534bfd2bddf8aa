//! A member without a majority says so, and still obeys SIGTERM.

use std::time::Duration;

use rustix::process::Signal;

use super::scene::lead;
use crate::support::{Cluster, PATIENCE, alone, cluster_of, wait_for_log};

#[test]
#[ignore = "release: long"]
fn a_member_without_a_majority_ends_when_it_is_asked() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    // The member is stopped before it has noticed the loss, after that, and after a start without a majority.
    for stage in ["serving", "no-majority", "started alone"] {
        let last = cluster.leader();
        let mut client = cluster.client(last);
        let others: Vec<usize> = (0..3).filter(|&member| member != last).collect();
        others.iter().for_each(|&member| cluster.kill(member));
        // A command without a reply must not delay its end.
        client.send(b"put 0 0 100 1\r\nx\r\n").expect("the connection is open");
        if stage == "started alone" {
            cluster.kill(last);
            cluster.spawn(last);
        }
        if stage != "serving" {
            cluster.wait_for("the loss to be noticed", PATIENCE, |it| {
                it.status(last).is_ok_and(|view| view.phase == "no-majority") && it.refuses(last)
            });
        }
        cluster.signal(last, Signal::TERM);
        let ended = cluster.wait_for_end(last, Duration::from_secs(6));
        assert!(ended.is_some(), "{stage}: it goes on\n{}", cluster.logs());
        (0..3).for_each(|member| cluster.spawn(member));
        cluster.wait_in_step();
    }
}

#[test]
#[ignore = "release: long"]
fn each_member_says_who_leads_and_the_last_one_that_nobody_does() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let next = cluster.follower_beside(0);
    let (id, last) = (cluster.id(next), 3 - next);
    for member in 0..3 {
        let is_told = |it: &mut Cluster| it.log(member).contains(" is now the leader term=");
        cluster.wait_for("a word on the first leader", PATIENCE, is_told);
    }
    for newcomer in 1..3 {
        let log = wait_for_log(|| cluster.log(newcomer), "joining cluster");
        assert!(!log.contains("rejected a connection to the member port"), "{log}");
    }
    lead(&mut cluster, next);
    for member in 0..3 {
        let words = format!(" member {id} is now the leader term=");
        cluster.wait_for("a word on the next one", PATIENCE, |it| it.log(member).contains(&words));
    }
    // On a busy machine, there may have been no leader for a moment before.
    let told = |cluster: &Cluster| cluster.log(last).matches("no leader:").count();
    let before = told(&cluster);
    cluster.kill(0);
    cluster.kill(next);
    cluster.wait_for("a word on the end of the last one", PATIENCE, |it| told(it) > before);
    let view = cluster.status(last).unwrap_or_else(|why| panic!("{why}"));
    assert_eq!(view.leader, None, "{view:?}");
    assert!(view.members.iter().all(|member| member.role != "leader"), "{view:?}");
    let remove = serde_json::json!({"do": "remove", "member": 1});
    let reason = cluster.change(last, &remove).expect_err("it is refused");
    assert!(reason.starts_with("no leader:"), "{reason}");
}
