//! What the commands that change the members say, and how a removed member ends.

use std::time::Duration;

use serde_json::json;

use super::scene::lead;
use crate::support::{Cluster, PATIENCE, alone, cluster_command, cluster_of, run_to_end};

#[test]
#[ignore = "release: long"]
fn limits_set_at_one_member_hold_at_all() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let asked = cluster.follower_beside(leader);
    let output = cluster_command(&cluster.data(asked), &["limits", "--tubes", "1"]).output();
    let output = output.expect("it was built");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    cluster.wait_in_step();
    for member in 0..3 {
        let mut client = cluster.client(member);
        assert_eq!(client.ask("use a").expect("it serves"), "USING a");
        assert_eq!(client.ask("use b").expect("it serves"), "OUT_OF_MEMORY");
    }
}

#[test]
fn unsafe_changes_are_refused_with_a_reason() {
    let mut cluster = cluster_of(3);
    let refused = |cluster: &Cluster, request: serde_json::Value| {
        let reason = cluster.change(0, &request).expect_err("it is refused");
        assert!(reason.len() > 10, "a reason for people: {reason}");
        reason
    };
    refused(&cluster, json!({"do": "init"}));
    refused(&cluster, json!({"do": "remove", "member": 99}));
    refused(&cluster, json!({"do": "transfer", "to": 99}));
    refused(&cluster, json!({"do": "replace", "member": 99, "address": "127.0.0.1:1"}));
    refused(&cluster, json!({"do": "add", "address": "127.0.0.1:1"}));
    let reason = refused(&cluster, json!({"do": "add", "address": "somewhere"}));
    assert_eq!(reason, "invalid address somewhere: expected HOST:PORT");
    // Two of three members are left. Without one of them, there is no majority.
    let ids: Vec<u64> = (0..3).map(|member| cluster.id(member)).collect();
    cluster.kill(2);
    cluster.wait_for("the loss to be noticed", PATIENCE, |it| it.can_stop(0) == Ok(false));
    refused(&cluster, json!({"do": "remove", "member": ids[1]}));
    // The dead member can be removed.
    let removed = cluster.change(0, &json!({"do": "remove", "member": ids[2]}));
    removed.unwrap_or_else(|why| panic!("remove: {why}\n{}", cluster.logs()));
}

#[test]
#[ignore = "release: long"]
fn check_tells_by_exit_status_whether_a_member_may_stop() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let check = |cluster: &Cluster| {
        let output = cluster_command(&cluster.data(0), &["check"]).output();
        output.expect("the program runs").status.code()
    };
    assert_eq!(check(&cluster), Some(0));
    cluster.kill(1);
    cluster.wait_for("the loss to be noticed", PATIENCE, |it| check(it) == Some(1));
    cluster.restart(1);
    cluster.wait_in_step();
    assert_eq!(check(&cluster), Some(0));
    let status = cluster_command(&cluster.data(0), &["status", "--json"]).output();
    let status = status.expect("the program runs").stdout;
    let status: serde_json::Value = serde_json::from_slice(&status).expect("a line of JSON");
    assert_eq!(status["members"].as_array().map(Vec::len), Some(3), "{status}");
}

#[test]
#[ignore = "release: long"]
fn a_member_that_was_removed_while_it_was_down_learns_that_when_it_returns() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let leader = cluster.leader();
    let away = cluster.follower_beside(leader);
    let other = 3 - leader - away;
    let id = cluster.id(away);
    cluster.kill(away);
    let removed = cluster.change(leader, &json!({"do": "remove", "member": id}));
    removed.unwrap_or_else(|why| panic!("remove: {why}\n{}", cluster.logs()));
    // The leader that it knows has lost the leadership, so no member expects its pings.
    lead(&mut cluster, other);
    cluster.spawn(away);
    let ended = cluster.wait_for_end(away, Duration::from_secs(15));
    let log = cluster.log(away);
    assert_eq!(ended.and_then(|status| status.code()), Some(78), "{log}");
    assert!(log.contains("ERROR beanpole: this member was removed from its cluster"), "{log}");
}

#[test]
#[ignore = "release: long"]
fn the_only_voter_is_told_why_it_cannot_go() {
    let _alone = alone();
    let mut cluster = cluster_of(1);
    let newcomer = cluster.newcomer();
    let refused = |cluster: &Cluster, request: serde_json::Value| {
        cluster.change(0, &request).expect_err("it is refused")
    };
    let reason = cluster.replace(0, 1, newcomer).expect_err("it is refused");
    assert!(reason.starts_with("member 1 is the only voter"), "{reason}");
    assert!(
        reason.contains("`beanpole cluster add ") && reason.contains("`beanpole cluster remove 1`"),
        "{reason}"
    );
    let reason = refused(&cluster, json!({"do": "remove", "member": 1}));
    assert_eq!(reason, "member 1 is the only voter and cannot be removed");
    let reason = refused(&cluster, json!({"do": "transfer", "to": null}));
    assert_eq!(reason, "cannot transfer leadership: no other voter is reachable");
    // The refusal names these commands, and they must work.
    cluster.add(0, newcomer).unwrap_or_else(|why| panic!("add: {why}"));
    let removed = cluster.change(0, &json!({"do": "remove", "member": 1}));
    removed.unwrap_or_else(|why| panic!("remove: {why}\n{}", cluster.logs()));
    cluster.client(newcomer).expect("list-tube-used", "USING default");
}

#[test]
fn a_replacement_that_fails_after_a_forced_removal_reports_the_removal() {
    let mut cluster = cluster_of(2);
    let newcomer = cluster.newcomer();
    let (address, data) = (cluster.member_address(newcomer), cluster.data(0));
    let run = |words: &[&str]| run_to_end(&mut cluster_command(&data, words)).expect("it ends");
    cluster.kill(1);
    cluster.kill(newcomer);
    cluster.wait_for("the loss to be noticed", PATIENCE, |it| it.refuses(0));
    let replaced = run(&["replace", "2", &address]);
    assert_ne!(replaced.code, Some(0), "{replaced:?}");
    assert!(replaced.stdout.contains("member 2 was permanently removed, but"), "{replaced:?}");
    let status = run(&["status", "--json"]).stdout;
    let status: serde_json::Value = serde_json::from_str(&status).expect("a line of JSON");
    assert_eq!(status["voters"], json!([[1]]));
}
